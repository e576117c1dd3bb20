//! Tests of situations that are rare in a real cluster. Most of them were bugs.
//!
//! The tests drive one to three members by hand, on real files.

mod ahead;
mod changes;
mod divergence;
mod force;
mod invalid_messages;
mod kept_entries;
mod learners;
mod requests;
mod snapshots;

use super::{Job, NodeError, PeerChange, ProposeError, Updates};
use crate::config::{Founder, NodeConfig, StartOptions};
use crate::membership::{ChangeRefused, MemberChange, MemberInfo, Members};
use crate::state_machine::StateMachine;
use crate::state_machine::tests::{Tally, TallyState, Told, request};
use bytes::Bytes;
use raftwire::raftpb::{ConfState, Entry, Message, MessageType, Snapshot, SnapshotMetadata};
use raftwire::transport::PeerUrl;
use raftwire::{ClusterId, MemberId};
use raftwire_raft::Role;
use raftwire_storage::disk::{Disk, OsDisk};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;

type NodeCore = super::NodeCore<Tally>;

fn urls(id: u64) -> Vec<PeerUrl> {
    vec![format!("http://127.0.0.1:{}", 100 + id).parse().unwrap()]
}

fn config(id: u64, members: u64, dir: &Path) -> NodeConfig {
    let mut config = NodeConfig::new(MemberId(id), ClusterId(1), dir);
    config.wal.segment_bytes = 1 << 20;
    config.members = (1..=members)
        .map(|id| Founder { id: MemberId(id), urls: urls(id), is_learner: false })
        .collect();
    config
}

/// The configuration of member 1, and its folder.
struct Home {
    config: NodeConfig,
    dir: TempDir,
}

impl Home {
    fn new(members: u64) -> Self {
        let dir = TempDir::new().unwrap();
        Self { config: config(1, members, dir.path()), dir }
    }

    /// Returns the folder with the snapshots and the state.
    fn snap(&self) -> PathBuf {
        self.dir.path().join("member/snap")
    }
}

/// Starts member 1 of a new cluster. The test plays the other members.
fn start_with(members: u64, adjust: impl FnOnce(&mut NodeConfig)) -> (Home, NodeCore) {
    let mut home = Home::new(members);
    adjust(&mut home.config);
    let member = open(&home.config);
    (home, member)
}

/// Starts member 1 of three.
fn follower() -> (Home, NodeCore) {
    start_with(3, |_| {})
}

/// Starts member 1 of three, and delivers a message to it.
fn follower_after(message: Message) -> (Home, NodeCore) {
    let (home, mut member) = follower();
    deliver(&mut member, message);
    (home, member)
}

fn open(config: &NodeConfig) -> NodeCore {
    let mut member = try_open(config).unwrap();
    turns(&mut member);
    member
}

fn try_open(config: &NodeConfig) -> Result<NodeCore, NodeError> {
    let disk: Arc<dyn Disk> = Arc::new(OsDisk::new());
    NodeCore::open(config.clone(), &Default::default(), Tally::open, &disk, 1)
}

/// Starts a member whose state machine says what it is `told`.
fn open_told(
    config: &NodeConfig,
    options: &StartOptions,
    told: Told,
) -> Result<NodeCore, NodeError> {
    let disk: Arc<dyn Disk> = Arc::new(OsDisk::new());
    let open = |dir: &Path| {
        let mut tally = Tally::open(dir)?;
        tally.told = told;
        Ok(tally)
    };
    NodeCore::open(config.clone(), options, open, &disk, 1)
}

/// Makes turns until there is no work left, and returns the sent messages.
fn turns(member: &mut NodeCore) -> Vec<Message> {
    let mut sent = Vec::new();
    let send = &mut |message: &Message| sent.push(message.clone());
    for turn in 0.. {
        assert!(turn < 10_000, "the member does not run out of work");
        // Load and drop received snapshots. The tests run all other jobs themselves.
        while let Some(job) = member.load_job().or_else(|| member.drop_job()) {
            run(member, Job(job));
        }
        if !member.has_work() {
            break;
        }
        member.begin_turn(send);
        member.apply_requests().unwrap();
        member.persist(send).unwrap();
        member.end_turn().unwrap();
    }
    member.send_commit_notices(send);
    sent
}

/// Receives a message and makes turns. Returns the sent messages.
fn deliver(member: &mut NodeCore, message: Message) -> Vec<Message> {
    member.receive(message).unwrap();
    turns(member)
}

/// Delivers a message of the leader. The leader receives the answers, but makes no turn.
fn exchange(leader: &mut NodeCore, follower: &mut NodeCore, message: Message) {
    deliver(follower, message).into_iter().for_each(|answer| leader.receive(answer).unwrap());
}

fn campaign(member: &mut NodeCore) {
    member.campaign();
    turns(member);
}

fn propose(member: &mut NodeCore, request: Bytes) {
    member.propose([request]).unwrap();
    turns(member);
}

fn run(member: &mut NodeCore, job: Job<Tally>) {
    member.finish_job(job.run().unwrap()).unwrap();
}

fn run_next_job(member: &mut NodeCore) {
    let job = member.take_job().expect("a job");
    run(member, job);
}

fn state(member: &NodeCore) -> TallyState {
    *member.machine().state.lock().unwrap()
}

/// Runs the jobs that drop states. There must be no others.
fn drop_states(member: &mut NodeCore) {
    while let Some(job) = member.take_job() {
        assert_eq!(format!("{job:?}"), "Job(drop)");
        run(member, job);
    }
}

fn put(id: u64) -> Bytes {
    request(id, "value")
}

