use super::*;
use crate::format::{Coder, Raw};
use crate::v010::types::Payload;
use crate::wire::Codec;
use crate::wire::votes::VoteAnswer;
use bytes::{Buf, Bytes};
use openraft_010::impls::leader_id_adv::LeaderId;
use openraft_010::raft::AppendError;
use openraft_010::{Entry, EntryPayload, Membership, NodeInfo};
use proptest::prelude::*;
use raftwire::buf::WriteQueue;
use raftwire::codec::{CodecConfig, FrameKind, groups};
use raftwire::raftpb::{Dialect, Message, MessageType, Wire};
use raftwire::{GroupId, MemberId};
use std::assert_matches;
use std::collections::BTreeMap;

openraft_010::declare_raft_types!(Types: D = Payload, R = (), Node = NodeInfo);

type LogId = LogIdOf<Types>;
type Vote = openraft_010::Vote<LeaderId<u64, u64>>;

fn codec() -> Codec<V010<Types>> {
    Codec { commands: Coder::of::<Raw>(), ids: Coder::of::<Raw>(), nodes: crate::traits::nodes() }
}

fn write(request: &AppendEntriesRequest<Types>) -> Message {
    codec().append(MessageType::APP, append(request)).unwrap().message
}

fn read(message: Message) -> Option<AppendEntriesRequest<Types>> {
    codec().read_append(MemberId(2), message).ok().map(append_request)
}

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
            let last = last_log_id(&read(write(&request)).unwrap());
            let answer = codec().append_answer(1, &Outcome::Accepted(last));
            assert!(codec().read_append_answer(&answer).is_ok());
        };
        // Other tests may take a list from the shared pool.
        let allocations = (0..20).map(|_| allocation_counter::measure(pass).count_total);
        assert_eq!(allocations.min(), Some(1), "{count}");
    }
}

#[test]
fn an_append_in_steady_state_takes_the_compact_frame() {
    let mut message = write(&append_of(&[(2, 2); 2], Some(id(2, 2, 0))));
    message.to.0 = 5;
    let mut queue = WriteQueue::new();
    let kind =
        groups::Encoder::new(CodecConfig::default()).encode(GroupId(9), &message, &mut queue);
    assert_eq!((kind, &queue.chunk()[..6]), (Ok(FrameKind::AppEntries), &[1, 9, 2, 5, 2, 1][..]));
}

#[test]
fn refuses_appends_at_which_openraft_would_panic() {
    let message = write(&append_of(&[(2, 2); 4], None));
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
        assert!(read(changed).is_none(), "change {number}");
    }
}

#[test]
fn all_other_calls_and_answers_arrive_unchanged() {
    let (codec, vote, other) = (codec(), Vote::new(0, 0), Vote::new_committed(4, 1));
    for log_id in [None, Some(id(0, 0, 0)), Some(id(3, 2, 9))] {
        let ballot = |vote| VoteAnswer { vote, last: log_id, is_granted: log_id.is_some() };
        let parts = |it: VoteAnswer<V010<Types>>| (it.vote, it.last, it.is_granted);
        let message =
            carried(&codec.vote_request(MessageType::VOTE, &vote, log_id.as_ref(), None).unwrap());
        let read = codec.read_vote_request(crate::wire::id::member_id(0), &message).unwrap();
        assert_eq!(read, (vote, log_id));
        let read = codec.read_vote_answer(&carried(&codec.vote_answer(ballot(other)))).unwrap();
        assert_eq!(parts(read), parts(ballot(other)));

        let message = carried(&codec.transfer_request(&other, log_id.as_ref(), &3).unwrap());
        let (from, to) = codec.read_transfer_request(&message).unwrap();
        assert_eq!((from.vote, from.last, to), (other, log_id, 3));
        for response in [
            Ok(()),
            Err(TransferLeaderError::<Types>::VoteChanged { expected: vote, actual: other }),
            Err(TransferLeaderError::LogNotFlushed { expected: log_id, actual: None }),
        ] {
            let answer = carried(&codec.transfer_answer(refusal(response.clone()).as_ref()));
            assert_eq!(transfer_response(codec.read_transfer_answer(&answer).unwrap()), response);
        }

        let last_membership = StoredMembership::new(log_id, joint());
        let sent = openraft_010::SnapshotMeta { last_log_id: log_id, last_membership };
        let message = carried(&codec.snapshot_request(&other, meta(sent.clone())).unwrap());
        let (leader, read) = codec.read_snapshot_request(MemberId(1), &message).unwrap();
        assert_eq!((leader, snapshot_meta(read)), (other, sent));

        let conflict = AppendError::<Types>::Conflict { log_id: id(0, 0, 0), hint: None };
        for result in [Ok(log_id), Err(conflict), Err(AppendError::HigherVote(other))] {
            let answer = carried(&codec.append_answer(7, &outcome(result.clone())));
            let (count, read) = codec.read_append_answer(&answer).unwrap();
            assert_eq!((count, append_result(read)), (7, result));
        }
    }
}

