//! Holds back the proposals that a follower forwards while its leader is silent.
//!
//! raft-rs never repeats a proposal. A stream accepts messages for seconds after its link has broken, and then loses them all.
//! A network with one call at a time loses only the first message, because the others wait in a queue. This module adds such a queue.
//! A held proposal was never sent, so it is safe to give it to the next leader.

use crate::WireMessage;
use std::mem::take;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// How long the leader may be silent after a proposal. A leader that works answers with an append.
const SILENCE_MAX: Duration = Duration::from_millis(250);

/// The longest time for which a proposal is held. It is enough to detect a broken stream and to elect a leader.
///
/// After this time the proposal is sent, because an idle leader may send no heartbeats until it gets a proposal.
pub(crate) const HOLD_MAX: Duration = Duration::from_secs(10);

/// How much one group holds. A proposal that does not fit is sent, and may be lost.
const HELD_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(crate) struct Proposals {
    /// True while the leader has not been heard since a proposal. Most messages check only this flag, and take no lock.
    is_waiting: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The time of the first proposal after the last message from a leader.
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
    /// This is the first held proposal. The caller must call [`Proposals::take_late`] after [`HOLD_MAX`].
    First,
    Further,
    /// The proposal is not held, so the caller must send it.
    Refused(WireMessage),
}

impl Proposals {
    /// Records that a proposal is about to be sent. Returns true if the caller must pass it to [`hold`](Self::hold) instead.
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

    /// Whether this node has had a proposal to send since the last message from a leader.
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
