//! The goals for speed and memory.

use super::row::{
    ALLOCATIONS, BARE_SOCKET, BOLT_COMPACTION, BOLT_OPEN, BOLT_PUT, BY_REQUESTS, COMMIT, CPU,
    CPU_ABOVE_RAFT, DECODE, DURING_COMPACTION, DURING_SNAPSHOT, ENCODE, ETCD, EVERY, FIRST_READ,
    FOLLOWER_ALLOCATIONS, FOLLOWER_CPU, FROM_ETCD, IN_GROUPS, KUBERNETES, LEADER_ALLOCATIONS,
    LEADER_CPU, LIST, MEMORY, MVCC_PUT, MVCC_RANGE, MVCC_SCAN, MVCC_WATCH, Measure, ONE_GROUP,
    OPENRAFT, OPENRAFT_09, OURS, P50, P99, PLAIN, PLAIN_SOCKET, PUT, Part, QUIET, RAFT_RS, RANGE,
    RATE, RESTART, ROUND_TRIP, SAME_WORK_MEMORY, SERIAL_CPU, SNAPSHOT, SYSCALLS, TIME, TLS,
    TO_ETCD, TONIC, WATCH, WRITTEN,
};
use super::verdict::Bound::{self, AtLeast, AtMost};

pub(super) struct Goal {
    pub(super) part: Part,
    /// Empty for every operation of the part.
    pub(super) operation: &'static str,
    /// Empty for every input.
    pub(super) inputs: &'static [&'static str],
    /// Empty for every medium but [`TLS`].
    pub(super) medium: &'static str,
    pub(super) contender: &'static str,
    pub(super) measure: &'static Measure,
    /// The figure is a ratio to the best of these contenders, or to [`SMALL_DATA`]. Empty for the
    /// figure itself.
    pub(super) against: &'static str,
    pub(super) bound: Bound,
}

const fn goal(
    part: Part,
    operation: &'static str,
    inputs: &'static [&'static str],
    measure: &'static Measure,
    against: &'static str,
    bound: Bound,
) -> Goal {
    Goal { part, operation, inputs, medium: "", contender: OURS, measure, against, bound }
}

const fn on(medium: &'static str, goal: Goal) -> Goal {
    Goal { medium, ..goal }
}

const fn by(contender: &'static str, goal: Goal) -> Goal {
    Goal { contender, ..goal }
}

const THIRD: f64 = 1.0 / 3.0;
/// Three members and values of 256 B.
const LOADS: &[&str] = &["1 proposer", "16 proposers", "64 proposers", "256 proposers"];
/// The etcd at the other end of a mixed pair, which limits its rate.
const OTHER_END: &str = "etcd 3.7";
const LARGE_SHAPES: &[&str] = &["1x1KiB", "8x1KiB", "64x1KiB", "1x64KiB", "1x1MiB"];
const LARGE_PUTS: &[&str] = &["16 clients of 64KiB"];
const BUSY: &[&str] = &["64 clients of 4KiB, TLS"];
const STEADY: &[&str] = &["64 clients of 4KiB, 500/s, TLS"];
const PAGES: &[&str] = &["4 clients of 4KiB, TLS"];
const GO_LARGE_PUTS: &[&str] = &["16 clients of 64KiB, Go client"];
const GO_BUSY: &[&str] = &["64 clients of 4KiB, TLS, Go client"];
const GO_STEADY: &[&str] = &["64 clients of 4KiB, 500/s, TLS, Go client"];
const GO_PAGES: &[&str] = &["4 clients of 4KiB, TLS, Go client, scattered"];

/// The input that [`LARGE_DATA`] is compared with.
pub(super) const SMALL_DATA: &str = "1GB";
const LARGE_DATA: &[&str] = &["10GB"];

