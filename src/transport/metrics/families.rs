//! The names, types and labels of the metrics, and where their values come from.
//!
//! `metrics/mod.rs` builds Prometheus's types from this list. The etcd member shows all of them.
//! A metric that etcd lacks begins with `raftwire_`. It labels a peer `To` or `From` for traffic, and `Remote` otherwise.
//!
//! Source: etcd 3.7.4, `rafthttp/metrics.go:19-181` and `membership/metrics.go:19-44`.
//! The help texts of etcd's metrics are etcd's.

use super::{Family, Rows, Scrape, Value};
use crate::error::Fault;
use crate::transport::peer::Peer;
use crate::transport::report::snapshot_counters::SnapshotCounters;
use crate::transport::{
    PeerStats, PeerStatus, PipelineStats, QueueLevel, SnapshotStats, StreamKind, StreamStats,
};
use prometheus::proto::MetricType::{self, COUNTER, GAUGE, HISTOGRAM};

/// The label of all senders that are not peers.
const UNKNOWN: &str = "unknown";

const fn family(
    metric_type: MetricType,
    name: &'static str,
    help: &'static str,
    labels: &'static [&'static str],
    read: fn(&Scrape<'_>, &mut Rows),
) -> Family {
    Family { name, help, metric_type, labels, read }
}

