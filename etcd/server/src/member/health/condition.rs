//! The state machine that says how healthy this member is. It has no clock and does no I/O.
//!
//! The disk *hangs* if two checks in a row see an operation that has taken [`Limits::hang`]. The first row that
//! matches is the next state:
//!
//! | state | when | ready | alive |
//! |---|---|---|---|
//! | `Damaged` | the member has found damage. This state is final | no | yes |
//! | `HungLog` | the disk hangs, and blocks raft's thread | if a read succeeds | yes |
//! | `HungDatabase` | the disk hangs in an operation on `db` | if a read succeeds | yes |
//! | `SlowLog` | the log [is slow](super::sync_times) | yes | yes |
//! | well | otherwise | yes | yes |
//!
//! In any state, the member is neither ready nor alive while `db` has hung for [`Limits::restart`].
//! Only `Damaged` refuses calls. A member with a `FullDisk` has stopped, so it has no state here.

use super::Sickness;
use super::disk_watch::Waits;
use std::time::Duration;

const HANG_TIME_MIN: Duration = Duration::from_secs(2);

/// The health of a member. The default value means healthy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Condition {
    pub(crate) sickness: Option<Sickness>,
    /// The member fails its liveness probe.
    pub(crate) needs_restart: bool,
    /// One check is no proof of a hang, because the whole process may have been paused.
    saw_hang: bool,
}

/// What one check has measured.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Measurements {
    pub(crate) waits: Waits,
    pub(crate) since_tick: Duration,
    pub(crate) is_log_slow: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    hang: Duration,
    restart: Duration,
}

impl Limits {
    pub(crate) fn new(election_timeout: Duration, request_timeout: Duration) -> Self {
        let hang = election_timeout.saturating_mul(2).max(HANG_TIME_MIN);
        Self { hang, restart: request_timeout.max(hang) }
    }
}

impl Condition {
    pub(crate) fn after_check(self, signs: Measurements, limits: Limits) -> Self {
        let saw_hang = signs.waits.any >= limits.hang;
        let hangs = self.saw_hang && saw_hang;
        let sickness = match self.sickness {
            Some(Sickness::Damaged) => self.sickness,
            _ if hangs && signs.since_tick >= limits.hang => Some(Sickness::HungLog),
            _ if hangs && signs.waits.database >= limits.hang => Some(Sickness::HungDatabase),
            _ => signs.is_log_slow.then_some(Sickness::SlowLog),
        };
        Self { sickness, needs_restart: hangs && signs.waits.database >= limits.restart, saw_hang }
    }

    pub(crate) const fn after_damage(self) -> Self {
        Self { sickness: Some(Sickness::Damaged), ..self }
    }

    pub(crate) const fn hangs(self) -> bool {
        matches!(self.sickness, Some(Sickness::HungLog | Sickness::HungDatabase))
    }

    pub(crate) const fn is_damaged(self) -> bool {
        matches!(self.sickness, Some(Sickness::Damaged))
    }
}

#[cfg(test)]
mod tests {
    use super::Sickness::*;
    use super::*;

    #[test]
    fn follows_its_table() {
        let limits = Limits::new(Duration::from_secs(1), Duration::from_secs(7));
        let mut condition = Condition::default();
        for (seconds, is_log_slow, expected) in [
            // The process was paused.
            ([9, 9, 9], false, (None, false)),
            ([1, 1, 1], true, (Some(SlowLog), false)),
            ([2, 0, 2], false, (None, false)),
            ([9, 0, 9], true, (Some(HungLog), false)),
            ([6, 6, 0], true, (Some(HungDatabase), false)),
            ([7, 7, 0], false, (Some(HungDatabase), true)),
            ([8, 8, 2], false, (Some(HungLog), true)),
            // Nobody waits for this operation.
            ([9, 0, 0], false, (None, false)),
            // Raft's thread is only busy.
            ([0, 0, 9], false, (None, false)),
        ] {
            let [any, database, since_tick] = seconds.map(Duration::from_secs);
            let signs = Measurements { waits: Waits { any, database }, since_tick, is_log_slow };
            assert!(condition.after_damage().after_check(signs, limits).is_damaged());
            condition = condition.after_check(signs, limits);
            assert_eq!((condition.sickness, condition.needs_restart), expected, "{signs:?}");
        }
    }
}