#[rustfmt::skip]
pub(super) const GOALS: &[Goal] = &[
    goal(Part::Codec, "", &[], &ALLOCATIONS, "", AtMost(0.0)),
    goal(Part::Codec, DECODE, &["64x1KiB"], &TIME, ETCD, AtMost(0.1)),
    goal(Part::Codec, DECODE, &["64x64"], &TIME, ETCD, AtMost(0.25)),
    goal(Part::Codec, DECODE, &["1x64KiB"], &TIME, ETCD, AtMost(0.01)),
    goal(Part::Codec, ENCODE, &["64x64"], &TIME, ETCD, AtMost(0.5)),
    goal(Part::Codec, ENCODE, &[], &TIME, ETCD, AtMost(1.0)),
    // A pool may still grow to a depth that its queue never had. The longer a run, the less of it.
    goal(Part::Stream, EVERY, &[], &ALLOCATIONS, "", AtMost(0.01)),
    goal(Part::Stream, ROUND_TRIP, &[], &ALLOCATIONS, "", AtMost(0.01)),
    goal(Part::Stream, EVERY, &["64x1KiB"], &SYSCALLS, "", AtMost(3.0)),
    goal(Part::Stream, EVERY, &["1x64"], &CPU, ETCD, AtMost(THIRD)),
    goal(Part::Stream, EVERY, &["1x64"], &RATE, ETCD, AtLeast(3.0)),
    goal(Part::Stream, EVERY, &["64x1KiB"], &RATE, ETCD, AtLeast(3.0)),
    goal(Part::Stream, EVERY, &["1x1MiB"], &RATE, ETCD, AtLeast(2.0)),
    goal(Part::Stream, ROUND_TRIP, &["1x64"], &P50, ETCD, AtMost(0.85)),
    goal(Part::Stream, ROUND_TRIP, &["1x64"], &CPU, ETCD, AtMost(0.5)),
    goal(Part::Stream, ROUND_TRIP, &["1x64"], &CPU, PLAIN, AtMost(1.1)),
    goal(Part::Stream, EVERY, LARGE_SHAPES, &CPU, BARE_SOCKET, AtMost(1.15)),
    by("raftwire, polling", goal(Part::Stream, ROUND_TRIP, &["1x64"], &P50, ETCD, AtMost(0.7))),
    by(TO_ETCD, goal(Part::Stream, EVERY, &[], &LEADER_CPU, ETCD, AtMost(THIRD))),
    by(TO_ETCD, goal(Part::Stream, EVERY, &[], &RATE, OTHER_END, AtLeast(1.0))),
    by(TO_ETCD, goal(Part::Stream, EVERY, &[], &LEADER_ALLOCATIONS, "", AtMost(0.01))),
    by(FROM_ETCD, goal(Part::Stream, EVERY, &[], &FOLLOWER_CPU, ETCD, AtMost(THIRD))),
    by(FROM_ETCD, goal(Part::Stream, EVERY, &[], &RATE, OTHER_END, AtLeast(1.0))),
    by(FROM_ETCD, goal(Part::Stream, EVERY, &[], &FOLLOWER_ALLOCATIONS, "", AtMost(0.01))),
    goal(Part::Stream, BY_REQUESTS, &["1x64"], &RATE, ETCD, AtLeast(2.0)),
    goal(Part::Stream, BY_REQUESTS, &["1x64"], &CPU, ETCD, AtMost(0.5)),
    goal(Part::Stream, BY_REQUESTS, &["1x64KiB"], &RATE, ETCD, AtLeast(2.0)),
    goal(Part::Stream, BY_REQUESTS, &["1x64KiB"], &CPU, ETCD, AtMost(0.5)),
    on(TLS, goal(Part::Stream, EVERY, &["1x64"], &CPU, ETCD, AtMost(0.5))),
    on(TLS, goal(Part::Stream, EVERY, &["1x64"], &RATE, ETCD, AtLeast(2.0))),
    on(TLS, goal(Part::Stream, EVERY, &["64x1KiB"], &CPU, ETCD, AtMost(0.5))),
    on(TLS, goal(Part::Stream, EVERY, &["64x1KiB"], &RATE, ETCD, AtLeast(2.0))),
    goal(Part::Snapshot, SNAPSHOT, &[], &RATE, ETCD, AtLeast(1.5)),
    goal(Part::Snapshot, SNAPSHOT, &[], &CPU, ETCD, AtMost(0.5)),
    goal(Part::Snapshot, SNAPSHOT, &[], &MEMORY, "", AtMost(4.0 * 1024.0 * 1024.0)),
    on("disk", goal(Part::Commit, COMMIT, &["1 proposer"], &P50, ETCD, AtMost(0.6))),
    on("disk", goal(Part::Commit, COMMIT, &["1 proposer"], &P99, ETCD, AtMost(0.6))),
    on("disk", goal(Part::Commit, COMMIT, &["1 proposer"], &CPU, ETCD, AtMost(THIRD))),
    on("disk", goal(Part::Commit, COMMIT, &["256 proposers"], &RATE, ETCD, AtLeast(2.0))),
    on("disk", goal(Part::Commit, COMMIT, &["256 proposers"], &CPU, ETCD, AtMost(THIRD))),
    on("disk", goal(Part::Commit, COMMIT, &["256 proposers"], &P99, ETCD, AtMost(0.5))),
    on("tmpfs", goal(Part::Commit, COMMIT, &["1 proposer"], &P50, ETCD, AtMost(0.6))),
    goal(Part::Commit, COMMIT, LOADS, &MEMORY, ETCD, AtMost(THIRD)),
    goal(Part::Commit, COMMIT, LOADS, &ALLOCATIONS, "etcd 3.6", AtMost(0.2)),
    on("disk", goal(Part::Client, PUT, &["1 client"], &P50, ETCD, AtMost(0.45))),
    on("disk", goal(Part::Client, PUT, &["1 client"], &CPU, ETCD, AtMost(0.3))),
    on("disk", goal(Part::Client, PUT, &["1 client"], &P99, ETCD, AtMost(0.5))),
    on("disk", goal(Part::Client, PUT, &["256 clients"], &CPU, ETCD, AtMost(0.125))),
    on("disk", goal(Part::Client, PUT, &["256 clients"], &RATE, ETCD, AtLeast(4.0))),
    on("disk", goal(Part::Client, PUT, &["256 clients"], &P99, ETCD, AtMost(0.25))),
    on("disk", goal(Part::Client, PUT, &["2048 clients"], &SERIAL_CPU, "", AtMost(2.5))),
    on("disk", goal(Part::Client, PUT, LARGE_PUTS, &RATE, ETCD, AtLeast(1.6))),
    on("disk", goal(Part::Client, PUT, LARGE_PUTS, &P99, ETCD, AtMost(0.6))),
    on("disk", goal(Part::Client, PUT, &[], &WRITTEN, ETCD, AtMost(1.05))),
    on("disk", goal(Part::Client, KUBERNETES, BUSY, &RATE, ETCD, AtLeast(3.0))),
    on("disk", goal(Part::Client, KUBERNETES, BUSY, &CPU, ETCD, AtMost(0.2))),
    on("disk", goal(Part::Client, KUBERNETES, BUSY, &WRITTEN, ETCD, AtMost(1.05))),
    on("disk", goal(Part::Client, KUBERNETES, STEADY, &CPU, ETCD, AtMost(0.3))),
    on("disk", goal(Part::Client, LIST, PAGES, &RATE, ETCD, AtLeast(2.0))),
    on("disk", goal(Part::Client, LIST, PAGES, &CPU, ETCD, AtMost(0.35))),
    on("disk", goal(Part::Client, PUT, GO_LARGE_PUTS, &RATE, ETCD, AtLeast(1.6))),
    on("disk", goal(Part::Client, PUT, GO_LARGE_PUTS, &P99, ETCD, AtMost(0.6))),
    on("disk", goal(Part::Client, KUBERNETES, GO_BUSY, &RATE, ETCD, AtLeast(3.0))),
    on("disk", goal(Part::Client, KUBERNETES, GO_BUSY, &CPU, ETCD, AtMost(0.2))),
    on("disk", goal(Part::Client, KUBERNETES, GO_STEADY, &CPU, ETCD, AtMost(0.3))),
    on("disk", goal(Part::Client, KUBERNETES, GO_STEADY, &WRITTEN, ETCD, AtMost(0.6))),
    on("disk", goal(Part::Client, LIST, GO_PAGES, &RATE, ETCD, AtLeast(2.0))),
    on("disk", goal(Part::Client, LIST, GO_PAGES, &CPU, ETCD, AtMost(0.35))),
    goal(Part::Client, RANGE, &["64 clients", "256 clients"], &CPU, ETCD, AtMost(0.2)),
    goal(Part::Client, WATCH, &["1000 clients"], &CPU, ETCD, AtMost(0.25)),
    goal(Part::Client, "", &[], &SAME_WORK_MEMORY, ETCD, AtMost(0.5)),
    goal(Part::Embed, OPENRAFT, &[], &CPU_ABOVE_RAFT, TONIC, AtMost(0.5)),
    goal(Part::Embed, RAFT_RS, &[], &CPU_ABOVE_RAFT, TONIC, AtMost(0.5)),
    goal(Part::Embed, OPENRAFT, &[], &RATE, PLAIN_SOCKET, AtLeast(1.15)),
    goal(Part::Embed, OPENRAFT, &[], &CPU, PLAIN_SOCKET, AtMost(0.85)),
    goal(Part::Embed, OPENRAFT_09, &[], &RATE, PLAIN_SOCKET, AtLeast(1.15)),
    goal(Part::Embed, OPENRAFT_09, &[], &CPU, PLAIN_SOCKET, AtMost(0.85)),
    goal(Part::Embed, RAFT_RS, &[], &RATE, PLAIN_SOCKET, AtLeast(1.15)),
    goal(Part::Embed, RAFT_RS, &[], &CPU, PLAIN_SOCKET, AtMost(0.85)),
    goal(Part::Embed, IN_GROUPS, &[], &ALLOCATIONS, "", AtMost(0.01)),
    goal(Part::Embed, IN_GROUPS, &[], &CPU, ONE_GROUP, AtMost(1.3)),
    goal(Part::Database, BOLT_PUT, &["2000x300"], &CPU, ETCD, AtMost(0.25)),
    goal(Part::Database, BOLT_PUT, &["100x300"], &CPU, ETCD, AtMost(2.0 * THIRD)),
    goal(Part::Database, BOLT_COMPACTION, &["2000x300", "100x300"], &CPU, ETCD, AtMost(0.5)),
    goal(Part::Database, BOLT_OPEN, &["300000x300", "5000000x300"], &CPU, ETCD, AtMost(0.25)),
    goal(Part::Database, MVCC_PUT, &["100000x100"], &MEMORY, ETCD, AtMost(0.5)),
    goal(Part::Database, MVCC_RANGE, &["100000x100"], &CPU, ETCD, AtMost(0.5)),
    goal(Part::Database, MVCC_SCAN, &["100000x100"], &CPU, ETCD, AtMost(0.5)),
    goal(Part::Database, MVCC_WATCH, &[], &CPU, ETCD, AtMost(0.25)),
    goal(Part::Database, RESTART, &["500000x4KiB"], &FIRST_READ, ETCD, AtMost(0.4)),
    goal(Part::Database, RESTART, &[], &MEMORY, ETCD, AtMost(0.5)),
    goal(Part::Database, RESTART, LARGE_DATA, &FIRST_READ, SMALL_DATA, AtMost(10.0)),
    goal(Part::Database, RESTART, LARGE_DATA, &MEMORY, SMALL_DATA, AtMost(10.0)),
    goal(Part::Database, QUIET, LARGE_DATA, &P99, SMALL_DATA, AtMost(1.2)),
    goal(Part::Database, DURING_COMPACTION, LARGE_DATA, &P99, SMALL_DATA, AtMost(1.2)),
    goal(Part::Database, DURING_SNAPSHOT, LARGE_DATA, &P99, SMALL_DATA, AtMost(1.2)),
];
