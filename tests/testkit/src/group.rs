//! A group in one thread, whose writes finish at once.

use raftwire::MemberId;
use raftwire::raftpb::{ConfState, Message};
use raftwire_raft::{Config, Raft, StoredState};

#[derive(Debug)]
pub struct Group {
    /// They have the ids 1, 2, and so on.
    pub members: Vec<Raft>,
    network: Vec<Message>,
}

impl Group {
    /// Returns a group whose first member leads.
    pub fn new(voters: u64, learners: u64) -> Self {
        Self::with_conf_state(
            voters + learners,
            &ConfState {
                voters: (1..=voters).map(MemberId).collect(),
                learners: (voters + 1..=voters + learners).map(MemberId).collect(),
                ..ConfState::default()
            },
            |_| {},
        )
    }

    /// Returns a group of `count` members with the given configuration.
    ///
    /// The first member is the leader. `adjust` may change the settings of each member.
    pub fn with_conf_state(
        count: u64,
        conf_state: &ConfState,
        adjust: impl Fn(&mut Config),
    ) -> Self {
        let members = (1..=count).map(|id| {
            let mut config =
                Config { pair_reads: true, check_quorum: false, ..Config::new(MemberId(id)) };
            adjust(&mut config);
            Raft::new(config, StoredState::founding(conf_state.clone())).unwrap()
        });
        let mut group = Self { members: members.collect(), network: Vec::new() };
        group.members[0].campaign();
        group.run(|_| true);
        group
    }

    /// Delivers the messages for which `arrives` returns true, until no member sends any.
    pub fn run(&mut self, mut arrives: impl FnMut(&Message) -> bool) {
        loop {
            for member in &mut self.members {
                while let Some(write) = member.begin_write() {
                    member.finish_write(write);
                }
                member.applied(member.log().committed());
                member.take_messages(&mut self.network);
            }
            if self.network.is_empty() {
                return;
            }
            for message in self.network.drain(..).filter(&mut arrives) {
                self.members[usize::try_from(message.to.0).unwrap() - 1].step(message).unwrap();
            }
        }
    }
}
