//! Tests `inspect` on the output of `craft`, and on files as users save them.

use super::*;
use crate::craft::{self, craft};
use serde_json::{Value, json};

const APPENDS: &[u8] = include_bytes!("../../../testdata/captures/leader-msgapp.bin");
const MESSAGES: &[u8] = include_bytes!("../../../testdata/captures/leader-message.bin");

/// Returns the printed frames, and the error if there is one.
fn inspected(source: impl Read, options: &Options) -> (Vec<Value>, Option<String>) {
    let mut out = Vec::new();
    let printer = Printer::new(&mut out, Format::Json, 0, false);
    let result = Inspector::new(None, None, options, printer).inspect(source, Error::Write);
    let frames = serde_json::Deserializer::from_slice(&out).into_iter().map(Result::unwrap);
    (frames.collect(), result.err().map(|error| error.to_string()))
}

/// Returns the stream and the notes.
fn crafted(text: &[u8], options: &craft::Options) -> (Vec<u8>, Vec<String>) {
    let (mut stream, mut notes) = (Vec::new(), Vec::new());
    craft(text, &mut stream, options, |line, note| notes.push(format!("{line}: {note}"))).unwrap();
    (stream, notes)
}

fn lines(values: &[Value]) -> Vec<u8> {
    values.iter().flat_map(|value| format!("{value}\n").into_bytes()).collect()
}

fn append(from: u64, to: u64) -> Value {
    json!({"type": "MsgApp", "from": from, "to": to, "term": 3, "logTerm": 3, "index": 7})
}

fn with(mut message: Value, key: &str, value: Value) -> Value {
    message[key] = value;
    message
}

struct Bytewise<'a>(&'a [u8]);

impl Read for Bytewise<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        (&mut self.0).take(1).read(buffer)
    }
}

#[test]
fn craft_and_inspect_keep_every_field_with_their_defaults() {
    let mut messages = vec![
        json!({"type": "MsgApp", "from": 1, "to": 2}),
        json!({"type": "MsgVote", "from": 1, "to": 2}),
        append(1, 2),
        append(1, 2),
        json!({"type": "MsgHeartbeat", "term": 4, "commit": 5, "context": "61"}),
        json!({"type": "MsgHeartbeat"}),
        append(1, 2),
        append(2, 1),
        append(2, 1),
        append(0, 0),
        append(0, 0),
    ];
    for (key, value) in [
        ("type", json!("MsgAppResp")),
        ("from", json!("0x8211f1d0f64f3269")),
        ("context", json!("")),
        ("reject", json!(true)),
        ("rejectHint", json!(9)),
        ("vote", json!(3)),
        ("responses", json!([{"term": 1}])),
        ("snapshot", json!({"data": "ff"})),
        ("entries", json!([{"term": 9, "index": 1, "data": ""}])),
    ] {
        messages.extend([append(1, 2), with(append(1, 2), key, value), append(1, 2)]);
    }
    let read =
        |value: &Value| crate::json::Line::read(value.to_string().as_bytes()).unwrap().message;
    for stream in [Stream::MsgAppV2, Stream::Message] {
        let (bytes, notes) =
            crafted(&lines(&messages), &craft::Options { stream, ..Default::default() });
        let (frames, error) = inspected(&bytes[..], &Options::default());
        assert_eq!((notes, error, frames.len()), (vec![], None, messages.len()));
        for (frame, message) in frames.iter().zip(&messages) {
            assert_eq!(read(frame), read(message), "{frame}");
        }
        assert_eq!(frames[3]["kind"] == "AppEntries", stream == Stream::MsgAppV2);
    }
}

