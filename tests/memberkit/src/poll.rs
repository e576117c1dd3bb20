//! Waits for a condition, with the limits that suit a member.

use raftwire_testkit::poll_within;
use std::time::Duration;

/// The interval between two polls.
pub const POLL: Duration = Duration::from_millis(5);
/// How long a condition may take on a busy machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// Polls until there is a value.
#[track_caller]
pub fn until<T>(what: &str, poll: impl FnMut() -> Option<T>) -> T {
    poll_within(DEADLINE, POLL, what, poll)
}

/// Polls until a condition holds.
#[track_caller]
pub fn until_true(what: &str, mut holds: impl FnMut() -> bool) {
    until(what, || holds().then_some(()));
}
