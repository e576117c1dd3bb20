//! Shrinks the file while other requests go on.
//!
//! Each commit moves some pages to the front of the file. This makes the commits that an idle member lacks.

use super::kv::wait_for_compaction;
use crate::error::Error;
use crate::member::Member;
use raftwire_mvcc::Borrower;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

/// A commit moves at least so much of the file, if it can move anything.
const MOVED_BYTES_MIN: u64 = 32 << 10;

/// A copy of the database has stalled if nobody reads it for this long. etcdctl waits 5 s for the answer.
const STALL_TIME: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(50);

pub(super) async fn run(member: &Member) -> Result<(), Error> {
    wait_for_compaction(member).await?;
    let store = member.store();
    let is_small = || {
        let (size, in_use) = store.file_size();
        // The database moves no pages while at most a fifth of the file, or 1 MiB, is free.
        size <= in_use + (in_use / 4).max(1 << 20)
    };
    for _ in 0..store.file_size().0.div_ceil(MOVED_BYTES_MIN) {
        if is_small() {
            return Ok(());
        }
        wait_for_copies(|| store.borrowers()).await?;
        // A hash of the database holds pages too, so each commit waits for it.
        let store = store.clone();
        member.budgets.hashes.run(move || store.freeze().snapshot().map(drop)).await??;
    }
    if !is_small() {
        let (size, in_use) = store.file_size();
        warn!(
            "current-db-size-bytes" = size,
            "current-db-size-in-use-bytes" = in_use,
            "the file cannot shrink further: writes need its free pages, or the gaps are too small for its values"
        );
    }
    Ok(())
}

/// Waits until no backup and no snapshot for a follower holds pages, as etcd does. Fails if one of them has stalled.
async fn wait_for_copies(borrowers: impl Fn() -> Vec<Borrower>) -> Result<(), Error> {
    let mut seen: Vec<(Instant, Borrower)> = Vec::new();
    loop {
        let since = |new: &Borrower| seen.iter().find(|(_, old)| old == new).map(|(at, _)| *at);
        let with_time = |new| (since(&new).unwrap_or_else(Instant::now), new);
        let is_first = seen.is_empty();
        seen = borrowers().into_iter().map(with_time).collect();
        let Some((_, first)) = seen.first() else { return Ok(()) };
        if is_first {
            info!("defragmenting waits for {}", first.name);
        }
        if let Some((_, stalled)) = seen.iter().find(|(since, _)| since.elapsed() >= STALL_TIME) {
            let error = Error::CopyStalled { reader: stalled.name.clone() };
            warn!(%error, "failed to defragment");
            return Err(error);
        }
        sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire_bolt::Database;
    use raftwire_mvcc::Store;
    use std::io::Read;

    #[tokio::test(start_paused = true)]
    async fn waits_for_a_slow_copy_and_names_a_stalled_one() {
        let file = Box::new(tempfile::tempfile().unwrap());
        let database = Database::with_file(file, &Default::default()).unwrap();
        let store = Store::open(database, Default::default()).unwrap();
        let (mut slow, _) = store.freeze().reader("slow").unwrap();
        let read = async {
            while slow.read(&mut [0; 1000]).unwrap() > 0 {
                sleep(STALL_TIME / 2).await;
            }
        };
        let start = Instant::now();
        let wait = async { wait_for_copies(|| store.borrowers()).await.map(|()| start.elapsed()) };
        assert!(tokio::join!(wait, read).0.unwrap() > 5 * STALL_TIME);

        let _stalled = store.freeze().reader("stalled").unwrap();
        let error = wait_for_copies(|| store.borrowers()).await.unwrap_err();
        assert_eq!(error, Error::CopyStalled { reader: "stalled".into() });
    }
}