#[test]
fn writes_the_bytes_that_running_nodes_expect() {
    let (codec, vote, last) = (codec(), Vote::new_committed(4, 1), Some(id(3, 2, 9)));
    let last_membership = StoredMembership::new(last, joint());
    let snapshot = openraft_010::SnapshotMeta { last_log_id: last, last_membership };
    let refused = Err(TransferLeaderError::VoteChanged { expected: vote, actual: Vote::new(5, 0) });
    let messages = [
        write(&append_of(&[(2, 2); 3], Some(id(2, 2, 0)))),
        write(&append_of(&[(0, 0), (1, 1), (1, 2), (2, 2)], Some(id(1, 1, 1)))),
        codec.append_answer(7, &Outcome::Accepted(last)),
        codec.append_answer(7, &Outcome::Conflict(id(3, 2, 9))),
        codec.append_answer(7, &Outcome::HigherVote(vote)),
        codec.vote_request(MessageType::VOTE, &vote, last.as_ref(), None).unwrap(),
        codec.vote_answer(VoteAnswer { vote, last, is_granted: false }),
        codec.transfer_request(&vote, last.as_ref(), &3).unwrap(),
        codec.transfer_answer(refusal(refused).as_ref()),
        codec.snapshot_request(&vote, meta(snapshot)).unwrap(),
        codec.vote_answer(VoteAnswer { vote, last: None, is_granted: true }),
    ];
    let expected = [
        "0803100018022002280030003a060800100218013a0b08001002180222037075743a0808001002180322004001500058\
         006800",
        "0803100018022002280030013a0b08001001180222037075743a0808001001180322003a4e08021002180422460a040a\
         0200010a040a020102120b1201301a067261636b2037120d08011201311a067261636b2037120d08021201321a067261\
         636b2037120d08031201331a067261636b203740025000580062170a06080210021801120022060801100118012a0301\
         02026800",
        "08041000180220002803300a4007500058006800",
        "080410001800200028003000400750015800620812060803100218096800",
        "08041000180020002800300040075001580062080a060804100118016800",
        "08051000180020002800300040005000580062100a0608041001180112060803100218096800",
        "08041000180020002800300040005001580062100a0608041001180112060803100218096800",
        "080d1000180020002800300340005000580062100a0608041001180112060803100218096800",
        "080410001800200028003000400050015800620c0a060804100118011a0208056800",
        "08071000180020002800300040004a0a12080a022800100018005000580062600a060804100118011206080310021809\
         220608031002180932460a040a0200010a040a020102120b1201301a067261636b2037120d08011201311a067261636b\
         2037120d08021201321a067261636b2037120d08031201331a067261636b20376800",
        "08041000180020002800300040005000580062080a060804100118016800",
    ];
    assert_eq!(messages.map(|it| format!("{:x}", Bytes::from(it.encode(Dialect::V3_6)))), expected);
}