#[test]
fn craft_writes_whole_messages_at_index_0_and_once_the_ids_have_changed() {
    let strict = Options { strict: true, ..Options::default() };
    let mixed = [append(1, 2), append(1, 3), append(1, 3)];
    for messages in [&mixed[..], &[json!({"type": "MsgApp"})]] {
        let (bytes, _) = crafted(&lines(messages), &craft::Options::default());
        let (frames, error) = inspected(&bytes[..], &strict);
        assert_eq!((frames.len(), error), (messages.len(), None));
        assert!(frames.iter().all(|frame| frame["kind"] == "MsgApp"), "{frames:?}");
    }
}

#[test]
fn craft_asks_for_the_stream_of_its_lines() {
    let text = lines(&inspected(MESSAGES, &Options::default()).0);
    let options = craft::Options { keep_kind: true, ..craft::Options::default() };
    let error = craft(&text[..], io::sink(), &options, |_, _| ()).unwrap_err();
    assert!(error.to_string().ends_with("add --stream message"), "{error}");
}

#[test]
fn strict_mode_reads_the_fields_of_raft_rs_or_names_the_option() {
    let strict = Options { strict: true, ..Options::default() };
    let raft_rs = Options { raft_rs: true, strict: true, ..Options::default() };
    let vote_with_commit_term = b"\0\0\0\0\0\0\0\x04\x08\x05\x78\x02";
    let entry_with_context = b"\0\0\0\0\0\0\0\x07\x08\x02\x3a\x03\x32\x01a";
    for bytes in [&vote_with_commit_term[..], entry_with_context] {
        let (frames, error) = inspected(bytes, &raft_rs);
        assert_eq!((frames.len(), error), (1, None));
    }
    assert!(inspected(&entry_with_context[..], &strict).1.unwrap().ends_with("add --raft-rs"));
}

#[test]
fn craft_names_the_ids_that_the_bytes_of_etcd_lose() {
    let options = craft::Options { dialect: Some(Dialect::V3_6), ..Default::default() };
    let (bytes, notes) = crafted(&lines(&[append(1, 2), append(1, 2), append(3, 2)]), &options);
    assert_eq!(inspected(&bytes[..], &Options::default()).0[2]["kind"], "AppEntries");
    assert_eq!(notes.len(), 1, "{notes:?}");
    assert!(notes[0].starts_with("3: the frame does not carry from; without --dialect"));
}

#[test]
fn craft_reads_the_lines_of_the_last_release() {
    let whole = append(0x8211_f1d0_f64f_3269, 2);
    let old = [&whole, &json!({"kind": "AppEntries", "message": append(0, 0)})].map(Value::clone);
    let new = with(whole, "from", json!("0x8211f1d0f64f3269"));
    let options = craft::Options::default();
    assert_eq!(crafted(&lines(&old), &options), crafted(&lines(&[new.clone(), new]), &options));
}

#[test]
fn craft_reads_files_as_editors_save_them() {
    let (first, second) = (append(1, 2), with(append(1, 2), "commit", json!(7)));
    let options = craft::Options::default();
    let expected = crafted(format!("{first}\n{second}\n").as_bytes(), &options);
    let text = format!("\u{feff}\r\n{first}\r\n \t\r\n{second}");
    let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
    for file in [text.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        assert_eq!(crafted(&file, &options), expected);
        let mut stream = Vec::new();
        craft(Bytewise(&file), &mut stream, &options, |_, _| ()).unwrap();
        assert_eq!(stream, expected.0);
    }
    for empty in [&b"\xef\xbb\xbf"[..], b"\xff\xfe"] {
        assert!(crafted(empty, &options).0.is_empty());
    }
}

#[test]
fn craft_says_how_to_get_json_lines() {
    for file in [&b"{\n  \"term\": 1\n}\n"[..], b"[{}]", b"[\n{}\n]", b"{},\n", b"{\0}\0", APPENDS]
    {
        let error = craft(file, io::sink(), &craft::Options::default(), |_, _| ()).unwrap_err();
        assert!(error.to_string().contains("one whole object, in UTF-8. `jq -c .`"), "{error}");
    }
}

