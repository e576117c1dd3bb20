//! The clocks of one process. They derive from the true time, which only the simulator knows.

use std::time::Duration;

/// The time of day at the start of a run, since 1970.
const BEGIN: Duration = Duration::from_secs(1_800_000_000);
/// How long a machine has been up at the start of a run.
const UPTIME: Duration = Duration::from_secs(100_000);

#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    /// The seconds that pass on this clock in a true second.
    pub(super) rate: f64,
    /// By how many seconds the time of day is wrong.
    pub(super) error: i64,
}

impl Clock {
    pub(super) fn steady(self, now: Duration) -> Duration {
        UPTIME + now.mul_f64(self.rate)
    }

    pub(super) fn time_of_day(self, now: Duration) -> Duration {
        Duration::from_secs(BEGIN.as_secs().saturating_add_signed(self.error))
            + now.mul_f64(self.rate)
    }

    /// Returns the true time that passes while this clock advances by at least `span`. No run lasts a year.
    pub(super) fn true_span(self, span: Duration) -> Duration {
        match span.as_secs() < 365 * 86_400 {
            true => span.div_f64(self.rate) + Duration::from_nanos(2),
            false => Duration::MAX,
        }
    }
}
