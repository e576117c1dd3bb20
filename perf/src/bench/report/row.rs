//! The row of a report: what one contender took for one operation.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::bench::distance::Distance;

/// The contenders, as tables and reports call them.
pub(crate) const OURS: &str = "raftwire";
pub(crate) const PLAIN: &str = "plain prost";
pub(crate) const QUICK_PROTOBUF: &str = "quick-protobuf";
pub(crate) const BUFFA: &str = "buffa";
/// The network that an application writes for itself.
pub(crate) const PLAIN_SOCKET: &str = "plain socket";
pub(crate) const TONIC: &str = "tonic";
pub(crate) const UNARY_TONIC: &str = "unary tonic";
/// The network of openraft's examples.
pub(crate) const JSON_HTTP: &str = "JSON over HTTP";
/// The beginning of every etcd's name: `etcd 3.6`, `etcd 3.7`.
pub(crate) const ETCD: &str = "etcd";
/// An older build of raftwire. It counts neither as raftwire nor as a rival.
pub(crate) const LAST_RELEASE: &str = "last release";
/// The beginning of the name of each limit. A limit moves the same bytes, and does nothing else.
pub(crate) const LIMIT: &str = "bare";
pub(crate) const BARE_SOCKET: &str = "bare socket";
pub(crate) const BARE_FSYNC: &str = "bare fsync";
/// Three nodes on one thread, without a network.
pub(crate) const BARE_RAFT: &str = "bare raft";
/// raftwire at one end, and etcd at the other. The direction is that of the MsgApps.
pub(crate) const TO_ETCD: &str = "raftwire, to etcd";
pub(crate) const FROM_ETCD: &str = "raftwire, from etcd";
/// raftwire with the same messages in one group, and without groups.
pub(crate) const ONE_GROUP: &str = "raftwire, 1 group";
pub(crate) const NO_GROUPS: &str = "raftwire, no groups";
/// raftwire with compression between its members.
pub(crate) const COMPRESSING: &str = "raftwire, compressing";
/// The adapter for openraft 0.9 with `with_pipelined_notices`.
pub(crate) const PIPELINED: &str = "raftwire, pipelined";
pub(crate) const POSTCARD: &str = "raftwire, postcard";
pub(crate) const ENCODED: &str = "raftwire, encoded";
/// An adapter for openraft with `set_packing`, beside rivals that do not pack.
pub(crate) const PACKED: &str = "raftwire, packed";
/// raftwire while it records the phases of commits.
pub(crate) const TRACED: &str = "raftwire, traced";

/// The operations.
pub(crate) const ENCODE: &str = "encode";
pub(crate) const DECODE: &str = "decode";
pub(crate) const DECODE_COPIED: &str = "decode with copy";
pub(crate) const EVERY: &str = "send";
pub(crate) const SPARSE: &str = "send, few answers";
pub(crate) const ROUND_TRIP: &str = "round trip";
pub(crate) const BY_REQUESTS: &str = "send by requests";
pub(crate) const SNAPSHOT: &str = "send a snapshot";
pub(crate) const COMMIT: &str = "commit";
pub(crate) const PHASES_MEAN: &str = "phases of a commit, mean";
pub(crate) const PHASES_P50: &str = "phases of a commit, p50";
pub(crate) const PHASES_P99: &str = "phases of a commit, p99";

/// The operations of other raft libraries, and of many groups.
pub(crate) const OPENRAFT: &str = "commit with openraft";
pub(crate) const OPENRAFT_09: &str = "commit with openraft 0.9";
pub(crate) const RAFT_RS: &str = "commit with raft-rs";
pub(crate) const MANY_GROUPS: &str = "commit in many groups";
pub(crate) const IDLE_GROUPS: &str = "tick of an idle group";
pub(crate) const IN_GROUPS: &str = "send in groups";

