//! Decides which followers are far from their leader, and lets the leader vouch for their entries.
//!
//! Receipts shorten the way of a read or a write, but cost messages. So the leader measures the round trip with
//! its heartbeats. The time only decides whether receipts are used, and never what is safe.
//!
//! | message | field | meaning |
//! |---|---|---|
//! | answer to a heartbeat [of raftwire](is_from_raftwire) | `log_term` | 1: the follower takes receipts, and allows early commits |
//! | the same | `reject` | the follower takes receipts only for reads |
//! | heartbeat to a follower that takes receipts | `reject_hint` | the leader's time. The answer repeats it |
//! | the same | `reject` | the follower is far |
//!
//! So etcd gets none of these fields. An answer also has [the follower's election timeout](super::trust).

use super::NodeCore;
use super::detector::is_from_raftwire;
use super::job::committed;
use crate::config::{EarlyCommit, StartOptions};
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

#[derive(Debug)]
pub(super) struct Distance {
    setting: EarlyCommit,
    pub(super) has_plain_heartbeats: bool,
    /// The member's time in microseconds. It is never 0.
    now_us: u64,
    /// The term to which `followers` and `heard` belong.
    term: u64,
    /// The followers of this leader that take receipts.
    followers: Vec<Follower>,
    /// The last marked heartbeat that this follower has got.
    heard: Option<Heard>,
    has_named_setting: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Follower {
    id: MemberId,
    /// The leader's timestamp, echoed in an answer that has arrived since the last `set_time`.
    sent_us: Option<u64>,
    slow_answers: u32,
    is_near: bool,
    allows_early_commits: bool,
}

#[derive(Clone, Copy, Debug)]
struct Heard {
    leader: MemberId,
    sent_us: u64,
}

impl Follower {
    fn is_far(&self, setting: EarlyCommit) -> bool {
        setting == EarlyCommit::Always || (!self.is_near && self.slow_answers >= SLOW_ANSWERS)
    }
}

impl Distance {
    pub(super) const fn new(options: &StartOptions) -> Self {
        Self {
            setting: options.early_commit,
            has_plain_heartbeats: options.has_plain_heartbeats,
            now_us: 1,
            term: 0,
            followers: Vec::new(),
            heard: None,
            has_named_setting: false,
        }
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
            message.reject = self.setting == EarlyCommit::Off;
            (message.log_term, message.reject_hint) = (u64::from(!message.reject), heard.sent_us);
        }
    }

    /// Records a follower's answer to a heartbeat. Returns the stance of the follower.
    fn hear_answer(&mut self, answer: &Message) -> Stance {
        let known = self.followers.iter().position(|it| it.id == answer.from);
        let known = known.map(|position| self.followers.swap_remove(position));
        let allows_early_commits = answer.log_term > 0;
        if !allows_early_commits && !answer.reject {
            return Stance::Refuses;
        }
        let sent_us = Some(answer.reject_hint).filter(|it| *it > 0);
        let follower = Follower {
            id: answer.from,
            sent_us,
            allows_early_commits,
            ..known.unwrap_or_default()
        };
        self.followers.push(follower);
        match follower.is_far(self.setting) {
            is_far if !allows_early_commits || self.setting == EarlyCommit::Off => {
                Stance::Reads { is_far }
            }
            true => Stance::Waits,
            false => Stance::Helps,
        }
    }
}

impl<S: StateMachine> NodeCore<S> {
    /// Updates the distances from an incoming message, before raft handles the message.
    pub(super) fn watch_distance(&mut self, message: &Message) {
        let (distance, raft) = (&mut self.distance, &self.raft);
        let is_beat = message.message_type == MessageType::HEARTBEAT && message.term >= raft.term();
        let is_answer = message.message_type == MessageType::HEARTBEAT_RESP
            && (message.term, raft.leader()) == (raft.term(), Some(raft.id()))
            && raft.members().iter().any(|member| member.id == message.from);
        if distance.has_plain_heartbeats || !(is_beat || is_answer) {
            return;
        }
        if std::mem::replace(&mut distance.term, message.term) != message.term {
            distance.followers.clear();
            distance.heard = None;
        }
        let is_on = distance.setting != EarlyCommit::Off;
        if is_answer {
            let (peer, stance) = (message.from, distance.hear_answer(message));
            self.hear_timeout(message);
            match (self.raft.set_stance(peer, stance) && is_on, stance) {
                (true, Stance::Waits) => info!(%peer, "a far follower may commit early"),
                (true, Stance::Refuses | Stance::Reads { .. }) => {
                    info!(%peer, "a member prevents early commits")
                }
                _ => {}
            }
        } else if is_from_raftwire(message) {
            let Message { from, reject_hint, reject, .. } = *message;
            distance.heard = Some(Heard { leader: from, sent_us: reject_hint });
            if reject && !is_on && !std::mem::replace(&mut distance.has_named_setting, true) {
                info!(
                    "this member is far from its leader; in raftwire-etcd, RAFTWIRE_EARLY_COMMIT=auto on all members \
                    shortens its writes"
                );
            }
        }
    }

    /// Forgets whether a follower takes receipts. Its stream has ended, and it may restart as etcd.
    pub(crate) fn forget_distance(&mut self, peer: MemberId) {
        if let Some(position) = self.distance.followers.iter().position(|it| it.id == peer) {
            let follower = self.distance.followers.swap_remove(position);
            // A broken connection must not turn early commits on.
            let objects =
                self.distance.setting != EarlyCommit::Off && !follower.allows_early_commits;
            self.raft.set_stance(peer, if objects { Stance::Refuses } else { Stance::Unknown });
        }
    }

    /// Lets a leader vouch for the stored entries of far followers. Call it before its messages leave.
    pub(super) fn vouch(&mut self) {
        let machine = &*self.machine;
        let may_be_early =
            |entry: &Entry| committed(entry).request.is_some_and(|it| machine.may_commit_early(it));
        if self.raft.vouch(may_be_early).is_some() {
            (self.observe)(Milestone::Vouches);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn distance(early_commit: EarlyCommit) -> Distance {
        Distance::new(&StartOptions { early_commit, ..StartOptions::default() })
    }

    /// Returns the stance of a follower after answers that took these times.
    fn stance_after(setting: EarlyCommit, round_trips_us: &[u64]) -> Stance {
        let (mut distance, mut now) = (distance(setting), Duration::ZERO);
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

    #[test]
    fn either_side_limits_receipts_to_reads() {
        assert_eq!(stance_after(EarlyCommit::Off, &[2000; 10]), Stance::Reads { is_far: true });
        let mut answer =
            Message { message_type: MessageType::HEARTBEAT_RESP, ..Message::default() };
        let mut leader = distance(EarlyCommit::Always);
        assert_eq!(leader.hear_answer(&answer), Stance::Refuses);
        let heard = Some(Heard { leader: answer.to, sent_us: 0 });
        Distance { heard, ..distance(EarlyCommit::Off) }.complete(&mut answer);
        assert_eq!(answer.log_term, 0, "the leader would vouch");
        assert_eq!(leader.hear_answer(&answer), Stance::Reads { is_far: true });
    }
}
