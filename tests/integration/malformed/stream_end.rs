//! Streams that end at each boundary between two fields, and inside each field.

use super::*;

#[test]
fn accepts_an_empty_stream() {
    for stream in [MsgAppV2, MessageStream] {
        for mode in MODES {
            let (frames, end) = decode(stream, &in_mode(mode), &[]);
            assert_eq!((frames.len(), end), (0, Ok(Deviations::default())));
        }
    }
}

#[test]
fn accepts_an_end_between_frames() {
    let frames = [vec![0], app_entries(&[FIRST_ENTRY], 1), state_1_5(), vec![0]].concat();
    let (frames, end) = decode(MsgAppV2, &CodecConfig::default(), &frames);
    assert_eq!((frames.len(), end), (4, Ok(Deviations::default())));
    let (frames, end) = decode(MessageStream, &CodecConfig::default(), &framed(&[8, 8]).repeat(2));
    assert_eq!((frames.len(), end), (2, Ok(Deviations::default())));
}

#[test]
fn end_behind_the_kind_of_app_entries() {
    assert_ends_between_fields(MsgAppV2, &[1], "frame");
}

#[test]
fn end_inside_the_count() {
    for len in 2..9 {
        assert_ends_inside_field(MsgAppV2, &app_entries(&[FIRST_ENTRY], 0)[..len], "frame");
    }
}

#[test]
fn end_behind_the_count() {
    let bytes = app_entries(&[FIRST_ENTRY], 0);
    assert_ends_between_fields(MsgAppV2, &bytes[..9], "AppEntries.entries");
}

#[test]
fn end_inside_an_entry_length() {
    for len in 10..17 {
        let bytes = &app_entries(&[FIRST_ENTRY], 0)[..len];
        assert_ends_inside_field(MsgAppV2, bytes, "AppEntries.entries");
    }
}

#[test]
fn end_behind_an_entry_length() {
    let bytes = app_entries(&[FIRST_ENTRY], 0);
    assert_ends_between_fields(MsgAppV2, &bytes[..17], "AppEntries.entries");
}

#[test]
fn end_inside_an_entry() {
    let bytes = app_entries(&[FIRST_ENTRY], 0);
    assert_ends_inside_field(MsgAppV2, &bytes[..18], "AppEntries.entries");
}

#[test]
fn end_between_entries() {
    let bytes = app_entries(&[FIRST_ENTRY, &[0x18, 2]], 0);
    assert_ends_between_fields(MsgAppV2, &bytes[..19], "AppEntries.entries");
    assert_ends_inside_field(MsgAppV2, &bytes[..20], "AppEntries.entries");
    assert_ends_between_fields(MsgAppV2, &bytes[..27], "AppEntries.entries");
    assert_ends_inside_field(MsgAppV2, &bytes[..28], "AppEntries.entries");
}

#[test]
fn end_before_the_commit_index() {
    let bytes = app_entries(&[FIRST_ENTRY], 0);
    assert_ends_between_fields(MsgAppV2, &bytes[..19], "AppEntries.commit");
    assert_ends_between_fields(MsgAppV2, &app_entries(&[], 0)[..9], "AppEntries.commit");
}

#[test]
fn end_inside_the_commit_index() {
    for len in 20..27 {
        let bytes = &app_entries(&[FIRST_ENTRY], 0)[..len];
        assert_ends_inside_field(MsgAppV2, bytes, "AppEntries.commit");
    }
}

#[test]
fn end_behind_the_kind_of_msg_app() {
    assert_ends_between_fields(MsgAppV2, &[2], "frame");
}

#[test]
fn end_inside_the_length_of_msg_app() {
    for len in 2..9 {
        assert_ends_inside_field(MsgAppV2, &state_1_5()[..len], "frame");
    }
}

#[test]
fn end_behind_the_length_of_msg_app() {
    assert_ends_between_fields(MsgAppV2, &state_1_5()[..9], "frame");
}

#[test]
fn end_inside_msg_app() {
    let bytes = state_1_5();
    for len in 10..bytes.len() {
        assert_ends_inside_field(MsgAppV2, &bytes[..len], "frame");
    }
}

#[test]
fn end_inside_the_length_of_a_message() {
    for len in 1..8 {
        let bytes = &framed(&[8, 3])[..len];
        assert_ends_inside_field(MessageStream, bytes, "message.length");
    }
}

#[test]
fn end_behind_the_length_of_a_message() {
    assert_ends_between_fields(MessageStream, &framed(&[8, 3])[..8], "message");
}

#[test]
fn end_inside_a_message() {
    assert_ends_inside_field(MessageStream, &framed(&[8, 3])[..9], "message");
}

#[test]
fn end_is_counted_from_the_start_of_the_stream() {
    let bytes = [vec![0], state_1_5(), vec![0, 1]].concat();
    assert_ends_between_fields(MsgAppV2, &bytes, "frame");
    let bytes = [framed(&[8, 3]), vec![0; 3]].concat();
    assert_ends_inside_field(MessageStream, &bytes, "message.length");
}
