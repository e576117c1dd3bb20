//! Decides which followers are far from their leader, and lets the leader vouch for their entries.
//!
//! An early commit saves a round trip, but costs messages, and reads wait for more entries. So the leader
//! measures the round trip with its heartbeats. The time only decides whether the rule is used, and never what is safe.
//!
//! | message | field | meaning |
//! |---|---|---|
//! | answer to a [marked](super::evidence::mark) heartbeat | `log_term` | 1: the follower takes part |
//! | heartbeat to such a follower | `reject_hint` | the leader's time. The answer repeats it |
//! | the same | `reject` | the follower is far |
//!
//! So etcd gets none of these fields, and an older release of raftwire gets only the first. Both would ignore them.

use super::evidence::is_from_raftwire;
use super::job::committed;
use super::{Member, NodeError};
use crate::config::EarlyCommit;
use crate::milestone::Milestone;
use crate::state_machine::StateMachine;
use raftwire::MemberId;
use raftwire::raftpb::{Entry, Message, MessageType};
use raftwire_raft::Stance;
use std::time::Duration;
use tracing::info;

/// One round trip below this limit marks a follower as near.
///
/// The mark stays until the term or a stream ends, because later slow answers may be caused by load.
const NEAR: Duration = Duration::from_micros(1500);
/// A follower is far after this many answers, if none was fast.
const SLOW_ANSWERS: u32 = 10;
/// The time that a voter has to store the log up to an index, its goal. After that time, the voter lags.
///
/// The goal is the leader's commit index when the goal is set, so it was committed at least that long ago.
/// A voter that reaches its goal gets a new one and does not lag, even if it still lacks other old entries.
const LAG_US: u64 = 1_000_000;

#[derive(Debug)]
pub(super) struct Distance {
    setting: EarlyCommit,
    /// The member's time in microseconds. It is never 0.
    now_us: u64,
    /// The term to which `followers` and `heard` belong.
    term: u64,
    /// The followers of this leader that take part in early commits.
    followers: Vec<Follower>,
    /// The last marked heartbeat that this follower has got.
    heard: Option<Heard>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Follower {
    id: MemberId,
    /// The leader's timestamp, echoed in an answer that has arrived since the last `set_time`.
    sent_us: Option<u64>,
    slow_answers: u32,
    is_near: bool,
    /// An earlier commit index that the follower has to reach, and the leader's time at that index.
    goal: u64,
    goal_us: u64,
}

#[derive(Clone, Copy, Debug)]
struct Heard {
    leader: MemberId,
    sent_us: u64,
    is_far: bool,
}

impl Follower {
    fn is_far(&self, setting: EarlyCommit) -> bool {
        setting == EarlyCommit::Always || (!self.is_near && self.slow_answers >= SLOW_ANSWERS)
    }
}

impl Distance {
    pub(super) const fn new(setting: EarlyCommit) -> Self {
        Self { setting, now_us: 1, term: 0, followers: Vec::new(), heard: None }
    }

    /// Sets the clock, and measures the round trips of the answers that have just arrived.
    pub(super) fn set_time(&mut self, now: Duration) {
        self.now_us = u64::try_from(now.as_micros()).unwrap_or_default().max(1);
        for follower in &mut self.followers {
            if let Some(sent_us) = follower.sent_us.take().filter(|it| *it <= self.now_us) {
                follower.is_near |= Duration::from_micros(self.now_us - sent_us) < NEAR;
                follower.slow_answers = follower.slow_answers.saturating_add(1);
            }
        }
    }

    /// Fills in an outgoing heartbeat or heartbeat answer. The module's table lists the fields.
    pub(super) fn complete(&self, message: &mut Message) {
        if message.term != self.term {
            return;
        }
        if message.message_type == MessageType::HEARTBEAT
            && let Some(follower) = self.followers.iter().find(|it| it.id == message.to)
        {
            (message.reject_hint, message.reject) = (self.now_us, follower.is_far(self.setting));
        } else if message.message_type == MessageType::HEARTBEAT_RESP
            && let Some(heard) = self.heard.filter(|it| it.leader == message.to)
        {
            (message.log_term, message.reject_hint) = (1, heard.sent_us);
        }
    }

    /// Records a follower's answer to a heartbeat. Returns the stance of the follower.
    fn hear_answer(&mut self, answer: &Message) -> Stance {
        let known = self.followers.iter().position(|it| it.id == answer.from);
        let known = known.map(|position| self.followers.swap_remove(position));
        if answer.log_term == 0 {
            return Stance::Refuses;
        }
        let sent_us = Some(answer.reject_hint).filter(|it| *it > 0);
        let follower = Follower { id: answer.from, sent_us, ..known.unwrap_or_default() };
        self.followers.push(follower);
        if follower.is_far(self.setting) { Stance::Waits } else { Stance::Helps }
    }

