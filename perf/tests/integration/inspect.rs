//! Tests `raftwire inspect` on streams that etcd wrote: whole, truncated, malformed, and with HTTP framing.

use crate::support::{
    assert_exit, clean, clean_text, command, frames, inspect, run, session_named, sessions, spawn,
    stderr, stdout,
};
use raftwire_launcher::usage::memory_bytes;
use std::io::{self, Write};

#[test]
fn prints_the_messages_of_every_dialect() {
    for session in sessions() {
        let name = format!("{} {}", session.dialect, session.name);
        let printed = clean(&inspect(session.options(), &session.bytes()));
        assert_eq!(printed.len(), session.frames.len(), "{name}");
        let mut offset = 0;
        for (printed, frame) in printed.iter().zip(&session.frames) {
            assert_eq!(printed["message"], frame.decoded, "{name}");
            assert_eq!(printed["kind"], frame.kind);
            assert_eq!(printed["offset"], offset);
            assert_eq!(printed["len"], frame.bytes.len());
            offset += frame.bytes.len();
        }
    }
}

#[test]
fn marks_no_frames_of_the_given_dialect() {
    for session in sessions() {
        let options = session.options().into_iter().chain(["--dialect", session.dialect]);
        for frame in clean(&inspect(options, &session.bytes())) {
            assert_eq!(frame.get("exact"), None, "{} {} {frame}", session.dialect, session.name);
        }
    }
}

#[test]
fn marks_frames_that_another_dialect_encodes_differently() {
    let session = session_named("v2-msgapp-then-appentries-1-3-0");
    let options = session.options().into_iter().chain(["--dialect", "3.6"]);
    for frame in clean(&inspect(options, &session.bytes())) {
        let differs = frame["kind"] == "MsgApp";
        assert_eq!(frame.get("exact"), differs.then_some(&false.into()), "{frame}");
    }
}

#[test]
fn marks_a_whole_message_that_etcd_would_compress() {
    let session = session_named("v2-msgapp-then-appentries-1-3-0");
    let first = &session.frames[0].bytes;
    // The first message ends with entry 11. The second one continues there, so etcd would send an AppEntries
    // frame.
    let mut message = session.frames[0].value["message"].clone();
    message["index"] = 11.into();
    message["entries"] = serde_json::json!([]);
    let line = serde_json::json!({"kind": "MsgApp", "message": message}).to_string();
    let again = run(["craft", "--keep-kind"], line.as_bytes()).stdout;
    let printed = clean(&inspect(["--dialect", "3.4"], &[first.clone(), again].concat()));
    assert_eq!(printed[0].get("exact"), None);
    assert_eq!((&printed[1]["kind"], &printed[1]["exact"]), (&"MsgApp".into(), &false.into()));
}

#[test]
fn prints_the_keys_in_the_documented_order() {
    let session = session_named("v2-msgapp-then-appentries-1-3-0");
    let line = stdout(&inspect(session.options(), &session.frames[0].bytes));
    let expected = concat!(
        r#"{"offset":0,"len":50,"kind":"MsgApp","message":{"type":"MsgApp","to":2,"from":1,"#,
        r#""term":2,"logTerm":2,"index":10,"entries":[{"type":"EntryNormal","term":2,"#,
        r#""index":11,"data":"61"}],"commit":9,"snapshot":{"data":null,"metadata":"#,
        r#"{"conf_state":{"voters":[],"learners":[],"voters_outgoing":[],"learners_next":[],"#,
        r#""auto_leave":false},"index":0,"term":0}},"reject":false,"rejectHint":0,"#,
        r#""context":null},"state":{"term":2,"index":11}}"#,
        "\n"
    );
    assert_eq!(line, expected);
}

#[test]
fn takes_member_ids_from_the_command_line() {
    let bytes = session_named("v2-zero-state-appentries").bytes();
    let options = ["--local", "0xff", "--remote", "18446744073709551615"];
    let first = &clean(&inspect(options, &bytes))[0]["message"];
    assert_eq!((&first["to"], &first["from"]), (&255.into(), &"0xffffffffffffffff".into()));
    let first = &clean(&inspect([], &bytes))[0]["message"];
    assert_eq!((&first["to"], &first["from"]), (&0.into(), &0.into()));
}