pub(super) const FAMILIES: &[Family] = &[
    family(
        GAUGE,
        "etcd_network_known_peers",
        "The current number of known peers.",
        &["Local", "Remote"],
        |source, rows| {
            // etcd counts the member itself too.
            rows.add(&[&source.local, &source.local], 1_u64);
            source.each(|id, _, _| rows.add(&[&source.local, id], 1_u64));
            for removed in source.metrics.peers.removed() {
                rows.add(&[&source.local, &removed.to_string()], 0_u64);
            }
        },
    ),
    family(
        GAUGE,
        "etcd_network_active_peers",
        "The current number of active peer connections.",
        &["Local", "Remote"],
        |source, rows| {
            source
                .each(|id, stats, _| rows.add(&[&source.local, id], u64::from(stats.is_active())));
        },
    ),
    family(
        COUNTER,
        "etcd_network_disconnected_peers_total",
        "The total number of disconnected peers.",
        &["Local", "Remote"],
        |source, rows| {
            source.each(|id, stats, _| rows.add(&[&source.local, id], stats.disconnections));
        },
    ),
    family(
        COUNTER,
        "etcd_network_peer_sent_bytes_total",
        "The total number of bytes sent to peers.",
        &["To"],
        |source, rows| {
            source.each(|id, stats, _| {
                let streams = stats.streams.iter().map(|stream| stream.written_bytes).sum::<u64>();
                let requests = stats.pipeline.written_bytes + stats.snapshots_sent.bytes;
                rows.add(&[id], streams + requests);
            });
        },
    ),
    family(
        COUNTER,
        "etcd_network_peer_received_bytes_total",
        "The total number of bytes received from peers.",
        &["From"],
        |source, rows| {
            source.each(|id, stats, _| {
                let streams = stats.streams.iter().map(|stream| stream.read_bytes).sum::<u64>();
                let requests = stats.pipeline.read_bytes + stats.snapshots_received.bytes;
                rows.add(&[id], streams + requests);
            });
            let (pipeline, snapshots) = source.unknown();
            rows.add(&[UNKNOWN], pipeline.read_bytes + snapshots.stats().bytes);
        },
    ),
    family(
        COUNTER,
        "etcd_network_peer_sent_failures_total",
        "The total number of send failures from peers.",
        &["To"],
        |source, rows| {
            source.each(|id, stats, peer| {
                let dropped = peer.drops.iter().map(|(.., count)| count).sum::<u64>();
                rows.add(&[id], dropped + stats.snapshots_sent.failed);
            });
        },
    ),
    family(
        COUNTER,
        "etcd_network_peer_received_failures_total",
        "The total number of receive failures from peers.",
        &["From"],
        |source, rows| {
            source.each(|id, stats, _| {
                let failures =
                    |stream: &StreamStats| stream.rejected_messages + stream.dropped_messages;
                let streams = stats.streams.iter().map(failures);
                rows.add(&[id], streams.sum::<u64>() + stats.pipeline.rejected_messages);
            });
            rows.add(&[UNKNOWN], source.unknown().0.rejected_messages);
        },
    ),
    family(
        COUNTER,
        "etcd_network_snapshot_send_success",
        "Total number of successful snapshot sends",
        &["To"],
        |source, rows| source.each(|id, stats, _| rows.add(&[id], stats.snapshots_sent.succeeded)),
    ),
    family(
        GAUGE,
        "etcd_network_snapshot_send_inflights_total",
        "Total number of inflight snapshot sends",
        &["To"],
        |source, rows| source.each(|id, stats, _| rows.add(&[id], stats.snapshots_sent.in_flight)),
    ),
    family(
        COUNTER,
        "etcd_network_snapshot_send_failures",
        "Total number of snapshot send failures",
        &["To"],
        |source, rows| source.each(|id, stats, _| rows.add(&[id], stats.snapshots_sent.failed)),
    ),
    family(
        HISTOGRAM,
        "etcd_network_snapshot_send_total_duration_seconds",
        "Total latency distributions of v3 snapshot sends",
        &["To"],
        |source, rows| {
            source.each(|id, _, peer| rows.add(&[id], &peer.snapshots_sent.durations));
        },
    ),
    family(
        COUNTER,
        "etcd_network_snapshot_receive_success",
        "Total number of successful snapshot receives",
        &["From"],
        |source, rows| source.each_sender(rows, |snapshots| snapshots.succeeded),
    ),
    family(
        GAUGE,
        "etcd_network_snapshot_receive_inflights_total",
        "Total number of inflight snapshot receives",
        &["From"],
        |source, rows| source.each_sender(rows, |snapshots| snapshots.in_flight),
    ),
    family(
        COUNTER,
        "etcd_network_snapshot_receive_failures",
        "Total number of snapshot receive failures",
        &["From"],
        |source, rows| source.each_sender(rows, |snapshots| snapshots.failed),
    ),
    family(
        HISTOGRAM,
        "etcd_network_snapshot_receive_total_duration_seconds",
        "Total latency distributions of v3 snapshot receives",
        &["From"],
        |source, rows| {
            source.each(|id, _, peer| rows.add(&[id], &peer.snapshots_received.durations));
            rows.add(&[UNKNOWN], &source.unknown().1.durations);
        },
    ),
    family(
        HISTOGRAM,
        "etcd_network_peer_round_trip_time_seconds",
        "Round-Trip-Time histogram between peers",
        &["To"],
        |source, rows| source.each(|id, _, peer| rows.add(&[id], &peer.probes.round_trips)),
    ),
    family(
        GAUGE,
        "raftwire_clock_ahead_seconds",
        "How far the peer's clock is ahead of this member's.",
        &["Remote"],
        |source, rows| {
            source.each(|id, stats, _| {
                if stats.probes.round_trip.is_some() {
                    let ahead = Value::Number(stats.probes.clock_ahead_us as f64 / 1e6);
                    rows.add(&[id], ahead);
                }
            });
        },
    ),
    family(
        COUNTER,
        "raftwire_dropped_messages_total",
        "Messages that were refused or lost.",
        &["To", "Class", "Reason"],
        |source, rows| {
            source.each(|id, _, peer| {
                for (class, reason, count) in peer.drops.iter().filter(|(.., count)| *count > 0) {
                    rows.add(&[id, class.name(), reason.name()], count);
                }
            });
        },
    ),
    family(
        GAUGE,
        "raftwire_queued_bytes",
        "Bytes that wait to be written, or are being written.",
        &["To", "Class"],
        |source, rows| source.each_queue(|labels, level| rows.add(labels, level.bytes)),
    ),
    family(
        GAUGE,
        "raftwire_queued_messages",
        "Messages that wait to be written, or are being written.",
        &["To", "Class"],
        |source, rows| source.each_queue(|labels, level| rows.add(labels, level.messages)),
    ),
    family(
        GAUGE,
        "raftwire_queue_age_seconds",
        "How long the oldest queued messages have waited for the socket.",
        &["To", "Stream"],
        |source, rows| {
            source.each(|id, _, peer| {
                for kind in StreamKind::ALL {
                    rows.add(&[id, kind.name()], peer.counters(kind).blocked_for());
                }
            });
        },
    ),
    family(
        COUNTER,
        "raftwire_written_messages_total",
        "Messages written to streams.",
        &["To", "Stream"],
        |source, rows| source.each_stream(rows, |stream| stream.written_messages),
    ),
    family(
        COUNTER,
        "raftwire_written_batches_total",
        "Batches of messages written to streams.",
        &["To", "Stream"],
        |source, rows| source.each_stream(rows, |stream| stream.written_batches),
    ),
    family(
        COUNTER,
        "raftwire_write_calls_total",
        "System calls that wrote to streams.",
        &["To", "Stream"],
        |source, rows| source.each_stream(rows, |stream| stream.write_calls),
    ),
    family(
        COUNTER,
        "raftwire_received_messages_total",
        "Messages received on streams.",
        &["From", "Stream"],
        |source, rows| source.each_stream(rows, |stream| stream.received_messages),
    ),
    family(
        COUNTER,
        "raftwire_read_calls_total",
        "System calls that read from streams.",
        &["From", "Stream"],
        |source, rows| source.each_stream(rows, |stream| stream.read_calls),
    ),
    family(
        GAUGE,
        "raftwire_pool_allocated_bytes",
        "Memory for received messages.",
        &[],
        |source, rows| rows.add(&[], source.metrics.pool.stats().allocated_bytes),
    ),
    family(
        GAUGE,
        "raftwire_pool_pinned_bytes",
        "Memory that cannot be reused, because payloads in it are in use.",
        &[],
        |source, rows| rows.add(&[], source.metrics.pool.stats().pinned_bytes),
    ),
    family(
        GAUGE,
        "raftwire_pool_live_bytes",
        "The part of the pinned memory that was returned as payload.",
        &[],
        |source, rows| rows.add(&[], source.metrics.pool.stats().live_bytes),
    ),
];

