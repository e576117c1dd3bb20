//! Kills members under load, and starts the other program on their directories.
//!
//! `RAFTWIRE_HANDOVERS=100` makes a longer run. `RAFTWIRE_SEED=N` repeats the random choices of a run,
//! but not its timing.

use super::{NAMES, put, revisions};
use fastrand::Rng;
use raftwire_memberkit::faults::seed;
use raftwire_memberkit::{Cluster, Program, Site, tests_with_etcd, until_true};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

/// The writes that were acknowledged, with their revisions.
#[derive(Default)]
struct Ledger {
    written: Mutex<BTreeMap<String, i64>>,
    is_closed: AtomicBool,
}

/// Writes new keys through each member until it is dropped.
struct Writers(Arc<Ledger>);

impl Writers {
    fn start(sites: &[Site]) -> Self {
        let ledger = Arc::<Ledger>::default();
        for (writer, site) in sites.iter().enumerate() {
            let (client, ledger) = (site.client(), ledger.clone());
            thread::spawn(move || {
                for number in (0_u64..).take_while(|_| !ledger.is_closed.load(Ordering::Relaxed)) {
                    let key = format!("{writer}-{number}");
                    if let Some(revision) = put(&client, &key) {
                        ledger.written.lock().unwrap().insert(key, revision);
                    }
                    // This bounds the load, and the number of keys.
                    thread::sleep(Duration::from_millis(15));
                }
            });
        }
        Self(ledger)
    }

    fn await_writes(&self, count: usize) {
        let written = || self.0.written.lock().unwrap().len();
        let goal = written() + count;
        until_true("the cluster takes writes", || written() >= goal);
    }

    /// Asserts that a member has each acknowledged write, at its revision.
    fn check(&self, site: &Site) {
        let written = self.0.written.lock().unwrap().clone();
        let found = revisions(site);
        for (key, revision) in written {
            assert_eq!(found.get(&key), Some(&revision), "key {key} at {}", site.name);
        }
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.0.is_closed.store(true, Ordering::Relaxed);
    }
}

/// Kills all `sites` first, and then starts the other program on each.
fn swap(sites: &[Site], release: &'static str) {
    let killed: Vec<_> = sites.iter().map(|site| site.end(Signal::KILL)).collect();
    for (site, killed) in sites.iter().zip(killed) {
        let etcd = Program::Etcd(release);
        site.start(if killed == etcd { Program::Raftwire } else { etcd });
    }
}

/// `catch_up` is the flag with which a release sends snapshots to members that are a little behind.
fn take_turns(release: &'static str, catch_up: Option<&str>) {
    let rounds = std::env::var("RAFTWIRE_HANDOVERS").map_or(2, |text| text.parse().unwrap());
    let mut random = Rng::with_seed(seed());
    let flags: Vec<_> = catch_up.into_iter().chain(["--snapshot-count=20"]).collect();
    let cluster = Cluster::founders(NAMES.map(Site::new), &flags).run([Program::Etcd(release); 3]);
    cluster.wait_for_version(release);
    let sites = &cluster.members;
    let writers = Writers::start(sites);
    for round in 0_u32..rounds {
        writers.await_writes(random.usize(25..65));
        // The first two rounds take all directories there and back.
        let (one, is_all) = (random.usize(..3), round < 2 || random.u8(..4) == 0);
        let victims = if is_all { &sites[..] } else { &sites[one..=one] };
        swap(victims, release);
        if round >= 2 && random.bool() {
            // This kill hits the start, the replay or the receipt of a snapshot.
            thread::sleep(Duration::from_millis(random.u64(..600)));
            swap(victims, release);
        }
        sites.iter().for_each(|site| writers.check(site));
    }
    cluster.wait_for_version(release);
}

tests_with_etcd! {
    no_write_is_lost_with_3_4: take_turns("3.4", None);
    no_write_is_lost_with_3_5: take_turns("3.5", Some("--experimental-snapshot-catchup-entries=10"));
    no_write_is_lost_with_3_6: take_turns("3.6", Some("--snapshot-catchup-entries=10"));
    no_write_is_lost_with_3_7: take_turns("3.7", Some("--snapshot-catchup-entries=10"));
}
