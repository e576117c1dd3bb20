//! Decides for how long a leader may renew leases without asking a quorum.
//!
//! The unit is the *window*: the shortest election timeout of any voter. A follower waits at least that long before it
//! replaces a silent leader, and then adds at least that much to each lease. So each follower tells its leader its
//! timeout, in milliseconds, in the field `commit` of its answers to heartbeats. etcd neither sets nor reads that field.

use super::NodeCore;
use super::detector::voters;
use crate::state_machine::StateMachine;
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};
use std::time::Duration;

/// The election timeout that is assumed for a voter which reports none. This is etcd's default.
const USUAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The assumed timeout is at least this many ticks. A voter with a shorter one would keep starting elections.
const TIMEOUT_TICKS_MIN: u32 = 2;

/// The latest heartbeats of a leader that a quorum has answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Confirmation<T> {
    pub(crate) term: u64,
    /// When the heartbeats left. Any later leader is elected after this time.
    pub(crate) sent: T,
    pub(crate) trusted_until: T,
}

#[derive(Debug, Default)]
pub(super) struct Trust {
    /// The election timeouts that the other members have reported.
    timeouts: Vec<(MemberId, Duration)>,
    last: Option<Confirmation<Duration>>,
    /// When the leader has read the answers of `last`.
    heard_at: Duration,
    /// When the leader has heard a quorum again after a silence.
    resumed_at: Duration,
}

impl Trust {
    /// Returns until when the leader may renew leases. It sent the heartbeats at `sent`, and reads their answers at `now`.
    ///
    /// The window counts from the arrival, as in etcd, so that the distance to the followers does not matter. But after
    /// a silence, answers may have waited in a socket for any time. For those, only the time of the heartbeats is certain.
    fn hear(&mut self, term: u64, sent: Duration, now: Duration, window: Duration) -> Duration {
        let is_same_term = self.last.is_some_and(|it| it.term == term);
        if !is_same_term || now.saturating_sub(self.heard_at) > window {
            self.resumed_at = now;
        }
        self.heard_at = now;
        let begin = if sent >= self.resumed_at { now } else { now.min(sent + window) };
        begin + window
    }
}

impl<S: StateMachine> NodeCore<S> {
    /// Adds this member's election timeout to an answer for its leader.
    pub(super) fn tell_timeout(&self, message: &mut Message) {
        if message.message_type == MessageType::HEARTBEAT_RESP
            && (Some(message.to), message.term) == (self.raft.leader(), self.raft.term())
            && !self.distance.has_plain_heartbeats
        {
            message.commit = self.config.election_timeout().as_millis().try_into().unwrap_or(0);
        }
    }

    /// Notes the election timeout in a follower's answer to this leader.
    pub(super) fn hear_timeout(&mut self, answer: &Message) {
        let (timeouts, members) = (&mut self.reads.trust.timeouts, self.raft.members());
        timeouts.retain(|(id, _)| *id != answer.from && members.iter().any(|it| it.id == *id));
        if answer.commit > 0 {
            timeouts.push((answer.from, Duration::from_millis(answer.commit)));
        } else if answer.log_term > 0 || answer.reject {
            // A follower on 0.1.6 may start an election right after a connection reset. The time that it adds to leases
            // covers only one election timeout. The leader may answer for two windows, so each window must be half as long.
            timeouts.push((answer.from, self.config.election_timeout() / 2));
        }
    }

    /// Returns the latest confirmation of this leader. Call it whenever answers may have arrived.
    pub(crate) fn confirmation(&mut self, now: Duration) -> Option<Confirmation<Duration>> {
        let (term, sent) = (self.raft.term(), self.raft.confirmed_at()?);
        if self.reads.trust.last.is_none_or(|it| (it.term, it.sent) != (term, sent)) {
            let window = self.window();
            let trusted_until = self.reads.trust.hear(term, sent, now, window);
            self.reads.trust.last = Some(Confirmation { term, sent, trusted_until });
        }
        // In a handover, the successor does not wait before its election.
        if let Some(last) =
            self.reads.trust.last.as_mut().filter(|_| self.raft.transferee().is_some())
        {
            last.trusted_until = sent;
        }
        self.reads.trust.last
    }

    fn window(&self) -> Duration {
        let untold = USUAL_TIMEOUT.max(self.config.tick.saturating_mul(TIMEOUT_TICKS_MIN));
        let timeouts = &self.reads.trust.timeouts;
        let timeout = |id| timeouts.iter().find(|it| it.0 == id).map_or(untold, |it| it.1);
        let others = voters(&self.raft).filter(|id| *id != self.config.id).map(timeout);
        others.fold(self.config.election_timeout(), Duration::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each pair holds the times of a heartbeat and of its answer. Returns until when the leader may renew leases.
    /// All times are in tenths of a window.
    fn trusted_until(answers: &[(u64, u64)]) -> u64 {
        let (mut trust, time) = (Trust::default(), Duration::from_secs);
        for &(sent, now) in answers {
            let trusted_until = trust.hear(1, time(sent), time(now), time(10));
            trust.last = Some(Confirmation { term: 1, sent: time(sent), trusted_until });
        }
        trust.last.unwrap().trusted_until.as_secs()
    }

    #[test]
    fn steady_answers_count_from_their_arrival_however_late_they_are() {
        assert_eq!(trusted_until(&[(0, 0), (1, 9), (2, 18), (3, 27)]), 37);
    }

    #[test]
    fn answers_that_have_waited_out_a_silence_count_for_two_windows_from_their_heartbeats() {
        assert_eq!(trusted_until(&[(0, 0), (1, 14)]), 21);
        assert_eq!(trusted_until(&[(0, 0), (1, 90), (2, 91)]), 22);
        assert_eq!(trusted_until(&[(0, 0), (1, 90), (90, 92)]), 102);
    }
}
