//! Decides when a follower gives up its leader.
//!
//! Only silence counts. A connection that ends or is refused proves nothing, because a firewall or a proxy causes that too.
//! The leader would then go on renewing leases beside its successor, and the election would prolong all leases.
//!
//! With pre-vote, all followers wait for the same [time](Detector::timeout_ticks). A follower that hears a better candidate
//! only votes, so that the votes do not split.

use crate::config::{NodeConfig, StartOptions};
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};
use raftwire_raft::{Raft, Role, StepError};
use std::cmp::Reverse;

/// For how many election timeouts a follower remembers a stall. By default that is an hour.
const MEMORY_ELECTIONS: u64 = 3600;

/// The failure detector of one member. It has no clock: all its times are numbers of ticks.
#[derive(Debug, Default)]
pub(super) struct Detector {
    election_ticks: u32,
    has_fixed_timeout: bool,

    now: u64,
    /// The last two leaders, newest first.
    leaders: [Leader; 2],
    is_patient_until: u64,

    /// The last term in which this member was deposed, and how many extra heartbeats it will still send for that term.
    led_term: u64,
    heartbeats_left: u32,
    next_heartbeat: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Leader {
    term: u64,
    heard_at: u64,
}

impl Detector {
    pub(super) fn new(config: &NodeConfig, options: &StartOptions) -> Self {
        Self {
            election_ticks: config.election_ticks,
            // Without pre-vote, only random timeouts keep two candidates apart.
            has_fixed_timeout: config.pre_vote && !options.has_random_timeouts,
            ..Self::default()
        }
    }

    /// Passes a tick to raft.
    pub(super) fn tick(&mut self, raft: &mut Raft) {
        self.now += 1;
        if self.has_fixed_timeout && follows(raft) {
            raft.set_election_timeout(self.timeout_ticks());
        }
        raft.tick();
    }

    /// Returns after how many ticks of silence a follower asks for pre-votes.
    ///
    /// In etcd the first of two followers waits 1.3 election timeouts on average. Here each waits 1.4.
    /// etcd keeps a random timeout until the next election, so a cluster with many stalls soon has long ones.
    /// To have as few elections, a follower takes etcd's longest timeout after a leader has recovered from a stall.
    const fn timeout_ticks(&self) -> u32 {
        match self.now < self.is_patient_until {
            true => 2 * self.election_ticks - 1,
            false => self.election_ticks + (2 * self.election_ticks).div_ceil(5),
        }
    }

    /// Passes a message of a peer to raft.
    pub(super) fn step(&mut self, raft: &mut Raft, message: Message) -> Result<(), StepError> {
        let term = raft.term();
        match message.message_type {
            MessageType::APP | MessageType::HEARTBEAT => self.hear_leader(message.term),
            MessageType::PRE_VOTE if message.term > term => hear_candidate(raft, &message),
            _ => {}
        }
        let wants_to_lead = raft.role() == Role::Leader && raft.transferee().is_none();
        let stepped = raft.step(message);
        if wants_to_lead && raft.term() > term {
            (self.led_term, self.heartbeats_left) = (term, self.election_ticks);
        }
        stepped
    }

    fn hear_leader(&mut self, term: u64) {
        let (now, election) = (self.now, u64::from(self.election_ticks));
        if term > self.leaders[0].term {
            self.leaders = [Leader { term, heard_at: now }, self.leaders[0]];
        }
        let Some(leader) = self.leaders.iter_mut().find(|it| it.term == term) else { return };
        // A longer silence causes an election with any timeout, so it is no reason to wait longer.
        if (election..=2 * election).contains(&(now - leader.heard_at)) {
            self.is_patient_until = now + MEMORY_ELECTIONS * election;
        }
        leader.heard_at = now;
    }

    /// Returns the previous leader's term, if that leader has been silent for an election timeout.
    ///
    /// The previous leader is the last one whose term is lower than `term`.
    pub(super) fn silent_before(&self, term: u64) -> Option<u64> {
        let leader = self.leaders.iter().find(|it| it.term < term)?;
        (self.now - leader.heard_at >= self.election_ticks.into()).then_some(leader.term)
    }

    /// Returns the term of an extra heartbeat that this member must send to all voters now.
    ///
    /// A deposed leader sends such heartbeats to show that it has only stalled. It sends one in each tick, because
    /// connections may still be broken.
    pub(super) fn take_heartbeat(&mut self, raft: &Raft) -> Option<u64> {
        if raft.role() == Role::Leader {
            self.heartbeats_left = 0;
        }
        // During the election, an old heartbeat could keep a member from voting.
        (self.heartbeats_left > 0 && self.now >= self.next_heartbeat && follows(raft)).then(|| {
            (self.heartbeats_left, self.next_heartbeat) = (self.heartbeats_left - 1, self.now + 1);
            self.led_term
        })
    }
}

fn hear_candidate(raft: &mut Raft, request: &Message) {
    let last = raft.log().last();
    let own = (last.term, last.index, Reverse(raft.id()));
    if (request.log_term, request.index, Reverse(request.from)) > own {
        raft.end_pre_election();
    }
}

pub(super) fn voters(raft: &Raft) -> impl Iterator<Item = MemberId> {
    raft.members().iter().filter(|member| !member.is_learner).map(|member| member.id)
}

fn follows(raft: &Raft) -> bool {
    raft.role() == Role::Follower && raft.leader().is_some()
}

/// Returns whether a message is a heartbeat of raftwire. Those of etcd have no `log_term`.
pub(super) fn is_from_raftwire(message: &Message) -> bool {
    message.message_type == MessageType::HEARTBEAT && message.log_term > 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire::ClusterId;
    use raftwire::raftpb::ConfState;
    use raftwire_raft::{Config, StoredState};

    /// Member 3 of three. Member 1 leads in even terms, and member 2 in odd ones.
    struct Follower(Detector, Raft);

    impl Follower {
        fn new() -> Self {
            let config = NodeConfig::new(MemberId(3), ClusterId(1), "");
            let voters = [1, 2, 3].map(MemberId).to_vec();
            let stored = StoredState::founding(ConfState { voters, ..ConfState::default() });
            let raft = Raft::new(Config::new(config.id), stored).unwrap();
            let mut follower = Self(Detector::new(&config, &StartOptions::default()), raft);
            follower.hear(0, 2);
            follower
        }

        fn hear(&mut self, after_ticks: u32, term: u64) {
            (0..after_ticks).for_each(|_| self.0.tick(&mut self.1));
            let (message_type, from) = (MessageType::HEARTBEAT, MemberId(1 + term % 2));
            let heartbeat = Message { message_type, from, term, ..Message::default() };
            self.0.step(&mut self.1, heartbeat).unwrap();
        }
    }

    #[test]
    fn waits_longer_for_an_hour_after_a_leader_has_come_back_from_a_stall() {
        let timeout_after = |heartbeats: &[(u32, u64)]| {
            let mut it = Follower::new();
            heartbeats.iter().for_each(|&(ticks, term)| it.hear(ticks, term));
            it.0.timeout_ticks()
        };
        assert_eq!(timeout_after(&[(9, 2), (21, 2)]), 14);
        // The leader is replaced, and stays away or comes back.
        assert_eq!(timeout_after(&[(15, 3), (1, 3)]), 14);
        assert_eq!(timeout_after(&[(15, 3), (1, 2)]), 19);
        assert_eq!(timeout_after(&[(10, 2), (35_999, 2)]), 19);
        assert_eq!(timeout_after(&[(10, 2), (36_000, 2)]), 14);
    }
}
