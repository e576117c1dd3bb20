//! Malformed protobuf in entries and messages.

use super::*;

fn assert_entry_rejected(entry: &[u8], kind: DecodeErrorKind, name: &'static str, at: u64) {
    let bytes = app_entries(&[entry], 0);
    assert_rejected(MsgAppV2, &bytes, kind, name, ENTRY_AT + at);
    let body = [wire("0803"), field(7, entry)].concat();
    let at = (body.len() - entry.len()) as u64 + at;
    assert_rejected(MsgAppV2, &msg_app(&body), kind, name, MSG_APP_AT + at);
    assert_rejected(MessageStream, &framed(&body), kind, name, MESSAGE_AT + at);
}

/// Declares a module with one test for each row. The test passes the row to `$assert`.
macro_rules! malformed {
    (mod $module:ident, $assert:ident; $($name:ident: $bytes:literal => $kind:expr, $field:literal, $at:literal;)*) => {
        mod $module {
            use super::*;
            $(
                #[test]
                fn $name() {
                    $assert(&wire($bytes), $kind, $field, $at);
                }
            )*
        }
    };
}

malformed! {
    mod entries, assert_entry_rejected;
    rejects_field_number_0: "00" => Key, "Entry", 0;
    rejects_wire_type_6: "1801 0e" => Key, "Entry", 2;
    rejects_wire_type_7: "1801 2f" => Key, "Entry", 2;
    rejects_field_number_2_to_the_29: "8080808010" => Key, "Entry", 0;
    rejects_a_key_of_64_bits: "f8ffffffffffffffff01" => Key, "Entry", 0;
    rejects_a_key_cut_short: "1801 80" => Overrun, "Entry", 2;
    rejects_a_key_of_eleven_bytes: "8080808080808080808000" => Varint, "Entry", 0;
    rejects_a_type_that_is_bytes: "0a00" => WireType(2), "Entry.Type", 1;
    rejects_a_term_that_is_fixed64: "11 0000000000000000" => WireType(1), "Entry.Term", 1;
    rejects_an_index_that_is_fixed32: "1d 00000000" => WireType(5), "Entry.Index", 1;
    rejects_data_that_is_a_varint: "20 01" => WireType(0), "Entry.Data", 1;
    rejects_data_that_is_a_group: "23 24" => WireType(3), "Entry.Data", 1;
    rejects_data_that_ends_a_group: "24" => WireType(4), "Entry.Data", 1;
    rejects_a_term_of_eleven_bytes: "10 8080808080808080808000" => Varint, "Entry.Term", 1;
    rejects_a_term_of_65_bits: "10 ffffffffffffffffff02" => Varint, "Entry.Term", 1;
    rejects_a_type_of_65_bits: "08 80808080808080808002" => Varint, "Entry.Type", 1;
    rejects_a_type_without_value: "08" => Overrun, "Entry.Type", 1;
    rejects_an_index_cut_short: "18 ffff" => Overrun, "Entry.Index", 1;
    rejects_data_without_length: "22" => Overrun, "Entry.Data", 1;
    rejects_data_that_overruns_by_one: "1801 22 02 61" => Overrun, "Entry.Data", 3;
    rejects_data_of_u64_max_bytes: "22 ffffffffffffffffff01 61" => Overrun, "Entry.Data", 1;
    rejects_data_of_a_length_of_65_bits: "22 ffffffffffffffffff7f 61" => Varint, "Entry.Data", 1;
    rejects_an_unknown_varint_cut_short: "28 80" => Overrun, "Entry", 1;
    rejects_an_unknown_fixed64_that_overruns: "29 00000000000000" => Overrun, "Entry", 1;
    rejects_an_unknown_fixed32_that_overruns: "2d 000000" => Overrun, "Entry", 1;
    rejects_unknown_bytes_that_overrun: "2a 02 00" => Overrun, "Entry", 1;
    rejects_a_group_that_ends_unopened: "1801 2c" => Group, "Entry", 3;
    rejects_a_group_that_does_not_end: "2b 3000" => Group, "Entry", 3;
    rejects_a_group_that_ends_as_another: "2b 34" => Group, "Entry", 2;
    rejects_a_bad_key_inside_a_group: "2b 00 2c" => Key, "Entry", 1;
}

#[test]
fn rejects_groups_nested_too_deep() {
    // An entry of an AppEntries frame is at level 0, and one of a MsgApp is at level 1.
    let deep = |levels: u32| {
        let (open, close) = (vec![0x2b; levels as usize], vec![0x2c; levels as usize]);
        [FIRST_ENTRY.to_vec(), open, close].concat()
    };
    let good = app_entries(&[&deep(NESTING_MAX)], 0);
    assert!(decode(MsgAppV2, &CodecConfig::default(), &good).1.is_ok());
    let bytes = app_entries(&[&deep(NESTING_MAX + 1)], 0);
    let offset = ENTRY_AT + 2 + u64::from(NESTING_MAX) + 1;
    assert_rejected(MsgAppV2, &bytes, Nesting, "Entry", offset);
    let body = field(7, &deep(NESTING_MAX));
    let at = body.len() as u64 - u64::from(NESTING_MAX);
    assert_rejected(MessageStream, &framed(&body), Nesting, "Entry", MESSAGE_AT + at);
}

