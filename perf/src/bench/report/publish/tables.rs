//! Defines the rows and columns of the tables in `README.md` and `docs/results.md`.

use super::super::row::{
    ALLOCATIONS, BARE_RAFT, BARE_SOCKET, BUFFA, COLD_RESTART, COMPRESSING, CPU, DECODE,
    DECODE_COPIED, ENCODE, ETCD, EVERY, FAILED, FAILOVER, FIRST_READ, GAP, IDLE_GROUPS, JSON_HTTP,
    KEEP_ALIVE, KUBERNETES, LAST_RELEASE, MANY_GROUPS, MEMORY, Measure, OPENRAFT, OPENRAFT_09,
    OURS, P50, P99, PACKED, PLAIN, PLAIN_SOCKET, PUT, QUICK_PROTOBUF, RAFT_RS, RANGE, RATE,
    RESTART, ROUND_TRIPS, SLOWEST, TIME, TONIC, UNARY_TONIC,
};
use super::super::table::Table;
use super::{Published, spread};

/// One row of a table: its label, operation, input and metric, and a divisor that converts the unit.
pub(super) type Line = (&'static str, &'static str, &'static str, &'static Measure, f64);

/// One table: its name, its heading, the contenders that it compares with raftwire, and its rows.
type Layout = (&'static str, &'static str, &'static [&'static str], &'static [Line]);

pub(super) const SERVICE: &str = "64 proposers, service, 0.5ms round trip";
const SERVICE_AT_FOLLOWER: &str = "64 proposers, service, at a follower, 0.5ms round trip";
const PODS: &str =
    "64 clients of 4KiB, 2000 objects, pods, TLS, at the leader, 2ms round trip, 20Mbit/s";
const FAR_LEADER: &str = "1 client, at the leader, 40ms round trip";
const FAR_FOLLOWER: &str = "1 client, at a follower, 40ms round trip";

#[rustfmt::skip]
const CLIENTS: &[Line] = &[
    ("Kubernetes' updates per second, 64 Go clients", KUBERNETES, "64 clients of 4KiB, TLS, Go client", &RATE, 1.0),
    ("puts per second, 256 Rust clients", PUT, "256 clients", &RATE, 1.0),
    ("ms for a put, 1 Rust client", PUT, "1 client", &P50, 1e3),
    ("p99 ms of a put, 256 Rust clients", PUT, "256 clients", &P99, 1e3),
    ("CPU µs for a put, 256 Rust clients", PUT, "256 clients", &CPU, 1.0),
    ("puts of 1 MiB per second, 4 Rust clients", PUT, "4 clients of 1MiB", &RATE, 1.0),
    ("linearizable reads per second, 256 Rust clients", RANGE, "256 clients", &RATE, 1.0),
];

