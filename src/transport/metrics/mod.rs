//! The metrics of a transport, for Prometheus.
//!
//! The transport counts messages anyway. The metrics read these counters when Prometheus asks, so they cost nothing
//! for each message.
//!
//! `families.rs` lists them. The embedder serves `/metrics`.

mod families;

use crate::MemberId;
use crate::buf::Pool;
use crate::transport::peer::Peer;
use crate::transport::peer::peers::Peers;
use crate::transport::report::histogram::{self, Durations};
use crate::transport::report::names::MemberNames;
use crate::transport::{PeerStats, TransportConfig};
use families::{ADAPTER_FAMILIES, FAMILIES};
use prometheus::TextEncoder;
use prometheus::core::{Collector, Desc};
use prometheus::proto::{
    Bucket, Counter, Gauge, Histogram, LabelPair, Metric, MetricFamily, MetricType,
};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// The metrics of a [`Transport`](crate::transport::Transport). Needs the feature `prometheus`.
///
/// They have two kinds of names:
///
/// - `etcd_network_...`: the metrics of etcd's peer transport, with its names, types, labels and buckets
/// - `raftwire_...`: queues, dropped messages, system calls, memory and clocks
///
/// Labels have the ids of members in hex. With an adapter, each metric of a peer also has the label `Node`, with the
/// application's own id. `raftwire_peer_reachable`, `raftwire_peer_misconfigured` and `raftwire_peer_on_old_network` then show
/// [its status](crate::transport::PeerStatus).
///
/// Three things differ from etcd. Bytes are those on the connection, with all framing, where etcd counts the size
/// of the messages. Link heartbeats belong to their sender, where etcd counts them for member 0. All
/// senders that are not peers have the label `unknown`, where etcd creates a label for each address.
///
/// ```
/// # use raftwire::{ClusterId, MemberId, raftpb::Message};
/// # use raftwire::transport::{Transport, TransportConfig};
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let transport = Transport::<Message>::new(TransportConfig::new(MemberId(1), ClusterId(7)))?;
/// let registry = prometheus::Registry::new();
/// registry.register(Box::new(transport.metrics()))?;
/// // Or, without a registry:
/// let text = transport.metrics().to_text();
/// # assert!(text.contains("raftwire_pool_pinned_bytes"));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Metrics {
    local: MemberId,
    peers: Arc<Peers>,
    pool: Pool,
    names: MemberNames,
    descriptions: Vec<Desc>,
}

impl Metrics {
    pub(crate) fn new(config: &TransportConfig, peers: Arc<Peers>) -> Self {
        let names = config.names.clone();
        let description = |family: &Family| {
            let node = family.peer_label(&names).map(|_| &NODE);
            let labels = family.labels.iter().chain(node).map(ToString::to_string).collect();
            let (name, help) = (family.name.to_owned(), family.help.to_owned());
            Desc::new(name, help, labels, HashMap::new()).ok()
        };
        let descriptions = families(&names).filter_map(description).collect();
        Self { local: config.id, peers, pool: config.pool.clone(), names, descriptions }
    }

    /// Returns the body of a response to `GET /metrics`, for a service that has no registry of the crate `prometheus`.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut families = self.collect();
        // Prometheus's encoder rejects a metric that has no values. The metrics of peers have none until a peer is added.
        families.retain(|family| !family.get_metric().is_empty());
        TextEncoder::new().encode_to_string(&families).unwrap_or_default()
    }
}

/// The label with the application's id of a peer.
const NODE: &str = "Node";

fn families(names: &MemberNames) -> impl Iterator<Item = &'static Family> {
    FAMILIES.iter().chain(if names.are_own() { ADAPTER_FAMILIES } else { &[] })
}

impl Collector for Metrics {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let peers = self.peers.all().into_iter();
        let source = Scrape {
            metrics: self,
            local: self.local.to_string(),
            peers: peers.map(|peer| (peer.id.to_string(), peer.stats(), peer)).collect(),
        };
        families(&self.names).map(|family| family.read(&source)).collect()
    }
}

