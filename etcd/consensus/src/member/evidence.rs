//! Decides whether broken connections show that the leader's process has ended.
//!
//! A dead leader's streams end, and its port refuses new ones. But a proxy that restarts, or a firewall, does the same.
//! So a follower [suspects](super::succession) its leader only if all of these hold:
//!
//! | condition | reason |
//! |---|---|
//! | no message of the leader arrives for [a while](wait_slots) | a leader whose streams have ended posts its next heartbeat |
//! | a quorum of the voters does not refuse connections | otherwise the fault is probably in the network, and nobody could win |
//! | the leader [runs raftwire](is_from_raftwire) | a leader of etcd relies on followers that wait, see below |
//! | no living leader has been replaced like this of late | each new leader gives all leases their full time again |
//!
//! A leader of etcd answers for leases without a quorum, until it steps down up to two election timeouts after a cut.
//! Its followers wait for one timeout, and the next leader adds the other one to each lease. An earlier election would
//! end leases that the old leader has renewed. The old leader would also call the leases of the new one unknown.

use crate::config::NodeConfig;
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};
use raftwire_raft::Raft;
use std::time::Duration;
use tracing::warn;

/// For how many election timeouts a follower remembers a false alarm. With the default settings that is an hour.
const MEMORY_ELECTIONS: u64 = 3600;

/// What has happened to the connections with a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkChange {
    /// A stream to or from the peer has opened.
    Opened,
    /// A stream to or from the peer has ended.
    Ended,
    /// After the end of a stream, the peer's address has refused a new one.
    Refused,
}

#[derive(Debug)]
pub(super) struct Evidence {
    wait_slots: u32,
    memory_ticks: u64,
    doubt: Option<Doubt>,
    /// The members that have refused a stream, and have opened none since.
    refusing: Vec<MemberId>,
    /// The last term whose leader runs raftwire.
    raftwire_term: u64,
    /// The last term whose leader seemed to be gone.
    alarm_term: Option<u64>,
    /// The follower ignores all evidence for this many further ticks.
    distrust_ticks: u64,
}

/// A stream to or from the leader of `term` has ended, and no message of that leader has arrived since.
#[derive(Clone, Copy, Debug)]
struct Doubt {
    term: u64,
    slots_left: u32,
    is_refused: bool,
}

impl Evidence {
    pub(super) fn new(config: &NodeConfig) -> Self {
        Self {
            wait_slots: wait_slots(config.tick),
            memory_ticks: MEMORY_ELECTIONS * u64::from(config.election_ticks),
            doubt: None,
            refusing: Vec::new(),
            raftwire_term: 0,
            alarm_term: None,
            distrust_ticks: 0,
        }
    }

    pub(super) fn report(&mut self, raft: &Raft, peer: MemberId, change: LinkChange) {
        if change != LinkChange::Ended {
            let is_member = |id| raft.members().iter().any(|member| member.id == id);
            self.refusing.retain(|id| *id != peer && is_member(*id));
            self.refusing.extend((change == LinkChange::Refused).then_some(peer));
        }
        if change != LinkChange::Opened && raft.leader() == Some(peer) {
            // The refusal may be older than this change: a leader can die while its proxy is down.
            let is_refused = self.refusing.contains(&peer);
            let new = Doubt { term: raft.term(), slots_left: self.wait_slots, is_refused };
            let doubt = self.doubt.filter(|doubt| doubt.term == new.term).unwrap_or(new);
            self.doubt = Some(Doubt { is_refused: doubt.is_refused || is_refused, ..doubt });
        }
        let voters = || raft.members().iter().filter(|member| !member.is_learner);
        let others = voters().filter(|voter| !self.refusing.contains(&voter.id));
        if others.count() <= voters().count() / 2 {
            self.doubt = None;
        }
    }

    /// Looks at a message of a peer. Only the leader of a term sends appends and heartbeats with that term.
    pub(super) fn hear(&mut self, message: &Message, own_term: u64) {
        if !matches!(message.message_type, MessageType::APP | MessageType::HEARTBEAT) {
            return;
        }
        self.doubt.take_if(|doubt| doubt.term <= message.term);
        if is_from_raftwire(message) {
            self.raftwire_term = self.raftwire_term.max(message.term);
        }
        // One bad link causes no election, and must not slow the next failover down.
        let (is_replaced, is_distrusted) = (message.term < own_term, self.distrust_ticks > 0);
        if self.alarm_term == Some(message.term) && (is_replaced || is_distrusted) {
            if !is_distrusted {
                warn!(
                    leader = %message.from,
                    "a leader refused connections but was alive, so for a while only timeouts start elections; \
                    check the proxies and firewalls between the members"
                );
            }
            (self.alarm_term, self.distrust_ticks) = (None, self.memory_ticks);
        }
    }

    pub(super) const fn tick(&mut self) {
        self.distrust_ticks = self.distrust_ticks.saturating_sub(1);
    }

    /// Returns whether the follower waits for a message of its leader. Call [`end_slot`](Self::end_slot) meanwhile.
    pub(super) fn is_waiting(&self) -> bool {
        self.doubt.is_some_and(|doubt| doubt.slots_left > 0)
    }

    pub(super) const fn end_slot(&mut self) {
        if let Some(doubt) = &mut self.doubt {
            doubt.slots_left = doubt.slots_left.saturating_sub(1);
        }
    }

    /// Returns true, once, if the follower may replace the leader of `term` now.
    pub(super) fn take_alarm(&mut self, term: u64) -> bool {
        let is_ripe = |it: &mut Doubt| it.term == term && it.is_refused && it.slots_left == 0;
        if self.doubt.take_if(is_ripe).is_none() {
            return false;
        }
        self.alarm_term = Some(term);
        self.raftwire_term == term && self.distrust_ticks == 0
    }
}

/// Returns for how many [slots](super::succession) a follower waits for a message after a stream from the leader has ended.
///
/// 11 slots are 2.2 ticks. They cover an outage of one tick, and the time until the next heartbeat. With ticks of up to
/// 100 ms the follower waits only 1.4 ticks, so that a dead leader is replaced within 0.25 s.
fn wait_slots(tick: Duration) -> u32 {
    if tick <= Duration::from_millis(100) { 7 } else { 11 }
}

/// Marks a heartbeat as one of raftwire. etcd neither sets nor reads this field of a heartbeat.
pub(super) const fn mark(heartbeat: &mut Message) {
    heartbeat.log_term = heartbeat.term;
}

/// Returns whether a message is a heartbeat of raftwire. Older releases set only [`index`](super::kept_entries).
pub(super) fn is_from_raftwire(message: &Message) -> bool {
    message.message_type == MessageType::HEARTBEAT && (message.log_term > 0 || message.index > 0)
}