/// The operations of clients.
pub(crate) const PUT: &str = "put";
pub(crate) const RANGE: &str = "range";
pub(crate) const MIXED: &str = "mixed";
pub(crate) const WATCH: &str = "watch";
pub(crate) const KEEP_ALIVE: &str = "lease keep-alive";
pub(crate) const KUBERNETES: &str = "kubernetes";
pub(crate) const LIST: &str = "list";
pub(crate) const FAILOVER: &str = "put while the leader fails";
/// The processor time of the leader's threads for one put.
pub(crate) const THREADS: &str = "threads of the leader";

/// Follows the input of a load whose clients use etcd's Go client.
pub(crate) const GO_CLIENT: &str = ", Go client";

/// The medium of connections with TLS over loopback.
pub(crate) const TLS: &str = "TLS";

pub(crate) const BOLT_PUT: &str = "bolt put";
pub(crate) const BOLT_OPEN: &str = "bolt open";
pub(crate) const BOLT_COMPACTION: &str = "bolt compaction";
pub(crate) const MVCC_PUT: &str = "mvcc put";
pub(crate) const MVCC_RANGE: &str = "mvcc range";
pub(crate) const MVCC_SCAN: &str = "mvcc scan";
pub(crate) const MVCC_WATCH: &str = "mvcc watch";

/// The operations of one member with much data.
pub(crate) const RESTART: &str = "restart";
pub(crate) const QUIET: &str = "put when quiet";
pub(crate) const COLD_RESTART: &str = "cold restart";
pub(crate) const DURING_FIRST_COMPACTION: &str = "put during the first compaction";
pub(crate) const DURING_COMPACTION: &str = "put during a compaction";
pub(crate) const DURING_SNAPSHOT: &str = "put during a snapshot";

/// The name of the operation that encodes a message for each follower of a cluster.
pub(crate) fn encode_for(members: u64) -> String {
    format!("{ENCODE} for {members} members")
}

/// The part of the benchmark that measured a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Part {
    Codec,
    Stream,
    Snapshot,
    Commit,
    Client,
    Database,
    Embed,
    Failover,
}

/// What one contender took for one operation on one input.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Row {
    pub(crate) part: Part,
    pub(crate) operation: String,
    /// A shape (`64x1KiB`), the name of a captured file, or a load (`16 proposers`).
    pub(crate) input: String,
    /// `memory`, `loopback`, `TLS`, `disk` or `tmpfs`.
    pub(crate) medium: String,
    /// The simulated network between the members, or `None` for loopback. `input` also describes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) distance: Option<Distance>,
    pub(crate) contender: String,
    /// How many messages or operations were measured, in all repetitions.
    pub(crate) samples: u64,
    pub(crate) metrics: BTreeMap<Cow<'static, str>, Metric>,
}

/// The median of a figure over the repetitions, and its range.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Metric {
    pub(crate) value: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
    pub(crate) unit: Cow<'static, str>,
    pub(crate) better: Better,
    /// The figure of each repetition, in the order measured. Empty if there is only one figure.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) repetitions: Vec<f64>,
}

/// Which direction of a figure is an improvement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Better {
    Lower,
    Higher,
}

/// The definition of a metric. Every figure is for one message or one operation.
#[derive(Debug, PartialEq)]
pub(crate) struct Measure {
    pub(crate) name: &'static str,
    pub(crate) unit: &'static str,
    pub(crate) better: Better,
}

const fn lower(name: &'static str, unit: &'static str) -> Measure {
    Measure { name, unit, better: Better::Lower }
}

const fn higher(name: &'static str, unit: &'static str) -> Measure {
    Measure { name, unit, better: Better::Higher }
}