/// The statistics from which all metrics are made.
struct Scrape<'a> {
    metrics: &'a Metrics,
    local: String,
    /// The id of each peer as text, its statistics, and its other counters.
    peers: Vec<(String, PeerStats, Arc<Peer>)>,
}

/// Metrics with the same name.
struct Family {
    name: &'static str,
    help: &'static str,
    metric_type: MetricType,
    labels: &'static [&'static str],
    read: fn(&Scrape<'_>, &mut Rows),
}

/// The values of a family, each with its labels.
#[derive(Default)]
struct Rows(Vec<(Vec<String>, Value)>);

enum Value {
    Number(f64),
    Histogram(Histogram),
}

impl Rows {
    fn add(&mut self, labels: &[&str], value: impl Into<Value>) {
        let labels = labels.iter().map(ToString::to_string).collect();
        self.0.push((labels, value.into()));
    }
}

impl Family {
    /// Returns the position of the label with a peer's id, if the family also gets the label [`NODE`].
    fn peer_label(&self, names: &MemberNames) -> Option<usize> {
        let at = self.labels.iter().position(|it| matches!(*it, "To" | "From" | "Remote"));
        at.filter(|_| names.are_own())
    }

    fn read(&self, source: &Scrape<'_>) -> MetricFamily {
        let mut rows = Rows::default();
        (self.read)(source, &mut rows);
        let names = &source.metrics.names;
        let metric = |(mut labels, value): (Vec<String>, Value)| {
            if let Some(id) = self.peer_label(names).and_then(|at| labels.get(at)) {
                labels.push(id.parse().map_or_else(|_| id.clone(), |id| names.of(id)));
            }
            let pairs = self.labels.iter().chain([&NODE]).zip(labels).map(|(name, value)| {
                let mut pair = LabelPair::default();
                pair.set_name((*name).to_owned());
                pair.set_value(value);
                pair
            });
            let mut metric = Metric::from_label(pairs.collect());
            match value {
                Value::Histogram(histogram) => metric.set_histogram(histogram),
                Value::Number(number) if self.metric_type == MetricType::COUNTER => {
                    let mut counter = Counter::default();
                    counter.set_value(number);
                    metric.set_counter(counter);
                }
                Value::Number(number) => {
                    let mut gauge = Gauge::default();
                    gauge.set_value(number);
                    metric.set_gauge(gauge);
                }
            }
            metric
        };
        let mut family = MetricFamily::default();
        family.set_name(self.name.to_owned());
        family.set_help(self.help.to_owned());
        family.set_field_type(self.metric_type);
        family.set_metric(rows.0.into_iter().map(metric).collect());
        family
    }
}

#[allow(clippy::cast_precision_loss, reason = "Prometheus has only floating-point numbers")]
impl From<u64> for Value {
    fn from(count: u64) -> Self {
        Self::Number(count as f64)
    }
}

impl From<usize> for Value {
    fn from(count: usize) -> Self {
        Self::from(count as u64)
    }
}

impl From<Duration> for Value {
    fn from(duration: Duration) -> Self {
        Self::Number(duration.as_secs_f64())
    }
}

impl<const BUCKETS: usize, const FIRST_US: u64> From<&histogram::Histogram<BUCKETS, FIRST_US>>
    for Value
{
    fn from(histogram: &histogram::Histogram<BUCKETS, FIRST_US>) -> Self {
        let Durations { buckets, count, sum } = histogram.durations();
        let mut cumulative = 0;
        // Doubling is exact, so that the bounds have the same digits as etcd's.
        let mut bound = Duration::from_micros(FIRST_US).as_secs_f64() / 2.0;
        let buckets = buckets.into_iter().map(|count| {
            cumulative += count;
            bound *= 2.0;
            let mut bucket = Bucket::default();
            bucket.set_upper_bound(bound);
            bucket.set_cumulative_count(cumulative);
            bucket
        });
        let mut histogram = Histogram::default();
        histogram.set_bucket(buckets.collect());
        histogram.set_sample_count(count);
        histogram.set_sample_sum(sum.as_secs_f64());
        Self::Histogram(histogram)
    }
}
