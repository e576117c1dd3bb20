//! Measures how much a large snapshot at 100 MiB/s delays puts. BENCHMARKING.md has the command.

#![allow(clippy::disallowed_methods, reason = "a measurement needs the clock")]

use raftwire_etcd::messages::{MemberIdRequest, MembersResponse};
use raftwire_memberkit::load::StopOnDrop;
use raftwire_memberkit::{Cluster, Program, Site, call, learner_request, put_request, until_true};
use raftwire_mvcc::messages::PutResponse;
use raftwire_testkit::process::folder_in;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use std::{env, thread};

const DATA_BYTES: usize = 2 << 30;
const LARGE_VALUE_BYTES: usize = 512 << 10;
const CLIENTS: u32 = 4;
/// The time between two puts of a client.
const PERIOD: Duration = Duration::from_millis(8);
const ROUNDS: usize = 5;

/// Sends puts while `work` runs, and returns their 99th percentile.
fn p99_during(leader: &Site, work: impl FnOnce()) -> Duration {
    let is_done = &AtomicBool::new(false);
    let client = |id: u32| {
        let (client, mut latencies) = (leader.client(), Vec::new());
        thread::sleep(PERIOD / CLIENTS * id);
        while !is_done.load(Relaxed) {
            let start = Instant::now();
            let put = put_request(format!("small/{id}"), vec![7; 256]);
            call::<PutResponse>(&client, "KV/Put", put).unwrap();
            latencies.push(start.elapsed());
            thread::sleep(PERIOD.saturating_sub(start.elapsed()));
        }
        latencies
    };
    let mut latencies: Vec<_> = thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS).map(|id| scope.spawn(move || client(id))).collect();
        let stop = StopOnDrop(is_done);
        work();
        drop(stop);
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
    });
    latencies.sort_unstable();
    latencies[latencies.len() * 99 / 100]
}

/// Adds a learner, and returns how much the 99th percentile rises while it gets its snapshot.
fn round(voters: &Cluster, round: usize) -> f64 {
    let (leader, mut learner) = (&voters[1], Site::new("learner"));
    // In a real cluster, a learner takes neither the disk nor the processors of the others.
    learner.wrapper = ["chrt", "--idle", "0"].map(Into::into).into();
    let dir = folder_in(env::var_os("RAFTWIRE_LEARNER_DIR").unwrap_or_else(|| "/dev/shm".into()));
    learner.flags.clone_from(&leader.flags);
    learner.prepare_join(&voters.members);
    learner.flags.push(format!("--data-dir={}/data", dir.path().display()));
    let before = p99_during(leader, || thread::sleep(Duration::from_secs(15)));

    let add = learner_request(learner.peer_url());
    let id = leader.ask::<MembersResponse>("Cluster/MemberAdd", &add).members;
    let id = id.iter().find(|member| member.is_learner).unwrap().id;
    let start = Instant::now();
    let during = p99_during(leader, || {
        learner.start(Program::Raftwire);
        until_true("the snapshot is sent", || {
            thread::sleep(Duration::from_millis(200));
            leader.log().matches("sent database snapshot").count() > round
        });
    });
    println!(
        "p99 {before:.1?} before, and {during:.1?} in the {:.1?} of the snapshot",
        start.elapsed()
    );
    drop(learner);
    leader.ask::<()>("Cluster/MemberRemove", &MemberIdRequest { id });
    during.div_duration_f64(before)
}

#[test]
#[ignore = "needs --release, and 8 GB of disk"]
fn a_snapshot_of_2_gib_raises_the_p99_of_puts_by_at_most_a_fifth() {
    let flags =
        ["--quota-backend-bytes=8000000000", "--heartbeat-interval=100", "--election-timeout=5000"];
    let mut voters = Cluster::new(3, &flags);
    for site in &mut voters.members {
        site.wrapper =
            ["env", "RAFTWIRE_SNAPSHOT_BYTES_PER_SECOND=104857600"].map(Into::into).into();
    }
    let voters = voters.run([Program::Raftwire; 3]);
    voters.lead(1);
    for key in 0..DATA_BYTES / LARGE_VALUE_BYTES {
        voters[1].put(&format!("large/{key}"), vec![7; LARGE_VALUE_BYTES]);
    }
    let mut rises: Vec<_> = (0..ROUNDS).map(|number| round(&voters, number)).collect();
    rises.sort_by(f64::total_cmp);
    println!("the p99 rises by the factors {rises:.2?}");
    assert!(rises[ROUNDS / 2] <= 1.2);
}
