use super::*;
use crate::Payload;
use crate::types::LeaderId;
use bytes::{Buf, Bytes};
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};
use openraft::{Entry, EntryPayload, Membership, NodeInfo};
use proptest::prelude::*;
use raftwire::GroupId;
use raftwire::buf::WriteQueue;
use raftwire::codec::{CodecConfig, FrameKind, groups};
use raftwire::raftpb::{Dialect, Wire};
use std::collections::BTreeMap;

openraft::declare_raft_types!(Types: D = Payload, R = (), Node = NodeInfo);

fn id(term: u64, node_id: u64, index: u64) -> LogId {
    LogId::new(LeaderId { term, node_id }, index)
}

fn joint() -> Membership<u64, NodeInfo> {
    let nodes: BTreeMap<_, _> = (0..4).map(|id| (id, NodeInfo::new(id, "rack 7"))).collect();
    Membership::new(vec![[0, 1].into(), [1, 2].into()], nodes).unwrap()
}

/// Returns the message as a peer gets it.
fn carried(message: &Message) -> Message {
    Message::decode(&message.encode(Dialect::V3_6).into()).unwrap()
}

/// Returns an append whose entries have these leaders. The first one is before the append, if there is any.
fn append_of(leaders: &[(u64, u64)], commit: Option<LogId>) -> AppendEntriesRequest<Types> {
    let mut ids = (0..).zip(leaders).map(|(index, (term, node))| id(*term, *node, index));
    let payload = |index| match index % 4 {
        0 => EntryPayload::Blank,
        1 => EntryPayload::Normal(Payload("put".into())),
        2 => EntryPayload::Normal(Payload::default()),
        _ => EntryPayload::Membership(joint()),
    };
    let prev_log_id = if leaders.len().is_multiple_of(2) { ids.next() } else { None };
    let entries = ids.map(|log_id| Entry { log_id, payload: payload(log_id.index) }).collect();
    AppendEntriesRequest {
        vote: Vote::new_committed(2, 2),
        prev_log_id,
        entries,
        leader_commit: commit,
    }
}

#[test]
fn an_append_in_steady_state_allocates_only_the_list_of_openraft() {
    for count in [1, 64, 512] {
        let mut request = append_of(&vec![(2, 2); count * 2 + 1], Some(id(2, 2, 0)));
        request
            .entries
            .iter_mut()
            .for_each(|it| it.payload = EntryPayload::Normal(Payload("put".into())));
        let pass = || {
            let read =
                append::read_request::<Types>(append::request(MessageType::APP, &request)).unwrap();
            let answer = append::answer::<Types>(1, &Ok(append::last_log_id(&read)));
            assert!(append::read_answer::<Types>(&answer).is_some());
        };
        // Other tests may take a list from the shared pool.
        let allocations = (0..20).map(|_| allocation_counter::measure(pass).count_total);
        assert_eq!(allocations.min(), Some(1), "{count}");
    }
}

#[test]
fn an_append_in_steady_state_takes_the_compact_frame() {
    let mut message =
        append::request(MessageType::APP, &append_of(&[(2, 2); 2], Some(id(2, 2, 0))));
    message.to.0 = 5;
    let mut queue = WriteQueue::new();
    let kind =
        groups::Encoder::new(CodecConfig::default()).encode(GroupId(9), &message, &mut queue);
    assert_eq!((kind, &queue.chunk()[..6]), (Ok(FrameKind::AppEntries), &[1, 9, 2, 5, 2, 1][..]));
}

#[test]
fn refuses_appends_at_which_openraft_would_panic() {
    let message = append::request(MessageType::APP, &append_of(&[(2, 2); 4], None));
    let changes: [fn(&mut Message); 5] = [
        |it| it.entries[1].index += 1,
        |it| it.entries[1].term = 1,
        |it| it.entries[2].term = 3,
        |it| it.index = u64::MAX,
        |it| it.entries[2].data = Some(Bytes::from_static(b"\xff")),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut changed = message.clone();
        change(&mut changed);
        assert!(append::read_request::<Types>(changed).is_none(), "change {number}");
    }
}

#[test]
fn all_other_calls_and_answers_arrive_unchanged() {
    let (vote, other) = (Vote::new(0, 0), Vote::new_committed(4, 1));
    for log_id in [None, Some(id(0, 0, 0)), Some(id(3, 2, 9))] {
        let mut request = VoteRequest::<Types>::new(vote, log_id);
        request.leadership_transfer = log_id.is_some();
        let message = carried(&vote_request(MessageType::VOTE, &request));
        assert_eq!(read_vote_request(&message), Some(request));
        let response = VoteResponse::<Types>::new(other, log_id, log_id.is_some());
        assert_eq!(read_vote_answer(&carried(&vote_answer(&response))), Some(response));

        let request = TransferLeaderRequest::<Types>::new(other, 3, log_id);
        assert_eq!(read_transfer_request(&carried(&transfer_request(&request))), Some(request));
        for response in [
            Ok(()),
            Err(TransferLeaderError::<Types>::VoteChanged { expected: vote, actual: other }),
            Err(TransferLeaderError::LogNotFlushed { expected: log_id, actual: None }),
        ] {
            assert_eq!(read_transfer_answer(&carried(&transfer_answer(&response))), Some(response));
        }

        let last_membership = StoredMembership::new(log_id, joint());
        let meta = openraft::SnapshotMeta { last_log_id: log_id, last_membership };
        let message = carried(&snapshot_request::<Types>(other, &meta));
        assert_eq!(read_snapshot_request::<Types>(&message), Some((other, meta)));

        let conflict = StreamAppendError::Conflict(id(0, 0, 0));
        let results: [StreamAppendResult<Types>; 3] =
            [Ok(log_id), Err(conflict), Err(StreamAppendError::HigherVote(other))];
        for result in results {
            let answer = carried(&append::answer(7, &result));
            assert_eq!(
                (read_failure(&answer), append::read_answer(&answer)),
                (None, Some((7, result)))
            );
        }
    }
    assert_eq!(read_failure(&carried(&failure("no\nraft"))).unwrap(), "noraft");
}

proptest! {
    #[test]
    fn an_append_arrives_unchanged(
        mut leaders in prop::collection::vec((0..3u64, 0..3u64), 0..9),
        commit in prop::option::of((1..3u64, 1..3u64, 0..9u64)),
    ) {
        leaders.sort_unstable();
        let sent = append_of(&leaders, commit.map(|(term, node, index)| id(term, node, index)));
        let message = carried(&append::request(MessageType::APP, &sent));
        let read = append::read_request::<Types>(message).unwrap();
        prop_assert_eq!(
            (read.vote, read.prev_log_id, read.entries, read.leader_commit),
            (sent.vote, sent.prev_log_id, sent.entries, sent.leader_commit)
        );
    }
}