/// The families that only the adapters have.
pub(super) const ADAPTER_FAMILIES: &[Family] = &[
    family(
        GAUGE,
        "raftwire_peer_reachable",
        "Whether this member reaches the peer, on either network. Absent while that is unknown.",
        &["Remote"],
        |source, rows| source.each_flag(rows, |status| status.is_reachable),
    ),
    family(
        GAUGE,
        "raftwire_peer_misconfigured",
        "Whether a setting makes the dials to the peer fail, such as a secret or an address.",
        &["Remote"],
        |source, rows| source.each_flag(rows, |it| Some(it.fault == Some(Fault::Settings))),
    ),
    family(
        GAUGE,
        "raftwire_peer_on_old_network",
        "Whether the messages to the peer take the old network.",
        &["Remote"],
        |source, rows| source.each_flag(rows, |status| Some(status.is_old)),
    ),
];

impl Scrape<'_> {
    fn each_flag(&self, rows: &mut Rows, flag: fn(&PeerStatus) -> Option<bool>) {
        self.each(|id, _, peer| {
            flag(&peer.status()).inspect(|flag| rows.add(&[id], u64::from(*flag)));
        });
    }

    fn each(&self, mut read: impl FnMut(&str, &PeerStats, &Peer)) {
        for (id, stats, peer) in &self.peers {
            read(id, stats, peer);
        }
    }

    fn each_stream(&self, rows: &mut Rows, value: fn(&StreamStats) -> u64) {
        self.each(|id, stats, _| {
            for stream in &stats.streams {
                rows.add(&[id, stream.kind.name()], value(stream));
            }
        });
    }

    fn each_sender(&self, rows: &mut Rows, value: fn(SnapshotStats) -> u64) {
        self.each(|id, stats, _| rows.add(&[id], value(stats.snapshots_received)));
        rows.add(&[UNKNOWN], value(self.unknown().1.stats()));
    }

    fn each_queue(&self, mut read: impl FnMut(&[&str], QueueLevel)) {
        self.each(|id, _, peer| {
            for (class, level) in peer.queue_levels() {
                read(&[id, class], level);
            }
        });
    }

    /// Returns the requests and the snapshots from senders that are not peers.
    fn unknown(&self) -> (PipelineStats, &SnapshotCounters) {
        let peers = &self.metrics.peers;
        let requests = peers.unknown_requests.pipeline_stats(QueueLevel::default());
        (requests, &peers.unknown_snapshots)
    }
}
