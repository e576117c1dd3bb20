//! The leader stops or fails under load. At the other members, only a put that was sent to a failed leader fails.
//!
//! The tests measure no times, because the machine may be busy. The simulation checks those.

#![cfg(unix)]

mod locks;

use raftwire_etcd::messages::LeaseGrantRequest;
use raftwire_memberkit::client::Client;
use raftwire_memberkit::load::StopOnDrop;
use raftwire_memberkit::{
    Cluster, Program, Site, decode_pair, leased_put, range_request, tests_with_etcd, until,
    until_true, wait,
};
use raftwire_mvcc::messages::WatchResponse;
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{OnceLock, RwLock};
use std::thread;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Status, Streaming};

/// Each client has a key. The clients are assigned to the members in turn.
const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const LEASE: i64 = 7;
/// How long a client waits for the four answers of a round.
const ROUND_TIME_MAX: Duration = Duration::from_secs(20);

/// Three members, with clients at those of raftwire.
struct Scene {
    cluster: Cluster,
    /// How often each member was restarted. A member's clients wait while it has a fault.
    restarts: BTreeMap<u64, RwLock<u32>>,
    rounds: AtomicU64,
    failure: OnceLock<String>,
    /// Whether the calls have the metadata `hasleader`.
    requires_leader: AtomicBool,
    /// Whether a leader has been killed or paused.
    may_lose_puts: AtomicBool,
    is_over: AtomicBool,
}

/// Starts the members, and runs `faults` under load.
fn under_load(founders: Cluster, programs: [Program; 3], faults: impl FnOnce(&Scene)) {
    let cluster = founders.run(programs);
    cluster.lead(1);
    cluster[1].change("Lease/LeaseGrant", LeaseGrantRequest { ttl: 3600, id: LEASE });
    let scene = &Scene {
        cluster,
        restarts: (1..=3).map(|number| (number, RwLock::default())).collect(),
        rounds: AtomicU64::new(0),
        failure: OnceLock::new(),
        requires_leader: AtomicBool::new(false),
        may_lose_puts: AtomicBool::new(false),
        is_over: AtomicBool::new(false),
    };
    thread::scope(|scope| {
        let _stop = StopOnDrop(&scene.is_over);
        for (key, at) in KEYS.into_iter().zip((1..=3).cycle()) {
            if scene.cluster[at].program() == Some(Program::Raftwire) {
                scope.spawn(move || scene.run_client(key, at));
            }
        }
        scene.await_rounds();
        faults(scene);
        scene.await_rounds();
    });
    assert_eq!(scene.failure.get(), None);
    for site in &scene.cluster.members {
        assert_eq!(site.exit_status(), None, "{} has ended", site.name);
    }
}

impl Scene {
    fn run_client(&self, key: &'static str, at: u64) {
        let (mut connection, mut version) = (None, 0);
        while !self.is_over.load(Ordering::Relaxed) {
            let (site, restarts) = (&self.cluster[at], self.restarts[&at].read().unwrap());
            connection.take_if(|(_, _, since)| *since != *restarts);
            let (client, watch, _) = connection.get_or_insert_with(|| {
                let client = site.client();
                let watch = wait(client.watch(key));
                (client, watch, *restarts)
            });
            if self.requires_leader.load(Ordering::Relaxed) {
                *client = client.with("hasleader", "true");
            }
            let seen = wait(async { timeout(ROUND_TIME_MAX, round(client, watch, key)).await });
            // A lost put must have no effect, so the version stays.
            if matches!(&seen, Ok(Err(it)) if it.message().ends_with("previous leader failure"))
                && self.may_lose_puts.load(Ordering::Relaxed)
            {
                continue;
            }
            version += 1;
            if !matches!(seen, Ok(Ok(versions)) if versions == [version; 2]) {
                self.failure.get_or_init(|| format!("put {version} at {}: {seen:?}", site.name));
                return;
            }
            self.rounds.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[track_caller]
    fn await_rounds(&self) {
        let goal = self.rounds.load(Ordering::Relaxed) + 30;
        until_true("the clients get answers", || {
            assert_eq!(self.failure.get(), None);
            self.rounds.load(Ordering::Relaxed) >= goal
        });
    }

    fn lead(&self, at: u64) {
        self.cluster.lead(at);
        self.await_rounds();
    }

    /// Ends a member, and starts it again when the others have gone on without it.
    fn restart(&self, at: u64, signal: Signal) {
        let (site, mut restarts) = (&self.cluster[at], self.restarts[&at].write().unwrap());
        self.may_lose_puts.fetch_or(signal == Signal::KILL, Ordering::Relaxed);
        let program = site.end(signal);
        self.await_rounds();
        site.start(program);
        *restarts += 1;
        site.ask::<()>("KV/Range", &range_request("a", ""));
    }

    /// Pauses a member until the others have gone on without it. It then gets the proposals of its old term.
    fn pause(&self, at: u64) {
        let (site, _restarts) = (&self.cluster[at], self.restarts[&at].write().unwrap());
        self.may_lose_puts.store(true, Ordering::Relaxed);
        site.signal(Signal::STOP);
        let resume = Resume(site);
        self.await_rounds();
        drop(resume);
    }
}

/// Lets a paused member go on, also after a panic.
struct Resume<'a>(&'a Site);

impl Drop for Resume<'_> {
    fn drop(&mut self) {
        self.0.signal(Signal::CONT);
    }
}

