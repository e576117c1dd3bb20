//! Replaces a leader sooner than random election timeouts do.
//!
//! With [evidence](super::evidence) that the leader's process is gone, a follower *suspects* the leader. It votes for others
//! at once, and asks for pre-votes in its slots. The voters take the slots in the order of their ids.
//!
//! ```text
//! slot       0   1   2   3   4   5   6   7     then once in each tick, until the suspicion ends
//! voter 1    ●       ●       ●       ●
//! voter 3        ●       ●       ●       ●
//! ```
//!
//! One follower with a false suspicion causes no election. Members that hear the leader ignore the pre-votes, and its
//! next message ends the suspicion. Time only decides when a member asks. Raft's rules for votes stay as they are.
//!
//! A leader that hangs leaves no evidence. Its followers [wait for a fixed time](super::patience). If two members ask
//! at once, the one with the shorter log or the higher id gives way.

use super::Member;
use super::evidence::{Evidence, LinkChange, mark};
use super::patience::Patience;
use crate::config::{NodeConfig, StartOptions};
use crate::milestone::Milestone;
use crate::state_machine::StateMachine;
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};
use raftwire_raft::Role;
use std::cmp::Reverse;
use std::time::Duration;
use tracing::info;

/// A tick should be at least a round trip, and usually is much more. With ticks of 100 ms a slot is 20 ms.
const SLOTS_PER_TICK: u32 = 5;
/// How many slots each voter gets. If no leader is elected by then, the other voters run etcd or still hear the leader.
const ROUNDS: usize = 4;

#[derive(Debug)]
pub(super) struct Succession {
    suspicion: Option<Suspicion>,
    evidence: Evidence,
    patience: Patience,
    has_random_timeouts: bool,
    has_plain_heartbeats: bool,
}

