//! Repeats a heartbeat whose answer is slow.
//!
//! openraft 0.10 sends no heartbeat until the last one has ended, and a slow follower gets a long deadline. Without these
//! repeats, that follower would start an election.

use super::target::Target;
use crate::wire::release::Release;
use raftwire::raftpb::Message;
use raftwire::transport::internal::LazyTimer;
use std::task::Context;
use std::time::Duration;
use tokio::time::Instant;

pub(super) struct HeartbeatRepeater {
    heartbeat: Message,
    interval: Duration,
    due: Instant,
    timer: LazyTimer,
}

impl HeartbeatRepeater {
    pub(super) fn new(heartbeat: Message, interval: Duration) -> Self {
        Self { heartbeat, interval, due: Instant::now() + interval, timer: LazyTimer::default() }
    }

    /// Sends the heartbeat again if it is due. Its answer is ignored.
    pub(super) fn poll<R: Release>(&mut self, target: &Target<R>, cx: &mut Context<'_>) {
        while self.timer.poll(self.due, cx).is_ready() {
            self.due = Instant::now() + self.interval;
            // Without this check, the repeated messages would pile up.
            if target.local.host.transport.is_ready_for_heartbeat(target.member) {
                target.local.send_and_forget(target.route(), self.heartbeat.clone());
            }
        }
    }
}
