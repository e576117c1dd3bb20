//! The metrics of a member for Prometheus. Each has etcd's name, or begins with `raftwire_member_` if etcd lacks it.
//!
//! ```text
//! slow          warns about slow requests
//! calls         counts the requests of clients
//! counters      what services and tasks count
//! compactions   how long compactions take
//! readings      the values that are read at each scrape
//! process       what the operating system counts
//! ```

mod calls;
mod compactions;
mod counters;
mod process;
mod readings;
mod slow;

pub(crate) use calls::{Answering, MethodName};
pub(crate) use compactions::CompactionTimes;
pub(crate) use counters::Counters;
pub(crate) use readings::{Readings, WatchLoad, text_of_stopped};
pub(crate) use slow::SlowLog;

use crate::config::values::observing::ObservingConfig;
use crate::mutex::lock;
use calls::MethodMetrics;
use prometheus::{Registry, TextEncoder};
use readings::ScrapedMetrics;
use std::sync::{Arc, Mutex};

/// The metrics of one member.
#[derive(Debug)]
pub(crate) struct Metrics {
    registry: Registry,
    methods: Vec<Arc<MethodMetrics>>,
    /// Locked during a scrape, so that it shows the values of one moment.
    scraped: Mutex<ScrapedMetrics>,
}

impl Metrics {
    /// Adds the metrics of the server to a registry, which may have those of consensus and of the transport already.
    ///
    /// # Errors
    ///
    /// The registry has one of the names already.
    pub(crate) fn new(
        registry: Registry,
        methods: impl Iterator<Item = MethodName>,
        config: &ObservingConfig,
    ) -> prometheus::Result<Self> {
        let methods = calls::register(&registry, methods, config)?;
        Ok(Self { methods, scraped: Mutex::new(ScrapedMetrics::register(&registry)?), registry })
    }

    /// Counts a request. `method` is a position in the list that [`new`](Self::new) got.
    pub(crate) fn begin(&self, method: usize, minor_version: Option<u8>) -> Answering {
        Answering::begin(self.methods[method].clone(), minor_version)
    }

    /// Returns the response to `GET /metrics`.
    pub(crate) fn text(&self, readings: &Readings) -> prometheus::Result<String> {
        let scraped = lock(&self.scraped);
        scraped.set(readings);
        TextEncoder::new().encode_to_string(&self.registry.gather())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Values;
    use crate::error::Error;

    fn metrics() -> Metrics {
        let put = MethodName { labels: ["KV", "Put", "unary"], may_last: false };
        Metrics::new(Registry::new(), [put].into_iter(), &Values::default().service.observing)
            .unwrap()
    }

    fn lines(metrics: &Metrics, readings: &Readings, name: &str) -> Vec<String> {
        let text = metrics.text(readings).unwrap();
        text.lines().filter_map(|line| Some(line.strip_prefix(name)?.to_owned())).collect()
    }

    #[test]
    fn counts_how_requests_end() {
        let metrics = metrics();
        for end in [Some(None), Some(Some(&Error::LeaseNotFound)), None, Some(None)] {
            let mut put = metrics.begin(0, None);
            put.received(&vec![0; 10].into());
            end.into_iter().for_each(|error| put.ended(error));
        }
        let lines = |name| lines(&metrics, &Readings::default(), name);
        let labels = r#"grpc_method="Put",grpc_service="KV",grpc_type="unary""#;
        let expected = [("Canceled", 1), ("NotFound", 1), ("OK", 2)]
            .map(|(code, count)| format!(r#"{{grpc_code="{code}",{labels}}} {count}"#));
        assert_eq!(lines("grpc_server_handled_total"), expected);
        assert_eq!(lines("etcd_network_client_grpc_received_bytes_total"), [" 40"]);
    }

    #[test]
    fn each_scrape_shows_only_its_own_readings() {
        let metrics = metrics();
        for (version, puts) in [("3.6", 7), ("3.7", 9), ("3.7", 2)] {
            let readings = Readings { cluster_version: version.into(), ..Default::default() };
            readings.store.puts.add(puts);
            let lines = |name| lines(&metrics, &readings, name);
            assert_eq!(
                lines("etcd_cluster_version"),
                [format!(r#"{{cluster_version="{version}"}} 1"#)]
            );
            assert_eq!(lines("etcd_mvcc_put_total"), [format!(" {puts}")]);
        }
    }
}