#[test]
fn reports_the_offset_of_the_malformed_entry() {
    let entries: [&[u8]; 3] = [FIRST_ENTRY, &[0x18, 2], &[0x00]];
    let bytes = [vec![0], app_entries(&entries, 0)].concat();
    assert_rejected(MsgAppV2, &bytes, Key, "Entry", 1 + 9 + 10 + 10 + 8);
}

/// The first error is reported, however much of the stream has arrived.
#[test]
fn reports_a_malformed_entry_before_a_length_above_the_limit() {
    let bytes = [vec![1], be(2), framed(&[0x00]), be(u64::MAX)].concat();
    assert_rejected(MsgAppV2, &bytes, Key, "Entry", ENTRY_AT);
}

#[test]
fn reports_a_wrong_index_before_a_length_above_the_limit() {
    let bytes = [vec![1], be(2), framed(&[0x18, 9]), be(u64::MAX)].concat();
    let kind = EntryIndex { expected: 1, found: 9 };
    let (_, end) = decode(MsgAppV2, &CodecConfig::default(), &bytes);
    assert_eq!(parts(end), (kind, "Entry.Index", ENTRY_AT));
}

fn assert_message_rejected(body: &[u8], kind: DecodeErrorKind, field: &'static str, at: u64) {
    assert_rejected(MsgAppV2, &msg_app(body), kind, field, MSG_APP_AT + at);
    assert_rejected(MessageStream, &framed(body), kind, field, MESSAGE_AT + at);
}

malformed! {
    mod messages, assert_message_rejected;
    rejects_field_number_0: "0803 00" => Key, "Message", 2;
    rejects_wire_type_7: "0803 0f" => Key, "Message", 2;
    rejects_a_type_that_is_bytes: "0a00" => WireType(2), "Message.type", 1;
    rejects_a_to_that_is_fixed64: "11 0000000000000000" => WireType(1), "Message.to", 1;
    rejects_a_from_that_is_bytes: "1a00" => WireType(2), "Message.from", 1;
    rejects_a_term_that_is_a_group: "2324" => WireType(3), "Message.term", 1;
    rejects_a_log_term_that_is_fixed32: "2d 00000000" => WireType(5), "Message.logTerm", 1;
    rejects_an_index_that_is_bytes: "3200" => WireType(2), "Message.index", 1;
    rejects_entries_that_are_a_varint: "3800" => WireType(0), "Message.entries", 1;
    rejects_a_commit_that_is_bytes: "4200" => WireType(2), "Message.commit", 1;
    rejects_a_snapshot_that_is_a_varint: "4800" => WireType(0), "Message.snapshot", 1;
    rejects_a_reject_that_is_bytes: "5200" => WireType(2), "Message.reject", 1;
    rejects_a_reject_hint_that_is_bytes: "5a00" => WireType(2), "Message.rejectHint", 1;
    rejects_a_context_that_is_a_varint: "6000" => WireType(0), "Message.context", 1;
    rejects_a_vote_that_is_bytes: "6a00" => WireType(2), "Message.vote", 1;
    rejects_responses_that_are_a_varint: "7000" => WireType(0), "Message.responses", 1;
    rejects_a_type_without_value: "08" => Overrun, "Message.type", 1;
    rejects_a_reject_of_65_bits: "50 ffffffffffffffffff02" => Varint, "Message.reject", 1;
    rejects_an_entry_that_overruns: "0803 3a 03 1801" => Overrun, "Message.entries", 3;
    rejects_an_entry_of_u64_max_bytes:
        "3a ffffffffffffffffff01" => Overrun, "Message.entries", 1;
    rejects_a_context_that_overruns: "62 01" => Overrun, "Message.context", 1;
    // The field ends within the outer message, but not within the inner one.
    rejects_data_that_overruns_its_entry: "3a 02 22 01 6200" => Overrun, "Entry.Data", 3;
    rejects_a_varint_that_overruns_its_entry: "3a 02 18 80 0803" => Overrun, "Entry.Index", 3;
    rejects_a_snapshot_that_overruns: "4a 05 0a00" => Overrun, "Message.snapshot", 1;
    rejects_snapshot_data_that_overruns: "4a 02 0a 01 0803" => Overrun, "Snapshot.data", 3;
    rejects_snapshot_data_that_is_a_varint: "4a 02 08 00" => WireType(0), "Snapshot.data", 3;
    rejects_metadata_that_overruns: "4a 02 12 01" => Overrun, "Snapshot.metadata", 3;
    rejects_metadata_that_is_a_varint: "4a 02 10 00" => WireType(0), "Snapshot.metadata", 3;
    rejects_a_metadata_index_that_is_bytes:
        "4a 04 12 02 12 00" => WireType(2), "SnapshotMetadata.index", 5;
    rejects_a_metadata_term_cut_short:
        "4a 04 12 02 18 80" => Overrun, "SnapshotMetadata.term", 5;
    rejects_a_conf_state_that_is_a_varint:
        "4a 04 12 02 08 00" => WireType(0), "SnapshotMetadata.conf_state", 5;
    rejects_voters_that_are_fixed64:
        "4a 0d 12 0b 0a 09 09 0000000000000000" => WireType(1), "ConfState.voters", 7;
    rejects_packed_learners_cut_short:
        "4a 09 12 07 0a 05 12 03 01 80 80" => Overrun, "ConfState.learners", 9;
    rejects_packed_voters_that_overrun:
        "4a 06 12 04 0a 02 0a 01" => Overrun, "ConfState.voters", 7;
    rejects_an_auto_leave_that_is_bytes:
        "4a 06 12 04 0a 02 2a 00" => WireType(2), "ConfState.auto_leave", 7;
    rejects_a_malformed_response: "72 01 00" => Key, "Message", 2;
    rejects_a_malformed_entry_of_a_response: "72 03 3a 01 00" => Key, "Entry", 4;
    rejects_an_unknown_field_cut_short: "7a 01" => Overrun, "Message", 1;
    rejects_a_group_that_ends_unopened: "7c" => Group, "Message", 1;
    rejects_a_group_that_does_not_end: "7b" => Group, "Message", 1;
    rejects_a_group_that_ends_with_its_parent: "3a 01 2b 2c" => Group, "Entry", 3;
}

