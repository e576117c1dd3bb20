//! Replicates the log of a leader. See section 5.3 of the raft paper.

use crate::error::StepError;
use crate::log::{Position, payload_bytes};
use crate::progress::ProgressState;
use crate::raft::{NO_MEMBER, Raft, Role, conf_change};
use raftwire::MemberId;
use raftwire::raftpb::{
    ConfChangeV2, Entries, Entry, EntryType, Message, MessageType, RaftMessage,
};
use std::collections::vec_deque;
use tracing::{info, warn};

impl Raft {
    pub(crate) fn become_leader(&mut self) {
        // The member may have been removed since it asked for votes.
        let Some(own) = self.membership.position(self.id()) else {
            return self.become_follower(self.term, NO_MEMBER);
        };
        self.reset(self.term);
        (self.role, self.leader) = (Role::Leader, self.id());
        info!(term = self.term, "became the leader");
        let own = &mut self.membership.members_mut()[own];
        own.become_replicate();
        own.is_active = true;
        // There may be a membership change among the entries that are not committed.
        self.pending_conf_index = self.log.last().index;
        // Entries of older terms are committed with the first one of this term.
        self.append_own(vec![Entry::default()].into());
        self.broadcast_append();
    }

    pub(crate) fn step_leader(&mut self, message: Message) -> Result<(), StepError> {
        match message.message_type {
            MessageType::PROP => {
                self.lead_proposal(message.entries)?;
                self.note_proposer(message.from);
                return Ok(());
            }
            MessageType::READ_INDEX => {
                self.lead_read(message);
                return Ok(());
            }
            _ => {}
        }
        let Some(peer) = self.membership.position(message.from) else { return Ok(()) };
        match message.message_type {
            MessageType::APP_RESP => return self.handle_append_answer(peer, &message),
            MessageType::HEARTBEAT_RESP => self.handle_heartbeat_answer(peer, &message),
            MessageType::TRANSFER_LEADER => self.hand_over(peer),
            _ => {}
        }
        Ok(())
    }

    fn lead_proposal(&mut self, mut entries: Entries) -> Result<(), StepError> {
        if self.membership.member(self.id()).is_none() || self.transferee != NO_MEMBER {
            return Err(StepError::Dropped);
        }
        for (entry, index) in entries.iter_mut().zip(self.log.last().index + 1..) {
            // `check` has decoded the entry before.
            let Ok(Some(change)) = conf_change(entry) else { continue };
            if self.config.check_conf_changes && !self.accepts(&change) {
                warn!("ignored a membership change: another one has not ended, or it ends none");
                *entry = Entry::default();
            } else {
                self.pending_conf_index = index;
            }
        }
        if !self.append_own(entries) {
            return Err(StepError::Dropped);
        }
        self.broadcast_append();
        Ok(())
    }

    /// Returns whether a membership change is possible now.
    fn accepts(&self, change: &ConfChangeV2) -> bool {
        let leaves_joint = change.changes.is_empty();
        !self.has_pending_conf_change() && leaves_joint == self.membership.is_joint()
    }

    /// Appends entries in the current term. Returns false if too many bytes are not applied.
    fn append_own(&mut self, mut entries: Entries) -> bool {
        let bytes: u64 = entries.iter().map(|entry| payload_bytes(entry) as u64).sum();
        let after = self.uncommitted_bytes.saturating_add(bytes);
        if self.uncommitted_bytes > 0 && bytes > 0 && after > self.config.uncommitted_bytes_max {
            return false;
        }
        self.uncommitted_bytes = after;
        let first = self.log.last().index + 1;
        for (entry, index) in entries.iter_mut().zip(first..) {
            (entry.term, entry.index) = (self.term, index);
        }
        self.log.append(entries.drain(..));
        // The leader counts its own entries once they are stored.
        let answer = self.message(MessageType::APP_RESP, self.id());
        self.send(Message { index: self.log.last().index, ..answer });
        true
    }

    pub(crate) fn broadcast_append(&mut self) {
        self.each_peer(Self::send_append);
    }

    /// Sends entries to a member, or at least the commit index.
    pub(crate) fn send_append(&mut self, peer: usize) {
        self.send_entries_or(peer, true);
    }

    /// Sends entries to a member. Returns false if there is nothing to send now.
    pub(crate) fn send_entries(&mut self, peer: usize) -> bool {
        self.send_entries_or(peer, false)
    }

