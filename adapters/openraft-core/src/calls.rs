//! Matches answers with the calls of one group that wait for them.
//!
//! Each call has a number that is never used again. So the answer to a dropped call reaches nobody.

use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::mpsc;

/// How many requests of a call may be unanswered.
pub const REQUESTS_MAX: usize = 256;

/// The type of the message that tells a call of appends that a connection has ended. No peer can send it.
pub(crate) const INTERRUPTED: MessageType = MessageType::UNREACHABLE;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// One request, with a short timeout.
    Request,
    Appends,
    /// A snapshot has its own connection, so it survives the loss of other messages.
    Snapshot,
}

/// The open calls of a group.
#[derive(Debug)]
pub struct Calls(Mutex<State>);

#[derive(Debug)]
struct State {
    last_number: u64,
    open: HashMap<u64, Waiting>,
}

#[derive(Debug)]
struct Waiting {
    peer: MemberId,
    kind: Kind,
    answers: mpsc::Sender<Message>,
}

/// An open call. Dropping it ends the call.
#[derive(Debug)]
pub struct Call {
    calls: Arc<Calls>,
    pub number: u64,
    /// Ends if a message to the peer is lost.
    pub answers: mpsc::Receiver<Message>,
}

impl Calls {
    pub(crate) fn new() -> Self {
        // Start the call numbers at a random value. After a restart, a late answer to an old call then matches no new call.
        Self(Mutex::new(State { last_number: fastrand::u64(..1 << 62), open: HashMap::new() }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn open(self: &Arc<Self>, peer: MemberId, kind: Kind) -> Call {
        let (sender, answers) = mpsc::channel(REQUESTS_MAX);
        let mut state = self.state();
        state.last_number += 1;
        let number = state.last_number;
        state.open.insert(number, Waiting { peer, kind, answers: sender });
        Call { calls: self.clone(), number, answers }
    }

    /// Passes an answer to its call, if that is still open.
    pub fn answer(&self, from: MemberId, answer: Message) {
        if let Some(waiting) = self.state().open.get(&answer.to.0).filter(|it| it.peer == from) {
            // Only a faulty peer sends more answers than there are requests.
            let _ = waiting.answers.try_send(answer);
        }
    }

    /// Ends the calls to a peer, because one of their requests may be lost.
    pub(crate) fn fail(&self, peer: MemberId) {
        self.state()
            .open
            .retain(|_, waiting| waiting.peer != peer || waiting.kind == Kind::Snapshot);
    }

    /// Tells the appends to a peer that a connection has ended. It may have lost what was already written.
    pub(crate) fn interrupt(&self, peer: MemberId) {
        let state = self.state();
        for waiting in state.open.values().filter(|it| it.peer == peer && it.kind == Kind::Appends)
        {
            // If the channel is full, all answers have arrived, and nothing was lost.
            let _ = waiting
                .answers
                .try_send(Message { message_type: INTERRUPTED, ..Message::default() });
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.calls.state().open.remove(&self.number);
    }
}
