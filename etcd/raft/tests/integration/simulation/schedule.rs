//! A group with a random schedule, and the properties that must hold at each step.

use super::node::{Input, Node, Settings, Status, Turn};
use fastrand::Rng;
use raftwire::MemberId;
use raftwire::raftpb::{
    ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, Dialect,
    Entries, Entry, EntryType, Message, MessageType, Wire as _,
};
use std::collections::BTreeMap;

/// The ids are 1 to 7. Some members join later.
const MEMBERS: usize = 7;
const MESSAGES_MAX: usize = 400;

impl Settings {
    /// Returns random settings.
    pub(crate) fn random(random: &mut Rng, dialect: Dialect) -> Self {
        let voters = random.u64(1..=5);
        let learners = random.u64(0..=1);
        let is_async = random.u32(..4) == 0;
        let message_bytes_max = [0, 300, 2000, u64::MAX][random.usize(..4)];
        let committed_bytes_max = match random.usize(..3) {
            limit if !is_async => [100, 1000, u64::MAX][limit],
            _ => u64::MAX,
        };
        let is_exact = |limit: u64| (1..u64::MAX).contains(&limit);
        let has_no_limits = !is_exact(message_bytes_max) && !is_exact(committed_bytes_max);
        let check_quorum = random.u32(..4) != 0;
        Self {
            dialect,
            // Go's raft 3.7 replaces a refused change by an entry that counts two bytes more.
            has_conf_changes: dialect != Dialect::V3_7 || has_no_limits,
            election_ticks: 10,
            message_bytes_max,
            committed_bytes_max,
            uncommitted_bytes_max: [u64::MAX, 1000][random.usize(..2)],
            inflight_messages_max: [1, 3, 256][random.usize(..3)],
            inflight_bytes_max: message_bytes_max.max([1000, u64::MAX][random.usize(..2)]),
            check_quorum,
            pre_vote: random.bool(),
            forward_proposals: random.u32(..8) != 0,
            step_down_on_removal: random.bool(),
            is_async,
            lease_reads: check_quorum && random.u32(..8) == 0,
            unrest: 3,
            voters: (1..=voters).collect(),
            learners: (voters + 1..=voters + learners).collect(),
        }
    }

    /// Returns settings with which a bug shows soon.
    pub(crate) fn harsh(random: &mut Rng) -> Self {
        let (pre_vote, check_quorum, lease_reads, unrest) = (false, false, false, 30);
        let (voters, learners) = ((1..=random.u64(3..=5)).collect(), Vec::new());
        let settings = Self::random(random, Dialect::V3_6);
        Self { pre_vote, check_quorum, lease_reads, unrest, voters, learners, ..settings }
    }
}

pub(crate) struct Simulation {
    nodes: Vec<Box<dyn Node>>,
    settings: Settings,
    random: Rng,
    statuses: Vec<Status>,
    timeouts: Vec<u32>,
    network: Vec<Message>,
    /// The members that cannot be reached for a while.
    isolated: [u32; MEMBERS],
    requests: u64,
    /// How many inputs the members have received.
    pub(crate) calls: u64,
    /// Whether a member is broken.
    has_ended: bool,
    pub(crate) safety: Safety,
    /// A checksum of everything that the members have done.
    pub(crate) digest: u32,
}

/// What must hold in every group. See figure 3 of the raft paper.
#[derive(Default)]
pub(crate) struct Safety {
    leaders: BTreeMap<u64, u64>,
    /// The term of the entry before each entry, and a checksum of its data.
    entries: BTreeMap<(u64, u64), (u64, u32)>,
    committed: BTreeMap<u64, (u64, u32)>,
}

impl Safety {
    fn check_leader(&mut self, id: u64, status: &Status) {
        if status.is_leader() {
            let leader = *self.leaders.entry(status.term).or_insert(id);
            assert_eq!(leader, id, "two leaders in term {}", status.term);
        }
    }

    /// Two logs with the same entry are equal up to it.
    fn check_append(&mut self, message: &Message) {
        let mut before = message.log_term;
        for entry in &message.entries {
            let found = (before, checksum(entry));
            let known = *self.entries.entry((entry.index, entry.term)).or_insert(found);
            assert_eq!(known, found, "two logs differ before entry {}", entry.index);
            before = entry.term;
        }
    }

    /// All members apply the same entries.
    fn check_committed(&mut self, entries: &[Entry]) {
        for entry in entries {
            let found = (entry.term, checksum(entry));
            let known = *self.committed.entry(entry.index).or_insert(found);
            assert_eq!(known, found, "two members apply different entries at {}", entry.index);
        }
    }

    pub(crate) fn committed(&self) -> usize {
        self.committed.len()
    }
}

fn checksum(entry: &Entry) -> u32 {
    crc32c::crc32c(entry.data.as_deref().unwrap_or_default())
}

