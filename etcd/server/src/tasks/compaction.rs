//! A leader compacts the history by itself, at the same times as etcd. Each member paces and logs its compactions.

use crate::config::values::upkeep::Retention;
use crate::error::Error;
use crate::member::{COMMIT_GAP, Member, decide, leadership};
use crate::messages::CompactionRequest;
use crate::state::Operation;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

/// The longest time between two compactions that keep the history of some time.
const TIME_PERIOD_MAX: Duration = Duration::from_secs(3600);
/// How often the revision is noted in such a period. A compaction that fails is repeated as often.
const STEPS: u32 = 10;
const STEP_MIN: Duration = Duration::from_millis(10);
/// The time between two compactions that keep some revisions.
const REVISION_PERIOD: Duration = Duration::from_secs(300);
/// How often the member looks whether a compaction has ended.
const POLL: Duration = Duration::from_secs(1);

pub(super) async fn run(member: &Member) {
    let current = || member.store().revision();
    let keep = async {
        match member.config.upkeep.retention() {
            Retention::All => {}
            // Do not compact: the revision in a damaged file may be wrong.
            _ if member.is_suspect => {}
            Retention::Time(time) => {
                keep_time(time, current, |revision| compact(member, "periodic", revision)).await;
            }
            Retention::Revisions(count) => {
                keep_revisions(count, current, |revision| compact(member, "revision", revision))
                    .await;
            }
        }
    };
    tokio::join!(keep, pace(member), log_ends(member));
}

/// Compacts to the revision that was current `time` ago. Followers note the revisions too, for when they lead.
async fn keep_time<F: Future<Output = bool>>(
    time: Duration,
    current: impl Fn() -> i64,
    compact: impl Fn(i64) -> F,
) {
    let period = time.min(TIME_PERIOD_MAX);
    let step = (period / STEPS).max(STEP_MIN);
    let count = time.as_nanos() / step.as_nanos() + 1;
    let (mut revisions, mut compacted) = (VecDeque::new(), 0);
    let (mut since, mut wait) = (Instant::now(), time);
    loop {
        revisions.push_back(current());
        if revisions.len() as u128 > count {
            revisions.pop_front();
        }
        sleep(step).await;
        let oldest = revisions[0];
        if since.elapsed() >= wait && oldest != compacted && compact(oldest).await {
            (since, wait, compacted) = (Instant::now(), period, oldest);
        }
    }
}

async fn keep_revisions<F: Future<Output = bool>>(
    count: i64,
    current: impl Fn() -> i64,
    compact: impl Fn(i64) -> F,
) {
    let mut compacted = 0;
    loop {
        sleep(REVISION_PERIOD).await;
        let oldest = current() - count;
        if oldest > compacted && compact(oldest).await {
            compacted = oldest;
        }
    }
}

/// Compacts if this member leads. Returns whether the history before the revision is gone.
async fn compact(member: &Member, mode: &str, revision: i64) -> bool {
    let Some(term) = leadership::unconfirmed_term(member) else { return false };
    info!(revision, "starting auto {mode} compaction");
    let (start, request) = (Instant::now(), CompactionRequest { revision, physical: false });
    match decide(member, term, member.root().as_ref(), Operation::Compaction(request)).await {
        Ok(()) | Err(Error::Compacted) => {
            info!(revision, took = ?start.elapsed(), "completed auto {mode} compaction");
            true
        }
        Err(error) => {
            warn!(revision, %error, "failed auto {mode} compaction");
            false
        }
    }
}

/// Lets the store compact one batch after each pause.
async fn pace(member: &Member) {
    let Some((batch, pause)) = member.config.upkeep.compaction_pace() else { return };
    // The store works only after each commit. So it gets all batches since the last commit together.
    let period = pause.max(COMMIT_GAP);
    let count = batch as u128 * period.as_nanos().min(u64::MAX.into()) / pause.as_nanos();
    loop {
        member.store().allow_compacting(count.try_into().unwrap_or(usize::MAX).max(batch));
        if !member.store().is_compacting() {
            member.node.machine().compacting.notified().await;
        }
        sleep(period).await;
        member.await_unlocked().await;
    }
}

async fn log_ends(member: &Member) {
    let (store, mut logged) = (member.store(), None);
    loop {
        member.pause(POLL).await;
        member.await_unlocked().await;
        if let Some(revision) = store.finished_compaction()
            && logged.replace(revision) != Some(revision)
        {
            let (size, in_use) = store.file_size();
            info!(
                "compact-revision" = revision,
                "current-db-size-bytes" = size,
                "current-db-size-in-use-bytes" = in_use,
                "finished scheduled compaction"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use tokio::time::timeout;

    /// Returns the minute and the revision of each compaction. The revision is 1 and rises each minute,
    /// and the member leads from `first_minute` on.
    async fn compactions(retention: Retention, first_minute: i64, minutes: u64) -> Vec<(i64, i64)> {
        let (start, all) = (Instant::now(), RefCell::new(Vec::new()));
        let minute = || i64::try_from(start.elapsed().as_secs() / 60).unwrap();
        let compact = |revision| {
            all.borrow_mut().extend((minute() >= first_minute).then(|| (minute(), revision)));
            std::future::ready(minute() >= first_minute)
        };
        let run = async {
            match retention {
                Retention::Time(time) => keep_time(time, || minute() + 1, compact).await,
                Retention::Revisions(count) => {
                    keep_revisions(count, || minute() + 1, compact).await
                }
                Retention::All => {}
            }
        };
        timeout(Duration::from_secs(60 * minutes + 1), run).await.unwrap_err();
        all.into_inner()
    }

    #[tokio::test(start_paused = true)]
    async fn keeps_at_least_the_history_that_it_is_told_to() {
        let time = |minutes: u64| Retention::Time(Duration::from_secs(60 * minutes));
        assert_eq!(compactions(time(10), 0, 30).await, [(10, 1), (20, 10), (30, 20)]);
        assert_eq!(compactions(time(180), 0, 300).await, [(180, 1), (240, 55), (300, 115)]);
        assert_eq!(compactions(time(10), 25, 35).await, [(25, 15), (35, 25)]);
        assert_eq!(compactions(Retention::Time(Duration::MAX), 0, 100).await, []);
        assert_eq!(compactions(Retention::Revisions(8), 0, 15).await, [(10, 3), (15, 8)]);
    }
}
