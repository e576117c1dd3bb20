//! The metrics, the logs and the JSON statistics.

use super::support::*;
use prometheus::proto::{MetricFamily, MetricType};
use prometheus::{Registry, TextEncoder};
use raftwire::transport::MemberState;
use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

/// The `etcd_network_...` metrics of etcd 3.4.23, after its only peer was killed.
const ETCD: &str = include_str!("../../../testdata/vectors/metrics.txt");

fn scrape(member: &Member) -> Vec<MetricFamily> {
    let registry = Registry::new();
    registry.register(Box::new(member.transport.metrics())).unwrap();
    registry.gather()
}

/// Returns the value of a counter or gauge with these labels.
fn value(families: &[MetricFamily], name: &str, labels: &[&str]) -> f64 {
    let family = families.iter().find(|family| family.name() == name).unwrap();
    let has_labels = |metric: &&prometheus::proto::Metric| {
        metric.get_label().iter().map(|label| label.value()).eq(labels.iter().copied())
    };
    let metric = family.get_metric().iter().find(has_labels).unwrap();
    match family.get_field_type() {
        MetricType::COUNTER => metric.get_counter().get_value(),
        _ => metric.get_gauge().get_value(),
    }
}

/// Returns the lines about types and help, and for each metric the names and buckets of its labels.
fn shapes(text: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut shapes = BTreeMap::<_, BTreeSet<_>>::new();
    for line in text.lines() {
        let name = line.trim_start_matches("# TYPE ").trim_start_matches("# HELP ");
        let name = name.split([' ', '{']).next().unwrap();
        let shape = match line.split_once('{').and_then(|(_, rest)| rest.rsplit_once('}')) {
            Some((labels, _)) => labels
                .split(',')
                .map(|label| {
                    if label.starts_with("le=") { label } else { label.split('=').next().unwrap() }
                })
                .collect::<Vec<_>>()
                .join(","),
            None if line.starts_with('#') => line.to_owned(),
            None => String::new(),
        };
        shapes.entry(name.to_owned()).or_default().insert(shape);
    }
    shapes
}

