//! The metrics whose values are read at each scrape.

use super::process::{cpu_seconds, memory_bytes, open_files};
use crate::config::files_max;
use prometheus::{
    Counter, IntGauge, IntGaugeVec, Registry, register_counter_with_registry,
    register_int_gauge_vec_with_registry, register_int_gauge_with_registry,
};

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
    pub(crate) puts: u64,
    pub(crate) deletes: u64,
    pub(crate) slow_applies: u64,
    pub(crate) quota_bytes: u64,
    pub(crate) file_bytes: u64,
    pub(crate) used_bytes: u64,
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
    ("process_virtual_memory_bytes", "Address space", |_| memory_bytes(0).unwrap_or_default()),
    ("process_resident_memory_bytes", "Memory in use", |_| memory_bytes(1).unwrap_or_default()),
    ("process_open_fds", "Open files and sockets", |_| open_files().unwrap_or_default()),
    ("process_max_fds", "How many may be open", |_| files_max()),
];

#[rustfmt::skip]
const COUNTERS: &[Row<f64>] = &[
    ("etcd_mvcc_put_total", "Puts since the start", |it| it.puts as f64),
    ("etcd_mvcc_delete_total", "Deleted keys since the start", |it| it.deletes as f64),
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
pub(super) struct Gauges {
    sick: IntGaugeVec,
    gauges: Vec<IntGauge>,
    counters: Vec<Counter>,
    labelled: Vec<IntGaugeVec>,
}

impl Gauges {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let help = "Whether this member is sick, and why";
        let sick = register_int_gauge_vec_with_registry!(SICK, help, &["cause"], registry)?;
        let mut all = Self { sick, gauges: Vec::new(), counters: Vec::new(), labelled: Vec::new() };
        for &(name, help, _) in GAUGES {
            all.gauges.push(register_int_gauge_with_registry!(name, help, registry)?);
        }
        for &(name, help, _) in COUNTERS {
            all.counters.push(register_counter_with_registry!(name, help, registry)?);
        }
        for &(label, (name, help, _)) in LABELLED {
            all.labelled.push(register_int_gauge_vec_with_registry!(
                name,
                help,
                &[label],
                registry
            )?);
        }
        Ok(all)
    }

    pub(super) fn set(&self, readings: &Readings) {
        self.sick.reset();
        let cause = readings.sickness;
        self.sick.with_label_values(&[cause.unwrap_or("none")]).set(cause.is_some().into());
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
