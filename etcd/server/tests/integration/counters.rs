//! After the same random calls, the counters of etcd and of raftwire have grown by the same amounts.

use crate::gateway::web::Web;
use fastrand::Rng;
use raftwire_etcd::messages::{CompactionRequest, LeaseRevokeRequest};
use raftwire_memberkit::{
    Cluster, Program, Site, http_get, put_request, range_request, txn_request, until, wait,
};
use raftwire_mvcc::messages::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, Request, TxnRequest,
};
use std::collections::BTreeMap;

/// Parts of the names of series that depend on the time, the machine, or the layout of the files.
const INCOMPARABLE: &[&str] = &[
    "process_",
    "os_fd_",
    "_bucket",
    "_sum",
    "_db_total_size_",
    "etcd_disk_wal_",
    "_backend_commit_",
    "_db_compaction_pause_",
    "_slow_apply_",
    "_slow_read_",
    // etcd fills a v2 store for each of its snapshots.
    "_store_writes_",
    // A response has the ids of the member and the cluster, whose lengths vary.
    "_grpc_sent_bytes_",
];

fn series(site: &Site) -> BTreeMap<String, f64> {
    let text = Web::of(site).ask("GET /metrics", &[], "").into_body();
    let lines = text
        .lines()
        .filter(|it| !it.starts_with('#') && !INCOMPARABLE.iter().any(|part| it.contains(part)));
    lines
        .filter_map(|it| it.rsplit_once(' '))
        .map(|it| (it.0.to_owned(), it.1.parse().unwrap()))
        .collect()
}

fn request(rng: &mut Rng, depth: u8) -> Request {
    let (key, end) = (rng.char('a'..='j').to_string(), ["", "", "f", "z"][rng.usize(..4)]);
    match rng.u8(..if depth < 2 { 9 } else { 6 }) {
        0 => Request::DeleteRange(DeleteRangeRequest {
            key: key.into(),
            range_end: end.into(),
            prev_kv: rng.bool(),
        }),
        1 | 2 => Request::Range(RangeRequest {
            revision: [0, 0, 0, 1 << 20][rng.usize(..4)],
            ..range_request(key, end)
        }),
        3..6 => {
            let value = "v".repeat(rng.usize(..4));
            Request::Put(PutRequest {
                lease: rng.i64(-3..3).max(0),
                prev_kv: rng.bool(),
                ignore_value: value.is_empty(),
                ..put_request(key, value)
            })
        }
        _ => {
            let [success, failure] = [4, 2].map(|max| {
                txn_request((0..rng.u8(..max)).map(|_| request(rng, depth + 1))).success
            });
            let compare = (0..rng.u8(..3)).map(|_| Compare {
                key: key.clone().into(),
                result: rng.i32(0..2),
                ..Default::default()
            });
            Request::Txn(TxnRequest { compare: compare.collect(), success, failure })
        }
    }
}

/// Compacts, and returns the series once they show `count` compactions.
fn compact(site: &Site, revision: i64, count: f64) -> BTreeMap<String, f64> {
    site.call::<()>("KV/Compact", CompactionRequest { revision, physical: true }).unwrap();
    let name = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count";
    until("the compaction counts", || Some(series(site)).filter(|it| it[name] >= count))
}

/// Makes the calls of a seed. Returns by how much each series has grown.
fn growth(program: Program, rng: &mut Rng) -> BTreeMap<String, f64> {
    let cluster = Cluster::new(1, &[]).run([program]);
    cluster.wait_for_version("3.7");
    let (site, client) = (&cluster[1], cluster[1].client().with("client-api-version", "3.7"));
    site.put("first", "");
    // Before the first compaction, its revision is -1 in etcd and 0 here.
    compact(site, 1, 1.0);
    let (before, mut watch) = (series(site), wait(client.watch("watched")));
    for _ in 0..400 {
        let id = rng.i64(1..3);
        // Refused calls count too.
        let _: Result<(), _> = match (rng.u8(..20), request(rng, 0)) {
            (0 | 1, _) => wait(client.grant(id, 1000)).map(drop),
            (2, _) => wait(client.call("Lease/LeaseRevoke", LeaseRevokeRequest { id })),
            (3, _) => wait(client.renew(id)).map(drop),
            (_, Request::Range(it)) => wait(client.call("KV/Range", it)),
            (_, Request::Put(it)) => wait(client.call("KV/Put", it)),
            (_, Request::DeleteRange(it)) => wait(client.call("KV/DeleteRange", it)),
            (_, Request::Txn(it)) => wait(client.call("KV/Txn", it)),
        };
    }
    let revision = wait(client.set("watched", "")).unwrap().header.unwrap().revision;
    wait(watch.message()).unwrap();
    wait(client.hash(0)).unwrap();
    http_get(&site.client_address, "/health");
    let mut after = compact(site, revision, 2.0);
    after.iter_mut().for_each(|(name, value)| *value -= before.get(name).unwrap_or(&0.0));
    after
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn the_counters_grow_as_those_of_etcd() {
    let seed = std::env::var("RAFTWIRE_SEED").map_or(1, |it| it.parse().unwrap());
    let [theirs, mut ours] =
        [Program::Etcd("3.7"), Program::Raftwire].map(|it| growth(it, &mut Rng::with_seed(seed)));
    ours.retain(|name, _| theirs.contains_key(name));
    let all = ours.iter().map(|(name, ours)| (name, *ours, theirs[name]));
    let differing: Vec<_> = all.filter(|(_, ours, theirs)| ours != theirs).collect();
    assert!(differing.is_empty(), "seed {seed}, ours and etcd's: {differing:?}");
    assert!(ours.values().filter(|it| **it > 0.0).count() > 50, "{ours:?}");
}
