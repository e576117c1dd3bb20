//! Messages from peers.
//!
//! Raft refuses invalid messages. This file refuses or drops those for which the member has no room or
//! no use now. No term or index in a message may stop the member for good.

use super::{NodeCore, NodeError};
use crate::conf_change::CommittedChange;
use crate::state_machine::StateMachine;
use raftwire::raftpb::{Entry, EntryType, Message, MessageType};
use raftwire_raft::StepError;
use raftwire_storage::snap::ReceivedState;
use std::fmt::Display;
use tracing::warn;

/// How far ahead of a member's log a snapshot or a commit index may be.
///
/// At a million entries a second it takes nine years to get this far ahead.
const INDEX_STEP_MAX: u64 = 1 << 48;

impl<S: StateMachine> NodeCore<S> {
    /// Handles a message from a peer. A `MsgSnap` needs
    /// [`receive_snapshot`](Self::receive_snapshot).
    ///
    /// # Errors
    ///
    /// [`NodeError::EntriesLost`] and [`NodeError::Conflict`]. [`NodeError::State`] if this member
    /// is the only voter in its log, and the message proves that there is another one.
    pub fn receive(&mut self, message: Message) -> Result<(), NodeError> {
        self.receive_with(message, &mut None)
    }

    /// Handles a `MsgSnap` from a peer, and the state that followed it.
    ///
    /// # Errors
    ///
    /// As [`receive`](Self::receive).
    pub fn receive_snapshot(
        &mut self,
        message: Message,
        state: ReceivedState,
    ) -> Result<(), NodeError> {
        let mut state = Some(state);
        let received = self.receive_with(message, &mut state);
        self.drop_later(state);
        received
    }

    /// Handles a message. Takes the state if the member may need it.
    fn receive_with(
        &mut self,
        mut message: Message,
        state: &mut Option<ReceivedState>,
    ) -> Result<(), NodeError> {
        if self.has_large_numbers(&message) {
            self.log_refusal(&message, &StepError::Number);
            return Ok(());
        }
        self.check_sender(&message)?;
        match message.message_type {
            MessageType::PROP if self.is_full() => return Ok(()),
            // All members would end at such a change once it is committed.
            MessageType::PROP if message.entries.iter().any(is_invalid_change) => {
                self.log_refusal(&message, &"it has an invalid membership change");
                return Ok(());
            }
            MessageType::READ_INDEX if !self.can_read() || !has_small_context(&message) => {
                return Ok(());
            }
            MessageType::HEARTBEAT_RESP if !has_small_context(&message) => return Ok(()),
            MessageType::SNAP => {
                match state.take() {
                    Some(state) => self.keep_snapshot(message, state),
                    None => self.log_refusal(&message, &StepError::Snapshot),
                }
                return Ok(());
            }
            // The leader sends dropped entries again.
            MessageType::APP
                if self.awaits_snapshot() || (self.is_applying && self.has_large_log()) =>
            {
                return Ok(());
            }
            _ => {}
        }
        // Raft must not keep the transport's receive blocks alive.
        for data in message.entries.iter_mut().filter_map(|entry| entry.data.as_mut()) {
            *data = self.payloads.copy(data);
        }
        if message.message_type == MessageType::PROP && self.raft.transferee().is_some() {
            self.hold_proposal(message);
            return Ok(());
        }
        self.step(message)
    }

    /// Logs that a message was refused. The number of lines is limited, because a faulty peer may
    /// send thousands.
    pub(super) fn log_refusal(&mut self, message: &Message, reason: &dyn Display) {
        if self.refusal_log.allow(self.reads.now_ticks) {
            warn!(from = %message.from, "refused a {}: {reason}", message.message_type);
        }
    }

    /// Returns whether an index is too far ahead of this member's log. A member without a log
    /// accepts any snapshot.
    fn has_large_numbers(&self, message: &Message) -> bool {
        let last = self.raft.log().last().index;
        let index = match message.message_type {
            MessageType::SNAP if last > 0 => {
                message.snapshot.as_ref().map_or(0, |snapshot| snapshot.metadata.index)
            }
            MessageType::HEARTBEAT => message.commit,
            _ => 0,
        };
        index.saturating_sub(last) > INDEX_STEP_MAX
    }

    /// Passes a message of a peer to raft.
    ///
    /// # Errors
    ///
    /// [`NodeError::EntriesLost`] and [`NodeError::Conflict`].
    pub(super) fn step(&mut self, message: Message) -> Result<(), NodeError> {
        if self.recorder.is_on() && message.message_type == MessageType::APP_RESP {
            self.recorder.acked(message.from, message.index);
        }
        let (message_type, from) = (message.message_type, message.from);
        self.acks.receive(&message, self.raft.log().committed());
        let (term, index) = (message.term, message.index);
        let conflict = self.find_conflict(&message);
        self.watch_distance(&message);
        self.losses.notice_handover(&message);
        let stepped = self.detector.step(&mut self.raft, message);
        let is_from_leader = (self.raft.leader(), self.raft.term()) == (Some(from), term);
        if let Some(index) = conflict.filter(|_| stepped.is_ok() && is_from_leader) {
            return Err(NodeError::Conflict { index });
        }
        if message_type == MessageType::HEARTBEAT && stepped.is_ok() && is_from_leader {
            self.everywhere = index.min(self.raft.log().committed());
        }
        match stepped {
            Err(StepError::EntriesLost { commit, last }) => {
                return Err(NodeError::EntriesLost { first: last + 1, last: commit });
            }
            Err(StepError::Conflict { index }) => return Err(NodeError::Conflict { index }),
            // Members that were just added or removed cause these.
            Err(StepError::Dropped | StepError::UnknownMember(_)) | Ok(()) => {}
            Err(error) => {
                let message = Message { message_type, from, ..Message::default() };
                self.log_refusal(&message, &error);
            }
        }
        Ok(())
    }
}

fn is_invalid_change(entry: &Entry) -> bool {
    entry.entry_type != EntryType::NORMAL && CommittedChange::read(entry).is_err()
}

/// The maximum size of a read's context, which a leader or the reader keeps for a while. Members send 8 bytes.
const READ_CONTEXT_BYTES_MAX: usize = 64;

fn has_small_context(read: &Message) -> bool {
    let contexts = read.entries.iter().filter_map(|entry| entry.data.as_ref());
    contexts.map(|context| context.len()).sum::<usize>() <= READ_CONTEXT_BYTES_MAX
}
