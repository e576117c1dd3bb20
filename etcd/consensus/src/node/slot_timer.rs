//! The timer for the slots in which the voters replace a leader that is gone.

use std::time::Duration;
use tokio::time::{Instant, sleep_until};

#[derive(Debug, Default)]
pub(super) struct SlotTimer {
    /// The end of the current slot.
    deadline: Option<Instant>,
}

impl SlotTimer {
    /// Waits for the end of the current slot, which has this length. Without a slot it never returns.
    ///
    /// A call that follows a canceled one waits for the same moment.
    pub(super) async fn end_of(&mut self, slot: Option<Duration>) {
        self.deadline = slot.map(|slot| self.deadline.unwrap_or_else(|| Instant::now() + slot));
        match self.deadline {
            Some(deadline) => sleep_until(deadline).await,
            None => std::future::pending().await,
        }
        self.deadline = None;
    }
}
