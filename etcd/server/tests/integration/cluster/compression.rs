//! Members with `RAFTWIRE_PEER_COMPRESSION`.

use raftwire_memberkit::{Cluster, Site, http_get};

/// Returns how many bytes a member has sent to its peers.
fn sent_bytes(site: &Site) -> f64 {
    let (_, metrics) = http_get(&site.client_address, "/metrics");
    let rows = metrics.lines().filter(|it| it.starts_with("etcd_network_peer_sent_bytes_total{"));
    rows.map(|row| row.rsplit_once(' ').unwrap().1.parse::<f64>().unwrap()).sum()
}

#[test]
fn members_that_compress_replicate_with_fewer_bytes() {
    let mut cluster = Cluster::new(3, &[]);
    for site in &mut cluster.members {
        site.wrapper = vec!["env".into(), "RAFTWIRE_PEER_COMPRESSION=true".into()];
    }
    let cluster = cluster.run_ours();
    // 30 values of 40,000 bytes. Without compression, each crosses at least two links.
    for (number, site) in (0..30).zip(cluster.members.iter().cycle()) {
        site.put(&format!("key-{number}"), "raft".repeat(10_000));
    }
    cluster.assert_equal();
    let sent: f64 = cluster.members.iter().map(sent_bytes).sum();
    assert!(sent > 0.0 && sent < 1_200_000.0, "{sent} bytes");
}
