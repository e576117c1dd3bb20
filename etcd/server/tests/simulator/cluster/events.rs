//! Checks the typed events of the members, and lets faults and scripts wait for them.

use crate::machine::counts::count;
use crate::machine::scheduler::{self, Process};
use crate::machine::{Shared, ms};
use crate::promise::ensure;
use crate::reach::Seen;
use crate::timeline::note;
use raftwire_consensus::Milestone;
use raftwire_etcd::world::Incident;
use std::collections::BTreeSet;
use tokio::sync::Notify;
use tokio::time::sleep;

/// All incidents so far, each with its host.
static INCIDENTS: Shared<Vec<(u8, Incident)>> = Shared::new(Vec::new());
/// The host of each member that has installed a snapshot, once for each snapshot.
static INSTALLED: Shared<Vec<u8>> = Shared::new(Vec::new());
/// The hosts whose files a fault has damaged or replaced.
pub(crate) static HARMED: Shared<BTreeSet<u8>> = Shared::new(BTreeSet::new());
/// The hosts whose member has removed old files since its start. A crash may leave some until the next snapshot.
pub(crate) static PURGED: Shared<BTreeSet<u8>> = Shared::new(BTreeSet::new());
/// The host of the member that has won the last election.
pub(crate) static LEADER: Shared<u8> = Shared::new(0);
pub(crate) static ELECTED: Notify = Notify::const_new();
/// A leader has begun to send a snapshot.
pub(crate) static SENDING: Notify = Notify::const_new();

/// The maximum number of attempts to send a follower a snapshot. A leader with correct backoff stays below it.
const ATTEMPTS_MAX: u32 = 25;

pub(crate) fn is_harmed(host: u8) -> bool {
    HARMED.with(|hosts| hosts.contains(&host))
}

pub(crate) fn installed_snapshots(host: u8) -> usize {
    INSTALLED.with(|hosts| hosts.iter().filter(|it| **it == host).count())
}

/// Waits until the member on a host has had an incident, at any time in this run.
pub(crate) async fn await_incident(host: u8, incident: Incident) {
    while !INCIDENTS.with(|all| all.contains(&(host, incident))) {
        sleep(ms(100)).await;
    }
}

pub(super) fn observe_milestone(milestone: Milestone) {
    let host = Process::current().host();
    scheduler::undisturbed(|| match milestone {
        Milestone::Elected => {
            note(host, "RAFT", "wins an election");
            count(Seen::Election);
            LEADER.with(|leader| *leader = host);
            ELECTED.notify_waiters();
        }
        Milestone::Vouches => count(Seen::Vouching),
        Milestone::SavedSnapshot => drop(PURGED.with(|hosts| hosts.insert(host))),
        Milestone::SendsSnapshot { attempts } => {
            ensure!(
                SnapshotPauses,
                attempts <= ATTEMPTS_MAX,
                "m{host} has sent {attempts} in a row"
            );
            SENDING.notify_waiters();
        }
        Milestone::InstalledSnapshot => INSTALLED.with(|hosts| hosts.push(host)),
        Milestone::BeginsJob => scheduler::begin_job(),
    });
}

pub(super) fn observe_incident(incident: Incident) {
    let host = Process::current().host();
    INCIDENTS.with(|all| all.push((host, incident)));
    match incident {
        Incident::Damaged => ensure!(Healthy, is_harmed(host), "m{host} calls itself damaged"),
        Incident::Mended => ensure!(Healthy, is_harmed(host), "m{host} has replaced its database"),
        Incident::AwaitsRoom => count(Seen::WaitForRoom),
        Incident::Disputed => {
            let has_reason = HARMED.with(|hosts| !hosts.is_empty());
            ensure!(Healthy, has_reason, "m{host} says that another member has other data");
        }
        _ => {}
    }
}