    /// Records how far a follower's log has got. Returns whether the follower lags.
    fn hear_progress(&mut self, id: MemberId, matched: u64, committed: u64) -> bool {
        let Some(follower) = self.followers.iter_mut().find(|it| it.id == id) else { return false };
        if matched >= follower.goal {
            (follower.goal, follower.goal_us) = (committed, self.now_us);
        }
        self.now_us.saturating_sub(follower.goal_us) > LAG_US
    }
}

impl<S: StateMachine> Member<S> {
    /// Updates the distances from an incoming message, before raft handles the message.
    pub(super) fn watch_distance(&mut self, message: &Message) {
        let (distance, raft) = (&mut self.distance, &self.raft);
        let is_beat = message.message_type == MessageType::HEARTBEAT && message.term >= raft.term();
        let is_answer = message.message_type == MessageType::HEARTBEAT_RESP
            && (message.term, raft.leader()) == (raft.term(), Some(raft.id()))
            && raft.members().iter().any(|member| member.id == message.from);
        if distance.setting == EarlyCommit::Off || !(is_beat || is_answer) {
            return;
        }
        if std::mem::replace(&mut distance.term, message.term) != message.term {
            distance.followers.clear();
            distance.heard = None;
        }
        if is_answer {
            let stance = distance.hear_answer(message);
            // If a proposer died, reads would wait until the voter that lags has caught up.
            let voter = raft.members().iter().find(|it| it.id == message.from && !it.is_learner);
            let lags = voter.is_some_and(|it| {
                distance.hear_progress(it.id, it.matched, raft.log().committed())
            });
            let (peer, stance) = (message.from, if lags { Stance::Refuses } else { stance });
            match (self.raft.set_stance(peer, stance), stance) {
                (true, Stance::Waits) => info!(%peer, "a far follower may commit early"),
                (true, Stance::Refuses) => info!(%peer, lags, "a member prevents early commits"),
                _ => {}
            }
        } else if is_from_raftwire(message) {
            let Message { from, reject_hint, reject, .. } = *message;
            distance.heard = Some(Heard { leader: from, sent_us: reject_hint, is_far: reject });
        }
    }

    /// Forgets whether a follower supports early commits. Its stream has ended, and it may restart as etcd.
    pub(super) fn forget_distance(&mut self, peer: MemberId) {
        if let Some(position) = self.distance.followers.iter().position(|it| it.id == peer) {
            self.distance.followers.swap_remove(position);
            self.raft.set_stance(peer, Stance::Unknown);
        }
    }

    /// Returns whether the leader has said that this follower is far.
    pub(crate) fn is_far_from_leader(&self) -> bool {
        self.distance.term == self.raft.term() && self.distance.heard.is_some_and(|it| it.is_far)
    }

    /// Lets a leader vouch for the stored entries of far followers. Call it before its messages leave.
    pub(super) fn vouch(&mut self) -> Result<(), NodeError> {
        let machine = &*self.machine;
        let may_be_early =
            |entry: &Entry| committed(entry).request.is_some_and(|it| machine.may_commit_early(it));
        let Some(index) = self.raft.vouch(may_be_early) else { return Ok(()) };
        (self.observe)(Milestone::Vouches);
        // A client may learn of these entries before this member does. So a forced start must keep them.
        self.note_in_witness(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the stance of a follower after answers that took these times.
    fn stance_after(setting: EarlyCommit, round_trips_us: &[u64]) -> Stance {
        let (mut distance, mut now) = (Distance::new(setting), Duration::ZERO);
        let answer = |reject_hint| Message { log_term: 1, reject_hint, ..Message::default() };
        for round_trip in round_trips_us {
            distance.hear_answer(&answer(distance.now_us));
            now += Duration::from_micros(*round_trip);
            distance.set_time(now);
        }
        distance.hear_answer(&answer(0))
    }

    #[test]
    fn one_fast_answer_shows_that_a_follower_is_near() {
        assert_eq!(stance_after(EarlyCommit::Auto, &[2000; 9]), Stance::Helps);
        assert_eq!(stance_after(EarlyCommit::Auto, &[2000; 10]), Stance::Waits);
        let under_load = [&[9000; 20][..], &[300], &[9000; 20]].concat();
        assert_eq!(stance_after(EarlyCommit::Auto, &under_load), Stance::Helps);
        assert_eq!(stance_after(EarlyCommit::Always, &[300]), Stance::Waits);
    }
}