pub(crate) const TIME: Measure = lower("time", "ns");
/// The time of a message in single passes over the load.
pub(crate) const PASS_P50: Measure = lower("pass_p50", "ns");
pub(crate) const PASS_P99: Measure = lower("pass_p99", "ns");
pub(crate) const PASS_MAX: Measure = lower("pass_max", "ns");
pub(crate) const RATE: Measure = higher("rate", "1/s");
pub(crate) const THROUGHPUT: Measure = higher("throughput", "MB/s");
pub(crate) const P50: Measure = lower("p50", "us");
pub(crate) const P99: Measure = lower("p99", "us");
pub(crate) const P999: Measure = lower("p999", "us");
pub(crate) const MAX: Measure = lower("max", "us");
/// The latency divided by the round trip between the members.
pub(crate) const ROUND_TRIPS: Measure = lower("round_trips", "ratio");
/// The bytes sent between all members, per operation.
pub(crate) const RELAYED: Measure = lower("relayed", "B");
/// The bytes sent between all members, per byte of the written values.
pub(crate) const RELAYED_PER_BYTE: Measure = lower("relayed_per_byte", "ratio");
pub(crate) const CPU: Measure = lower("cpu", "us");
pub(crate) const LEADER_CPU: Measure = lower("leader_cpu", "us");
pub(crate) const FOLLOWER_CPU: Measure = lower("follower_cpu", "us");
/// The CPU time minus that of [`BARE_RAFT`].
pub(crate) const CPU_ABOVE_RAFT: Measure = lower("cpu_above_raft", "us");
/// [`CPU_ABOVE_RAFT`] divided by that of tonic.
pub(crate) const SHARE_OF_TONIC: Measure = lower("share_of_tonic", "ratio");
pub(crate) const ALLOCATIONS: Measure = lower("allocations", "count");
pub(crate) const LEADER_ALLOCATIONS: Measure = lower("leader_allocations", "count");
pub(crate) const FOLLOWER_ALLOCATIONS: Measure = lower("follower_allocations", "count");
pub(crate) const ALLOCATED: Measure = lower("allocated", "B");
pub(crate) const COPIED: Measure = lower("copied", "B");
pub(crate) const SYSCALLS: Measure = lower("syscalls", "count");
pub(crate) const LEADER_SYSCALLS: Measure = lower("leader_syscalls", "count");
/// The system calls that wrote to a socket.
pub(crate) const LEADER_WRITES: Measure = lower("leader_writes", "count");
pub(crate) const FOLLOWER_WRITES: Measure = lower("follower_writes", "count");
/// The bytes that were written to sockets.
pub(crate) const SENT: Measure = lower("sent", "B");
pub(crate) const LEADER_FSYNCS: Measure = lower("leader_fsyncs", "count");
pub(crate) const FOLLOWER_FSYNCS: Measure = lower("follower_fsyncs", "count");
/// The bytes that reached a disk.
pub(crate) const WRITTEN: Measure = lower("written", "B");
pub(crate) const MEMORY: Measure = lower("memory", "B");
pub(crate) const LEADER_MEMORY: Measure = lower("leader_memory", "B");
pub(crate) const FOLLOWER_MEMORY: Measure = lower("follower_memory", "B");
/// The peak of anonymous memory while a new cluster does a fixed number of operations.
pub(crate) const SAME_WORK_MEMORY: Measure = lower("same_work_memory", "B");
pub(crate) const SWITCHES: Measure = lower("context_switches", "count");
pub(crate) const THREAD_CPU: Measure = lower("thread_cpu", "us");
/// The processor time of the leader's busiest thread that more cores do not multiply.
pub(crate) const SERIAL_CPU: Measure = lower("serial_cpu", "us");
/// The rate at which that thread would be busy all the time.
pub(crate) const CEILING: Measure = higher("computed_ceiling", "1/s");
/// The time from the start of a member's process until it has answered a read.
pub(crate) const FIRST_READ: Measure = lower("first_read", "ms");
/// The time of a compaction or of a snapshot.
pub(crate) const UPKEEP: Measure = lower("upkeep", "ms");
/// The longest time without an acknowledged put.
pub(crate) const GAP: Measure = lower("gap", "ms");
/// The longest time until a put had its answer or had failed.
pub(crate) const SLOWEST: Measure = lower("slowest", "ms");
/// The median time of a put in the last second of an outage.
pub(crate) const LAST_P50: Measure = lower("last_p50", "ms");
/// The failed puts of all repetitions together.
pub(crate) const FAILED: Measure = lower("failed", "count");

