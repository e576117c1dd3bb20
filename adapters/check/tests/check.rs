//! Correct message types pass, and each mistake fails with its own advice.

use arbitrary::{Arbitrary, Unstructured};
use bytes::Bytes;
use raft_proto::eraftpb;
use raftwire::buf::{Charge, VecPool};
use raftwire::raftpb::{
    Entry, EntryRef, EntryType, Head, Message, MessageType, Parts, RaftMessage, Snapshot,
};
use raftwire_check::{Case, Session, cases, check};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

const NO_FLAW: u8 = 0;
const SWAPS_TERMS: u8 = 1;
const NARROWS_COMMIT: u8 = 2;
const LOSES_LONG_CONTEXT: u8 = 3;
const DROPS_CHARGE: u8 = 4;
const COPIES_DATA: u8 = 5;
const ALLOCATES_IN_HEAD: u8 = 6;
const HAS_EMPTY_CONTEXT: u8 = 7;
const REFUSES_HEARTBEATS: u8 = 8;
const NARROWS_TERM: u8 = 9;

/// A type without snapshots, types of entries and read indexes.
struct Own<const FLAW: u8> {
    head: Head,
    entries: Vec<Entry>,
    context: Option<Bytes>,
    charge: Option<Charge>,
}

impl<const FLAW: u8> Own<FLAW> {
    fn give_back(self) {
        Self::vec_pool().put(self.entries);
    }

    fn failure() -> String {
        check(Self::give_back).expect_err("the type has a flaw").to_string()
    }
}

impl<const FLAW: u8> RaftMessage for Own<FLAW> {
    type Entry = Entry;

    fn head(&self) -> Head {
        let head = self.head;
        match FLAW {
            SWAPS_TERMS => Head { term: head.log_term, log_term: head.term, ..head },
            NARROWS_COMMIT => Head { commit: head.commit & u64::from(u32::MAX), ..head },
            NARROWS_TERM => Head { term: head.term & u64::from(u32::MAX), ..head },
            ALLOCATES_IN_HEAD => *std::hint::black_box(Box::new(head)),
            _ => head,
        }
    }

    fn entries(&self) -> &[Entry] {
        &self.entries
    }

    fn entry(entry: &Entry) -> EntryRef<'_> {
        Message::entry(entry)
    }

    fn context(&self) -> Option<&Bytes> {
        self.context.as_ref()
    }

    fn snapshot(&self) -> Option<Cow<'_, Snapshot>> {
        None
    }

    fn knows_message_type(message_type: MessageType) -> bool {
        message_type != MessageType::READ_INDEX
            && (FLAW, message_type) != (REFUSES_HEARTBEATS, MessageType::HEARTBEAT)
    }

    fn vec_pool() -> &'static VecPool<Entry> {
        // Each flaw has its own pool, so that no test gets the lists of another.
        static POOLS: [VecPool<Entry>; 10] = [const { VecPool::new() }; 10];
        &POOLS[usize::from(FLAW)]
    }

    fn make_entry(_: EntryType, term: u64, index: u64, data: Option<Bytes>) -> Entry {
        let data = data.map(|it| if FLAW == COPIES_DATA { it.to_vec().into() } else { it });
        Entry { term, index, data, ..Entry::default() }
    }

    fn from_parts(Parts { head, entries, charge, context, .. }: Parts<Self>) -> Self {
        let context = match FLAW {
            LOSES_LONG_CONTEXT => context.filter(|it| it.len() < 100),
            HAS_EMPTY_CONTEXT => Some(context.unwrap_or_default()),
            _ => context,
        };
        Self { head, entries, context, charge: charge.filter(|_| FLAW != DROPS_CHARGE) }
    }
}

#[track_caller]
fn assert_says(text: &str, parts: [&str; 2]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{text}");
}

#[test]
fn the_message_of_raftwire_lacks_only_the_fields_of_raft_rs() {
    let lacks = check::<Message>(drop).unwrap().lacks;
    let extras = ["commit_term", "deprecated_priority", "priority", "request_snapshot"];
    assert_eq!(lacks[..2], ["entry.context", "entry.sync_log"]);
    assert_eq!(lacks[2..], extras.map(|name| format!("extras.{name}")));
}

#[test]
fn the_message_of_raft_rs_passes_if_its_list_is_returned() {
    let failure = check::<eraftpb::Message>(drop).unwrap_err().to_string();
    assert_says(&failure, ["takes 1.00 allocations", "`VecPool::put`"]);
    let pool = eraftpb::Message::vec_pool();
    let report = check(|message: eraftpb::Message| pool.put(message.entries.into_vec())).unwrap();
    assert_eq!((report.lacks, report.unknown_types), (vec![], vec![]));
}

