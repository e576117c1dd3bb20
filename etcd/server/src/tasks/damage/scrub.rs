//! Reads the database again and again, at a fixed rate, to find damage in pages that no client reads.

use crate::member::{Member, run_blocking};
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::sleep;
use tracing::warn;

/// How much is read at a time.
const STEP_BYTES: usize = 256 << 10;
/// A round takes at least as long as that of a file with this size. So a small file leaves the disk idle.
const ROUND_BYTES_MIN: u64 = 8 << 20;

/// Runs the scrub. The store records any damage that it finds.
pub(super) async fn run(member: &Member) -> Infallible {
    let rate = member.config.upkeep.scrub_rate();
    if rate == 0 {
        return std::future::pending().await;
    }
    let pause = |bytes: u64| sleep(Duration::from_micros(bytes * 1_000_000 / rate));
    loop {
        pause(ROUND_BYTES_MIN.saturating_sub(member.store().file_size().0)).await;
        let (mut next, mut has_warned) = (Some(0), false);
        while let Some(offset) = next {
            pause(STEP_BYTES as u64).await;
            let store = member.store().clone();
            next = match run_blocking(move || store.scrub(offset, STEP_BYTES)).await {
                Ok(Ok(next)) => next,
                // An error of the disk may pass, so it is no proof of damage.
                Ok(Err(error)) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        warn!(offset, "the scrub cannot read the database: {error}");
                    }
                    Some(offset + STEP_BYTES as u64)
                }
                Err(_) => None,
            };
        }
    }
}