impl Succession {
    pub(super) fn new(config: &NodeConfig, options: &StartOptions) -> Self {
        Self {
            suspicion: None,
            evidence: Evidence::new(config),
            patience: Patience::new(config.election_ticks),
            has_random_timeouts: options.has_random_timeouts,
            has_plain_heartbeats: options.has_plain_heartbeats,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Suspicion {
    leader: MemberId,
    term: u64,
    /// The ticks and the slots that have ended since the evidence.
    ticks: u32,
    slots: usize,
    /// Whether a better candidate has asked for a pre-vote.
    has_given_way: bool,
}

impl<S: StateMachine> Member<S> {
    /// Tells the member what has happened to its connections with `peer`.
    pub(crate) fn report_link(&mut self, peer: MemberId, change: LinkChange) {
        if change == LinkChange::Ended {
            self.forget_distance(peer);
        }
        // Without pre-vote and check-quorum, one member with false evidence could force the leader to step down.
        if self.config.pre_vote && self.config.check_quorum {
            self.succession.evidence.report(&self.raft, peer, change);
            self.weigh_evidence();
        }
    }

    /// Begins a suspicion if the evidence is enough.
    fn weigh_evidence(&mut self) {
        let (Some(leader), term) = (self.raft.leader(), self.raft.term()) else { return };
        if !self.succession.evidence.take_alarm(term) {
            return;
        }
        info!(%leader, "the leader seems to be gone");
        (self.observe)(Milestone::SuspectsLeader);
        self.raft.forget_leader();
        self.succession.suspicion =
            Some(Suspicion { leader, term, ticks: 0, slots: 0, has_given_way: false });
        self.stand_in_slot();
    }

    /// Sets the fields of a heartbeat that only raftwire uses.
    pub(super) fn complete_heartbeat(&self, heartbeat: &mut Message) {
        if !self.succession.has_plain_heartbeats {
            heartbeat.index = self.everywhere;
            mark(heartbeat);
        }
    }

    /// Returns the suspicion, unless a leader or an election has ended it.
    fn suspicion(&self) -> Option<Suspicion> {
        let is_open = |it: &Suspicion| it.term == self.raft.term() && self.raft.leader().is_none();
        self.succession.suspicion.filter(is_open)
    }

    /// Returns whether the member suspects its leader. It drops proposals meanwhile.
    pub(crate) fn suspects_leader(&self) -> bool {
        self.suspicion().is_some()
    }

    /// Returns the leader and the role that clients and operators see.
    ///
    /// They do not see a suspicion. Otherwise a false one would fail health checks, and calls that need a leader.
    pub(super) fn standing(&self) -> (Option<MemberId>, Role) {
        match self.suspicion() {
            Some(suspicion) => (Some(suspicion.leader), Role::Follower),
            None => (self.raft.leader(), self.raft.role()),
        }
    }

    /// Returns the length of the current slot, if there is one. Call [`end_slot`](Self::end_slot) after this time.
    pub(crate) fn slot(&self) -> Option<Duration> {
        let has_slots = |it: Suspicion| it.slots < ROUNDS * self.successors(it.leader).count();
        (self.suspicion().is_some_and(has_slots) || self.succession.evidence.is_waiting())
            .then(|| self.config.tick / SLOTS_PER_TICK)
    }

    /// Tells the member that a slot has passed.
    pub(crate) fn end_slot(&mut self) {
        if let Some(suspicion) = &mut self.succession.suspicion {
            suspicion.slots += 1;
        }
        self.stand_in_slot();
        self.succession.evidence.end_slot();
        self.weigh_evidence();
    }

    fn stand_in_slot(&mut self) {
        if let Some(Suspicion { leader, slots, has_given_way: false, .. }) = self.suspicion()
            && self.slot().is_some()
            && slots % self.successors(leader).count() == self.rank(leader)
        {
            self.raft.campaign();
        }
    }

    /// Returns the voters without `leader`.
    pub(super) fn successors(&self, leader: MemberId) -> impl Iterator<Item = MemberId> {
        let voters = self.raft.members().iter().filter(|member| !member.is_learner);
        voters.map(|member| member.id).filter(move |id| *id != leader)
    }

    /// Returns how many successors of `leader` come before this member.
    fn rank(&self, leader: MemberId) -> usize {
        self.successors(leader).filter(|id| *id < self.config.id).count()
    }

    /// Updates the election timeout and the suspicion. Call it before each tick of raft.
    pub(super) fn tick_succession(&mut self) {
        self.succession.evidence.tick();
        self.succession.patience.tick();
        // Without pre-vote, only random timeouts keep two candidates apart.
        let is_fixed = self.config.pre_vote && !self.succession.has_random_timeouts;
        if is_fixed && self.raft.role() == Role::Follower && self.raft.leader().is_some() {
            self.raft.set_election_timeout(self.succession.patience.timeout_ticks());
        }
        // A member of etcd refuses votes for one election timeout after it has heard the leader. So a suspicion lasts one tick
        // longer.
        let ticks_max = self.config.election_ticks + 1;
        let older = self.suspicion().map(|it| Suspicion { ticks: it.ticks + 1, ..it });
        self.succession.suspicion = older.filter(|it| it.ticks <= ticks_max);
        if self.succession.suspicion.is_some_and(|it| !it.has_given_way) && self.slot().is_none() {
            self.raft.campaign();
        }
    }

    /// Looks at a message before raft gets it.
    pub(super) fn watch_succession(&mut self, message: &Message) {
        self.succession.evidence.hear(message, self.raft.term());
        self.succession.patience.hear(message);
        self.give_way_to(message);
    }

    /// Stops asking for pre-votes if a better candidate asks too. Otherwise both could win them, and split the votes.
    fn give_way_to(&mut self, request: &Message) {
        if request.message_type != MessageType::PRE_VOTE || request.term <= self.raft.term() {
            return;
        }
        let last = self.raft.log().last();
        let own = (last.term, last.index, Reverse(self.config.id));
        if (request.log_term, request.index, Reverse(request.from)) > own {
            self.raft.end_pre_election();
            if let Some(suspicion) = &mut self.succession.suspicion {
                suspicion.has_given_way = true;
            }
        }
    }
}