/// The latency of commits that were sampled.
pub(crate) const LATENCY: Measure = lower("latency", "us");
/// Work that sampled commits did not wait for.
pub(crate) const OFF_LEADER_WAL: Measure = lower("off_leader_wal", "us");
pub(crate) const OFF_FOLLOWER: Measure = lower("off_follower", "us");
/// The part of the sampled commits that waited for the leader's own fsync last.
pub(crate) const CLOSED_BY_LEADER: Measure = lower("closed_by_leader", "0 to 1");
/// Samples without a valid path, of all samples.
pub(crate) const INVALID_SAMPLES: Measure = lower("invalid_samples", "0 to 1");

/// The phases of a commit, in the order of its critical path.
pub(crate) const PHASES: [Measure; 10] = [
    lower("queue", "us"),
    lower("encode", "us"),
    lower("write", "us"),
    lower("wire", "us"),
    lower("decode", "us"),
    lower("wal_wait", "us"),
    lower("wal_write", "us"),
    lower("fsync", "us"),
    lower("ack", "us"),
    lower("apply", "us"),
];

impl Row {
    pub(crate) fn new(
        part: Part,
        operation: &str,
        input: impl ToString,
        medium: &str,
        contender: &str,
    ) -> Self {
        Self {
            part,
            operation: operation.to_owned(),
            input: input.to_string(),
            medium: medium.to_owned(),
            distance: None,
            contender: contender.to_owned(),
            samples: 0,
            metrics: BTreeMap::new(),
        }
    }

    /// Sets a metric to the figures of all repetitions. Does nothing if a figure is missing.
    pub(crate) fn set(&mut self, measure: &Measure, repetitions: impl IntoIterator<Item = f64>) {
        let mut repetitions: Vec<f64> = repetitions.into_iter().collect();
        let mut sorted = repetitions.clone();
        sorted.sort_by(f64::total_cmp);
        let (Some(&min), Some(&max)) = (sorted.first(), sorted.last()) else { return };
        if !(min.is_finite() && max.is_finite()) {
            return;
        }
        let middle = sorted.len() / 2;
        let value = f64::midpoint(sorted[middle], sorted[(sorted.len() - 1) / 2]);
        if repetitions.len() == 1 {
            repetitions.clear();
        }
        let (unit, better) = (measure.unit.into(), measure.better);
        let metric = Metric { value, min, max, unit, better, repetitions };
        self.metrics.insert(measure.name.into(), metric);
    }

    pub(crate) fn get(&self, measure: &Measure) -> Option<&Metric> {
        self.metrics.get(measure.name)
    }

    pub(crate) fn value(&self, measure: &Measure) -> Option<f64> {
        Some(self.get(measure)?.value)
    }

    /// Returns true for raftwire in any of its configurations.
    pub(crate) fn is_ours(&self) -> bool {
        self.contender.starts_with(OURS)
    }

    pub(crate) fn is_limit(&self) -> bool {
        self.contender.starts_with(LIMIT)
    }

    /// Returns the name of the contender if raftwire can lose against it. All etcds have one name.
    pub(crate) fn rival(&self) -> Option<&str> {
        let is_rival = !self.is_ours() && !self.is_limit() && self.contender != LAST_RELEASE;
        is_rival.then_some(if self.contender.starts_with(ETCD) { ETCD } else { &self.contender })
    }

    /// Returns true if both rows measure the same thing, whoever the contender is.
    pub(crate) fn is_same_test(&self, other: &Self) -> bool {
        (&self.operation, &self.input, &self.medium)
            == (&other.operation, &other.input, &other.medium)
    }

    /// The input, and the medium where the same input is measured on several.
    pub(crate) fn place(&self) -> String {
        match self.part {
            Part::Stream if self.medium != TLS => self.input.clone(),
            Part::Commit | Part::Client | Part::Stream => {
                format!("{}, {}", self.input, self.medium)
            }
            Part::Codec | Part::Snapshot | Part::Database | Part::Embed | Part::Failover => {
                self.input.clone()
            }
        }
    }
}