/// Puts a key and renews the lease. Returns the versions of the key that a read and the watch then see.
async fn round(
    client: &Client,
    watch: &mut Streaming<WatchResponse>,
    key: &'static str,
) -> Result<[i64; 2], Status> {
    client.put(leased_put(key, LEASE)).await?;
    let (found, ttl) = tokio::try_join!(client.range(key, false), client.renew(LEASE))?;
    assert_eq!(ttl, 3600);
    let watched = watch.message().await?.ok_or_else(|| Status::unknown("the watch has ended"))?;
    Ok([&found.kvs[0], &watched.events[0].kv].map(|pair| decode_pair(pair).version))
}

/// Returns members whose election timeout is longer than the stalls of a busy machine.
///
/// A longer stall repeats an election. During a handover, it also makes a leader of etcd lose writes.
fn founders() -> Cluster {
    Cluster::new(3, &["--election-timeout=2500"])
}

const OURS: [Program; 3] = [Program::Raftwire; 3];

#[test]
fn only_lost_puts_fail_if_the_leader_is_killed() {
    under_load(founders(), OURS, |scene| scene.restart(1, Signal::KILL));
}

#[test]
fn only_lost_puts_fail_if_the_leader_is_paused() {
    under_load(founders(), OURS, |scene| scene.pause(1));
}

#[test]
fn no_call_fails_in_a_rolling_restart() {
    // A stall of one election timeout rightly fails a call that requires a leader.
    let cluster = Cluster::new(3, &["--election-timeout=6000"]);
    under_load(cluster, OURS, |scene| {
        scene.requires_leader.store(true, Ordering::Relaxed);
        // The first member is a follower. Each of the others leads when it stops.
        scene.restart(3, Signal::TERM);
        for at in 1..=3 {
            scene.lead(at);
            scene.restart(at, Signal::TERM);
        }
    });
}

/// A follower of etcd panics if it forwards a proposal with a term. Here etcd gets such proposals after it has led.
fn fail_over_beside(release: &'static str) {
    let programs = [Program::Raftwire, Program::Etcd(release), Program::Raftwire];
    under_load(founders(), programs, |scene| {
        for at in [2, 1, 2, 3] {
            scene.lead(at);
        }
        for at in [2, 1] {
            scene.lead(at);
            scene.pause(at);
            for signal in [Signal::KILL, Signal::TERM] {
                scene.lead(at);
                scene.restart(at, signal);
            }
        }
    });
}

/// Stops a member that has a watch while another member is down. The third member must still commit.
fn stop_with_a_bare_quorum(others: Program) {
    // The long election timeout makes the member wait 17 s, which is enough for a put on a busy machine.
    let cluster =
        Cluster::new(3, &["--election-timeout=6000"]).run([others, Program::Raftwire, others]);
    cluster.lead(1);
    let _watch = wait(cluster[2].ready().client().watch("a"));
    cluster.kill(3);
    cluster[2].signal(Signal::TERM);
    cluster[2].wait_for_log("delays its stop");
    cluster[1].put("a", "1");
    cluster[3].start(others);
    assert!(until("the member ends", || cluster[2].exit_status()).success());
    cluster[1].put("a", "2");
}

#[test]
fn a_stop_keeps_a_bare_quorum() {
    stop_with_a_bare_quorum(Program::Raftwire);
}

tests_with_etcd! {
    a_stop_keeps_a_bare_quorum_beside_etcd_3_4: stop_with_a_bare_quorum(Program::Etcd("3.4"));
    a_stop_keeps_a_bare_quorum_beside_etcd_3_7: stop_with_a_bare_quorum(Program::Etcd("3.7"));
    only_lost_puts_fail_and_no_member_ends_beside_etcd_3_4: fail_over_beside("3.4");
    only_lost_puts_fail_and_no_member_ends_beside_etcd_3_5: fail_over_beside("3.5");
    only_lost_puts_fail_and_no_member_ends_beside_etcd_3_6: fail_over_beside("3.6");
    only_lost_puts_fail_and_no_member_ends_beside_etcd_3_7: fail_over_beside("3.7");
}