#[test]
fn prints_the_complete_frames_of_a_truncated_stream() {
    let session = session_named("v2-msgapp-then-appentries-1-3-0");
    let bytes = session.bytes();
    let mut ends = vec![0];
    for frame in &session.frames {
        ends.push(ends.last().unwrap() + frame.bytes.len());
    }
    for cut in 0..bytes.len() {
        let output = inspect(session.options(), &bytes[..cut]);
        let whole = ends[1..].iter().filter(|end| **end <= cut).count();
        assert_eq!(frames(&output).len(), whole, "{cut}");
        if ends.contains(&cut) {
            clean(&output);
        } else {
            assert_exit(&output, 1, "stream ended inside a frame");
            assert!(stderr(&output).contains("at byte "), "{}", stderr(&output));
        }
    }
}

#[test]
fn prints_the_frames_before_a_malformed_frame() {
    let session = session_named("v2-msgapp-then-appentries-1-3-0");
    let mut bytes = session.bytes();
    let good = bytes.len();
    bytes.extend_from_slice(&[9; 40]);
    let output = inspect(session.options(), &bytes);
    assert_exit(&output, 1, &format!("at byte {good}"));
    assert_eq!(frames(&output).len(), session.frames.len());
    assert_eq!(stderr(&output).lines().count(), 1);
}

/// raft-rs writes the priority of a vote request twice: with the field number of etcd's `responses`, and with a
/// number that etcd does not use.
#[test]
fn reads_the_streams_of_raft_rs_nodes() {
    let message = [0x08, 5, 0x10, 2, 0x18, 1, 0x20, 7, 0x70, 3, 0x80, 0x01, 3];
    let bytes = [&(message.len() as u64).to_be_bytes()[..], &message].concat();
    let printed = clean(&inspect(["--stream", "message", "--raft-rs"], &bytes));
    assert_eq!(printed[0]["message"]["term"], 7);
    assert_exit(&inspect(["--stream", "message"], &bytes), 1, "add --raft-rs");
}

#[test]
fn reports_deviations_or_refuses_them_when_strict() {
    for name in ["v2-non-msgapp-type-quirk", "v2-noncontiguous-entry-index-quirk"] {
        let session = session_named(name);
        let printed = clean(&inspect(session.options(), &session.bytes()));
        assert!(printed.iter().any(|frame| frame.get("deviations").is_some()), "{name}");
        let options = session.options().into_iter().chain(["--strict"]);
        let output = inspect(options, &session.bytes());
        assert_eq!(output.status.code(), Some(1), "{name}");
    }
}

/// `bytes` in chunks of `size`, with an extension and a trailer here and there.
fn chunked(bytes: &[u8], size: usize) -> Vec<u8> {
    let mut framed = Vec::new();
    for (number, chunk) in bytes.chunks(size).enumerate() {
        let extension = if number % 3 == 1 { ";n=v" } else { "" };
        write!(framed, "{:x}{extension}\r\n", chunk.len()).unwrap();
        framed.extend_from_slice(chunk);
        framed.extend_from_slice(b"\r\n");
    }
    framed.extend_from_slice(b"0\r\nX-Trailer: yes\r\n\r\n");
    framed
}

#[test]
fn removes_the_framing_of_chunks_of_any_size() {
    let session = session_named("v2-msgapp-then-appentries-1-3-0");
    let bytes = session.bytes();
    let plain = clean(&inspect(session.options(), &bytes));
    for size in 1..=bytes.len() {
        let framed = chunked(&bytes, size);
        let printed = clean(&inspect(session.options(), &framed));
        assert_eq!(printed.len(), plain.len());
        for (mut printed, plain) in printed.into_iter().zip(&plain) {
            let at = printed.as_object_mut().unwrap().remove("file_offset").unwrap();
            let kind = framed[usize::try_from(at.as_u64().unwrap()).unwrap()];
            let offset = usize::try_from(plain["offset"].as_u64().unwrap()).unwrap();
            assert_eq!((kind, &printed), (bytes[offset], plain), "{size}");
        }
    }
}

#[test]
fn skips_a_response_head() {
    let session = session_named("msg-heartbeat");
    let bytes = session.bytes();
    let head = "HTTP/1.1 200 OK\r\nX-Etcd-Cluster-Id: cdf818194e3a8c32\r\n\
        X-Server-Version: 3.4.23\r\nDate: Sat, 21 Nov 2026 02:36:36 GMT\r\n";
    let http = |framing: &str, body: &[u8]| [head.as_bytes(), framing.as_bytes(), body].concat();
    for file in [
        http("Transfer-Encoding: chunked\r\n\r\n", &chunked(&bytes, 7)),
        http(&format!("Content-Length: {}\r\n\r\n", bytes.len()), &bytes),
        http("\r\n", &bytes),
    ] {
        let printed = clean(&inspect(session.options(), &file));
        assert_eq!(printed.len(), session.frames.len());
        for (printed, frame) in printed.iter().zip(&session.frames) {
            assert_eq!(printed["message"], frame.decoded);
        }
    }
}