#[test]
fn the_report_names_what_a_type_lacks() {
    let report = check(Own::<NO_FLAW>::give_back).unwrap().to_string();
    assert_says(&report, ["lacks: entry.context, entry.entry_type,", "snapshot.\n"]);
    assert!(report.ends_with("refuses: MsgReadIndex."), "{report}");
}

#[test]
fn a_wrong_field_fails_with_its_name_and_its_methods() {
    assert_eq!(
        Own::<SWAPS_TERMS>::failure(),
        "MsgApp: `term` is 1 in a new message, but was 2. Make `head` return what `from_parts` has got"
    );
    assert_says(&Own::<NARROWS_COMMIT>::failure(), ["`commit` is", "`head`"]);
    assert_says(&Own::<LOSES_LONG_CONTEXT>::failure(), ["`context` is b\"\"", "Make `context`"]);
    assert_says(&Own::<REFUSES_HEARTBEATS>::failure(), ["MsgHeartbeat", "`knows_message_type`"]);
}

#[test]
fn a_charge_must_last_as_long_as_its_message() {
    assert_says(&Own::<DROPS_CHARGE>::failure(), ["drops `Parts::charge`", "`Charge::kept_by`"]);
    let mut kept = Vec::new();
    let failure = check(|message: Own<NO_FLAW>| kept.push(message.charge)).unwrap_err();
    assert_says(&failure.to_string(), ["still counts", "Drop the `Charge`"]);
}

#[test]
fn an_allocation_fails_with_its_side() {
    assert_says(&Own::<COPIES_DATA>::failure(), ["decoding an AppEntries", "`make_entry`"]);
    assert_says(&Own::<ALLOCATES_IN_HEAD>::failure(), ["encoding an AppEntries", "`head`"]);
    assert_says(&Own::<HAS_EMPTY_CONTEXT>::failure(), ["as an AppEntries frame", "`None`"]);
}

#[test]
fn the_generator_gives_each_type_that_members_send() {
    let messages = |byte| Case::from_bytes(&[byte; 60]).messages::<Message>().collect::<Vec<_>>();
    let messages: Vec<_> = (0..=u8::MAX).flat_map(messages).collect();
    let types: BTreeSet<_> = messages.iter().map(|message| message.message_type.0).collect();
    assert_eq!(types, (2..=9).chain(13..=18).collect());
    assert!(messages.iter().all(|message| !message.head().is_link_heartbeat()));
    let long = Case::from_bytes(&[0, 0, 0, 0, 0, 0, 0, 0, 0xff]).messages::<Message>().next();
    assert_eq!(long.map(|message| message.entries.len()), Some(600));
}

/// Decodes seeded sessions, and returns how many messages they have.
fn decode_sessions<M: RaftMessage>() -> usize {
    let session = |seed| Session::from_bytes(&raftwire::fuzzing::Choices::recipe(seed)[1..]);
    (0..1000).map(|seed| session(seed).decode::<M>().len()).sum()
}

#[test]
fn correct_types_decode_sessions() {
    assert!(decode_sessions::<eraftpb::Message>() > 1000);
    assert!(decode_sessions::<Own<NO_FLAW>>() > 1000);
}

#[test]
#[should_panic(expected = "differs from that of raftwire's `Message`")]
fn a_session_shows_a_wrong_field() {
    decode_sessions::<Own<NARROWS_COMMIT>>();
}

#[test]
fn the_first_inputs_of_a_fuzzer_show_a_term_of_32_bits() {
    let (mut cases, mut sessions) = (0, 0);
    for byte in 0..100 {
        let input = || Unstructured::new(std::slice::from_ref(&byte));
        let case = Case::arbitrary_take_rest(input()).unwrap();
        let session = Session::arbitrary_take_rest(input()).unwrap();
        cases += usize::from(case.round_trip::<Own<NARROWS_TERM>>().is_err());
        let decode = AssertUnwindSafe(|| session.decode::<Own<NARROWS_TERM>>().len());
        sessions += usize::from(catch_unwind(decode).is_err());
    }
    assert!(cases >= 10 && sessions >= 10, "{cases} cases and {sessions} sessions of 100");
}

proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(64))]

    #[test]
    fn any_case_passes_with_both_known_types(case in cases()) {
        case.round_trip::<Message>()?;
        case.round_trip::<eraftpb::Message>()?;
    }
}
