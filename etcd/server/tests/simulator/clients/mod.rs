//! Each part of the API, with the checks of its answers.
//!
//! A client works in rounds. A round ends at the first change whose outcome is unknown. The next one uses new names, because
//! that change may still take effect.

mod bulk;
pub(crate) mod keys;
pub(crate) mod leases;
mod locks;
pub(crate) mod maintenance;
pub(crate) mod recorder;
pub(crate) mod rights;
pub(crate) mod users;
mod v2;
mod watches;

use crate::cluster::{Client, Cluster};
use crate::judge::refusal::is_common;
use crate::machine::counts::{Counted, count_if};
use crate::machine::one_of;
use crate::plan::Work;
use crate::promise::ensure;
use futures_util::future::LocalBoxFuture;
use tokio::task::JoinSet;
use tonic::Status;

/// Starts the clients of the plan.
pub(crate) fn start(cluster: &'static Cluster) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for work in Work::all() {
        let (pauses, round) = behaviour(work);
        for _ in 0..cluster.plan.clients_of(work) {
            let mut client = Client::new(cluster);
            tasks.spawn_local(async move {
                while cluster.pause(pauses).await {
                    // `Client` has checked for impossible errors. Only the rounds that use `allow` check for more.
                    count_if(round(&mut client).await.is_ok(), work);
                }
            });
        }
    }
    tasks
}

type Round = fn(&mut Client) -> LocalBoxFuture<'_, Result<(), Status>>;

/// Returns how many of the plan's normal pauses a client waits between two rounds, and what it does in a round.
fn behaviour(work: Work) -> (u32, Round) {
    match work {
        Work::Keys => (1, |it| Box::pin(keys::round(it))),
        Work::Bursts => (60, |it| Box::pin(keys::burst(it))),
        Work::Deletions => (3, |it| Box::pin(keys::delete_once(it))),
        Work::Floods => (40, |it| Box::pin(watches::flood(it))),
        Work::Bulk => (10, |it| Box::pin(bulk::round(it))),
        Work::Watches => (3, |it| Box::pin(watches::round(it))),
        Work::Leases => (3, |it| Box::pin(leases::round(it))),
        Work::Locks => (3, |it| Box::pin(locks::round(it))),
        Work::Compactions => (one_of(&[5, 30]), |it| Box::pin(maintenance::compact(it))),
        Work::Backups => (15, |it| Box::pin(maintenance::back_up(it))),
        Work::Maintenance => (15, |it| Box::pin(maintenance::round(it))),
        Work::Users => (8, |it| Box::pin(users::round(it))),
        Work::Rights => (3, |it| Box::pin(rights::round(it))),
        Work::V2 => (3, |it| Box::pin(v2::round(it))),
    }
}

/// Fails the run at an error, unless any call may get it or `is_right` accepts it.
#[track_caller]
fn allow<T>(
    result: Result<T, Status>,
    is_right: impl FnOnce(&Status) -> bool,
) -> Result<T, Status> {
    if let Err(error) = &result {
        ensure!(RightError, is_common(error) || is_right(error), "a client gets {error}");
    }
    result
}