    fn send_entries_or(&mut self, peer: usize, may_be_empty: bool) -> bool {
        let limits = self.window();
        let progress = &mut self.membership.members_mut()[peer];
        if progress.is_paused() {
            return false;
        }
        let index = progress.next - 1;
        let Some(log_term) = self.log.term(index) else { return self.send_snapshot(peer) };
        // A follower whose window is full gets an empty message. Its answer opens the window again if
        // the messages before were lost.
        let is_full =
            progress.state == ProgressState::Replicate && progress.inflights.is_full(limits);
        let entries = match is_full {
            true => vec_deque::Iter::default(),
            false => self.log.limited(
                progress.next..=self.log.last().index,
                self.config.message_bytes_max,
                self.config.dialect,
            ),
        };
        if entries.len() == 0 && !may_be_empty {
            return false;
        }
        let commit = self.log.committed;
        let bytes = entries.clone().map(|entry| payload_bytes(entry) as u64).sum();
        progress.sent_entries(entries.len() as u64, bytes, limits);
        progress.sent_commit = commit;
        let to = progress.id;
        let size = |entry: &Entry| entry.encoded_len(self.config.dialect);
        let is_large_probe = progress.state == ProgressState::Probe
            && entries.clone().map(size).sum::<usize>() > self.config.probe_bytes_max;
        let list = match entries.len() {
            count if count == 0 || is_large_probe => Vec::new(),
            count => {
                let mut list = Message::vec_pool().take(count);
                list.extend(entries.cloned());
                list
            }
        };
        let message = self.message(MessageType::APP, to);
        self.send(Message { index, log_term, commit, entries: list.into(), ..message });
        true
    }

    pub(crate) fn broadcast_heartbeat(&mut self) {
        let context = self.reads.heartbeat_context();
        self.each_peer(|raft, peer| {
            let progress = &mut raft.membership.members_mut()[peer];
            // The follower may not have all committed entries, or others in their place.
            let commit = progress.matched.min(raft.log.committed);
            progress.sent_commit = commit;
            let to = progress.id;
            let message = raft.message(MessageType::HEARTBEAT, to);
            raft.send(Message { commit, context: context.clone(), ..message });
        });
    }

    /// Commits the entries that a quorum has. Returns whether there are any.
    ///
    /// Only an entry of the current term commits those before it. See section 5.4.2 of the paper.
    pub(crate) fn advance_commit(&mut self) -> bool {
        let matched = |id| self.membership.member(id).map_or(0, |member| member.matched);
        let index = self.membership.quorum_index(matched);
        let is_new = index > self.log.committed && self.log.term(index) == Some(self.term);
        if is_new {
            self.log.committed = index;
        }
        is_new
    }

    fn handle_append_answer(&mut self, peer: usize, answer: &Message) -> Result<(), StepError> {
        let last = self.log.last().index;
        // No member can have entries of this term that its leader lacks.
        if !answer.reject && answer.index > last {
            return Err(StepError::Number);
        }
        let progress = &mut self.membership.members_mut()[peer];
        progress.is_active = true;
        if answer.reject {
            if self.config.ignores_old_refusals && progress.is_old_refusal(answer.index) {
                return Ok(());
            }
            // The hint has the last entry that may match. Skip the entries of this log that cannot
            // match it, so that each term costs at most one message.
            let hint = match answer.log_term {
                0 => answer.reject_hint,
                term => self.log.last_match(answer.reject_hint, term).index,
            };
            if progress.reject(answer.index, hint) {
                if progress.state == ProgressState::Replicate {
                    progress.become_probe();
                }
                self.send_append(peer);
            }
            return Ok(());
        }
        let is_probed = progress.matched == answer.index && progress.state == ProgressState::Probe;
        if !progress.acknowledge(answer.index) && !is_probed {
            return Ok(());
        }
        match progress.state {
            ProgressState::Probe => progress.become_replicate(),
            // It does not matter which snapshot the member has, if the log continues it.
            ProgressState::Snapshot if progress.matched >= self.log.floor() => {
                progress.become_replicate();
            }
            ProgressState::Snapshot => {}
            ProgressState::Replicate => progress.inflights.free_to(answer.index),
        }
        let needs_commit = progress.needs_commit(self.log.committed);
        let is_peer = answer.from != self.id();
        if self.advance_commit() {
            self.answer_held_reads();
            self.broadcast_append();
        } else if is_peer && needs_commit {
            self.send_append(peer);
        }
        if is_peer {
            // The answer may have made room for several messages.
            while self.send_entries(peer) {}
            let is_ready = self.membership.members()[peer].matched == self.log.last().index;
            if answer.from == self.transferee && is_ready {
                self.send(self.message(MessageType::TIMEOUT_NOW, answer.from));
            }
        }
        Ok(())
    }

    fn handle_heartbeat_answer(&mut self, peer: usize, answer: &Message) {
        let last = self.log.last().index;
        let progress = &mut self.membership.members_mut()[peer];
        progress.is_active = true;
        progress.is_throttled = false;
        if progress.matched < last || progress.state == ProgressState::Probe {
            self.send_append(peer);
        }
        self.confirm_reads(answer);
    }

