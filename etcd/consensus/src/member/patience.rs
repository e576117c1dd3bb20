//! How long a follower waits for a leader that has fallen silent, without evidence that it is gone.
//!
//! etcd waits a random time of one to two election timeouts. The first of two followers waits 1.3 on average. Here each one
//! waits 1.4. If two ask for pre-votes at once, one [gives way](super::succession).
//!
//! etcd keeps its random time until the next election. So a cluster whose leaders often stall soon has long times, and
//! few elections. To have equally few, our followers wait longer after they have seen a leader recover from a stall.

use raftwire::raftpb::{Message, MessageType};

/// For how many election timeouts a follower remembers a stall. With the default settings that is an hour.
const MEMORY_ELECTIONS: u64 = 3600;

#[derive(Debug)]
pub(super) struct Patience {
    election_ticks: u32,
    now_ticks: u64,
    /// The last two terms with a leader, newest first, each with the tick of that leader's last message.
    heard: [(u64, u64); 2],
    /// The follower waits longer until this tick.
    patient_until: u64,
}

impl Patience {
    pub(super) const fn new(election_ticks: u32) -> Self {
        Self { election_ticks, now_ticks: 0, heard: [(0, 0); 2], patient_until: 0 }
    }

    pub(super) const fn tick(&mut self) {
        self.now_ticks += 1;
    }

    /// Looks at a message of a peer. A leader that was replaced during its stall counts too.
    pub(super) fn hear(&mut self, message: &Message) {
        if !matches!(message.message_type, MessageType::APP | MessageType::HEARTBEAT) {
            return;
        }
        let (now, election) = (self.now_ticks, u64::from(self.election_ticks));
        if message.term > self.heard[0].0 {
            self.heard = [(message.term, now), self.heard[0]];
        }
        if let Some((_, last)) = self.heard.iter_mut().find(|(term, _)| *term == message.term) {
            // A longer silence causes an election with any timeout, so it is no reason to wait longer.
            if (election..=2 * election).contains(&(now - *last)) {
                self.patient_until = now + MEMORY_ELECTIONS * election;
            }
            *last = now;
        }
    }

    /// Returns after how many ticks of silence the follower asks for pre-votes.
    pub(super) const fn timeout_ticks(&self) -> u32 {
        match self.now_ticks < self.patient_until {
            // This is the longest timeout that etcd can choose.
            true => 2 * self.election_ticks - 1,
            false => self.election_ticks + (2 * self.election_ticks).div_ceil(5),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the timeout after heartbeats, each with the ticks before it and its term.
    fn timeout_after(heartbeats: &[(u64, u64)]) -> u32 {
        let mut patience = Patience::new(10);
        for &(ticks, term) in heartbeats {
            (0..ticks).for_each(|_| patience.tick());
            let message_type = MessageType::HEARTBEAT;
            patience.hear(&Message { message_type, term, ..Message::default() });
        }
        patience.timeout_ticks()
    }

    #[test]
    fn waits_longer_for_an_hour_after_a_leader_has_come_back_from_a_stall() {
        assert_eq!(timeout_after(&[(15, 2), (9, 2), (21, 2)]), 14);
        assert_eq!(timeout_after(&[(0, 2), (10, 2)]), 19);
        // The leader is replaced, and stays away or comes back.
        assert_eq!(timeout_after(&[(0, 2), (15, 3), (1, 3)]), 14);
        assert_eq!(timeout_after(&[(0, 2), (15, 3), (1, 2)]), 19);
        assert_eq!(timeout_after(&[(0, 2), (10, 2), (35_999, 2)]), 19);
        assert_eq!(timeout_after(&[(0, 2), (10, 2), (36_000, 2)]), 14);
    }
}