#[tokio::test(start_paused = true)]
async fn metrics_have_the_names_types_labels_and_buckets_of_etcd() {
    let [one, _two] = pair(&Network::default()).await;
    let ours = shapes(&TextEncoder::new().encode_to_string(&scrape(&one)).unwrap());
    let etcd = shapes(ETCD);
    assert!(etcd.len() >= 6, "{etcd:?}");
    for (name, shape) in &etcd {
        assert_eq!(ours.get(name), Some(shape), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_text_has_the_lines_of_a_registry_with_and_without_peers() {
    let [one, _two] = pair(&Network::default()).await;
    for _ in 0..2 {
        let scraped = TextEncoder::new().encode_to_string(&scrape(&one)).unwrap();
        assert_eq!(shapes(&one.transport.metrics().to_text()), shapes(&scraped));
        assert!(scraped.contains("raftwire_pool_pinned_bytes"));
        one.transport.remove_all_peers();
    }
}

/// The other metrics of etcd's peer transport. etcd does not report a metric before it has a value.
#[tokio::test(start_paused = true)]
async fn metrics_without_a_value_in_etcd_have_the_same_names_too() {
    let [one, _two] = pair(&Network::default()).await;
    let families = scrape(&one);
    for (name, metric_type, labels) in [
        ("known_peers", MetricType::GAUGE, &["Local", "Remote"][..]),
        ("peer_received_failures_total", MetricType::COUNTER, &["From"]),
        ("snapshot_send_success", MetricType::COUNTER, &["To"]),
        ("snapshot_send_inflights_total", MetricType::GAUGE, &["To"]),
        ("snapshot_send_failures", MetricType::COUNTER, &["To"]),
        ("snapshot_send_total_duration_seconds", MetricType::HISTOGRAM, &["To"]),
        ("snapshot_receive_success", MetricType::COUNTER, &["From"]),
        ("snapshot_receive_inflights_total", MetricType::GAUGE, &["From"]),
        ("snapshot_receive_failures", MetricType::COUNTER, &["From"]),
        ("snapshot_receive_total_duration_seconds", MetricType::HISTOGRAM, &["From"]),
    ] {
        let name = format!("etcd_network_{name}");
        let family = families.iter().find(|family| family.name() == name).expect(&name);
        assert_eq!(family.get_field_type(), metric_type, "{name}");
        let metric = &family.get_metric()[0];
        assert!(metric.get_label().iter().map(|label| label.name()).eq(labels.iter().copied()));
        if metric_type == MetricType::HISTOGRAM {
            let buckets = metric.get_histogram().get_bucket().iter();
            let bounds: Vec<_> = buckets.map(|bucket| bucket.upper_bound()).collect();
            assert_eq!(bounds, [0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 12.8, 25.6, 51.2], "{name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn removed_members_are_no_longer_known() {
    let member = Member::with_peer();
    member.add_undialed_peer(3);
    member.transport.remove_peer(MemberId(3));
    let families = scrape(&member);
    for (remote, known) in [("1", 1.0), ("2", 1.0), ("3", 0.0)] {
        assert_eq!(value(&families, "etcd_network_known_peers", &["1", remote]), known);
    }
}

#[tokio::test(start_paused = true)]
async fn metrics_count_real_bytes_and_drops() {
    let [one, two] = pair(&Network::default()).await;
    one.send_and_settle(&appends(&[100, 200])).await;
    assert_eq!(one.send_errors(&[snapshot(1, 1)]).len(), 1);
    let (sender, receiver) = (scrape(&one), scrape(&two));
    let sent = value(&sender, "etcd_network_peer_sent_bytes_total", &["2"]);
    assert!(sent > 300.0, "{sent}");
    assert_eq!(value(&receiver, "etcd_network_peer_received_bytes_total", &["1"]), sent);
    assert_eq!(value(&sender, "etcd_network_active_peers", &["1", "2"]), 1.0);
    assert_eq!(value(&sender, "etcd_network_peer_sent_failures_total", &["2"]), 1.0);
    let dropped = value(&sender, "raftwire_dropped_messages_total", &["2", "snapshot", "refused"]);
    assert_eq!(dropped, 1.0);
    assert_eq!(value(&sender, "raftwire_written_messages_total", &["2", "msgapp"]), 2.0);
}

#[tokio::test(start_paused = true)]
async fn strangers_share_one_label() {
    let member = Member::with_peer();
    for from in ["a1", "a2", "a3"] {
        let mut client = member.ask(format!("POST /raft HTTP/1.1\r\nHost: a\r\nX-Server-From: {from}\r\nX-Etcd-Cluster-Id: 7\r\nX-Server-Version: 3.6.0\r\nContent-Length: 1\r\n\r\nx")).await;
        assert!(client.head().await.contains("400"));
    }
    let families = scrape(&member);
    let failures = "etcd_network_peer_received_failures_total";
    assert_eq!(value(&families, failures, &["unknown"]), 3.0);
    let family = families.iter().find(|family| family.name() == failures).unwrap();
    assert_eq!(family.get_metric().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn reports_how_long_a_queue_is_blocked() {
    let member = Member::with_peer();
    let _client = member.open(MSGAPP).await;
    // The client reads nothing, so the socket accepts only a part.
    member.send_all(&appends(&[200_000]));
    sleep(ms(2000)).await;
    let families = scrape(&member);
    let age = value(&families, "raftwire_queue_age_seconds", &["2", "msgapp"]);
    assert!((1.9..2.1).contains(&age), "{age}");
    assert!(value(&families, "raftwire_queued_bytes", &["2", "append"]) > 200_000.0);
}

#[tokio::test(start_paused = true)]
async fn statistics_have_the_fields_of_etcd() {
    let [one, two] = pair(&Network::default()).await;
    one.send_all(&appends(&[1, 2, 3]));
    sleep(ms(5000)).await;
    let leader = serde_json::to_value(one.transport.leader_stats()).unwrap();
    let follower = &leader["followers"]["2"];
    assert_eq!(leader["leader"], "1");
    assert_eq!(follower["counts"], serde_json::json!({ "fail": 0, "success": 3 }));
    for field in ["current", "average", "standardDeviation", "minimum", "maximum"] {
        assert!(follower["latency"][field].is_f64(), "{follower}");
    }
    let started = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000_000);
    let state = MemberState { name: "b", started, leader: MemberId(1), leader_since: started };
    let stats = serde_json::to_value(two.transport.self_stats(&state)).unwrap();
    assert!(stats["leaderInfo"]["uptime"].as_str().unwrap().ends_with('s'), "{stats}");
    let expected = serde_json::json!({
        "name": "b",
        "id": "2",
        "state": "StateFollower",
        "startTime": "2001-09-09T01:46:40Z",
        "leaderInfo": {
            "leader": "1",
            "uptime": stats["leaderInfo"]["uptime"],
            "startTime": "2001-09-09T01:46:40Z",
        },
        "recvAppendRequestCnt": 3,
        "sendAppendRequestCnt": 0,
    });
    assert_eq!(stats, expected);
}
