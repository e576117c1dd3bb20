//! Holds back the proposals that a follower forwards while its leader is silent.
//!
//! raft-rs never repeats a proposal. A stream accepts messages for seconds after its link has broken, and then loses them all.
//! A network with one call at a time loses only the first, because the others wait in its queue. Here they wait too.
//! A held proposal was never sent, so it is safe to give it to the next leader.

use crate::WireMessage;
use std::mem::take;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// How long the leader may be silent after a proposal. A leader that works answers with an append.
const SILENCE_MAX: Duration = Duration::from_millis(250);

/// How long a proposal is held. That covers a broken stream and an election.
///
/// Then it is sent anyway, because a leader may have stopped its heartbeats until the next proposal.
pub(crate) const HOLD_MAX: Duration = Duration::from_secs(10);

/// How much one group holds. A proposal that does not fit is sent, and may be lost.
const HELD_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(crate) struct Proposals {
    /// Whether `State::silent_since` is set. Most messages read only this flag.
    is_waiting: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// When the first proposal was sent since a leader was last heard.
    silent_since: Option<Instant>,
    held: Held,
}

#[derive(Default)]
struct Held {
    since: Option<Instant>,
    proposals: Vec<WireMessage>,
    bytes: usize,
}

/// What [`Proposals::hold`] has done with a proposal.
#[allow(clippy::large_enum_variant, reason = "it is returned once, and never stored")]
pub(crate) enum Holding {
    /// No other one is held. The caller must call [`Proposals::take_late`] after [`HOLD_MAX`].
    First,
    Further,
    /// The caller must send it.
    Refused(WireMessage),
}

impl Proposals {
    /// Records that a proposal is due. Returns whether to pass it to [`hold`](Self::hold) instead of sending it.
    pub(crate) fn must_wait(&self) -> bool {
        let (mut state, now) = (self.state(), Instant::now());
        self.is_waiting.store(true, Relaxed);
        now - *state.silent_since.get_or_insert(now) >= SILENCE_MAX
    }

    pub(crate) fn hold(&self, mut proposal: WireMessage) -> Holding {
        proposal.shrink();
        let State { silent_since, held } = &mut *self.state();
        let bytes = held.bytes + proposal.memory_bytes();
        // Another thread may have heard the leader since `must_wait`.
        if silent_since.is_none() || bytes > HELD_BYTES_MAX {
            return Holding::Refused(proposal);
        }
        held.since.get_or_insert_with(Instant::now);
        held.bytes = bytes;
        held.proposals.push(proposal);
        if held.proposals.len() == 1 { Holding::First } else { Holding::Further }
    }

    /// Whether a proposal was due since a leader was last heard.
    #[inline]
    pub(crate) fn is_waiting(&self) -> bool {
        self.is_waiting.load(Relaxed)
    }

    /// Records that a leader was heard. Returns the held proposals, oldest first.
    pub(crate) fn release(&self) -> Vec<WireMessage> {
        let mut state = self.state();
        self.is_waiting.store(false, Relaxed);
        take(&mut *state).held.proposals
    }

    /// Returns the held proposals if the first one has waited for [`HOLD_MAX`].
    pub(crate) fn take_late(&self) -> Vec<WireMessage> {
        let held = &mut self.state().held;
        let is_late = held.since.is_some_and(|since| since.elapsed() >= HOLD_MAX);
        if is_late { take(held).proposals } else { Vec::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