/// Returns `levels` messages, each nested as a response in the next.
fn nested(levels: u32) -> Vec<u8> {
    (0..levels).fold(Vec::new(), |body, _| field(14, &body))
}

#[test]
fn rejects_responses_nested_too_deep() {
    let good = framed(&nested(NESTING_MAX));
    assert!(decode(MessageStream, &CodecConfig::default(), &good).1.is_ok());
    let body = nested(NESTING_MAX + 1);
    let at = body.len() as u64;
    assert_message_rejected(&body, Nesting, "Message.responses", at);
}

#[test]
fn rejects_too_many_responses() {
    let max = RESPONSES_MAX;
    let good = framed(&field(14, &[]).repeat(max));
    assert!(decode(MessageStream, &CodecConfig::default(), &good).1.is_ok());
    let kind = limit(max as u64 + 1, max as u64);
    let body = field(14, &[]).repeat(max + 1);
    assert_message_rejected(&body, kind, "Message.responses", body.len() as u64);
    // The limit counts all depths together.
    let body = field(14, &field(14, &[]).repeat(max));
    assert_message_rejected(&body, kind, "Message.responses", body.len() as u64);
}

#[test]
fn rejects_too_many_conf_state_ids() {
    let max = CONF_STATE_IDS_MAX;
    let snapshot = |ids: &[u8]| field(9, &field(2, &field(1, ids)));
    for (number, name) in [
        (1, "ConfState.voters"),
        (2, "ConfState.learners"),
        (3, "ConfState.voters_outgoing"),
        (4, "ConfState.learners_next"),
    ] {
        let packed = |count| snapshot(&field(number, &vec![1; count]));
        let unpacked = |count: usize| snapshot(&[number << 3, 1].repeat(count));
        let config = CodecConfig::default();
        for good in [packed(max), unpacked(max)] {
            let (_, end) = decode_in_pieces(MessageStream, &config, &framed(&good), 1 << 20);
            assert!(end.is_ok());
        }
        for bad in [packed(max + 1), unpacked(max + 1)] {
            let (_, end) = decode_in_pieces(MessageStream, &config, &framed(&bad), 1 << 20);
            let at = MESSAGE_AT + bad.len() as u64 - 1;
            assert_eq!(parts(end), (limit(max as u64 + 1, max as u64), name, at));
        }
    }
}

#[test]
fn a_malformed_message_does_not_change_the_state() {
    let mut connection = Connection::new(MsgAppV2, &CodecConfig::default());
    connection.receive(&state_1_5()).unwrap();
    connection.receive(&msg_app(&wire("0803 3009 2009 00"))).unwrap_err();
    let Decoder::MsgAppV2(decoder) = &connection.decoder else {
        unreachable!("created above");
    };
    assert_eq!(decoder.state(), msgappv2::State { term: 1, index: 5 });
    assert_eq!(decoder.offset(), state_1_5().len() as u64);
}
