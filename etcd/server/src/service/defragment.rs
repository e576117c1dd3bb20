//! Shrinks the file and erases removed values. It works in steps, while other requests go on.

use super::kv::wait_for_compaction;
use crate::error::Error;
use crate::member::Member;
use crate::world::Incident;
use raftwire_bolt::{Defragmentation, Progress};
use raftwire_mvcc::Store;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::{Instrument, info, warn};

/// For how long reads may keep a step from the pages that it needs.
const BLOCKED_TIME_MAX: Duration = Duration::from_secs(10);
const BLOCKED_POLL: Duration = Duration::from_millis(5);

const POLL: Duration = Duration::from_millis(50);

/// Takes `lock`, and then defragments.
///
/// As in etcd, a defragmentation that has started continues even if the client stops waiting.
pub(super) async fn run(member: Arc<Member>, lock: Arc<Mutex<()>>) -> Result<(), Error> {
    let work = async move {
        let result = defragment(&member).await;
        result.inspect_err(|error| warn!(%error, "failed to defragment"))
    };
    // A call is not polled while its client does not read, so the call could get the lock and never release it.
    // A separate task therefore waits for the lock. Dropping the call cancels that wait.
    let (work, mut waiting) = (work.in_current_span(), JoinSet::new());
    waiting.spawn(async move {
        let guard = lock.lock_owned().await;
        let with_turn = async move {
            let _guard = guard;
            work.await
        };
        tokio::spawn(with_turn).await.ok()
    });
    waiting.join_next().await.and_then(|it| it.ok()?).unwrap_or(Err(Error::Stopped))
}

async fn defragment(member: &Member) -> Result<(), Error> {
    // A follower may not have applied a compaction that another member has just answered.
    // A defragmentation must also work without a quorum, so a failed read is no error.
    let node = &member.node;
    let is_current = node.with_status(|status| status.leader.is_some())
        && matches!(timeout(node.config().election_timeout(), node.read()).await, Ok(Ok(_)));
    if !is_current {
        warn!(
            "this member may lack the last compaction, and then keeps the old values; \
            to erase them, defragment again when the member has caught up"
        );
    }
    wait_for_compaction(member).await?;
    let (store, begin) = (member.store(), Instant::now());
    let (size_before, mut replacements) = (store.file_size().0, store.replacements());
    let (mut state, mut progress) = (Defragmentation::default(), Progress::Advanced);
    let mut blocked_for = Duration::ZERO;
    while progress != Progress::Done || store.replacements() != replacements {
        wait_for_copies(store).await;
        if std::mem::replace(&mut replacements, store.replacements()) != replacements {
            state = Defragmentation::default();
        }
        // A hash of the database holds pages too, so each step waits for it.
        let store = store.clone();
        let step = move || store.defragment(&mut state).map(|progress| (state, progress));
        (state, progress) = member.budgets.hashes.run(step).await??;
        if progress != Progress::Blocked {
            blocked_for = Duration::ZERO;
        } else if blocked_for < BLOCKED_TIME_MAX {
            blocked_for += BLOCKED_POLL;
            sleep(BLOCKED_POLL).await;
        } else {
            return Err(Error::PagesHeld);
        }
    }
    let (size, in_use) = store.file_size();
    info!(
        "old-db-size-bytes" = size_before,
        "current-db-size-bytes" = size,
        "current-db-size-in-use-bytes" = in_use,
        took = ?begin.elapsed(),
        "finished defragmenting directory"
    );
    member.world.observe(Incident::Defragmented);
    Ok(())
}

/// Makes a new backup wait until no defragmentation is running or waiting. Otherwise overlapping backups could block `defrag` forever.
///
/// This does not queue for `lock`. A call whose client has stopped reading is not polled, so it would block that queue.
pub(super) async fn await_end(lock: &Mutex<()>) {
    while lock.try_lock().is_err() {
        sleep(POLL).await;
    }
}

/// Waits until no backup and no snapshot for a follower holds pages, as etcd does.
async fn wait_for_copies(store: &Store) {
    if let Some(first) = store.borrowers().first() {
        info!("defragmenting waits for {}", first.name);
    }
    while !store.borrowers().is_empty() {
        sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire_bolt::Database;
    use std::io::Read;

    const PAUSE: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn waits_for_a_copy_that_pauses() {
        let file = Box::new(tempfile::tempfile().unwrap());
        let database = Database::with_file(file, &Default::default()).unwrap();
        let store = Store::open(database, Default::default()).unwrap();
        let (mut slow, _) = store.freeze().reader("slow").unwrap();
        let read = async {
            while slow.read(&mut [0; 1000]).unwrap() > 0 {
                sleep(PAUSE).await;
            }
        };
        let start = Instant::now();
        let wait = async {
            wait_for_copies(&store).await;
            start.elapsed()
        };
        assert!(tokio::join!(wait, read).0 > 10 * PAUSE);
    }
}
