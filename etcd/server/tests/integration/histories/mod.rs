//! Random histories go through a live cluster of raftwire and etcd. After each round all members must be equal.
//!
//! | variable | effect |
//! |---|---|
//! | `RAFTWIRE_PEERS` | the folder with etcd's programs |
//! | `RAFTWIRE_SERVER` | another build of raftwire |
//! | `RAFTWIRE_ROUNDS` | the number of rounds for each release. By default a run ends when everything has happened once |
//! | `RAFTWIRE_SEED` | repeats the random choices of a run, but not its timing |
//!
//! | file | holds |
//! |---|---|
//! | `member.rs` | a member with either program, and calls to it |
//! | `keys.rs` | random puts, deletions and transactions |
//! | `requests.rs` | requests about keys, leases and alarms |
//! | `users.rs` | requests about users and roles |
//! | `events.rs` | restarts, snapshots and changes of members |
//! | `compare.rs` | the comparison |

#![cfg(unix)]
#![allow(clippy::disallowed_methods, reason = "tests use the clock, threads and sleep")]

mod compare;
mod events;
mod keys;
mod member;
mod requests;
mod users;

use events::Event;
use fastrand::Rng;
use member::{Member, Program};
use prost::Message;
use raftwire_etcd::messages::{HeaderResponse, StatusResponse};
use raftwire_memberkit::faults::{number, seed};
use raftwire_memberkit::{Cluster, initial_cluster, tests_with_etcd, until};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Instant;

/// The requests of a round, without those of its event.
const REQUESTS: usize = 20;
/// After the first rounds, one of so many rounds has an event.
const ROUNDS_PER_EVENT: usize = 16;
/// How many rounds a run may add until everything has happened.
const MORE_ROUNDS_MAX: u64 = 300;
/// How much of a request a failed test prints.
const PRINTED_CHARS_MAX: usize = 1500;

/// The requests that must succeed through both programs.
const SUCCESSES: &str =
    "Put DeleteRange Txn Compact LeaseGrant LeaseRevoke Alarm RoleGrantPermission";
/// What else must happen. Each text is a part of a line in [`History::counts`].
const EXPECTED: &[&str] = &[
    "led by etcd",
    "led by raftwire",
    "snapshot from etcd to raftwire",
    "snapshot from raftwire to etcd",
    "swap to etcd",
    "swap to raftwire",
    "stop of etcd",
    "stop of raftwire",
    "kill of etcd",
    "kill of raftwire",
    "checkpoint",
    "both alarms",
    "many permissions",
    "ok AuthEnable",
    "ok AuthDisable",
    "ok UserAdd",
    "ok UserChangePassword",
    "ok MemberAdd",
    "ok MemberUpdate",
    "ok MemberPromote",
    "ok MemberRemove",
    "too many learner",
    "already exists MemberAdd",
    "member not found",
    "has been compacted Txn",
    "future revision Txn",
    "key not found",
    "lease not found",
    "permission denied Txn",
    "space exceeded",
    "corrupt cluster",
    "too many operations",
    "request is too large",
];

/// A run against one release of etcd.
struct History {
    release: &'static str,
    cluster: Cluster<Member>,
    /// An index at or after the last change of members.
    changed_at: u64,
    seed: u64,
    round: u64,
    random: Rng,
    /// The newest revision that a response had.
    revision: i64,
    /// How often each thing has happened.
    counts: BTreeMap<String, u64>,
    /// What has happened in this round.
    journal: Vec<String>,
    began: Instant,
}

impl History {
    fn run(release: &'static str) {
        let rounds = number("RAFTWIRE_ROUNDS").unwrap_or(0);
        // The short run always has the same seed, so that it takes the same time.
        let seed = if rounds > 0 { seed() } else { number("RAFTWIRE_SEED").unwrap_or(1) };
        let programs = [Program::Etcd, Program::Etcd, Program::Raftwire];
        let mut history = Self {
            release,
            cluster: Cluster::of((0..).zip(programs).map(|(at, it)| Member::new(at, it))),
            changed_at: 0,
            seed,
            round: 0,
            random: Rng::with_seed(seed),
            revision: 1,
            counts: BTreeMap::new(),
            journal: Vec::new(),
            began: Instant::now(),
        };
        (1..=3).for_each(|at| history.start_as(at, "new"));
        history.settle();
        history.cluster.members.iter().for_each(|member| member.site.wait_for_version(release));
        let mut first_events = Vec::new();
        history.add_users();
        while history.round < rounds || !history.missing().is_empty() {
            let is_late = history.round >= rounds + MORE_ROUNDS_MAX;
            assert!(!is_late, "these never happened: {:?}", history.missing());
            // An election can spoil an event. Then the first events come again.
            if history.round == 0 || (history.round > rounds && history.round.is_multiple_of(30)) {
                first_events = Event::FIRST.to_vec();
                history.random.shuffle(&mut first_events);
            }
            history.round += 1;
            // A request that times out in one round does not change the choices of the next one.
            history.random = Rng::with_seed(seed << 24 ^ history.round);
            let event = history.random.usize(..Event::ALL.len() * ROUNDS_PER_EVENT);
            history.play_round(first_events.pop().or_else(|| Event::ALL.get(event).copied()));
            if history.round.is_multiple_of(25) {
                let missing = history.missing();
                eprintln!("etcd {release}: round {}. Still to happen: {missing:?}", history.round);
            }
        }
        let lines = history.counts.iter().map(|(what, count)| format!("{count:8} {what}\n"));
        let lines: String = lines.filter(|_| rounds > 0).collect();
        eprintln!("{lines}etcd {release}: the members were equal after {} rounds", history.round);
    }