    /// Tells a leader that messages to `peer` were lost.
    pub fn report_unreachable(&mut self, peer: MemberId) {
        if let Some(peer) = self.led_position(peer) {
            let progress = &mut self.membership.members_mut()[peer];
            if progress.state == ProgressState::Replicate {
                progress.become_probe();
            }
        }
    }

    /// Returns the position of a member if this member leads.
    pub(crate) fn led_position(&self, member: MemberId) -> Option<usize> {
        self.membership.position(member).filter(|_| self.role == Role::Leader)
    }

    /// Asks the leader, which may be this member, to hand over to `to`.
    pub fn transfer_leader(&mut self, to: MemberId) {
        let message_type = MessageType::TRANSFER_LEADER;
        // This message is never refused.
        let _ = self.handle(Message { message_type, from: to, ..Message::default() });
    }

    fn hand_over(&mut self, peer: usize) {
        let progress = &self.membership.members()[peer];
        let to = progress.id;
        if progress.is_learner || to == self.transferee {
            return;
        }
        self.transferee = NO_MEMBER;
        if to == self.id() {
            return;
        }
        info!(%to, "handing over the leadership");
        // The other member has one election timeout to take over.
        self.election_elapsed = 0;
        self.transferee = to;
        if progress.matched == self.log.last().index {
            self.send(self.message(MessageType::TIMEOUT_NOW, to));
        } else {
            self.send_append(peer);
        }
    }

    /// Appends the entries of a leader.
    pub(crate) fn append_entries(&mut self, mut message: Message) -> Result<(), StepError> {
        let answer = self.message(MessageType::APP_RESP, message.from);
        let before = Position { index: message.index, term: message.log_term };
        if before.index < self.log.committed {
            self.send(Message { index: self.log.committed, ..answer });
            return Ok(());
        }
        if !self.log.has(before) {
            // Entries of a higher term than the leader's cannot match, so skip them.
            let index = before.index.min(self.log.last().index);
            let hint = self.log.last_match(index, before.term);
            self.send(Message {
                index: before.index,
                reject: true,
                reject_hint: hint.index,
                log_term: hint.term,
                ..answer
            });
            return Ok(());
        }
        let last = before.index + message.entries.len() as u64;
        let known = message.entries.iter().take_while(|entry| self.log.has((*entry).into()));
        let known = known.count();
        if let Some(entry) = message.entries.get(known) {
            if entry.index <= self.log.committed {
                return Err(StepError::Conflict { index: entry.index });
            }
            self.log.append(message.entries.drain(known..));
        }
        self.commit_to(message.commit.min(last))?;
        self.send(Message { index: last, ..answer });
        Ok(())
    }

    pub(crate) fn commit_to(&mut self, commit: u64) -> Result<(), StepError> {
        let last = self.log.last().index;
        if commit > last {
            return Err(StepError::EntriesLost { commit, last });
        }
        self.log.committed = self.log.committed.max(commit);
        Ok(())
    }

    /// Returns the next committed entries that are stored and not applied, up to
    /// [`committed_bytes_max`](crate::Config::committed_bytes_max).
    pub fn committed_entries(&self) -> vec_deque::Iter<'_, Entry> {
        let last = match self.snapshots.received {
            Some(_) => self.log.applied,
            None => self.log.committed.min(self.log.persisted),
        };
        let (bytes_max, dialect) = (self.config.committed_bytes_max, self.config.dialect);
        self.log.limited(self.log.applied + 1..=last, bytes_max, dialect)
    }

    /// Tells the member that the entries up to `index` are applied.
    pub fn applied(&mut self, index: u64) {
        let index = index.clamp(self.log.applied, self.log.committed);
        if self.uncommitted_bytes > 0 {
            let applied = self.log.range(self.log.applied + 1..=index);
            let bytes = applied.map(|entry| payload_bytes(entry) as u64).sum();
            self.uncommitted_bytes = self.uncommitted_bytes.saturating_sub(bytes);
        }
        self.log.applied = index;
        let conf = self.membership.conf();
        if conf.auto_leave && index >= self.pending_conf_index && self.role == Role::Leader {
            // An empty change ends the joint one. If it is dropped, the next call tries again.
            let leave = Entry { entry_type: EntryType::CONF_CHANGE_V2, ..Entry::default() };
            let _ = self.propose([leave]);
        }
    }

    /// Drops entries up to `index` from memory. They must be stored and applied.
    ///
    /// A follower that needs them gets a snapshot.
    pub fn compact(&mut self, index: u64) {
        self.log.compact(index);
    }
}