impl Simulation {
    pub(crate) fn new(
        settings: &Settings,
        random: Rng,
        node: impl Fn(u64) -> Box<dyn Node>,
    ) -> Self {
        let mut simulation = Self {
            nodes: (1..=MEMBERS as u64).map(node).collect(),
            settings: settings.clone(),
            random,
            statuses: vec![Status::default(); MEMBERS],
            timeouts: vec![settings.election_ticks; MEMBERS],
            network: Vec::new(),
            isolated: [0; MEMBERS],
            requests: 0,
            calls: 0,
            has_ended: false,
            safety: Safety::default(),
            digest: 0,
        };
        for at in 0..simulation.nodes.len() {
            simulation.input(at, &Input::Restart);
        }
        simulation
    }

    pub(crate) fn run(&mut self, events: u64) {
        for _ in 0..events {
            self.event();
        }
    }

    fn event(&mut self) {
        let at = self.random.usize(..self.nodes.len());
        if self.random.u32(..1000) < self.settings.unrest {
            match self.random.u32(..3) {
                0 => self.isolated[at] = self.random.u32(..300),
                1 => self.input(at, &Input::Restart),
                _ => self.input(at, &Input::Campaign),
            }
        }
        match self.random.u32(..1000) {
            0..400 => self.deliver(),
            400..650 => self.turn(at),
            650..800 => self.input(at, &Input::Tick),
            800..940 => self.propose(at),
            940..960 if self.settings.has_conf_changes => self.change_members(at),
            // Go's raft 3.6 sends other contexts with its heartbeats.
            960..975 if self.settings.dialect == Dialect::V3_7 => {
                self.requests += 1;
                let context = self.requests.to_le_bytes().to_vec();
                self.input(at, &Input::Read(context));
            }
            975..978 => self.input(at, &Input::Campaign),
            978..981 => {
                let to = self.random.u64(1..=MEMBERS as u64);
                self.input(at, &Input::TransferLeader(to));
            }
            981..984 => {
                let peer = self.random.u64(1..=MEMBERS as u64);
                self.input(at, &Input::Unreachable(peer));
            }
            984..985 => self.input(at, &Input::ForgetLeader),
            985..991 => {
                let Status { applied, first_index, .. } = self.statuses[at];
                if applied > first_index {
                    let index = self.random.u64(first_index..=applied);
                    self.input(at, &Input::Compact(index));
                }
            }
            991..993 => self.isolated[at] = self.random.u32(..2000),
            _ => {
                // A quiet time, so that followers catch up.
                for _ in 0..20 {
                    (0..self.nodes.len()).for_each(|at| self.turn(at));
                    (0..self.network.len()).for_each(|_| self.deliver());
                }
            }
        }
        self.isolated = self.isolated.map(|left| left.saturating_sub(1));
    }

    fn record(&mut self, at: usize, status: Status) {
        let role = |status: &Status| (status.term, status.role, status.leader);
        if role(&status) != role(&self.statuses[at]) {
            let ticks = self.settings.election_ticks;
            self.timeouts[at] = ticks + self.random.u32(..ticks);
        }
        self.calls += 1;
        self.has_ended |= status.is_broken;
        self.safety.check_leader(at as u64 + 1, &status);
        if status.is_leader() && !self.statuses[at].is_leader() {
            for (index, (term, _)) in &self.safety.committed {
                assert!(self.nodes[at].has_entry(*index, *term), "a leader lacks entry {index}");
            }
        }
        self.digest = crc32c::crc32c_append(self.digest, format!("{status:?}").as_bytes());
        self.statuses[at] = status;
    }

    fn input(&mut self, at: usize, input: &Input) {
        let is_read = match input {
            Input::Read(_) => true,
            Input::Step(message) => message.message_type == MessageType::READ_INDEX,
            _ => false,
        };
        // Go's raft answers the reads of a group with one voter too early.
        if self.has_ended || (is_read && self.statuses[at].leads_one_voter()) {
            return;
        }
        let (_, status) = self.nodes[at].input(input, self.timeouts[at]);
        self.record(at, status);
    }

    fn deliver(&mut self) {
        if self.network.is_empty() {
            return;
        }
        // Most messages arrive in order.
        let position = match self.random.u32(..8) {
            0 => self.random.usize(..self.network.len()),
            _ => 0,
        };
        let message = match self.random.u32(..50) {
            0 => self.network[position].clone(),
            _ => self.network.remove(position),
        };
        let at = |id: MemberId| usize::try_from(id.0).unwrap() - 1;
        let (from, to) = (at(message.from), at(message.to));
        let is_lost =
            self.isolated[from] > 0 || self.isolated[to] > 0 || self.random.u32(..50) == 0;
        if message.message_type == MessageType::SNAP {
            self.input(from, &Input::SnapshotSent(to as u64 + 1, !is_lost));
        }
        if !is_lost {
            self.input(to, &Input::Step(message));
        }
    }

