//! Connects the metrics to a member.

use super::table::{Kind, MethodId};
use crate::member::Member;
use crate::member::health::Sickness;
use crate::metrics::{MethodName, Metrics, Readings};
use crate::state::{ETCD_VERSION, alarm_name};
use prometheus::Registry;
use raftwire::MemberId;
use raftwire_consensus::Role;
use std::sync::atomic::Ordering;

/// Registers all metrics of a member, in a registry of its own.
pub(super) fn register(member: &Member) -> prometheus::Result<Metrics> {
    let (registry, node) = (Registry::new(), &member.node);
    node.register_metrics(&registry)?;
    registry.register(Box::new(node.machine().commit_seconds.clone()))?;
    node.machine().compaction_times.register(&registry)?;
    member.counters.register(&registry)?;
    node.machine().slow_log.set_time_max(member.config.observing.warning_apply_duration);
    let methods = MethodId::all().map(MethodId::row).map(|method| {
        let kind = match method.kind {
            Kind::Unary => "unary",
            Kind::Download | Kind::Subscription => "server_stream",
            Kind::Bidirectional => "bidi_stream",
        };
        let may_last = method.may_last() || method.kind != Kind::Unary;
        MethodName { labels: [method.service, method.name, kind], may_last }
    });
    Metrics::new(registry, methods, &member.config.observing)
}

pub(super) fn readings(member: &Member) -> Readings {
    let (status, store) = (member.shown_status(), member.store());
    let version = member.cluster().version.map(|version| version.to_string()).unwrap_or_default();
    let (cluster, v2_stats) = (member.cluster(), member.state().v2.lock().stats_json());
    let alarms = cluster
        .alarms
        .list()
        .map(|it| [MemberId(it.member_id).to_string(), alarm_name(it.alarm).to_owned()]);
    let (file_bytes, used_bytes) = store.file_size();
    Readings {
        id: member.id.to_string(),
        server_version: ETCD_VERSION.to_owned(),
        cluster_version: version.strip_suffix(".0").unwrap_or_default().to_owned(),
        has_leader: status.leader.is_some(),
        is_leader: status.role == Role::Leader,
        sickness: member.sickness().map(Sickness::name),
        has_mended: member.health.has_mended.load(Ordering::Relaxed),
        is_learner: status.is_learner(),
        committed: status.commit,
        applied: status.applied,
        revision: store.revision().unsigned_abs(),
        compact_revision: store.compact_revision().max(0).unsigned_abs(),
        keys: store.key_count(),
        store: store.counts().clone(),
        watches: member.budgets.watch_queues.load(),
        v2_stats: v2_stats.parse().unwrap_or_default(),
        auth_revision: cluster.auth.revision,
        alarms: alarms.collect(),
        slow_applies: member.node.machine().slow_log.count(),
        quota_bytes: member.config.quota_bytes,
        file_bytes,
        used_bytes,
    }
}
