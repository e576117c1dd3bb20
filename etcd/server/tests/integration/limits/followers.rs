//! What a leader holds for a follower that does not answer. The tests drive three members by hand.

use prost::Message as _;
use raftwire::raftpb::{Message, MessageType};
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::{Founder, NodeConfig, NodeCore};
use raftwire_etcd::parts::{Applier, InternalRaftRequest, Operation, RequestHeader};
use raftwire_memberkit::put_request;
use raftwire_storage::disk::{Disk, OsDisk};
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

const ABSENT: MemberId = MemberId(3);

struct Trio {
    members: Vec<NodeCore<Applier>>,
    _dir: TempDir,
}

impl Trio {
    /// Member 1 leads.
    fn start(configure: fn(&mut NodeConfig)) -> Self {
        let (dir, disk): (_, Arc<dyn Disk>) =
            (tempfile::tempdir().unwrap(), Arc::new(OsDisk::new()));
        let founder = |id| {
            let urls = vec![format!("http://127.0.0.1:{id}").parse().unwrap()];
            Founder { id: MemberId(id), urls, is_learner: false }
        };
        let open = |id: u64| {
            let mut config =
                NodeConfig::new(MemberId(id), ClusterId(1), dir.path().join(id.to_string()));
            config.members = (1..=3).map(founder).collect();
            config.wal.segment_bytes = 1 << 20;
            configure(&mut config);
            let open = |dir: &Path| Applier::open(disk.clone(), dir, Default::default());
            NodeCore::open(config, &Default::default(), open, &disk, 1).unwrap()
        };
        let mut trio = Self { members: (1..=3).map(open).collect(), _dir: dir };
        trio.settle(None);
        trio.members[0].campaign();
        trio.settle(None);
        trio
    }

    /// Delivers messages until there are none left. Returns snapshots, and the messages for `absent`.
    fn settle(&mut self, absent: Option<MemberId>) -> Vec<Message> {
        let mut kept = Vec::new();
        let mut turns = 0..10_000;
        loop {
            let mut sent = Vec::new();
            let send = &mut |message: &Message| sent.push(message.clone());
            for member in &mut self.members {
                while member.has_work() {
                    turns.next().expect("the members run out of work");
                    member.begin_turn(send);
                    member.apply_requests().unwrap();
                    member.persist(send).unwrap();
                    member.end_turn().unwrap();
                }
                member.send_commit_notices(send);
                while let Some(job) = member.take_job() {
                    member.finish_job(job.run().unwrap()).unwrap();
                }
            }
            kept.extend(sent.extract_if(.., |it| {
                Some(it.to) == absent || it.message_type == MessageType::SNAP
            }));
            if sent.is_empty() {
                return kept;
            }
            for message in sent {
                self.members[usize::try_from(message.to.0).unwrap() - 1].receive(message).unwrap();
            }
        }
    }

    /// Commits puts of 1000 bytes one by one. Returns the messages that the absent member has missed.
    fn commit(&mut self, puts: u64) -> Vec<Message> {
        let put = put_request("key", vec![7; 1000]);
        let commit = |id| {
            let (operation, header) =
                (Some(Operation::Put(put.clone())), Some(RequestHeader { id }));
            let request = InternalRaftRequest { operation, header }.encode_to_vec();
            self.members[0].propose([request.into()]).unwrap();
            self.settle(Some(ABSENT))
        };
        (1..=puts).flat_map(commit).collect()
    }
}

#[test]
fn a_leader_waits_for_an_answer_after_64_messages() {
    let mut trio = Trio::start(|_| {});
    let missed = trio.commit(80);
    assert_eq!(missed.iter().filter(|message| !message.entries.is_empty()).count(), 64);
    assert_eq!(trio.members[0].machine().store().revision(), 81);
}

#[test]
fn a_follower_gets_a_snapshot_once_its_entries_are_dropped() {
    // These entries leave only the memory. The follower gets them from the disk.
    let by_bytes = |config: &mut NodeConfig| config.catch_up_bytes = 10_000;
    let by_number = |config: &mut NodeConfig| config.catch_up_entries = 10;
    for (configure, needs_snapshot) in
        [(by_bytes as fn(&mut NodeConfig), false), (by_number, true), (|_| {}, false)]
    {
        let mut trio = Trio::start(configure);
        // The leader keeps more entries for a follower that has answered lately.
        for _ in 0..30 {
            trio.members[0].tick();
            trio.settle(Some(ABSENT));
        }
        trio.commit(20);
        let has_snapshot = (0..10).any(|_| {
            trio.members[0].tick();
            !trio.settle(None).is_empty()
        });
        assert_eq!(has_snapshot, needs_snapshot);
        assert_eq!(trio.members[2].machine().store().revision(), if has_snapshot { 1 } else { 21 });
    }
}