    fn send(&mut self, messages: Vec<Message>) {
        for message in messages {
            self.digest = crc32c::crc32c_append(self.digest, &message.encode(Dialect::V3_6));
            if message.message_type == MessageType::APP {
                self.safety.check_append(&message);
            }
            if (1..=MEMBERS as u64).contains(&message.to.0) {
                self.network.push(message);
            }
        }
        let excess = self.network.len().saturating_sub(MESSAGES_MAX);
        self.network.drain(..excess);
    }

    fn turn(&mut self, at: usize) {
        if self.has_ended {
            return;
        }
        let crash = self.random.u32(..1000);
        if self.settings.is_async {
            let [writes, applies] = self.statuses[at].unfinished;
            if writes > 0 && self.random.bool() {
                let (messages, status) = self.nodes[at].finish_write(self.timeouts[at]);
                self.record(at, status);
                return self.send(messages);
            }
            if applies > 0 && self.random.bool() {
                let (_, status) = self.nodes[at].finish_apply(self.timeouts[at]);
                return self.record(at, status);
            }
        }
        let Turn { messages, committed, status, .. } =
            self.nodes[at].turn(crash == 0, self.timeouts[at]);
        self.record(at, status);
        // The process ends before it has stored anything, or before it has sent anything.
        if crash <= 1 {
            self.input(at, &Input::Restart);
            return;
        }
        self.safety.check_committed(&committed);
        self.send(messages);
    }

    fn propose(&mut self, at: usize) {
        let entries = (0..self.random.usize(1..=3)).map(|_| {
            self.requests += 1;
            let bytes = if self.random.u32(..20) == 0 { 1500 } else { self.random.usize(8..100) };
            let mut data = vec![7; bytes];
            data[..8].copy_from_slice(&self.requests.to_le_bytes());
            Entry { data: Some(data.into()), ..Entry::default() }
        });
        let entries = entries.collect();
        self.step_proposal(at, entries);
    }

    fn step_proposal(&mut self, at: usize, entries: Entries) {
        let (message_type, from) = (MessageType::PROP, MemberId(at as u64 + 1));
        let message = Message { message_type, from, to: from, entries, ..Message::default() };
        self.input(at, &Input::Step(message));
    }

    /// Proposes a membership change to a leader. It always has a voter: the leader itself.
    fn change_members(&mut self, at: usize) {
        if !self.statuses[at].is_leader() {
            return;
        }
        let (form, transition) =
            (self.random.u32(..4), ConfChangeTransition(self.random.i32(0..3)));
        let mut change = || {
            let kind = [
                ConfChangeType::ADD_NODE,
                ConfChangeType::REMOVE_NODE,
                ConfChangeType::ADD_LEARNER_NODE,
                ConfChangeType::UPDATE_NODE,
            ];
            let (change_type, id) =
                (kind[self.random.usize(..4)], self.random.u64(1..=MEMBERS as u64));
            ConfChangeSingle { change_type, node_id: MemberId(id) }
        };
        let leader = MemberId(at as u64 + 1);
        let keeps_leader = |change: &ConfChangeSingle| change.node_id != leader;
        let (entry_type, data) = match form {
            0 => {
                let single = Some(change()).filter(keeps_leader);
                let Some(ConfChangeSingle { change_type, node_id }) = single else { return };
                let change = ConfChange { change_type, node_id, ..ConfChange::default() };
                (EntryType::CONF_CHANGE, change.encode(self.settings.dialect))
            }
            1 => (EntryType::CONF_CHANGE_V2, Vec::new()),
            _ => {
                let mut changes: Vec<_> = match form {
                    2 => (0..3).map(|_| change()).collect(),
                    _ => replace_all(&self.statuses[at]),
                };
                let change_type = ConfChangeType::ADD_NODE;
                changes.push(ConfChangeSingle { change_type, node_id: leader });
                let change = ConfChangeV2 { transition, changes, context: None };
                (EntryType::CONF_CHANGE_V2, change.encode(self.settings.dialect))
            }
        };
        let data = (!data.is_empty()).then(|| data.into());
        let entry = Entry { entry_type, data, ..Entry::default() };
        self.step_proposal(at, vec![entry].into());
    }
}

/// Returns changes that remove all members of a leader's group, and add all others.
fn replace_all(leader: &Status) -> Vec<ConfChangeSingle> {
    let is_member = |id| leader.members.chunks(6).any(|member| member[0] == id);
    let change = |id| ConfChangeSingle {
        change_type: match is_member(id) {
            true => ConfChangeType::REMOVE_NODE,
            false => ConfChangeType::ADD_NODE,
        },
        node_id: MemberId(id),
    };
    (1..=MEMBERS as u64).map(change).collect()
}
