//! The metrics whose values are read at each scrape.

use super::process::{cpu_seconds, memory_bytes, open_files, start_seconds};
use crate::config::files_max;
use prometheus::{
    Counter, IntCounterVec, IntGauge, IntGaugeVec, Registry, register_counter_with_registry,
    register_int_counter_vec_with_registry, register_int_gauge_vec_with_registry,
    register_int_gauge_with_registry,
};
use raftwire_mvcc::Counts;
use serde_json::Value;
use std::sync::Arc;

/// What a member says about itself at a scrape.
#[derive(Debug, Default)]
pub(crate) struct Readings {
    pub(crate) id: String,
    pub(crate) server_version: String,
    /// Such as `3.7`. It is empty until a leader has set it.
    pub(crate) cluster_version: String,
    pub(crate) has_leader: bool,
    pub(crate) is_leader: bool,
    pub(crate) is_learner: bool,
    /// The cause, if the member is sick.
    pub(crate) sickness: Option<&'static str>,
    pub(crate) has_mended: bool,
    pub(crate) committed: u64,
    pub(crate) applied: u64,
    pub(crate) revision: u64,
    pub(crate) compact_revision: u64,
    pub(crate) keys: u64,
    pub(crate) store: Arc<Counts>,
    pub(crate) watches: WatchLoad,
    /// The answer to `/v2/stats/store`.
    pub(crate) v2_stats: Value,
    pub(crate) auth_revision: u64,
    /// The member and the name of each alarm.
    pub(crate) alarms: Vec<[String; 2]>,
    pub(crate) slow_applies: u64,
    pub(crate) quota_bytes: u64,
    pub(crate) file_bytes: u64,
    pub(crate) used_bytes: u64,
}

/// The watches of all clients.
#[derive(Debug, Default)]
pub(crate) struct WatchLoad {
    pub(crate) streams: u64,
    pub(crate) watches: u64,
    /// The watches that read the history.
    pub(crate) behind: u64,
    /// The queued events.
    pub(crate) events: u64,
}

impl Readings {
    fn v2(&self, name: &str) -> u64 {
        self.v2_stats[name].as_u64().unwrap_or_default()
    }
}

/// The name of a metric, its description, and its value.
type Row<T> = (&'static str, &'static str, fn(&Readings) -> T);

#[rustfmt::skip]
const GAUGES: &[Row<u64>] = &[
    ("etcd_server_has_leader", "Whether there is a leader", |it| it.has_leader.into()),
    ("etcd_server_is_leader", "Whether this member is the leader", |it| it.is_leader.into()),
    ("etcd_server_is_learner", "Whether this member has no vote", |it| it.is_learner.into()),
    ("raftwire_member_mended", "Whether this member keeps a damaged database", |it| it.has_mended.into()),
    ("etcd_server_quota_backend_bytes", "The quota for the database", |it| it.quota_bytes),
    ("etcd_mvcc_db_total_size_in_bytes", "The size of the database file", |it| it.file_bytes),
    ("etcd_mvcc_db_total_size_in_use_in_bytes", "The size of the pages in use", |it| it.used_bytes),
    ("etcd_debugging_mvcc_keys_total", "How many keys exist", |it| it.keys),
    ("etcd_debugging_mvcc_current_revision", "The revision of the store", |it| it.revision),
    ("etcd_debugging_mvcc_compact_revision", "The revision of the last compaction", |it| it.compact_revision),
    ("etcd_server_proposals_committed_total", "The last committed entry", |it| it.committed),
    ("etcd_server_proposals_applied_total", "The last applied entry", |it| it.applied),
    ("etcd_debugging_mvcc_db_total_size_in_bytes", "The size of the database file, as etcd 3.5 calls it", |it| it.file_bytes),
    ("etcd_debugging_mvcc_total_put_size_in_bytes", "The keys and values of all puts", |it| it.store.put_bytes.get()),
    ("etcd_debugging_mvcc_watch_stream_total", "Streams of watches", |it| it.watches.streams),
    ("etcd_debugging_mvcc_watcher_total", "Watches", |it| it.watches.watches),
    ("etcd_debugging_mvcc_slow_watcher_total", "Watches that read the history", |it| it.watches.behind),
    ("etcd_debugging_mvcc_pending_events_total", "Events that wait for their clients", |it| it.watches.events),
    ("etcd_debugging_store_watchers", "Watches of v2", |it| it.v2("watchers")),
    ("etcd_debugging_auth_revision", "The revision of the users and roles", |it| it.auth_revision),
    ("os_fd_used", "Open files and sockets", |_| open_files().unwrap_or_default()),
    ("os_fd_limit", "How many may be open", |_| files_max()),
    ("process_start_time_seconds", "When the process began", |_| start_seconds().unwrap_or_default()),
    ("process_virtual_memory_bytes", "Address space", |_| memory_bytes(0).unwrap_or_default()),
    ("process_resident_memory_bytes", "Memory in use", |_| memory_bytes(1).unwrap_or_default()),
    ("process_open_fds", "Open files and sockets", |_| open_files().unwrap_or_default()),
    ("process_max_fds", "How many may be open", |_| files_max()),
];

