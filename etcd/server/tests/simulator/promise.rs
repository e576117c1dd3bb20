//! What the members promise. Each failure begins with the words of one promise.

use crate::machine::counts::{Counted, count, counted};
use crate::machine::scheduler::{self, Process, undisturbed};
use std::panic::Location;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::timeout;

/// The start of a line that says why a run has failed. The last such line counts.
pub(crate) const FAILED: &str = "broken promise: ";

static HAS_FAILED: AtomicBool = AtomicBool::new(false);

counted! {
    /// The count of a promise says how often it was checked.
    enum Promise {
        Order = "A request sees each write that any client had seen before",
        FreshRead = "Only messages that were sent after a read began can confirm it",
        Answer = "Each answer is the one that a plain model gives",
        Once = "Each change comes from one request, and no request takes effect twice",
        Durable = "No acknowledged write is lost",
        RightError = "A call fails only with an error that can be right",
        Compaction = "A member refuses exactly the revisions that are compacted",
        WatchOrder = "A watch gets each event once and in order, and its progress is true",
        WholeRevision = "A watch gets all events of a revision",
        WatchInTime = "A watch at a member that serves gets its events in time",
        LeaseLives = "A lease lives as long as its grant or its last renewal says",
        LeaseEnds = "A lease that is revoked or not renewed ends for good, with all its keys",
        Lock = "Only one client holds a lock or leads an election",
        Rights = "Each member enforces each acknowledged change of users and roles",
        Alarm = "No put succeeds during an alarm",
        Status = "The term and the indexes in a member's status never fall",
        Database = "Each database and each backup is intact, and has the true history",
        SameData = "All members have the same data and the same list of members",
        FewFiles = "A snapshot removes old files",
        OneLeader = "A term has one leader",
        Committed = "No vote and no committed entry changes",
        OnDisk = "Votes and entries are on disk before a message confirms them",
        Bounds = "A member stays within its limits of memory, threads, connections and dials",
        SnapshotPauses = "A leader pauses between snapshots that do not help",
        NoPanic = "No member panics, crashes or loops without waiting",
        Exit = "A member ends only for a reason, and stops when it is told to",
        Healthy = "No healthy member reports damage",
        Calm = "A long write or a jump of the clock causes no election",
        Recovery = "The cluster recovers from each fault, and does each step in time",
        Expected = "Each step of a test has the result that the test expects",
        SameRun = "A seed gives the same run again",
        Reach = "A search reaches each kind of client, fault and check",
    }
}

/// Checks a promise, as `assert!` does. The text says what has happened instead.
macro_rules! ensure {
    ($promise:ident, $holds:expr, $($detail:tt)+) => {
        $crate::promise::Promise::$promise.check($holds, || format!($($detail)+))
    };
}
pub(crate) use ensure;

impl Promise {
    #[track_caller]
    pub(crate) fn check(self, holds: bool, detail: impl FnOnce() -> String) {
        let place = Location::caller();
        match self {
            _ if holds => count(self),
            // These checks trust the history that a watch has recorded. So the run goes on, and may yet prove that
            // this watch has lost an event.
            Self::Answer | Self::Once | Self::LeaseEnds | Self::Lock | Self::Database => {
                undisturbed(|| self.report(place, &detail()));
            }
            _ => self.abort(place, &detail()),
        }
    }

    /// Fails the run unless `work` ends in time.
    #[track_caller]
    pub(crate) fn within<T>(
        self,
        limit: Duration,
        what: &str,
        work: impl Future<Output = T>,
    ) -> impl Future<Output = T> {
        let place = Location::caller();
        async move {
            let late = |_| self.abort(place, &format!("{limit:?} were not enough {what}"));
            timeout(limit, work).await.inspect(|_| count(self)).unwrap_or_else(late)
        }
    }

    #[track_caller]
    pub(crate) fn fail(self, detail: &str) -> ! {
        self.abort(Location::caller(), detail)
    }

    fn abort(self, place: &Location<'_>, detail: &str) -> ! {
        scheduler::leave();
        self.report(place, detail);
        std::process::exit(1)
    }

    /// Prints the first failure of a run. A lost event replaces it, because that is its cause.
    fn report(self, place: &Location<'_>, detail: &str) {
        if !HAS_FAILED.swap(true, Relaxed) || self == Self::WholeRevision {
            println!("{FAILED}{} ({place}): {:.3000}", self.name(), detail.replace('\n', " "));
        }
    }
}

pub(crate) fn fail_at_any_panic() {
    std::panic::set_hook(Box::new(|panic| {
        let text = panic.payload().downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.payload().downcast_ref().copied()).unwrap_or_default();
        let is_member = scheduler::is_simulated() && Process::current().host() != 0;
        let promise = if is_member { Promise::NoPanic } else { Promise::Expected };
        promise.abort(panic.location().unwrap(), text);
    }));
}

#[test]
fn the_manual_lists_each_promise() {
    let manual = include_str!("../../../../docs/ci.md");
    for words in Promise::all().into_iter().map(Promise::name) {
        assert!(manual.contains(&format!("| {words} |")), "docs/ci.md lacks {words:?}");
    }
}