    fn play_round(&mut self, event: Option<Event>) {
        self.journal.clear();
        if let Some(event) = event {
            self.cause(event);
        }
        self.disarm_alarms();
        if self.random.u8(..4) == 0 {
            let next = self.any_member();
            self.lead(next);
        }
        let leader = self.settle();
        self.count(format!("led by {}", self.cluster[leader].program));
        // The short run must not wait for rare requests.
        if event.is_some() {
            self.send_rare();
        }
        self.send_requests(if event.is_some() { REQUESTS / 2 } else { REQUESTS });
        self.end_round();
        self.compare();
    }

    fn start_member(&mut self, at: u64) {
        self.start_as(at, "existing");
    }

    fn start_as(&mut self, at: u64, state: &str) {
        let all = initial_cluster(self.cluster.members.iter().map(|member| &member.site));
        self.cluster[at].start(self.release, &format!("{all} --initial-cluster-state={state}"));
    }

    /// Returns the leader and its last index, if all running members follow it and have applied that entry.
    fn agreement(&self) -> Option<(u64, u64)> {
        let running = self.cluster.running();
        let all: Vec<_> =
            running.iter().map(|at| self.cluster[*at].status()).collect::<Option<_>>()?;
        let leader = all.iter().position(StatusResponse::is_leader)?;
        let expected = (all[leader].leader, all[leader].raft_index);
        let agree = all.iter().all(|it| (it.leader, it.raft_applied_index) == expected);
        agree.then_some((running[leader], expected.1))
    }

    /// Waits for an [agreement](Self::agreement), and returns the leader.
    fn settle(&self) -> u64 {
        until("the members agree on the leader and the index", || self.agreement()).0
    }

    /// Makes a member the leader, and waits until all have applied its entries.
    fn lead(&self, at: u64) {
        self.settle();
        self.cluster.while_leading(at, || self.settle());
    }

    /// Returns what should happen in each run, and has not happened yet.
    fn missing(&self) -> Vec<String> {
        let through_both = |name| ["etcd", "raftwire"].map(|it| format!("ok {name} through {it}"));
        let successes = SUCCESSES.split(' ').flat_map(through_both);
        let all = successes.chain(EXPECTED.iter().map(ToString::to_string));
        all.filter(|part| !self.counts.keys().any(|line| line.contains(part))).collect()
    }

    fn count(&mut self, what: String) {
        self.journal.push(format!("{:.3?} {what}", self.began.elapsed()));
        *self.counts.entry(what).or_default() += 1;
    }

    /// Returns a running member.
    fn any_member(&mut self) -> u64 {
        self.random.choice(self.cluster.running()).unwrap()
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.random.usize(..all.len())]
    }

    /// Sends a request once, and returns whether it succeeded. Any answer is right if the members stay equal.
    fn send<Q>(&mut self, at: u64, user: &'static str, path: &'static str, request: &Q) -> bool
    where
        Q: Message + Clone + Debug + 'static,
    {
        let answer = self.cluster[at].ask::<HeaderResponse>(user, path, request);
        let header = answer.as_ref().ok().and_then(|response| response.header);
        self.revision = self.revision.max(header.map_or(0, |header| header.revision));
        let outcome = answer.as_ref().map_or_else(|status| status.message(), |_| "ok");
        let outcome: String = outcome.chars().filter(|it| !it.is_ascii_digit()).collect();
        let (method, member) = (path.rsplit('/').next().unwrap(), &self.cluster[at]);
        let request = format!("    {user:?} at {}: {request:?}", member.site.name);
        self.count(format!("{outcome} {method} through {}", member.program));
        self.journal.push(request.chars().take(PRINTED_CHARS_MAX).collect());
        answer.is_ok()
    }
}

impl Drop for History {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let Self { seed, round, release, .. } = &*self;
            eprintln!(
                "{}\netcd {release} failed in round {round}. To repeat it:\n\
                RAFTWIRE_SEED={seed} RAFTWIRE_ROUNDS={round} cargo test -p raftwire-etcd --test integration -- \
                --ignored histories::beside_etcd_{}",
                self.journal.join("\n"),
                release.replace('.', "_"),
            );
        }
    }
}

tests_with_etcd! {
    beside_etcd_3_4: History::run("3.4");
    beside_etcd_3_5: History::run("3.5");
    beside_etcd_3_6: History::run("3.6");
    beside_etcd_3_7: History::run("3.7");
}