/// Passes all numbers through doubles, as jq does.
fn round(value: &mut Value) {
    match value {
        Value::Number(number) => *value = format!("{}", number.as_f64().unwrap()).parse().unwrap(),
        Value::Array(items) => items.iter_mut().for_each(round),
        Value::Object(keys) => keys.values_mut().for_each(round),
        _ => {}
    }
}

#[test]
fn all_integers_survive_a_parser_that_rounds() {
    let large = (1_u64 << 53) + 1;
    let ids = json!([large]);
    let members =
        json!({"voters": ids, "learners": ids, "voters_outgoing": ids, "learners_next": ids});
    let mut message = json!({"entries": [{"term": large, "index": large}],
        "snapshot": {"metadata": {"conf_state": members, "term": large, "index": large}}});
    for key in ["to", "from", "term", "logTerm", "index", "commit", "rejectHint", "vote"] {
        message[key] = large.into();
    }
    let message = with(message.clone(), "responses", json!([message]));
    let (bytes, _) = crafted(&lines(&[message]), &craft::Options::default());
    let (frames, _) = inspected(&bytes[..], &Options::default());
    let mut rounded = frames.clone();
    rounded.iter_mut().for_each(round);
    assert_eq!(rounded, frames);
    assert_eq!(crafted(&lines(&rounded), &craft::Options::default()).0, bytes);
}

#[test]
fn recognizes_the_stream_however_it_arrives() {
    let (frames, error) = inspected(MESSAGES, &Options::default());
    let told = Options { stream: Some(Stream::Message), ..Options::default() };
    assert_eq!((frames.len(), &frames[1]["kind"]), (32, &json!("message")));
    assert_eq!(inspected(MESSAGES, &told), (frames.clone(), error.clone()));
    assert_eq!(inspected(Bytewise(MESSAGES), &Options::default()), (frames, error));
    let (append, _) = crafted(&lines(&[append(1, 2)]), &craft::Options::default());
    for heartbeats in 0..12 {
        let bytes = vec![0; heartbeats];
        assert_eq!(inspected(&bytes[..], &Options::default()).0.len(), heartbeats);
        let (frames, error) =
            inspected(Bytewise(&[&bytes[..], &append].concat()), &Options::default());
        assert_eq!((frames.len(), error), (heartbeats + 1, None));
    }
    assert!(inspected(APPENDS, &told).1.unwrap().ends_with("try --stream msgappv2"));
    let told = Options { stream: Some(Stream::MsgAppV2), ..told };
    assert!(inspected(MESSAGES, &told).1.unwrap().ends_with("try --stream message"));
}

const REQUEST: &str = "GET /raft/stream/msgapp/a59a4660b6fb20ea HTTP/1.1\r\nHost: a\r\n\
    X-Raft-To: 47794fbc74f9f9b4\r\n\r\n";

#[test]
fn reads_both_directions_as_wireshark_saves_them() {
    let (frames, _) = inspected(REQUEST.as_bytes().chain(APPENDS), &Options::default());
    assert_eq!(frames.len(), 1794);
    let last = frames.iter().rfind(|frame| frame["kind"] == "AppEntries").unwrap();
    assert_eq!(last["message"]["from"], "0x47794fbc74f9f9b4");
    assert_eq!(last["message"]["to"], "0xa59a4660b6fb20ea");
}

