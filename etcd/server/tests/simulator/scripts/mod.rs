//! Simulator tests that inject specific faults in a fixed order. The seed varies the timing and the choice of members.
//!
//! ```text
//! failover   how fast a leader is replaced, and that no request runs twice
//! resets     proxies and firewalls that reset connections, and the leases of a leader of etcd
//! quorum     isolated members, learners, and changes of members
//! distance   round trips at a follower, and writes that it commits before the leader
//! recovery   each kind of state survives restarts and snapshots
//! catching_up   a follower behind a slow link, while clients write
//! leases     when leases end, and who gets a lock next
//! renewals   what a renewal promises, and what it waits for
//! late_writes   withdrawals and alarms that outlive their reason
//! lost_writes   writes that are lost or given up
//! users      tokens, and the rights to leases and to maintenance
//! quota      a full database, and stalled backups
//! memory     queues stay within their limits when a client, a follower or a disk stands still
//! damage     a member with damaged files stops serving
//! mending    a member replaces its damaged database
//! sickness   a member with a slow, hung or full disk
//! tasks      automatic compaction, progress of watches, and downgrades
//! upkeep     commits, a forced start, compactions and defragmentation, at short and long heartbeats
//! ```

mod calls;
mod catching_up;
mod damage;
mod distance;
mod failover;
mod late_writes;
mod leases;
mod lost_writes;
mod memory;
mod mending;
mod purging;
mod quorum;
mod quota;
mod recovery;
mod renewals;
mod resets;
mod sickness;
mod tasks;
mod upkeep;
mod users;

use crate::cluster::events::LEADER;
use crate::cluster::{Client, Cluster, Host, retry};
use crate::machine::counts::Counted;
use crate::machine::ms;
use crate::plan::Plan;
use crate::promise::{FAILED, Promise};
use crate::runner::{Case, Runner, variable};
use crate::scenario::with_cluster;
use crate::timeline::{Counts, has_told};

/// Runs `count` seeds, and returns the counters of each. `RAFTWIRE_TIMES` multiplies the count.
fn run_seeds(count: u64, body: impl FnOnce(Case) + Send + 'static) -> Vec<Counts> {
    let runner = Runner::new(body);
    let run = |seed| {
        let outcome = runner.run(Case::of(seed), fastrand::usize(..1024));
        if let Some(failure) = outcome.failure {
            panic!(
                "\n{}Run {seed} has failed, and the same command repeats it.\n{FAILED}{failure}",
                outcome.output
            );
        }
        outcome.counts
    };
    let times = variable("RAFTWIRE_TIMES").unwrap_or(1);
    assert!(times > 0, "RAFTWIRE_TIMES must be at least 1");
    (0..count * times).map(run).collect()
}

/// Fails the test unless its runs together have the expected result.
#[track_caller]
fn assert_of_runs(holds: bool, detail: &str) {
    assert!(holds, "{FAILED}{}: {detail}", Promise::Expected.name());
}

/// Runs a script on three members that have no other clients. The script also gets the seed.
fn run_on_three(
    count: u64,
    flags: &'static str,
    script: impl AsyncFnOnce(&'static Cluster, u64) + Send + 'static,
) {
    run_seeds(count, move |case| {
        let plan = Plan::quiet(3).with_flags(flags);
        with_cluster(plan, async |cluster| script(cluster, case.seed).await);
    });
}

/// Waits until a member has told its operator a text. It tests the words of a message, and fails if they change.
async fn await_words(host: u8, text: &str) {
    let told = retry(async || has_told(host, text).then_some(()));
    Promise::Expected.within(ms(20_000), &format!("for m{host} to say {text:?}"), told).await;
}

/// Returns the host of the leader, and those of the followers in a random order.
fn roles(cluster: &Cluster) -> (&'static Host, Vec<&'static Host>) {
    let mut hosts = cluster.hosts();
    let leader = hosts.remove(usize::from(LEADER.with(|it| *it)) - 1);
    fastrand::shuffle(&mut hosts);
    (leader, hosts)
}

/// Returns one client for each member.
fn clients(cluster: &'static Cluster) -> Vec<Client> {
    cluster.hosts().iter().map(|host| Client::at(cluster, host.number)).collect()
}
