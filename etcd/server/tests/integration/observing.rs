//! Metrics, and warnings about slow requests.

#![cfg(unix)]

use crate::gateway::web::{Web, start};
use raftwire_memberkit::{Cluster, until_true};
use serde_json::Value;

/// The series that the dashboard and the alerts in etcd's `contrib/mixin` query.
const MIXIN: &[&str] = &[
    "etcd_disk_backend_commit_duration_seconds_bucket{le=",
    "etcd_disk_wal_fsync_duration_seconds_bucket{le=",
    "etcd_mvcc_db_total_size_in_bytes ",
    "etcd_mvcc_db_total_size_in_use_in_bytes ",
    "etcd_network_client_grpc_received_bytes_total ",
    "etcd_network_client_grpc_sent_bytes_total ",
    "etcd_network_peer_received_bytes_total{From=",
    "etcd_network_peer_round_trip_time_seconds_bucket{",
    "etcd_network_peer_sent_bytes_total{To=",
    "etcd_network_peer_sent_failures_total{To=",
    "etcd_server_has_leader ",
    "etcd_server_leader_changes_seen_total ",
    "etcd_server_proposals_applied_total ",
    "etcd_server_proposals_committed_total ",
    "etcd_server_proposals_failed_total ",
    "etcd_server_proposals_pending ",
    "etcd_server_quota_backend_bytes ",
    r#"grpc_server_handled_total{grpc_code="OK",grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}"#,
    r#"grpc_server_handling_seconds_bucket{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary",le="10"} 1"#,
    r#"grpc_server_started_total{grpc_method="LeaseKeepAlive",grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"}"#,
    "process_resident_memory_bytes ",
];

/// The further series that Zabbix's template, Datadog's check and Grafana's dashboards read.
const TEMPLATES: &[&str] = &[
    "etcd_debugging_mvcc_db_compaction_keys_total",
    "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
    "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
    "etcd_debugging_mvcc_db_total_size_in_bytes",
    "etcd_debugging_mvcc_delete_total",
    "etcd_debugging_mvcc_events_total",
    "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
    "etcd_debugging_mvcc_pending_events_total",
    "etcd_debugging_mvcc_put_total",
    "etcd_debugging_mvcc_range_total",
    "etcd_debugging_mvcc_slow_watcher_total",
    "etcd_debugging_mvcc_txn_total",
    "etcd_debugging_mvcc_watch_stream_total",
    "etcd_debugging_mvcc_watcher_total",
    "etcd_debugging_server_lease_expired_total",
    "etcd_debugging_snap_save_marshalling_duration_seconds",
    "etcd_debugging_snap_save_total_duration_seconds",
    "etcd_debugging_store_expires_total",
    "etcd_debugging_store_reads_total",
    "etcd_debugging_store_watch_requests_total",
    "etcd_debugging_store_watchers",
    "etcd_debugging_store_writes_total",
    "etcd_disk_backend_snapshot_duration_seconds",
    "etcd_disk_wal_write_bytes_total",
    "etcd_mvcc_delete_total",
    "etcd_mvcc_put_total",
    "etcd_mvcc_range_total",
    "etcd_mvcc_txn_total",
    "etcd_network_active_peers",
    "etcd_server_client_requests_total",
    "etcd_server_health_failures",
    "etcd_server_health_success",
    "etcd_server_heartbeat_send_failures_total",
    "etcd_server_read_indexes_failed_total",
    "etcd_server_slow_read_indexes_total",
    "etcd_snap_db_fsync_duration_seconds",
    "etcd_snap_db_save_total_duration_seconds",
    "etcd_snap_fsync_duration_seconds",
    "grpc_server_msg_received_total",
    "grpc_server_msg_sent_total",
    "os_fd_limit",
    "os_fd_used",
    "process_start_time_seconds",
];

#[test]
fn a_member_has_all_metrics_of_etcds_dashboard_and_alerts() {
    let cluster = Cluster::start(&["--metrics=extensive"]);
    let web = Web::of(cluster[1].ready());
    until_true("a put", || web.post("kv/put", r#"{"key":"YQ=="}"#).0 == 200);
    for series in MIXIN {
        until_true(series, || web.ask("GET /metrics", &[], "").body().contains(series));
    }
    let text = web.ask("GET /metrics", &[], "").into_body();
    TEMPLATES.iter().for_each(|name| assert!(text.contains(&format!("\n{name}")), "{name}"));
    let start = text.lines().find_map(|line| line.strip_prefix("process_start_time_seconds "));
    let age = jiff::Timestamp::now().as_second() - start.unwrap().parse::<i64>().unwrap();
    assert!((-2..600).contains(&age), "{age}");
}

#[test]
fn slow_requests_are_logged_without_their_values() {
    let (site, [web, _]) = start(&[
        "--warning-unary-request-duration=1ns",
        "--experimental-warning-apply-duration=1ns",
    ]);
    // The key is `a\n"`, and the value is `secret`.
    web.post("kv/put", r#"{"key":"YQoi","value":"c2VjcmV0"}"#);
    web.post("kv/range", r#"{"key":"YQoi"}"#);
    let log = site.log();
    assert!(!log.contains("secret") && !log.contains("c2VjcmV0"));
    let lines: Vec<Value> = log.lines().filter_map(|line| line.parse().ok()).collect();
    for (message, field, request) in [
        ("request stats", "request content", r#"put:<key:"a\n\"">"#),
        ("apply request took too long", "request", r#"put:<key:"a\n\"">"#),
        ("apply request took too long", "request", r#"range:<key:"a\n\"">"#),
    ] {
        assert!(lines.iter().any(|line| line["msg"] == message && line[field] == request), "{log}");
    }

    assert!(!web.ask("GET /metrics", &[], "").body().contains("grpc_server_handling_seconds"));
    let vars: Value = web.ask("GET /debug/vars", &[], "").body().parse().unwrap();
    assert_eq!(vars["raft.status"]["raftState"], "StateLeader");
    assert_eq!(vars["raft.status"]["lead"], vars["raft.status"]["id"]);
}

#[test]
fn each_cause_of_a_sickness_has_an_alert() {
    let alerts = std::fs::read_to_string("../../deploy/alerts.yaml").unwrap();
    let selectors = alerts.split("raftwire_member_sick{cause=").skip(1);
    let alerted: Vec<_> =
        selectors.flat_map(|it| it.split('"').nth(1).unwrap().split('|')).collect();
    let names = include_str!("../../src/member/health/mod.rs").split(" => \"").skip(1);
    let causes: Vec<_> = names.map(|it| it.split('"').next().unwrap()).collect();
    assert!(!causes.is_empty() && alerted == causes, "{alerted:?} and {causes:?}");
}
