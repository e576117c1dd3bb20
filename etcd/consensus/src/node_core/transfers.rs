//! Follows each snapshot from this leader to a follower, and slows the attempts down if they do not help.
//!
//! Raft sends the next snapshot as soon as it learns that a transfer has ended. So the member pauses by telling raft
//! later. A follower that installs the snapshot answers raft directly, and does not wait for the pause.

use super::NodeCore;
use crate::milestone::Milestone;
use crate::state_machine::StateMachine;
use raftwire::MemberId;
use raftwire_raft::{ProgressState, Role};
use std::time::Duration;
use tracing::{info, warn};

/// The first and the longest pause between two snapshots for one follower.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// A transfer gets a warning each time that it has taken this much longer.
const SLOW_TIME: Duration = Duration::from_secs(60);

/// The last snapshot for each follower that has not caught up since.
#[derive(Debug, Default)]
pub(super) struct Transfers(Vec<Transfer>);

#[derive(Debug)]
struct Transfer {
    to: MemberId,
    /// The index of the snapshot.
    index: u64,
    /// How many snapshots the follower was sent without catching up, including this one.
    attempts: u32,
    phase: Phase,
    /// The ticks since the phase began.
    ticks: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Sending,
    /// The transfer has ended, and raft does not know that yet.
    Pausing {
        is_received: bool,
    },
    Reported {
        is_received: bool,
    },
}

impl Transfer {
    /// Returns the length of the pause after this transfer. It doubles with each attempt.
    fn pause(&self) -> Duration {
        (PAUSE_MIN * (2_u32.saturating_pow(self.attempts.saturating_sub(1)) - 1)).min(PAUSE_MAX)
    }
}

impl Transfers {
    /// Returns the indexes of the snapshots that are on their way.
    pub(super) fn sending(&self) -> impl Iterator<Item = u64> {
        self.0.iter().filter(|it| it.phase == Phase::Sending).map(|it| it.index)
    }
}

impl<S: StateMachine> NodeCore<S> {
    pub(super) fn begin_transfer(&mut self, to: MemberId, index: u64) {
        info!(index, %to, "sending a snapshot");
        let transfers = &mut self.sent_snapshots.transfers.0;
        let last = transfers.iter().position(|it| it.to == to).map(|at| transfers.remove(at));
        let attempts = last.as_ref().map_or(0, |last| last.attempts).saturating_add(1);
        transfers.push(Transfer { to, index, attempts, phase: Phase::Sending, ticks: 0 });
        (self.observe)(Milestone::SendsSnapshot { attempts });
        if last.is_some_and(|last| last.phase == Phase::Reported { is_received: true }) {
            warn!(
                peer = %to,
                attempts,
                "a follower needs another snapshot: it has refused the last one, or was too slow; see its log"
            );
        }
    }

    /// Tells the member whether `peer` has received the snapshot that was sent to it.
    ///
    /// Call it once for each `MsgSnap`. Until then, raft sends nothing else to the peer. If the peer needs one snapshot
    /// after another, the member waits for up to 10 s before it sends the next one.
    pub fn report_snapshot(&mut self, peer: MemberId, is_received: bool) {
        let mut transfers = self.sent_snapshots.transfers.0.iter_mut();
        let Some(transfer) = transfers.find(|it| it.to == peer && it.phase == Phase::Sending)
        else {
            return self.raft.report_snapshot(peer, is_received);
        };
        (transfer.phase, transfer.ticks) = (Phase::Pausing { is_received }, 0);
        let (index, attempts, pause) = (transfer.index, transfer.attempts, transfer.pause());
        if is_received {
            info!(to = %peer, "sent database snapshot");
        } else {
            warn!(
                %peer,
                attempts,
                "retry-after" = ?self.config.tick.saturating_mul(self.config.ticks_in(pause)),
                "a follower has not received its snapshot; check its disk space, its log and the network"
            );
        }
        self.withdraw_snapshot(index);
        self.end_pauses();
    }

    pub(super) fn tick_transfers(&mut self) {
        for transfer in &mut self.sent_snapshots.transfers.0 {
            transfer.ticks = transfer.ticks.saturating_add(1);
        }
        for Transfer { to, phase, ticks, .. } in &self.sent_snapshots.transfers.0 {
            if *phase == Phase::Sending && ticks.is_multiple_of(self.config.ticks_in(SLOW_TIME)) {
                let took = self.config.tick.saturating_mul(*ticks);
                warn!(peer = %to, ?took, "a follower receives its snapshot slowly");
            }
        }
        self.end_pauses();
        let followers = if self.raft.role() == Role::Leader { self.raft.members() } else { &[] };
        let is_behind =
            |id| followers.iter().any(|it| it.id == id && it.state != ProgressState::Replicate);
        self.sent_snapshots.transfers.0.retain(|it| it.phase == Phase::Sending || is_behind(it.to));
    }

    /// Tells raft about the transfers whose pause is over.
    fn end_pauses(&mut self) {
        for transfer in &mut self.sent_snapshots.transfers.0 {
            if let Phase::Pausing { is_received } = transfer.phase
                && transfer.ticks >= self.config.ticks_in(transfer.pause())
            {
                transfer.phase = Phase::Reported { is_received };
                self.raft.report_snapshot(transfer.to, is_received);
            }
        }
    }
}
