//! One turn: the member sends messages, and writes entries and votes to disk.
//!
//! | step | what happens |
//! |---|---|
//! | before the fsync | the member sends the messages that need not wait for the disk |
//! | the fsync | snapshot, entries, term and vote |
//! | after the fsync | a leader counts itself for the commit, a follower acknowledges entries |

use super::detector::voters;
use super::job::committed;
use super::{NodeCore, NodeError, SendTo};
use crate::milestone::Milestone;
use crate::state_machine::StateMachine;
use raftwire::raftpb::{Message, MessageType, RaftMessage};
use raftwire_raft::Role;
use std::time::Duration;
use tracing::{info, warn};

/// A longer fsync of the log gets a warning, as in etcd. So there is at most one a second.
const FSYNC_TIME_MAX: Duration = Duration::from_secs(1);

impl<S: StateMachine> NodeCore<S> {
    /// Begins a turn: starts new reads, and sends the messages that need not wait for the disk.
    ///
    /// Call [`persist`](Self::persist) afterwards.
    pub fn begin_turn(&mut self, send: &mut SendTo<'_>) {
        self.start_reads();
        self.log_leader();
        self.send_all(send);
        self.recorder.encoded();
        self.confirm_reads();
    }

    /// Writes everything that must survive a crash to disk, and then sends the messages that had to
    /// wait for the disk.
    ///
    /// # Errors
    ///
    /// The disk failed. No message was sent.
    pub fn persist(&mut self, send: &mut SendTo<'_>) -> Result<(), NodeError> {
        if let Some(write) = self.raft.begin_write() {
            if write.has_snapshot {
                self.install()?;
            }
            self.recorder.wal_begin();
            let leads = self.raft.role() == Role::Leader;
            for entry in self.raft.written_entries(&write) {
                if leads {
                    self.machine.note_appended(committed(entry));
                }
                self.replayed = self.replayed.min(entry.index - 1);
                self.wal.append(Message::entry(entry));
            }
            // A commit index alone causes no write yet: after a crash the member learns it again.
            if let Some(state) = write.hard_state {
                self.wal.set_hard_state(state);
            }
            if write.must_sync || self.late_writes.is_index_due() {
                self.sync_log(write.must_sync)?;
            }
            self.raft.finish_write(write);
        } else if self.late_writes.is_index_due() {
            self.sync_log(false)?;
        }
        self.vouch();
        self.send_all(send);
        self.recorder.ack_queued();
        Ok(())
    }

    fn sync_log(&mut self, has_entries: bool) -> Result<(), NodeError> {
        self.recorder.fsync_begin();
        let timer = self.metrics.fsync_seconds.start_timer();
        self.wal.sync()?;
        let took = Duration::from_secs_f64(timer.stop_and_record());
        if took > FSYNC_TIME_MAX {
            warn!(?took, "expected-duration" = ?FSYNC_TIME_MAX, "slow fdatasync");
        }
        self.recorder.fsync_end();
        self.late_writes.synced_log(self.raft.log().committed(), has_entries);
        Ok(())
    }

    fn send_all(&mut self, send: &mut SendTo<'_>) {
        // A new term or vote must be on disk before any message of that term leaves.
        if self.raft.changes_vote() {
            return;
        }
        let mut messages = std::mem::take(&mut self.outgoing);
        self.raft.take_messages(&mut messages);
        // A follower sends only the answer with the highest index, which covers the others.
        let highest = messages
            .iter()
            .filter(|message| accepts_entries(message))
            .max_by_key(|message| (message.term, message.index));
        let highest = highest.map(|message| (message.to, message.term, message.index));
        let mut is_sent = false;
        for message in messages.drain(..) {
            if let Some((to, term, index)) = highest
                && accepts_entries(&message)
                && (message.to, message.term) == (to, term)
            {
                if is_sent || message.index != index {
                    continue;
                }
                is_sent = true;
                if !self.acks.is_needed(&message) {
                    continue;
                }
            }
            self.send(message, send);
        }
        self.outgoing = messages;
        if let Some(term) =
            self.detector.take_heartbeat(&self.raft).filter(|_| self.config.pre_vote)
        {
            let (message_type, from) = (MessageType::HEARTBEAT, self.config.id);
            for to in voters(&self.raft).filter(|id| *id != from) {
                let mut heartbeat = Message { message_type, from, to, term, ..Message::default() };
                self.complete_heartbeat(&mut heartbeat);
                send(&heartbeat);
            }
        }
    }

    /// Sets the fields of a heartbeat that show that this member runs raftwire. etcd neither sets nor reads them.
    const fn complete_heartbeat(&self, heartbeat: &mut Message) {
        if !self.distance.has_plain_heartbeats {
            (heartbeat.index, heartbeat.log_term) = (self.everywhere, heartbeat.term);
        }
    }

    fn send(&mut self, mut message: Message, send: &mut SendTo<'_>) {
        if self.members.is_removed(message.to) {
            return;
        }
        if message.message_type == MessageType::SNAP {
            self.record_sent_snapshot(&message);
        }
        if message.message_type == MessageType::HEARTBEAT {
            self.complete_heartbeat(&mut message);
        }
        self.distance.complete(&mut message);
        self.tell_timeout(&mut message);
        if self.raft.role() == Role::Leader {
            self.notices.send_or_hold(message, send);
        } else {
            send(&message);
        }
    }

    /// Sends the commit index to the followers that got no entries with it.
    ///
    /// Call it when there is no other work, and at each tick.
    pub fn send_commit_notices(&mut self, send: &mut SendTo<'_>) {
        self.notices.flush(send);
    }

    fn log_leader(&mut self) {
        let (leader, role) = (self.raft.leader(), self.raft.role());
        if self.logged_leader == (leader, role) {
            return;
        }
        if leader.is_some() && leader != self.logged_leader.0 {
            self.metrics.leader_changes.inc();
        }
        self.logged_leader = (leader, role);
        let term = self.raft.term();
        match (role, leader) {
            (Role::Leader, _) => {
                info!(term, "this member is the leader");
                (self.observe)(Milestone::Elected);
            }
            (_, Some(leader)) => info!(term, %leader, "following a leader"),
            (Role::Follower, None) => info!(term, "no leader"),
            (Role::PreCandidate | Role::Candidate, None) => {}
        }
        if role != Role::Leader {
            // The notices belong to a term that has ended.
            self.notices.clear();
        }
    }
}

/// Returns whether `message` accepts an append. A later answer covers it.
fn accepts_entries(message: &Message) -> bool {
    message.message_type == MessageType::APP_RESP && !message.reject
}