#[rustfmt::skip]
const COUNTERS: &[Row<f64>] = &[
    ("etcd_mvcc_range_total", "Ranges, conditions, and reads of previous pairs", |it| it.store.ranges.get() as f64),
    ("etcd_mvcc_put_total", "Puts", |it| it.store.puts.get() as f64),
    ("etcd_mvcc_delete_total", "Deleted ranges, and the keys of revoked leases", |it| it.store.deletes.get() as f64),
    ("etcd_mvcc_txn_total", "Groups of more than one range, put or deletion", |it| it.store.txns.get() as f64),
    ("etcd_debugging_mvcc_db_compaction_keys_total", "Versions that compactions have removed", |it| it.store.compacted.get() as f64),
    ("etcd_debugging_lease_granted_total", "Granted leases", |it| it.store.granted.get() as f64),
    ("etcd_debugging_lease_renewed_total", "Renewals at this leader", |it| it.store.renewed.get() as f64),
    ("etcd_debugging_lease_revoked_total", "Revoked leases", |it| it.store.revoked.get() as f64),
    ("etcd_debugging_mvcc_range_total", "The old name of etcd_mvcc_range_total", |it| it.store.ranges.get() as f64),
    ("etcd_debugging_mvcc_put_total", "The old name of etcd_mvcc_put_total", |it| it.store.puts.get() as f64),
    ("etcd_debugging_mvcc_delete_total", "The old name of etcd_mvcc_delete_total", |it| it.store.deletes.get() as f64),
    ("etcd_debugging_mvcc_txn_total", "The old name of etcd_mvcc_txn_total", |it| it.store.txns.get() as f64),
    ("etcd_debugging_store_expires_total", "Expired keys of v2", |it| it.v2("expireCount") as f64),
    ("etcd_server_slow_apply_total", "How often applying entries took too long", |it| it.slow_applies as f64),
    ("process_cpu_seconds_total", "CPU time of all threads", |_| cpu_seconds()),
];

/// Each of these gauges is always 1. Its label has the information.
#[rustfmt::skip]
const LABELLED: &[(&str, Row<String>)] = &[
    ("server_version", ("etcd_server_version", "The compatible release", |it| it.server_version.clone())),
    ("cluster_version", ("etcd_cluster_version", "The cluster's version", |it| it.cluster_version.clone())),
    ("server_id", ("etcd_server_id", "The id of the member", |it| it.id.clone())),
];

/// This gauge is 1 with the cause of a sickness, or 0 with the cause `none`.
const SICK: &str = "raftwire_member_sick";

/// Returns the metrics of a member that has stopped because of a sickness.
pub(crate) fn text_of_stopped(cause: &str) -> String {
    format!("etcd_server_has_leader 0\netcd_server_is_leader 0\n{SICK}{{cause=\"{cause}\"}} 1\n")
}

/// A metric for each row of the tables.
#[derive(Debug)]
pub(super) struct ScrapedMetrics {
    sick: IntGaugeVec,
    alarms: IntGaugeVec,
    v2_reads: IntCounterVec,
    v2_writes: IntCounterVec,
    gauges: Vec<IntGauge>,
    counters: Vec<Counter>,
    labelled: Vec<IntGaugeVec>,
}

impl ScrapedMetrics {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let help = "Whether this member is sick, and why";
        let sick = register_int_gauge_vec_with_registry!(SICK, help, &["cause"], registry)?;
        let (name, labels) = ("etcd_debugging_server_alarms", &["server_id", "alarm_type"]);
        let alarms = register_int_gauge_vec_with_registry!(name, "Alarms", labels, registry)?;
        let v2 =
            |name, help| register_int_counter_vec_with_registry!(name, help, &["action"], registry);
        let v2_reads = v2("etcd_debugging_store_reads_total", "Reads of v2")?;
        let v2_writes = v2("etcd_debugging_store_writes_total", "Writes of v2")?;
        let (mut gauges, mut counters, mut labelled) = (Vec::new(), Vec::new(), Vec::new());
        for &(name, help, _) in GAUGES {
            gauges.push(register_int_gauge_with_registry!(name, help, registry)?);
        }
        for &(name, help, _) in COUNTERS {
            counters.push(register_counter_with_registry!(name, help, registry)?);
        }
        for &(label, (name, help, _)) in LABELLED {
            labelled.push(register_int_gauge_vec_with_registry!(name, help, &[label], registry)?);
        }
        Ok(Self { sick, alarms, v2_reads, v2_writes, gauges, counters, labelled })
    }

    pub(super) fn set(&self, readings: &Readings) {
        self.sick.reset();
        let cause = readings.sickness;
        self.sick.with_label_values(&[cause.unwrap_or("none")]).set(cause.is_some().into());
        self.alarms.reset();
        for [member, name] in &readings.alarms {
            self.alarms.with_label_values(&[member.as_str(), name]).set(1);
        }
        for action in
            ["get", "set", "create", "update", "delete", "compareAndSwap", "compareAndDelete"]
        {
            let all = if action == "get" { &self.v2_reads } else { &self.v2_writes };
            let (counter, plural) = (
                all.with_label_values(&[action]),
                if matches!(action, "get" | "set") { "s" } else { "" },
            );
            counter.reset();
            for end in ["Success", "Fail"] {
                counter.inc_by(readings.v2(&format!("{action}{plural}{end}")));
            }
        }
        for (gauge, (.., read)) in self.gauges.iter().zip(GAUGES) {
            gauge.set(read(readings).try_into().unwrap_or(i64::MAX));
        }
        for (counter, (.., read)) in self.counters.iter().zip(COUNTERS) {
            counter.reset();
            counter.inc_by(read(readings));
        }
        for (gauge, (_, (.., read))) in self.labelled.iter().zip(LABELLED) {
            gauge.reset();
            gauge.with_label_values(&[read(readings)]).set(1);
        }
    }
}