#[rustfmt::skip]
const LAYOUTS: [Layout; 13] = [
    ("append", "an AppEntries with 64 entries of 1 KiB", &[BUFFA, PLAIN, ETCD], &[
        ("allocations to encode it", ENCODE, "64x1KiB", &ALLOCATIONS, 1.0),
        ("allocations to decode it", DECODE_COPIED, "64x1KiB", &ALLOCATIONS, 1.0),
        ("µs to encode it", ENCODE, "64x1KiB", &TIME, 1e3),
        ("µs to copy and decode it", DECODE_COPIED, "64x1KiB", &TIME, 1e3),
    ]),
    ("codec", "ns for a message", &[QUICK_PROTOBUF, BUFFA, PLAIN, ETCD], &[
        ("encode, 1x64", ENCODE, "1x64", &TIME, 1.0),
        ("encode, 64x1KiB", ENCODE, "64x1KiB", &TIME, 1.0),
        ("decode, 1x64", DECODE, "1x64", &TIME, 1.0),
        ("decode, 64x1KiB", DECODE, "64x1KiB", &TIME, 1.0),
        ("decode with copy, 1x64", DECODE_COPIED, "1x64", &TIME, 1.0),
        ("decode with copy, 64x1KiB", DECODE_COPIED, "64x1KiB", &TIME, 1.0),
    ]),
    ("streams", "a message and its answer", &[LAST_RELEASE, PLAIN, TONIC, ETCD, BARE_SOCKET], &[
        ("1000 per second, 1x256", EVERY, "1x256", &RATE, 1e3),
        ("CPU µs, 1x256", EVERY, "1x256", &CPU, 1.0),
        ("CPU µs, 64x1KiB", EVERY, "64x1KiB", &CPU, 1.0),
        ("CPU µs, 1x1MiB", EVERY, "1x1MiB", &CPU, 1.0),
    ]),
    ("service", "1000 commits per second", &[PACKED, UNARY_TONIC, JSON_HTTP, PLAIN_SOCKET], &[
        ("openraft 0.9", OPENRAFT_09, SERVICE, &RATE, 1e3),
        ("openraft 0.9, at a follower", OPENRAFT_09, SERVICE_AT_FOLLOWER, &RATE, 1e3),
        ("openraft 0.10", OPENRAFT, SERVICE, &RATE, 1e3),
        ("openraft 0.10, at a follower", OPENRAFT, SERVICE_AT_FOLLOWER, &RATE, 1e3),
        ("raft-rs", RAFT_RS, SERVICE, &RATE, 1e3),
        ("raft-rs, at a follower", RAFT_RS, SERVICE_AT_FOLLOWER, &RATE, 1e3),
    ]),
    ("adapters", "1000 commits per second", &[PLAIN_SOCKET, TONIC], &[
        ("openraft 0.9, 1 writer", OPENRAFT_09, "1 proposer", &RATE, 1e3),
        ("openraft 0.9, 256 writers", OPENRAFT_09, "256 proposers", &RATE, 1e3),
        ("the same, and all networks pack", OPENRAFT_09, "256 proposers, packed", &RATE, 1e3),
        ("openraft 0.10, 1 writer", OPENRAFT, "1 proposer", &RATE, 1e3),
        ("openraft 0.10, 256 writers", OPENRAFT, "256 proposers", &RATE, 1e3),
        ("the same at a follower", OPENRAFT, "256 proposers, at a follower", &RATE, 1e3),
        ("raft-rs, 1 writer", RAFT_RS, "1 proposer", &RATE, 1e3),
        ("raft-rs, 256 writers", RAFT_RS, "256 proposers", &RATE, 1e3),
        ("the same at a follower", RAFT_RS, "256 proposers, at a follower", &RATE, 1e3),
    ]),
    ("groups", "groups of raft-rs", &[TONIC, BARE_RAFT], &[
        ("1 group: 1000 commits per second", MANY_GROUPS, "1 group, 256 proposers", &RATE, 1e3),
        ("1000 groups: the same", MANY_GROUPS, "1000 groups, 256 proposers", &RATE, 1e3),
        ("10 000 groups: the same", MANY_GROUPS, "10000 groups, 256 proposers", &RATE, 1e3),
        ("1 group: CPU µs for a commit", MANY_GROUPS, "1 group, 256 proposers", &CPU, 1.0),
        ("1000 groups: the same", MANY_GROUPS, "1000 groups, 256 proposers", &CPU, 1.0),
        ("10 000 groups: the same", MANY_GROUPS, "10000 groups, 256 proposers", &CPU, 1.0),
        ("1000 groups: CPU µs for a tick of an idle one", IDLE_GROUPS, "1000 groups", &CPU, 1.0),
        ("10 000 groups: the same", IDLE_GROUPS, "10000 groups", &CPU, 1.0),
    ]),
    ("openraft-groups", "CPU µs with 1000 groups", &[UNARY_TONIC], &[
        ("openraft 0.9: a commit", MANY_GROUPS, "1000 groups of openraft 0.9, 256 proposers", &CPU, 1.0),
        ("openraft 0.9: a tick of an idle group", IDLE_GROUPS, "1000 groups of openraft 0.9", &CPU, 1.0),
        ("openraft 0.10: a commit", MANY_GROUPS, "1000 groups of openraft, 256 proposers", &CPU, 1.0),
        ("openraft 0.10: a tick of an idle group", IDLE_GROUPS, "1000 groups of openraft", &CPU, 1.0),
    ]),
    ("headlines", "three members", &[ETCD], CLIENTS.split_at(3).0),
    ("clients", "three members", &[LAST_RELEASE, ETCD], CLIENTS),
    ("restarts", "after `kill -9`, with 500 000 objects of 4 KiB", &[LAST_RELEASE, ETCD], &[
        ("seconds until a read", RESTART, "500000x4KiB", &FIRST_READ, 1e3),
        ("the same with an empty page cache", COLD_RESTART, "500000x4KiB", &FIRST_READ, 1e3),
        ("MB of memory", RESTART, "500000x4KiB", &MEMORY, 1e6),
    ]),
    ("distance", "three members", &[ETCD], &[
        ("round trips for a put at the leader", PUT, FAR_LEADER, &ROUND_TRIPS, 1.0),
        ("round trips for a put at a follower", PUT, FAR_FOLLOWER, &ROUND_TRIPS, 1.0),
        ("lease renewals per second at the leader", KEEP_ALIVE, FAR_LEADER, &RATE, 1.0),
        ("lease renewals per second at a follower", KEEP_ALIVE, FAR_FOLLOWER, &RATE, 1.0),
    ]),
    ("compression", "2 ms and 20 Mbit/s between the members", &[COMPRESSING, ETCD], &[
        ("updates per second at the leader", KUBERNETES, PODS, &RATE, 1.0),
    ]),
    ("failover", "the leader", &[ETCD], &[
        ("is killed: ms without writes", FAILOVER, "killed", &GAP, 1.0),
        ("is killed: failed puts", FAILOVER, "killed", &FAILED, 1.0),
        ("is paused: ms without writes", FAILOVER, "paused", &GAP, 1.0),
        ("is paused: ms for the slowest put", FAILOVER, "paused", &SLOWEST, 1.0),
        ("is paused: failed puts", FAILOVER, "paused", &FAILED, 1.0),
        ("has a log that hangs: ms without writes", FAILOVER, "log hangs", &GAP, 1.0),
        ("has a log that hangs: failed puts", FAILOVER, "log hangs", &FAILED, 1.0),
    ]),
];

/// Returns the table for the line `<!-- figures:NAME -->` of a page.
pub(super) fn table(published: &Published, name: &str) -> Result<Table, String> {
    let layout = LAYOUTS.iter().find(|layout| layout.0 == name);
    let &(_, heading, others, lines) =
        layout.ok_or_else(|| format!("there is no table '{name}'"))?;
    let contenders = [&[OURS], others].concat();
    let mut rows = Vec::new();
    for &(label, operation, input, measure, unit) in lines {
        let ours = published.load(operation, input)?;
        let metrics = contenders.iter().map(|of| published.metric(ours, measure, of));
        let cells = metrics.map(|metric| metric.map_or_else(String::new, |it| spread(it, unit)));
        rows.push([label.to_owned()].into_iter().chain(cells).collect());
    }
    let header = [heading].iter().chain(&contenders).map(|&name| name.to_owned()).collect();
    Ok(Table { header, groups: vec![rows], ..Table::default() })
}
