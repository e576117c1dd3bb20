//! Limits the read rate of a watch that is far behind.
//!
//! The watch reads the history in short steps, and pauses so that other calls get CPU time.
//! It must still read revisions faster than clients write them.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};

/// A watch is far behind if it lacks more revisions than this.
const FAR_REVISIONS: i64 = 10_000;
/// How many revisions a watch that is far behind reads in one step, if no client writes.
const STEP_REVISIONS: i64 = 250;
/// For each newly written revision, a watch reads this many extra revisions before it pauses.
const SPEEDUP: i64 = 2;

/// Returns whether a watch that needs the revision `from` is far behind the `current` one.
pub(super) const fn is_far(from: i64, current: i64) -> bool {
    from < current - FAR_REVISIONS
}

/// Decides how much history a watch stream reads, and when the stream pauses.
#[derive(Debug, Default)]
pub(super) struct CatchUpPace {
    /// The revision of the store at the last step.
    revision: AtomicI64,
    /// How many revisions the stream must read before it may pause.
    owed: AtomicI64,
    may_pause: AtomicBool,
}

/// One read of the history.
#[derive(Clone, Copy)]
pub(super) struct Step {
    from: i64,
    /// The revision of the store.
    current: i64,
    owed: i64,
}

impl Step {
    /// Returns the first revision that the step must not read.
    pub(super) const fn end(self) -> i64 {
        if is_far(self.from, self.current) {
            self.from + STEP_REVISIONS + self.owed
        } else {
            i64::MAX
        }
    }
}

impl CatchUpPace {
    /// Plans a step that begins at the revision `from`. The store is at the revision `current`.
    pub(super) fn begin(&self, from: i64, current: i64) -> Step {
        // Without the upper limit, the first step would count the whole history as newly written.
        let written = (current - self.revision.load(Relaxed)).clamp(0, FAR_REVISIONS);
        let owed = (self.owed.load(Relaxed) + SPEEDUP * written).min(FAR_REVISIONS / 2);
        Step { from, current, owed }
    }

    /// Records that a step has read all revisions before `next`.
    pub(super) fn finish(&self, step: Step, next: i64) {
        let owed = (step.owed - next.saturating_sub(step.from)).max(0);
        self.revision.store(step.current, Relaxed);
        self.owed.store(owed, Relaxed);
        self.may_pause.store(owed == 0 && is_far(next, step.current), Relaxed);
    }

    /// Returns whether the stream should pause. Returns true at most once after each step.
    pub(super) fn take_pause(&self) -> bool {
        self.may_pause.load(Relaxed) && self.may_pause.swap(false, Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{empty_store, put};
    use crate::messages::WatchCreateRequest;

    /// Returns how often a watch pauses if `written` revisions arrive in each pause, and a response has at most `size`.
    fn pauses(behind: i64, written: i64, size: i64) -> u32 {
        let (pace, mut from, mut current, mut pauses) = (CatchUpPace::default(), 1, behind, 0);
        while from <= current && pauses < 10_000 {
            let step = pace.begin(from, current);
            from = step.end().min(from + size);
            pace.finish(step, from);
            if pace.take_pause() {
                (current, pauses) = (current + written, pauses + 1);
            }
        }
        pauses
    }

    #[test]
    fn short_steps_leave_out_no_event() {
        let store = empty_store();
        (0..17_000).for_each(|_| put(&store, "a", 0));
        store.commit().unwrap();
        let (stream, key, range_end) = (store.watch_stream(), "a".into(), "b".into());
        stream.create(&WatchCreateRequest {
            key,
            range_end,
            start_revision: 2,
            ..Default::default()
        });
        assert!(stream.next().unwrap().unwrap().created);
        let (mut revision, mut pauses) = (1, 0);
        while let Some(response) = stream.next().unwrap() {
            revision += response.events.len() as i64;
            let last = crate::read::decode(&response.events.last().unwrap().kv).unwrap();
            assert_eq!(last.mod_revision, revision);
            pauses += u32::from(stream.take_pause());
        }
        assert_eq!((revision, pauses), (17_001, 8));
    }

    #[test]
    fn a_watch_that_is_far_behind_does_not_hold_back_the_others_of_its_stream() {
        let store = empty_store();
        (0..17_000).for_each(|_| put(&store, "a", 0));
        store.commit().unwrap();
        let stream = store.watch_stream();
        for (end, start_revision) in [("b", 2), ("b", 17_000), ("", 17_000), ("b", 2)] {
            let (key, range_end) = ("a".into(), end.into());
            stream.create(&WatchCreateRequest {
                key,
                range_end,
                start_revision,
                ..Default::default()
            });
        }
        let ids = [(); 8].map(|()| stream.next().unwrap().unwrap().watch_id);
        assert_eq!(ids[4..], [0, 3, 1, 2]);
    }

    #[test]
    fn only_a_watch_that_is_far_behind_pauses_and_it_outruns_fast_writers() {
        assert_eq!((pauses(10_000, 0, 1000), pauses(115_000, 0, 1000)), (0, 400));
        for (written, size) in [(10, 1000), (300, 1000), (300, 1), (4000, 1000)] {
            assert!((1..400).contains(&pauses(115_000, written, size)), "{written} {size}");
        }
    }
}