#[test]
fn names_other_files_and_the_way_to_a_stream() {
    let dots = |byte: &u8| if matches!(byte, b' '..=b'~' | b'\r' | b'\n') { *byte } else { b'.' };
    let ascii: Vec<u8> = REQUEST.as_bytes().iter().chain(APPENDS).map(dots).collect();
    let database = [&[0; 8][..], &[4, 0, 0, 0, 0, 0, 0, 0], b"\xed\xda\x0c\xed"].concat();
    let tar = [&b"a.bin"[..], &[0; 252], b"ustar"].concat();
    for (file, said) in [
        (&b"\xd4\xc3\xb2\xa1\x02\0\x04\0"[..], "Follow > TCP Stream"),
        (b"\xa1\xb2\x3c\x4d\0\x02\0\x04", "(pcap or pcapng)"),
        (b"\x0a\x0d\x0d\x0a\x1c\0\0\0", "(pcap or pcapng)"),
        (b"\x1f\x8b\x08\0", "gzip -dc"),
        (b"\x28\xb5\x2f\xfd\0", "zstd -dc"),
        (b"\xfd7zXZ\0", "xz -dc"),
        (b"PK\x03\x04\0", "an archive"),
        (&tar, "an archive"),
        (b"\x16\x03\x01\x02\0", "TLS"),
        (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0", "the peer port"),
        (b"\x04\0\0\0\0\0\0\x84\x08\x04\x10\0", "--wal"),
        (&database, "database"),
        (b"\xa0\x01\0", "`Codec`, which `inspect` does not read"),
        (b"\xa1\x01\0", "`Codec`, which `inspect` does not read"),
        (b"\xff\xfe\x02\0", "UTF-16"),
        (&ascii, "with dots"),
        (b"020000000000000029\n", "a hex dump"),
        (b"020000000000000029\r\n", "a hex dump"),
        (b"00000000: 0200 0000  ....\n", "a hex dump"),
        (b"    00000000  48 54 54 50   HTTP\r\n", "a hex dump"),
        (b"0x02, 0x00", "a hex dump"),
        (b"\xef\xbb\xbf{\"type\":\"MsgApp\"}\n", "raftwire craft"),
        (b"AgAAAAAAAAApCAMQ\n", "base64 -d"),
        (b"POST /raft HTTP/1.1\r\n\r\n", "GET /raft/stream/msgapp/"),
        (b"HTTP/1.1 200 OK\r\n\r\n{\"etcdserver\":\"3.6.14\"}", "before the connection opens"),
        (b"\x7fELF\x02\x01\x01\0", "before the connection opens"),
        (b"a\x01\x02\0", "before the connection opens"),
    ] {
        let (frames, error) = inspected(file, &Options::default());
        let error = error.unwrap();
        assert!(frames.is_empty() && error.contains(said) && error.contains(EXPECTED), "{error}");
    }
    assert!(inspected(Bytewise(b"\x1f\x8b"), &Options::default()).1.unwrap().contains("gzip"));
    assert_eq!(inspected(&b"0\r\n\r\n"[..], &Options::default()), (vec![], None));
}

/// Returns how many frames a compressed stream has, if it is read in two pieces.
fn frames(sections: &[u8], cut: usize) -> Result<usize, String> {
    let head = "HTTP/1.1 200 OK\r\nX-Raftwire-Compression: zstd\r\nTransfer-Encoding: chunked";
    let start = format!("{head}\r\n\r\n{:x}\r\n", sections.len());
    let file = [start.as_bytes(), sections, b"\r\n0\r\n\r\n"].concat();
    let (first, second) = file.split_at(start.len() + cut);
    let mut out = Vec::new();
    let printer = Printer::new(&mut out, Format::Json, 0, false);
    Inspector::new(None, None, &Options::default(), printer)
        .inspect(first.chain(second), Error::Write)
        .map_err(|error| error.to_string())?;
    Ok(String::from_utf8(out).unwrap().lines().count())
}

#[test]
fn reads_a_compressed_stream() {
    // The example of `docs/wire.md`.
    let sections = b"\0\0\0\0\x01\0\x01\0\0\0\x0a\x28\xb5\x2f\xfd\0\x40\x1a\0\0\0";
    (0..=sections.len()).for_each(|cut| assert_eq!(frames(sections, cut), Ok(4)));
    assert!(frames(&sections[..12], 0).unwrap_err().contains("ends within a section"));
    assert!(frames(b"\x07\0\0\0\x01", 0).unwrap_err().contains("unknown kind"));
}
