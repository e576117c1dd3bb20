//! Decides when a client that has stalled is in the way of others.
//!
//! etcd lets a client pause for any time. So does the member, until another client lacks what the first one holds.

use super::places::Places;
use crate::member::Member;
use raftwire_http2::Budget;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until};

/// A client has stalled if it moves less than [`STALL_BYTES`] of a message within this time, as in HTTP/2.
pub(super) const STALL_TIME: Duration = Duration::from_secs(30);
pub(super) const STALL_BYTES: usize = 16 << 10;

/// How often a stalled request looks whether it is in the way.
pub(super) const CHECK_PERIOD: Duration = Duration::from_secs(3);

/// What all clients of a member share.
#[derive(Clone, Debug)]
pub(super) struct Pressure {
    pub(super) member: Arc<Member>,
    pub(super) memory: Budget,
    pub(super) places: Arc<Places>,
    /// A permit for each call of the gateway that may be open.
    pub(super) gateway_calls: Arc<Semaphore>,
}

impl Pressure {
    pub(super) fn new(
        member: Arc<Member>,
        memory: Budget,
        places: Arc<Places>,
        streams_max: u32,
    ) -> Self {
        // etcd's gateway sends all calls over one gRPC connection. So --max-concurrent-streams limits all clients of
        // the gateway together.
        let calls_max = if streams_max == 0 { usize::MAX } else { streams_max as usize };
        let gateway_calls = Arc::new(Semaphore::new(calls_max.min(Semaphore::MAX_PERMITS)));
        Self { member, memory, places, gateway_calls }
    }

    /// Returns whether a new call of the gateway would have to wait.
    pub(super) fn is_on_gateway(&self) -> bool {
        self.gateway_calls.available_permits() == 0
    }

    /// Returns whether others lack what an incomplete request holds.
    pub(super) fn is_on_requests(&self) -> bool {
        self.places.are_scarce() || self.memory.lacks_room_for_requests()
    }

    /// Returns whether others lack what an unread response of HTTP/1.1 holds.
    pub(super) fn is_on_downloads(&self) -> bool {
        self.places.are_scarce()
            || self.is_on_gateway()
            || self.member.budgets.lack_room_for_responses()
    }
}

/// Waits for `next`. From `deadline` on, returns `None` as soon as the client is in the way.
pub(super) async fn unless_in_the_way<F: Future>(
    next: F,
    deadline: Instant,
    is_in_the_way: impl Fn() -> bool,
) -> Option<F::Output> {
    let stalled = async {
        sleep_until(deadline).await;
        while !is_in_the_way() {
            sleep(CHECK_PERIOD).await;
        }
    };
    tokio::select! {
        biased;
        output = next => Some(output),
        () = stalled => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_wait_ends_only_after_the_deadline_and_under_pressure() {
        for (pressure_from_s, ends_after_s) in [(0, 30), (89, 90), (2000, 1000)] {
            let (begin, seconds) = (Instant::now(), Duration::from_secs);
            let is_in_the_way = || begin.elapsed() >= seconds(pressure_from_s);
            let next = sleep(seconds(1000));
            let output = unless_in_the_way(next, begin + STALL_TIME, is_in_the_way).await;
            assert_eq!(begin.elapsed(), seconds(ends_after_s));
            assert_eq!(output.is_some(), ends_after_s == 1000);
        }
    }
}
