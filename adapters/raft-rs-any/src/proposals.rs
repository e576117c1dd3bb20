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

/// How long a proposal is held. That covers a broken stream and an election. Afterwards its client has probably given up.
const HOLD_MAX: Duration = Duration::from_secs(10);

/// How much one group holds. Further proposals are sent, and may be lost.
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
    held: Vec<(Instant, WireMessage)>,
    held_bytes: usize,
}

impl Proposals {
    /// Records that a proposal is due. Returns whether to pass it to [`hold`](Self::hold) instead of sending it.
    pub(crate) fn must_wait(&self) -> bool {
        let (mut state, now) = (self.state(), Instant::now());
        self.is_waiting.store(true, Relaxed);
        now - *state.silent_since.get_or_insert(now) >= SILENCE_MAX
    }

    /// Holds a proposal. Returns all held proposals if they must be sent now, because they reach a limit.
    ///
    /// The limit of time is for a leader that has stopped its heartbeats, and wakes only at a proposal.
    pub(crate) fn hold(&self, proposal: WireMessage) -> Vec<WireMessage> {
        let (mut state, now) = (self.state(), Instant::now());
        state.held_bytes += proposal.memory_bytes();
        state.held.push((now, proposal));
        let is_late = state.silent_since.is_none_or(|since| now - since >= HOLD_MAX);
        if !is_late && state.held_bytes <= HELD_BYTES_MAX {
            return Vec::new();
        }
        let all = take(&mut *state);
        state.silent_since = Some(now);
        all.into_recent()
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
        take(&mut *state).into_recent()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn into_recent(self) -> Vec<WireMessage> {
        let recent = self.held.into_iter().filter(|(since, _)| since.elapsed() < HOLD_MAX);
        recent.map(|(_, proposal)| proposal).collect()
    }
}