/// Returns an append of member 2 with the entries after `before`, an index and its term, up to
/// `last`.
fn append(term: u64, before: (u64, u64), last: u64, commit: u64) -> Message {
    let (index, log_term) = before;
    let entry = |index| Entry { index, term, data: Some(put(index)), ..Entry::default() };
    let entries = (index + 1..=last).map(entry).collect();
    Message { log_term, index, commit, entries, ..message(MessageType::APP, 2, 1, term) }
}

/// Returns an append that commits slow requests from entry 4 up to `last`.
fn slow_append(last: u64) -> Message {
    let mut slow = append(2, (3, 1), last, last);
    slow.entries.iter_mut().for_each(|entry| entry.data = Some(request(1, "slow")));
    slow
}

/// Returns a message without entries.
fn message(message_type: MessageType, from: u64, to: u64, term: u64) -> Message {
    let (from, to) = (MemberId(from), MemberId(to));
    Message { message_type, from, to, term, ..Message::default() }
}

/// Returns a snapshot of member 2, for a cluster of three.
fn snapshot(index: u64, term: u64) -> Message {
    let conf_state = ConfState { voters: ids(&[1, 2, 3]), ..ConfState::default() };
    let metadata = SnapshotMetadata { conf_state, index, term };
    let snapshot = Snapshot { data: Some(crate::members_tree::encode(&members(1..=3))), metadata };
    Message { snapshot: Some(Box::new(snapshot)), ..message(MessageType::SNAP, 2, 1, term) }
}

fn ids(ids: &[u64]) -> Vec<MemberId> {
    ids.iter().copied().map(MemberId).collect()
}

fn members(ids: impl Iterator<Item = u64>) -> Members {
    let info = |id| MemberInfo { urls: urls(id), is_learner: false, is_leaving: false };
    Members::new(ids.map(|id| (MemberId(id), info(id))), [])
}

/// Receives a snapshot with an empty state, and makes turns.
fn deliver_snapshot(member: &mut NodeCore, snapshot: Message) {
    receive_snapshot(member, snapshot);
    turns(member);
}

/// Receives a snapshot with an empty state.
fn receive_snapshot(member: &mut NodeCore, snapshot: Message) {
    let index = snapshot.snapshot.as_ref().unwrap().metadata.index;
    receive_state(member, snapshot, TallyState { index, requests: 0 });
}

fn receive_state(member: &mut NodeCore, snapshot: Message, state: TallyState) {
    let (mut state, _) = Tally::read_snapshot(&state).unwrap();
    let state = member.snapshot_dir().receive(&mut state).unwrap();
    member.receive_snapshot(snapshot, state).unwrap();
}

/// A cluster without delays.
struct Cluster {
    members: Vec<NodeCore>,
    dirs: Vec<TempDir>,
}

impl Cluster {
    /// Starts a cluster with member 1 as its leader.
    fn new(count: u64) -> Self {
        let dirs: Vec<_> = (0..count).map(|_| tempfile::tempdir().unwrap()).collect();
        let members =
            (1..).zip(&dirs).map(|(id, dir)| open(&config(id, count, dir.path()))).collect();
        let mut cluster = Self { members, dirs };
        cluster.members[0].campaign();
        cluster.settle();
        assert_eq!(cluster.members[0].raft.role(), Role::Leader);
        for member in &mut cluster.members {
            member.take_updates();
        }
        cluster
    }

    fn member(&mut self, id: MemberId) -> &mut NodeCore {
        &mut self.members[usize::try_from(id.0).unwrap() - 1]
    }

    /// Delivers messages until there are none left.
    fn settle(&mut self) {
        self.settle_without(0);
    }

    /// Delivers messages until there are none left. Returns those for an absent member.
    fn settle_without(&mut self, absent: u64) -> Vec<Message> {
        let mut lost = Vec::new();
        loop {
            let mut sent: Vec<_> = self.members.iter_mut().flat_map(turns).collect();
            lost.extend(sent.extract_if(.., |message| message.to.0 == absent));
            if sent.is_empty() {
                return lost;
            }
            for message in sent {
                let (to, from) = (message.to, message.from);
                if message.message_type != MessageType::SNAP {
                    self.member(to).receive(message).unwrap();
                    continue;
                }
                let state = self.member(from).sent_state(&message).unwrap();
                self.member(from).report_snapshot(to, true);
                receive_state(self.member(to), message, *state);
            }
        }
    }

    /// Asserts that the leader can commit another entry.
    fn assert_commits(&mut self) {
        let leader = &mut self.members[0];
        leader.propose([put(leader.ids().next())]).unwrap();
        self.settle();
        assert_eq!(self.members[0].take_updates().applied.len(), 1);
    }

    /// Asserts that the cluster elects a leader and commits another entry.
    fn assert_recovers(&mut self) {
        for _ in 0..200 {
            self.members.iter_mut().for_each(NodeCore::tick);
            self.settle();
            let leader = self.members.iter_mut().find(|it| it.raft.role() == Role::Leader);
            let Some(leader) = leader else { continue };
            let (id, request) = (leader.config.id, leader.ids().next());
            if leader.propose([put(request)]).is_err() {
                continue;
            }
            self.settle();
            let index = self.members[0].applied.index;
            let is_even = self.members.iter().all(|member| member.applied.index == index);
            let leader = self.members.iter_mut().find(|it| it.config.id == id).unwrap();
            if is_even && leader.take_updates().applied.iter().any(|(of, _)| *of == request) {
                return;
            }
        }
        let terms: Vec<_> = self.members.iter().map(|member| member.raft.term()).collect();
        panic!("nothing is committed any more, in terms {terms:?}");
    }
}