#[test]
fn a_hint_and_the_vote_of_a_transfer_have_the_expected_bytes() {
    let hex = |message: &Message| format!("{:x}", message.context.as_ref().unwrap());
    let hinted = codec().append_answer(1, &Outcome::Hinted(id(3, 2, 9), vec![id(1, 2, 4)]));
    assert_eq!(hex(&hinted), "12060803100218095a080a06080110021804");
    let read = codec().read_append_answer(&carried(&hinted)).unwrap().1;
    assert_matches!(read, Outcome::Hinted(_, samples) if samples == [id(1, 2, 4)]);

    let leader = Vote::new_committed(3, 2);
    for (from, bytes) in [(None, "0a0408041001"), (Some(&leader), "0a04080410011a06080310021801")] {
        let sent = codec().vote_request(MessageType::VOTE, &Vote::new(4, 1), None, from).unwrap();
        assert_eq!(hex(&sent), bytes);
        assert_eq!(codec().read_transfer_vote(&carried(&sent)).unwrap().as_ref(), from);
    }
}

#[test]
fn an_invalid_hint_does_not_reach_openraft() {
    for indexes in [[5, 4], [5, 5], [5, u64::MAX]] {
        let hinted = Outcome::Hinted(id(3, 2, 9), indexes.map(|index| id(1, 2, index)).into());
        let read = codec().read_append_answer(&codec().append_answer(1, &hinted));
        assert!(!matches!(read, Ok((_, Outcome::Hinted(..)))), "{indexes:?}");
    }
}

proptest! {
    #[test]
    fn an_append_arrives_unchanged(
        mut leaders in prop::collection::vec((0..3u64, 0..3u64), 0..9),
        commit in prop::option::of((1..3u64, 1..3u64, 0..9u64)),
    ) {
        leaders.sort_unstable();
        let sent = append_of(&leaders, commit.map(|(term, node, index)| id(term, node, index)));
        let message = carried(&write(&sent));
        let read = read(message).unwrap();
        prop_assert_eq!(
            (read.vote, read.prev_log_id, read.entries, read.leader_commit),
            (sent.vote, sent.prev_log_id, sent.entries, sent.leader_commit)
        );
    }
}

#[test]
fn a_node_that_would_lose_a_field_is_neither_sent_nor_read() {
    /// Its `NodeAddress` forgets the zone.
    #[derive(Clone, Debug, PartialEq, Eq)]
    #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
    struct Zoned(String, u8);
    impl crate::traits::NodeAddress for Zoned {
        fn address(&self) -> &str {
            &self.0
        }

        fn from_parts(address: String, _: Vec<u8>) -> Option<Self> {
            Some(Self(address, 0))
        }
    }
    openraft_010::declare_raft_types!(Own: D = Payload, R = (), Node = Zoned);
    let (commands, ids) = (Coder::of::<Raw>(), Coder::of::<Raw>());
    let own = Codec::<V010<Own>> { commands, ids, nodes: crate::traits::nodes() };
    let send = |zone| {
        let nodes = BTreeMap::from([(2, Zoned("a:1".into(), zone))]);
        let payload = EntryPayload::Membership(Membership::new(vec![[2].into()], nodes).unwrap());
        let entries = vec![Entry { log_id: id(2, 2, 0), payload }];
        let vote = Vote::new_committed(2, 2);
        let request =
            AppendEntriesRequest::<Own> { vote, prev_log_id: None, entries, leader_commit: None };
        own.append(MessageType::APP, append(&request)).map(drop).map_err(|it| it.to_string())
    };
    send(0).unwrap();
    assert!(send(7).unwrap_err().contains("node 2: it would arrive as another value"));

    let with_data = write(&append_of(&[(2, 2); 5], None));
    let error = own.read_append(MemberId(2), with_data).map(drop).unwrap_err();
    assert!(error.to_string().contains("its type here has no data"), "{error}");
}

#[test]
fn a_payload_prints_only_its_length() {
    assert_eq!(format!("{0} {0:?}", Payload("secret".into())), "6 bytes Payload(6 bytes)");
}