/// Returns the operations in the order of their first rows.
pub(crate) fn operations(rows: &[Row]) -> Vec<&str> {
    let mut operations: Vec<&str> = Vec::new();
    for row in rows {
        if !operations.contains(&&*row.operation) {
            operations.push(&row.operation);
        }
    }
    operations
}

/// Returns the best figure in the test of `row`, of the contenders whose names begin with `against`.
pub(crate) fn best<'a>(
    rows: &'a [Row],
    row: &Row,
    measure: &Measure,
    against: &str,
) -> Option<&'a Metric> {
    best_by_name(rows, row, measure.name, against)
}

/// Returns the [`best`] figure of a metric that is known only by its name.
pub(super) fn best_by_name<'a>(
    rows: &'a [Row],
    row: &Row,
    metric: &str,
    against: &str,
) -> Option<&'a Metric> {
    // etcd's decoder always copies out of a reader, so both ways to decode are compared with that.
    let is_copied = row.operation == DECODE && against.starts_with(ETCD);
    let test = (if is_copied { DECODE_COPIED } else { &row.operation }, &row.input, &row.medium);
    let others = rows.iter().filter(|other| {
        other.contender.starts_with(against)
            && (&*other.operation, &other.input, &other.medium) == test
    });
    let badness = |it: &Metric| if it.better == Better::Lower { it.value } else { -it.value };
    let figures = others.filter_map(|other| other.metrics.get(metric));
    figures.min_by(|a, b| badness(a).total_cmp(&badness(b)))
}

/// Divides a figure of `row` by the [`best`] figure of other contenders.
pub(crate) fn ratio(rows: &[Row], row: &Row, measure: &Measure, against: &str) -> Option<f64> {
    let best = best(rows, row, measure, against).filter(|best| best.value > 0.0)?;
    Some(row.value(measure)? / best.value)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A row whose repetitions lie 5 % around `value`.
    pub(crate) fn row(operation: &str, contender: &str, measure: &Measure, value: f64) -> Row {
        let mut row = Row::new(Part::Stream, operation, "1x64", "loopback", contender);
        row.set(measure, [0.95 * value, value, 1.05 * value]);
        row.set(&ALLOCATIONS, [if contender == OURS { 0.0 } else { 3.0 }]);
        row
    }

    #[test]
    fn keeps_the_median_and_the_range() {
        let mut row = row(ENCODE, OURS, &TIME, 20.0);
        assert_eq!(row.get(&TIME).map(|time| (time.value, time.max)), Some((20.0, 21.0)));
        row.set(&TIME, [4.0, 1.0, 2.0, 3.0]);
        assert_eq!(row.value(&TIME), Some(2.5));
        row.set(&CPU, []);
        row.set(&P50, [f64::NAN]);
        assert_eq!((row.get(&CPU), row.get(&P50)), (None, None));
    }

    #[test]
    fn ratios_are_to_the_best_of_the_others() {
        let rows = [
            row(DECODE, OURS, &TIME, 20.0),
            row(DECODE_COPIED, "etcd 3.6", &TIME, 200.0),
            row(DECODE_COPIED, "etcd 3.7", &TIME, 400.0),
            row(EVERY, OURS, &RATE, 9e5),
            row(EVERY, TONIC, &RATE, 3e5),
        ];
        let of = |at: usize, measure, against| ratio(&rows, &rows[at], measure, against);
        assert_eq!(of(0, &TIME, ETCD), Some(0.1));
        assert_eq!(of(0, &TIME, "etcd 3.7"), Some(0.05));
        assert_eq!(of(0, &TIME, PLAIN), None);
        assert_eq!(of(3, &RATE, TONIC), Some(3.0));
        assert_eq!(of(3, &ALLOCATIONS, OURS), None, "zero is no unit");
    }
}