#[test]
fn reports_the_position_of_invalid_http_framing() {
    let session = session_named("v2-link-heartbeat-only");
    for (file, count, said) in [
        ("2\r\n\0\0\r\n", 2, "at byte 7 of the file"),
        ("1\r\n\0\r\nx", 1, "at byte 6 of the file"),
        (
            "1\r\n\0\r\n0\r\n\r\nHTTP/1.1 200 OK\r\n",
            1,
            "after the end of the HTTP body at byte 11 ",
        ),
        ("HTTP/1.1 410 Gone\r\n\r\n", 0, "410"),
        ("HTTP/1.1 200 OK\r\nServer: etc", 0, "ended inside"),
        ("GET /raft/stream/msgapp/1 HTTP/1.1\r\n\r\n", 0, "name the file with its response"),
    ] {
        let output = inspect(session.options(), file.as_bytes());
        assert_exit(&output, 1, said);
        assert_eq!(frames(&output).len(), count, "{said}");
    }
}

#[test]
fn prints_a_table_line_for_each_frame() {
    let session = session_named("v2-msgapp-then-appentries-1-3-0");
    let args = ["inspect", "-"].into_iter().chain(session.options());
    let text = clean_text(&run(args, &session.bytes()));
    assert_eq!(text.lines().count(), session.frames.len());
    for (line, frame) in text.lines().zip(&session.frames) {
        assert!(line.contains(&frame.kind), "{line}");
    }
}

#[test]
fn reads_a_file() {
    let session = session_named("msg-heartbeat");
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("stream.bin");
    std::fs::write(&path, session.bytes()).unwrap();
    let options = session.options().into_iter().chain([path.to_str().unwrap()]);
    assert_eq!(clean(&inspect(options, b"")).len(), session.frames.len());
}

#[test]
fn distinguishes_usage_and_io_errors_from_malformed_streams() {
    for options in [
        &["--stream", "msgapp"][..],
        &["--dialect", "3.3"],
        &["--local", "ff"],
        &["--format", "xml"],
        &["/no/such/file"],
        &["/"],
        &["one", "two"],
    ] {
        let output = inspect(options.iter().copied(), b"");
        assert_eq!(output.status.code(), Some(2), "{options:?}");
        assert!(output.stdout.is_empty() && !output.stderr.is_empty());
    }
}

#[test]
fn ends_without_an_error_when_its_output_is_closed() {
    let mut child = spawn(command().args(["inspect", "--format", "json"]));
    drop(child.stdout.take());
    // The input never ends, so the command must stop because of its output.
    let mut stdin = child.stdin.take().unwrap();
    while stdin.write_all(&[0; 4096]).is_ok() {}
    clean_text(&child.wait_with_output().unwrap());
}

/// `inspect` needs only the memory of the largest frame, however long the stream is.
#[test]
#[cfg(target_os = "linux")]
fn memory_does_not_grow_with_the_stream() {
    const STREAM_BYTES: usize = 64 << 20;
    // A debug build of the command alone takes 4 MiB, besides the pages of its own file.
    const PEAK_KIB_MAX: u64 = 16 << 10;
    let data = "61".repeat(1000);
    let line = serde_json::json!({"type": "MsgApp", "term": 1, "entries": [{"data": data}]});
    let first = run(["craft"], line.to_string().as_bytes()).stdout;
    let mut child = spawn(command().args(["inspect", "--dialect", "3.4", "--format", "json"]));
    let mut stdout = child.stdout.take().unwrap();
    let reader = std::thread::spawn(move || io::copy(&mut stdout, &mut io::sink()).unwrap());
    let mut stdin = child.stdin.take().unwrap();
    let piece = first.repeat((1 << 16) / first.len());
    for _ in 0..STREAM_BYTES / piece.len() {
        stdin.write_all(&piece).unwrap();
    }
    // Standard input is still open, so the command waits. It has read everything but the content of the pipe.
    let [peak, files] = ["VmHWM", "RssFile"].map(|field| memory_bytes(child.id(), field).unwrap());
    drop(stdin);
    assert!(child.wait().unwrap().success());
    reader.join().unwrap();
    let peak_kib = peak.saturating_sub(files) >> 10;
    assert!(peak_kib < PEAK_KIB_MAX, "{peak_kib} KiB");
}
