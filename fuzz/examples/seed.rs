//! Writes the seeds of the corpora from etcd's golden vectors and HTTP transcripts, and a log.
//!
//! The seeds are the same each time. `seed kept` writes only the seeds that must stay although they
//! cover no code of their own. `fuzz/seed.sh` also minimizes the corpora with libFuzzer.

use bytes::Buf;
use raftwire::buf::WriteQueue;
use raftwire::codec::{CodecConfig, groups};
use raftwire::raftpb::{
    ConfState, Dialect, Entry, HardState, Message, MessageType, RaftMessage, Snapshot,
    SnapshotMetadata, Wire,
};
use raftwire::{GroupId, MemberId};
use raftwire_bolt::{Batch, Database, Options};
use raftwire_storage::snap;
use raftwire_storage::wal::{Metadata, PrepareSpares, SnapshotRecord, Wal, WalOptions};
use raftwire_testkit::fuzzing::database_input;
use raftwire_testkit::{Disk, FaultDisk};
use serde_json::Value;
use std::collections::BTreeSet;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

struct Seeds {
    corpus: PathBuf,
}

impl Seeds {
    fn write(&self, target: &str, name: &str, bytes: &[u8]) -> Result<()> {
        let directory = self.corpus.join(target);
        fs::create_dir_all(&directory)?;
        let name = name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '.', "_");
        Ok(fs::write(directory.join(format!("seed-{name}")), bytes)?)
    }

    /// Adds a stream behind the header of the stream targets.
    fn stream(
        &self,
        stream: &str,
        name: &str,
        dialect: u8,
        ids: [u8; 2],
        bytes: &[u8],
    ) -> Result<()> {
        let mut header = vec![0; raftwire::fuzzing::stream_header_bytes()];
        header[0] = dialect;
        header[3..5].copy_from_slice(&ids);
        // The sizes of the pieces.
        header[5] = bytes.len() as u8;
        let target = format!("{stream}_decode");
        self.write(&target, name, &[&header, bytes].concat())?;
        // The target `framed` tests both streams. The first bit selects one.
        if stream == "message" {
            header[0] += 129;
        }
        self.write("framed", name, &[&header, bytes].concat())
    }

    /// Adds a seed for an HTTP target: two option bytes, followed by `bytes`.
    fn http(&self, target: &str, name: &str, choice: u8, bytes: impl AsRef<[u8]>) -> Result<()> {
        let bytes = bytes.as_ref();
        let choices = [choice, bytes.len() as u8];
        self.write(target, name, &[&choices, bytes].concat())
    }
}

fn hex(value: &Value) -> Result<Vec<u8>> {
    let text = value.as_str().ok_or("no hex")?;
    let byte = |at| Ok(u8::from_str_radix(text.get(at..at + 2).ok_or("half a byte")?, 16)?);
    (0..text.len()).step_by(2).map(byte).collect()
}

fn list(value: &Value) -> Result<&[Value]> {
    Ok(value.as_array().ok_or("no list")?)
}

fn parse(path: &Path) -> Result<Value> {
    Ok(serde_json::from_str(&fs::read_to_string(path)?)?)
}

/// Prefixes a body with its length, as in a stream.
fn framed(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u64).to_be_bytes(), body].concat()
}

/// Returns an HTTP body with chunks of `size` bytes. `extension` follows the size of each chunk.
fn chunked(bytes: &[u8], size: usize, extension: &str) -> Vec<u8> {
    let chunks = bytes.chunks(size).flat_map(|chunk| {
        [format!("{:x}{extension}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat()
    });
    chunks.chain(*b"0\r\n\r\n").collect()
}

/// Returns the encoded entries of an AppEntries frame.
fn entries(frame: &[u8]) -> Vec<&[u8]> {
    let number =
        |at: usize| frame[at..at + 8].iter().fold(0, |n, byte| n << 8 | usize::from(*byte));
    let mut at = 9;
    let next = |_| {
        let start = at + 8;
        at = start + number(at);
        &frame[start..at]
    };
    (0..number(1)).map(next).collect()
}

fn sessions(seeds: &Seeds, vectors: &Path) -> Result<()> {
    let files = ["golden-vectors.json", "golden-vectors-3.6.json", "golden-vectors-3.7.json"];
    for (dialect, file) in (0..).zip(files) {
        for session in list(&parse(&vectors.join(file))?)? {
            let text = |key: &str| session[key].as_str().ok_or("no text");
            let name = format!("{}-{dialect}", text("name")?);
            let ids =
                ["local", "remote"].map(|key| session[key].as_u64().unwrap_or_default() as u8);
            let (mut bytes, mut lines) = (Vec::new(), String::new());
            for (position, frame) in list(&session["frames"])?.iter().enumerate() {
                let frame_bytes = hex(&frame["hex"])?;
                let name = format!("{name}-{position}");
                match frame["kind"].as_str() {
                    Some("MsgApp") => seeds.write("raftpb_message", &name, &frame_bytes[9..])?,
                    Some("message") => seeds.write("raftpb_message", &name, &frame_bytes[8..])?,
                    Some("AppEntries") => {
                        for (entry, body) in entries(&frame_bytes).iter().enumerate() {
                            seeds.write("raftpb_entry", &format!("{name}-{entry}"), body)?;
                        }
                    }
                    _ => {}
                }
                bytes.extend(frame_bytes);
                lines +=
                    &format!("{{\"kind\":{},\"message\":{}}}\n", frame["kind"], frame["message"]);
            }
            // The dialect, the stream, and whether the kinds are fixed.
            let options = dialect | if text("stream")? == "message" { 4 } else { 0 };
            seeds.write("craft", &name, &[&[options], lines.as_bytes()].concat())?;
            seeds.stream(text("stream")?, &name, dialect, ids, &bytes)?;
            received(seeds, &name, dialect, text("stream")? == "message", &bytes)?;
        }
    }
    Ok(())
}

/// Adds single messages behind the byte that selects the type.
fn standalone(seeds: &Seeds, vectors: &Path) -> Result<()> {
    let others = ["Snapshot{", "ConfState{", "HardState{", "ConfChange{", "ConfChangeV2{"];
    for vector in list(&parse(&vectors.join("pb-vectors.json"))?)? {
        let name = vector["name"].as_str().ok_or("no name")?;
        let bodies = ["gogo_3_4", "gogo_3_6", "protobuf_3_7"].map(|key| hex(&vector[key]));
        let bodies = bodies.into_iter().collect::<Result<BTreeSet<_>>>()?;
        for (position, body) in bodies.iter().enumerate() {
            let file = format!("{name}-{position}");
            if let Some(which) = others.iter().position(|other| name.starts_with(other)) {
                seeds.write("raftpb_others", &file, &[&[which as u8], &body[..]].concat())?;
            } else if name.starts_with("Entry{") {
                seeds.write("raftpb_entry", &file, body)?;
            }
        }
    }
    Ok(())
}

/// Adds many small items that take more memory than bytes. The vectors lack them, and fuzzers
/// create short inputs.
fn crowds(seeds: &Seeds) -> Result<()> {
    const COUNT: usize = 1500;
    let field = |number: u8, body: &[u8]| {
        let len = [body.len() as u8 | 0x80, (body.len() >> 7) as u8];
        [&[number << 3 | 2], &len[..], body].concat()
    };
    let conf_state = |ids: &[u8]| field(9, &field(2, &field(1, ids)));
    for (name, body) in [
        ("entries", [0x3a, 0].repeat(COUNT)),
        ("responses", [0x72, 0].repeat(COUNT)),
        ("responses-with-entries", [0x72, 2, 0x3a, 0].repeat(COUNT / 2)),
        ("packed-voters", conf_state(&field(1, &[1; COUNT]))),
        ("learners", conf_state(&[0x10, 1].repeat(COUNT))),
    ] {
        seeds.stream("message", name, 1, [0, 0], &framed(&body))?;
        seeds.stream("msgappv2", name, 1, [0, 0], &[vec![2], framed(&body)].concat())?;
    }
    let entries = [&[1], &(COUNT as u64).to_be_bytes()[..], &vec![0; 8 * COUNT], &[0; 8]].concat();
    seeds.stream("msgappv2", "empty-entries", 1, [0, 0], &entries)
}

/// Adds values just beyond a limit. They cover no code of their own.
fn brinks(seeds: &Seeds) -> Result<()> {
    let app_entries =
        |entry: &[u8]| [&[1], &1_u64.to_be_bytes()[..], &framed(entry), &[0; 8]].concat();
    // A MsgApp at the last possible index, followed by an entry.
    let last = [&[8, 3, 0x20, 1, 0x28, 1, 0x30], &[0xff; 9][..], &[1]].concat();
    let wrap = [&[2], &framed(&last)[..], &app_entries(&[0x10, 1])].concat();
    seeds.stream("msgappv2", "index-wrap", 0, [2, 1], &wrap)?;
    // A snapshot at the last level. Its encoding is too deep.
    let nest = |body: Vec<u8>, _| {
        [&[0x72, body.len() as u8 | 0x80, (body.len() >> 7) as u8], &body[..]].concat()
    };
    seeds.write("raftpb_message", "deep-snapshot", &(0..99).fold(vec![0x4a, 0], nest))?;
    // Terms of 64, 65 and 67 bits, and of eleven bytes.
    for (name, end) in [("64", &[1][..]), ("65", &[2]), ("67", &[8]), ("more", &[0x81, 0])] {
        let name = format!("varint-of-{name}-bits");
        let entry = [&[0x18, 1, 0x10], &[0xff; 9][..], end].concat();
        let message = [&[8, 3, 0x20], &[0xff; 9][..], end].concat();
        seeds.write("raftpb_entry", &name, &entry)?;
        seeds.write("raftpb_message", &name, &message)?;
        seeds.stream("msgappv2", &name, 0, [2, 1], &app_entries(&entry))?;
        seeds.stream("message", &name, 0, [2, 1], &framed(&message))?;
    }
    Ok(())
}

/// Adds HTTP lengths that are just within their limits, and just above.
fn http_brinks(seeds: &Seeds) -> Result<()> {
    for more in [0, 1] {
        let name = |what: &str| format!("{what}-{more}");
        let digits = "f".repeat(16 + more);
        seeds.http("http_body", &name("size"), 0, format!("{digits}\r\nhello"))?;
        let extension = "x".repeat(4096 - 2 + more);
        seeds.http("http_body", &name("extension"), 0, format!("0;{extension}\r\n\r\n"))?;
        let trailer = "x".repeat((16 << 10) - 4 + more);
        seeds.http("http_body", &name("trailer"), 0, format!("0\r\na:{trailer}\r\n\r\n"))?;
        let length = u64::MAX as u128 + more as u128;
        let rest = format!("Content-Length: {length}\r\n\r\n");
        seeds.http("http_request", &name("length"), 0, format!("POST / HTTP/1.1\r\n{rest}"))?;
        seeds.http("http_response", &name("length"), 0, format!("HTTP/1.1 200 \r\n{rest}"))?;
        // The second choice of limits: 64 bytes, two headers.
        for (target, start) in
            [("http_request", "GET / HTTP/1.1\r\n"), ("http_response", "HTTP/1.1 200 \r\n")]
        {
            let value = "x".repeat(64 - start.len() - "a:\r\n\r\n".len() + more);
            seeds.http(target, &name("long"), 1, format!("{start}a:{value}\r\n\r\n"))?;
            let headers = "a:\r\n".repeat(2 + more);
            seeds.http(target, &name("many"), 1, format!("{start}{headers}\r\n"))?;
        }
    }
    Ok(())
}

/// Adds the requests and responses of etcd with their bodies. The file contains CRLF as the text
/// `\r\n`.
fn transcripts(seeds: &Seeds, vectors: &Path) -> Result<()> {
    let text = fs::read(vectors.join("http-transcripts.txt"))?;
    let text = String::from_utf8_lossy(&text);
    let (server, client) = text.split_once("################ CLIENT").ok_or("no client")?;
    let unescaped = |text: &str| text.replace("\\r\\n\n", "\r\n");
    for case in server.split("\n=== ").skip(1) {
        let (name, rest) = case.split_once('\n').ok_or("no name")?;
        let (answer, _) = rest.split_once("<<(").ok_or("no end")?;
        let answer = unescaped(answer);
        seeds.http("http_response", name, 0, &answer)?;
        if let Some((_, body)) = answer.split_once("\r\n\r\n") {
            seeds.http("http_body", name, 0, body)?;
        }
    }
    for event in client.split("] conn ") {
        if let Some((name, rest)) = event.split_once(":\n")
            && let Some((head, _)) = rest.split_once("\n\n")
        {
            seeds.http("http_request", name, 0, unescaped(&format!("{head}\n")))?;
        }
    }
    Ok(())
}

/// Adds the first frames of a stream in etcd's chunks, and chunks that etcd never writes.
fn bodies(seeds: &Seeds, captures: &Path) -> Result<()> {
    let capture = fs::read(captures.join("leader-message.bin"))?;
    let head = capture.windows(4).position(|bytes| bytes == b"\r\n\r\n").ok_or("no head")?;
    seeds.http("http_body", "leader-message", 0, &capture[head + 4..])?;
    let extensions = "5;a=b\r\nhello\r\n0A \t;c=\"d\"\r\n, raftwire\r\n1 \r\n!\r\n0;e\r\n\r\n";
    for (name, framing, body) in [
        ("extensions", 0, extensions),
        ("trailers", 0, "1\r\n!\r\n000\r\nX: y\r\nZ:\r\n\r\nHTTP/1.1"),
        ("none", 0xc0, "hello"),
        ("until-close", 0xc1, "hello"),
        ("length", 0xc2, "\u{4}hello"),
    ] {
        seeds.http("http_body", name, framing, body)?;
    }
    for (name, headers) in [
        ("close", "Connection: keep-alive, close\r\n"),
        ("length", "Content-Length: 5\r\ncontent-length: 5\r\n"),
        ("two-lengths", "Content-Length: 5\r\nContent-Length: 6\r\n"),
        ("both", "Transfer-Encoding: chunked\r\nContent-Length: 5\r\n"),
        ("coding", "Transfer-Encoding: gzip, chunked\r\n"),
        ("folded", "A: b\r\n c\r\n"),
    ] {
        seeds.http("http_request", name, 0, format!("POST /raft HTTP/1.1\r\n{headers}\r\n"))?;
        seeds.http("http_response", name, 0, format!("HTTP/1.0 200 OK\r\n{headers}\r\n"))?;
    }
    Ok(())
}

/// Adds requests for a stream, each with one change, and requests that no member sends.
fn connections(seeds: &Seeds) -> Result<()> {
    let good = "GET /raft/stream/msgapp/2 HTTP/1.1\r\nHost: 127.0.0.1:2380\r\n\
        User-Agent: Go-http-client/1.1\r\nX-Etcd-Cluster-Id: cdf818194e3a8c32\r\n\
        X-Min-Cluster-Version: 3.0.0\r\nX-Raft-To: 1\r\nX-Server-From: 2\r\n\
        X-Server-Version: 3.4.23\r\nAccept-Encoding: gzip\r\n\r\n";
    let seed =
        |name: &str, choice, bytes: &[u8]| seeds.http("server_connection", name, choice, bytes);
    for (name, from, to) in [
        ("good", "", ""),
        ("message", "msgapp/2", "message/2"),
        ("method", "GET", "POST"),
        ("head", "GET", "HEAD"),
        ("version-low", "3.4.23", "2.3.8"),
        ("version-high", "3.0.0", "3.7.0"),
        ("version-newer", "3.4.23", "3.8.0-alpha.0"),
        ("version-none", "X-Server-Version: 3.4.23\r\n", ""),
        ("version-garbage", "3.4.23", "garbage"),
        ("cluster", "cdf8", "cdf9"),
        ("path-v1", "msgapp/2", "2"),
        ("path", "msgapp/2", "snapshot/2"),
        ("from", "msgapp/2", "msgapp/xyz"),
        ("from-padded", "msgapp/2", "msgapp/0002"),
        ("removed", "msgapp/2", "msgapp/dead"),
        ("unknown", "msgapp/2", "msgapp/3"),
        ("to", "X-Raft-To: 1", "X-Raft-To: 5"),
        ("no-slash", "/msgapp/2", ""),
        ("slash", "msgapp/2", "msgapp/2/"),
        ("slashes", "/stream/", "/stream//./x/../"),
        ("url", "GET ", "GET http://127.0.0.1:2380"),
        ("query", "msgapp/2", "msgapp/2?a=b"),
        ("elsewhere", "/raft/stream/msgapp/2", "/metrics"),
        ("http-1.0", "HTTP/1.1", "HTTP/1.0"),
        ("http-2", "HTTP/1.1", "HTTP/2.0"),
        ("close", "Accept-Encoding: gzip", "Connection: close"),
        ("length", "Accept-Encoding: gzip", "Content-Length: 5"),
        ("chunked", "Accept-Encoding: gzip", "Transfer-Encoding: chunked"),
        ("half", "\r\n\r\n", "\r\n"),
    ] {
        let request = good.replacen(from, to, 1);
        seed(name, 0, request.as_bytes())?;
        seed(&format!("{name}-small"), 1, request.as_bytes())?;
        let removed = good.replacen("msgapp/2", "msgapp/dead", 1);
        seed(&format!("{name}-second"), 0, format!("{removed}{request}").as_bytes())?;
        seed(&format!("{name}-first"), 0, format!("{request}{good}").as_bytes())?;
    }
    seed("short", 0, "GET / HTTP/1.1\r\n\r\n".repeat(20).as_bytes())?;
    let (message_type, from) = (MessageType::HEARTBEAT, MemberId(2));
    let heartbeat = Message { message_type, from, term: 1, ..Message::default() };
    let message = |to| Message { to: MemberId(to), ..heartbeat.clone() }.encode(Dialect::V3_4);
    let post = |target: &str, framing: &str, body: &[u8]| {
        let lines = good.split_once("\r\n").map_or("", |(_, lines)| lines);
        let lines = lines.replacen("Accept-Encoding: gzip", framing, 1);
        [format!("POST {target} HTTP/1.1\r\n{lines}").as_bytes(), body].concat()
    };
    let sized =
        |target: &str, body: &[u8]| post(target, &format!("Content-Length: {}", body.len()), body);
    let in_chunks = |target: &str, body: &[u8]| {
        post(target, "Transfer-Encoding: chunked", &chunked(body, 7, ""))
    };
    let expect = post("/raft", "Content-Length: 3\r\nExpect: 100-continue", b"abc");
    let upgrade = "Connection: Upgrade\r\nUpgrade: h2c\r\nHTTP2-Settings: AA";
    let probe = b"GET /raft/probing HTTP/1.1\r\n\r\n".to_vec();
    for (name, requests) in [
        ("post", vec![sized("/raft", &message(1)), probe.clone()]),
        ("post-many", vec![sized("/raft", &message(1)); 4]),
        ("post-empty", vec![sized("/raft", b""), probe.clone()]),
        ("post-garbage", vec![sized("/raft", b"garbage"), probe.clone()]),
        ("post-elsewhere", vec![sized("/raft", &message(5)), probe.clone()]),
        ("post-chunked", vec![in_chunks("/raft", &message(1)), probe.clone()]),
        ("post-short", vec![post("/raft", "Content-Length: 90", &message(1))]),
        ("post-expect", vec![expect, sized("/echo", b"hello")]),
        ("post-stream", vec![sized("/raft", &message(1)), good.as_bytes().to_vec()]),
        ("snapshot", vec![sized("/raft/snapshot", &message(1)), probe.clone()]),
        (
            "echo",
            vec![sized("/echo", b"GET / HTTP/1.1\r\n\r\n"), sized("/echo", b""), probe.clone()],
        ),
        ("echo-chunked", vec![in_chunks("/echo", b"hello, raftwire"), probe]),
        ("upgrade", vec![post("/echo", upgrade, b"PRI * HTTP/2.0\r\n\r\n")]),
    ] {
        seed(name, 0, &requests.concat())?;
    }
    let grouped = |target: &str, more: &str, body: &[u8]| {
        let length = body.len();
        post(target, &format!("{more}X-Raftwire-Group: 9\r\nContent-Length: {length}"), body)
    };
    let (dialect, part) = ("X-Raftwire-Dialect: groups\r\n", "X-Raftwire-Snapshot: 1 0 0\r\n");
    let stream = good.replacen("Accept-Encoding: gzip\r\n", dialect, 1).into_bytes();
    seed("groups", 0xf0, &[grouped("/raft", dialect, &message(5)), stream].concat())?;
    seed("groups-refused", 0, &grouped("/raft", "", &message(1)))?;
    let parts = ["part", "end", "cancel"].map(|kind| {
        grouped(&format!("/raftwire/snapshot/{kind}"), &[dialect, part].concat(), &message(1))
    });
    seed("groups-parts", 0xf0, &parts.concat())?;
    seed("tls", 0, &[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc])?;
    seed("long", 0, format!("GET /{}", "a".repeat(17 << 10)).as_bytes())
}

/// Adds responses to a request for a stream, and to one to four messages.
fn responses(seeds: &Seeds) -> Result<()> {
    let accepted = "HTTP/1.1 204 No Content\r\nX-Etcd-Cluster-Id: 7\r\n\r\n";
    let refused =
        "HTTP/1.1 412 Precondition Failed\r\nContent-Length: 20\r\n\r\ncluster ID mismatch\n";
    let stream =
        "HTTP/1.1 200 OK\r\nX-Server-Version: 3.6.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n";
    let interim = "HTTP/1.1 100 Continue\r\n\r\n";
    for (name, response) in [
        ("stream", stream.to_owned()),
        ("interim", format!("{interim}{stream}")),
        ("refused", refused.to_owned()),
        ("accepted", accepted.repeat(4)),
        ("second-refused", format!("{accepted}{refused}")),
        ("too-many", accepted.repeat(6)),
        ("half", accepted[..accepted.len() - 1].to_owned()),
        ("chunked", "HTTP/1.1 500 \r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n".to_owned()),
    ] {
        for requests in 0..5 {
            seeds.http("client_connection", &format!("{name}-{requests}"), requests, &response)?;
        }
    }
    Ok(())
}

/// Adds one `stream_receive` seed for each kind of HTTP body: the target's options, followed by the stream.
fn received(seeds: &Seeds, name: &str, dialect: u8, is_message: bool, bytes: &[u8]) -> Result<()> {
    for (how, framing, body) in [
        ("whole", 0, chunked(bytes, bytes.len().max(1), "")),
        ("small", 0, chunked(bytes, 7, "")),
        ("dressed", 0, chunked(bytes, 40, " ;a=b")),
        ("behind", 0, [chunked(bytes, 100, ""), b"more".to_vec()].concat()),
        ("until-close", 0x60 << 1, bytes.to_vec()),
        ("length", 0x70 << 1, bytes.to_vec()),
    ] {
        let mut input = vec![framing | u8::from(is_message)];
        if how == "length" {
            input.push((bytes.len() % 0xf0) as u8);
        }
        // `AsEtcd` mode, no limits, and the sizes of the pieces.
        input.extend([dialect, 1, 0, bytes.len() as u8]);
        input.extend(body);
        seeds.write("stream_receive", &format!("{name}-{how}"), &input)?;
    }
    Ok(())
}

/// Adds choices for the targets of the encoders.
fn choices(seeds: &Seeds) -> Result<()> {
    for target in ["msgappv2_encode", "message_encode"] {
        for dialect in 0..3 {
            // The header, a jump, entries that follow it, a link heartbeat, and a message with
            // every field.
            let header = [dialect, 0, 0, 1, 2, 7];
            let jump = [12, 0, 9, 5];
            let entries = [0, 3, 0, 5, 97, 0, 0, 1, 0xf8, 98, 4];
            let any = [3, 3, 1, 0, 1, 2, 3, 1, 2, 1, 4, 5, 6, 7, 1, 2, 98, 1, 1, 0, 0, 0, 1, 5, 6];
            let input = [&header[..], &jump, &entries, &entries, &[2], &any, &entries].concat();
            seeds.write(target, &dialect.to_string(), &input)?;
        }
    }
    Ok(())
}

/// Adds frames of clients that speak HTTP/2: two calls, a stream, and what else a client may send.
fn http2(seeds: &Seeds) -> Result<()> {
    let frame = |kind: u8, flags: u8, stream: u8, payload: &[u8]| {
        [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream], payload].concat()
    };
    let settings = frame(4, 0, 0, &[0, 4, 0, 0, 0, 9]);
    // The second call refers to the path of the first one.
    let calls = [
        frame(1, 4, 1, b"\x83\x86\x44\x02/a"),
        frame(0, 1, 1, b"a message that is longer than the window"),
        frame(8, 0, 1, &[0, 0, 0, 99]),
        frame(1, 4, 3, b"\x83\x86\xbe"),
        frame(0, 8, 3, b"\x02padded\0\0"),
        frame(0, 1, 3, b""),
    ];
    let stream = [
        frame(1, 0x20, 1, b"\0\0\0\0\x01\x83\x86"),
        frame(9, 4, 1, b"\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff"),
        frame(0, 0, 1, b"one"),
        frame(6, 0, 0, b"12345678"),
        frame(1, 5, 1, b"\0\x01a\x01b"),
        frame(1, 5, 3, b"\x82\x87\x84\x0f\x0d\x010"),
        frame(3, 0, 3, &[0, 0, 0, 8]),
        frame(7, 0, 0, &[0; 8]),
    ];
    seeds.write("http2_connection", "calls", &[&settings[..], &calls.concat()].concat())?;
    seeds.write("http2_connection", "stream", &[&settings[..], &stream.concat()].concat())
}

/// Adds databases of up to 15 pages, with free pages, a large value and several levels.
fn databases(seeds: &Seeds) -> Result<()> {
    for (name, count, bytes) in [("small", 3, 10), ("branch", 40, 100), ("large", 3, 3000)] {
        let (disk, path) = (FaultDisk::new(0), Path::new("/db"));
        let mut options = Options::default();
        options.page_bytes = 1024;
        let database = Database::with_file(disk.open_database(path)?, &options)?;
        for round in 1..3_u8 {
            let mut batch = Batch::new();
            for key in 0..count {
                batch.put("key", vec![key], vec![round; bytes]);
            }
            batch.delete("key", vec![round]);
            batch.put("meta", "index", vec![round]);
            database.commit(batch)?;
        }
        let file = disk.contents(path).ok_or("no database")?;
        seeds.write("bolt_open", name, &database_input(&file))?;
    }
    Ok(())
}

/// Adds a log of three segments, the choices for one, and a snapshot.
fn logs(seeds: &Seeds) -> Result<()> {
    let (disk, dir) = (FaultDisk::new(0), Path::new("/data/wal"));
    disk.put(Path::new("/data/other"), &[]);
    let mut options = WalOptions::default();
    (options.segment_bytes, options.prepare) = (4096, PrepareSpares::Inline);
    let metadata = Metadata { member: 1, cluster: 2 };
    let mut wal = Wal::create(Arc::new(disk.clone()), dir, metadata, options)?;
    let conf_state = ConfState { voters: [1, 2, 3].map(MemberId).to_vec(), ..ConfState::default() };
    for index in 1..12 {
        let data = vec![index as u8; 100 * index];
        let entry =
            Entry { term: 1, index: index as u64, data: Some(data.into()), ..Entry::default() };
        wal.append(Message::entry(&entry));
        wal.set_hard_state(HardState { term: 1, vote: MemberId(2), commit: index as u64 - 1 });
        if index == 7 {
            let conf_state = Some(conf_state.clone());
            wal.append_snapshot(&SnapshotRecord { index: 5, term: 1, conf_state });
        }
        wal.sync()?;
    }
    wal.close()?;
    let files = disk.files();
    let segments = files.iter().filter(|path| path.extension().is_some_and(|kind| kind == "wal"));
    let segments: Vec<_> = segments.filter_map(|path| disk.contents(path)).collect();
    let [first, second] = &segments[..] else { return Err("the log has two segments".into()) };
    let written = second.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1;
    let length = (first.len() as u16).to_le_bytes();
    let torn = written - 900;
    for (name, second) in
        [("whole", &second[..]), ("cut", &second[..written]), ("torn", &second[..torn])]
    {
        seeds.write("wal_read", name, &[&[0, 1], &length[..], first, second].concat())?;
    }
    seeds.write("wal_read", "one", &[&[0, 0], &first[..]].concat())?;
    let record = |kind: u8, data: &[u8]| [&[kind, data.len() as u8], data].concat();
    let entry = |index: u8| record(2, &[8, 0, 16, 1, 24, index, 0x22, 2, 7, 7]);
    let records = [
        entry(1),
        record(3, &[8, 1, 16, 1, 24, 1]),
        record(0xe8 | 2, &[8, 0, 16, 1, 24, 2]),
        entry(2),
        record(5, &[8, 1, 16, 1]),
        entry(3),
        record(4, &[]),
    ]
    .concat();
    for how in 0..4 {
        let input = [&[1, how, 0, 60, 9], &records[..]].concat();
        seeds.write("wal_read", &format!("records-{how}"), &input)?;
    }
    let metadata = SnapshotMetadata { conf_state, index: 5, term: 1 };
    let snapshot = Snapshot { data: Some("state".into()), metadata };
    let path = snap::save(&disk, Path::new("/data"), &snapshot)?;
    seeds.write("snap_read", "file", &disk.contents(&path).unwrap_or_default())?;
    seeds.write("snap_read", "data", &snapshot.encode(Dialect::V3_7))
}

/// Adds a stream of groups: alone, and as the body of a response to a transport with groups.
fn groups(seeds: &Seeds) -> Result<()> {
    let entry = Entry { term: 2, index: 13, data: Some("put".into()), ..Entry::default() };
    let append = Message {
        message_type: MessageType::APP,
        from: MemberId(300),
        to: MemberId(u64::MAX),
        term: 2,
        log_term: 2,
        index: 12,
        entries: vec![entry].into(),
        ..Message::default()
    };
    let of_type = |message_type| Message { message_type, ..append.clone() };
    let link_heartbeat = Message { message_type: MessageType::HEARTBEAT, ..Message::default() };
    let messages = [
        append.clone(),
        link_heartbeat,
        Message { log_term: 1, ..append.clone() },
        of_type(MessageType::PROP),
        of_type(MessageType::HEARTBEAT),
    ];
    let (mut encoder, mut queue) =
        (groups::Encoder::new(CodecConfig::default()), WriteQueue::new());
    // The target `stream_receive` blocks group 3.
    for group in [3, 1 << 40].map(GroupId) {
        for message in &messages {
            encoder.encode(group, message, &mut queue)?;
        }
    }
    let bytes = queue.copy_to_bytes(queue.len());
    let header = vec![0; raftwire::fuzzing::stream_header_bytes()];
    seeds.write("groups_decode", "all-kinds", &[&header[..], &bytes].concat())?;
    for stream in [0, 1] {
        let input = [&[stream, 1, 0xf0, 0, 9], &chunked(&bytes, bytes.len(), "")[..]].concat();
        seeds.write("stream_receive", &format!("groups-{stream}"), &input)?;
    }
    Ok(())
}

/// Adds choices for snapshots in parts: a whole one, each flaw, an early end, and two at a time.
fn snapshot_parts(seeds: &Seeds) -> Result<()> {
    let (open, part, end, cancel) = ([0, 0, 0], [2, 0, 30], [4, 0, 0], [6, 0, 0]);
    let flaws = [1, 2, 3, 4, 5, 12, 18, 20].map(|flaw| [2, flaw, 30]);
    for (name, requests) in [
        ("whole", vec![open, part, part, part, end, end, part]),
        ("flaws", [&[part, open, part][..], &flaws, &[[2, 0, 0], [2, 0, 99], end]].concat()),
        ("early", vec![open, [2, 0, 9], end, part, open, [2, 0, 99], cancel, end]),
        ("two", vec![open, [1, 0, 0], [2, 0, 99], [3, 0, 200], open, [5, 0, 0]]),
    ] {
        for has_groups in [0, 1] {
            let input = [&[has_groups, 7], requests.as_flattened()].concat();
            seeds.write("snapshot_parts", &format!("{name}-{has_groups}"), &input)?;
        }
    }
    Ok(())
}

/// Adds frames of calls. The target expands the four bytes of `piece` to 16 KiB.
fn call_frames(seeds: &Seeds) -> Result<()> {
    let begin =
        |kind, id: u64, len: u32| [&[kind][..], &id.to_be_bytes(), &len.to_be_bytes()].concat();
    let request = |id, len| [&begin(1, id, len)[..], &9_u64.to_be_bytes(), b"\x04echo"].concat();
    let answer = |id, len, status| [begin(2, id, len), vec![status]].concat();
    let (piece, cancel) = ([0xff; 4], [4, 0, 0, 0, 0, 0, 0, 0, 2]);
    let frames: [(_, &[&[u8]]); 3] = [
        ("small", &[&request(1, 2), b"hi\0", &answer(1, 3, 1), b"bad", &cancel]),
        ("pieces", &[&request(1, 0x4001), &piece, &answer(3, 0, 3), &[3, 1, 7]]),
        ("canceled", &[&answer(2, 16 << 20, 0), &piece, &[3, 2], &piece, &cancel, &[3, 2]]),
    ];
    for (name, frames) in frames {
        seeds.write("call_frames", name, &[&[7][..], &frames.concat()].concat())?;
    }
    Ok(())
}

/// Adds compressed streams, a compressed part, and batches: some of etcd, and some that shrink or do not.
fn packs(seeds: &Seeds, captures: &Path) -> Result<()> {
    for name in ["leader-msgapp", "leader-message"] {
        let mut bytes = fs::read(captures.join(name).with_extension("bin"))?;
        bytes.truncate(2048);
        seeds.write("packs", name, &[&[7][..], &bytes].concat())?;
    }
    let start = b"\0\0\0\0\x01\0\x01\0\0\0\x0a\x28\xb5\x2f\xfd\0\x40\x1a\0\0\0";
    let varied: Vec<u8> = (0..=255).collect();
    for (name, bytes) in [
        ("heartbeats", start.to_vec()),
        ("bomb", [&start[..], b"\x01\0\0\0\x08\x02\0\x10\0\x02\0\x10\0"].concat()),
        ("part", b"\x28\xb5\x2f\xfd\0\x40\x1b\0\0\0".to_vec()),
        ("batches", [&b"raft".repeat(99)[..], b"\xff", &varied.repeat(4)].concat()),
    ] {
        seeds.write("packs", name, &[&[7][..], &bytes].concat())?;
    }
    Ok(())
}

/// Adds requests to a member. Their first byte is the row of the method in the member's table.
fn member_requests(seeds: &Seeds) -> Result<()> {
    let field = |tag: u8, body: &[u8]| [&[tag << 3 | 2, body.len() as u8], body].concat();
    let range = [field(1, b"a"), field(2, b"b"), vec![0x18, 5]].concat();
    let ops = [1, 2, 3].map(|kind| field(2, &field(kind, &range))).concat();
    let txn = [field(1, &[8, 1, 0x1a, 1, b'a', 0x20, 3]), field(3, &field(4, &ops)), ops].concat();
    let watch = field(1, &[field(1, b"a"), field(5, &[0, 1])].concat());
    // A range of the key `a`, packed with gzip.
    let packed =
        b"\x1f\x8b\x08\0\0\0\0\0\0\x03\xe3\x62\x4c\x04\x00\x4b\x3c\x78\xd1\x03\x00\x00\x00";
    for (name, choices, message) in [
        ("range", [0, 0], range),
        ("gzip", [0, 1], packed.to_vec()),
        ("body", [2, 2], b"\0\0\0\0\x03\x0a\x01a".to_vec()),
        ("txn", [4, 0], txn),
        ("watch", [6, 0], watch),
        ("member-add", [12, 0], field(1, b"http://a:1").repeat(2)),
    ] {
        seeds.write("member_grpc", name, &[&choices[..], &message].concat())?;
    }
    let txn = r#"{"compare":[{"target":"MOD","key":"YQ==","mod_revision":"1e3"}],
        "success":[{"requestTxn":{"failure":[{"request_put":{"key":"YQ==","lease":-7}}]}}]}"#;
    for (name, method, text) in [
        ("range", 0, r#"{"key":"YQ==","range_end":"Y\ng==","sort_order":"NEW","x":[null]} {"#),
        ("txn", 4, txn),
        ("watch", 6, r#"{"create_request":{"key":"","filters":["NOPUT",1],"prev_kv":true}}"#),
        ("member-add", 12, r#"{"peerURLs":["http://a:1","\"}\u00e4"],"isLearner":true}"#),
    ] {
        seeds.write("member_json", name, &[&[method], text.as_bytes()].concat())?;
    }
    Ok(())
}

/// Adds configuration files in YAML, in JSON and in UTF-16.
fn member_files(seeds: &Seeds) -> Result<()> {
    let yaml = "name: 'a'\ndata-dir:\nsnapshot-count: 10000\nheartbeat-interval: 100\n\
        listen-client-urls: [http://localhost:2379, \"unix://b:1\"]\n\
        initial-cluster: a=http://localhost:2380\nauto-compaction-retention: \"1h\"\n\
        client-transport-security:\n  auto-tls: true\n  allowed-cn:\n  - c\n\
        feature-gates: InitialCorruptCheck=true\nlog-outputs: [stderr]\nother: 1 # comment\n";
    let json = r#"{"name": "a", "grpc-keepalive-timeout": 2e10, "auth-token": "simple",
        "log-rotation-config-json": "{\"maxsize\": 1}", "cors": "*", "tls-min-version": "TLS1.3"}"#;
    let utf16: Vec<u8> = "\u{feff}name: a\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    seeds.write("member_config", "yaml", yaml.as_bytes())?;
    seeds.write("member_config", "json", json.as_bytes())?;
    seeds.write("member_config", "utf-16", &utf16)
}

/// Adds requests to a member and files that take the most memory for their length.
fn member_crowds(seeds: &Seeds) -> Result<()> {
    let filters = [&[6, 0, 0x0a, 0x83, 0x10, 0x2a, 0x80, 0x10][..], &[1; 2048]].concat();
    seeds.write("member_grpc", "many-filters", &filters)?;
    seeds.write("member_grpc", "many-ops", &[vec![4, 0], [0x12, 0].repeat(1025)].concat())?;
    seeds.write("member_grpc", "many-urls", &[vec![12, 0], [0x0a, 0].repeat(2000)].concat())?;
    for (name, op) in [("ops", "{}"), ("puts", r#"{"request_put":{"lease":"1e1"}}"#)] {
        let text = format!("\x04{{\"success\":[{}]}}", vec![op; 129].join(","));
        seeds.write("member_json", &format!("many-{name}"), text.as_bytes())?;
    }
    let above = format!("{{{}: ", "k".repeat(100)).repeat(7);
    let keys: String = (0..500).map(|key| format!("{key:x}: 1,")).collect();
    let text = format!("{above}{{{keys}{}", "}".repeat(8));
    seeds.write("member_config", "many-keys", text.as_bytes())
}

fn main() -> Result<()> {
    let fuzz = Path::new(env!("CARGO_MANIFEST_DIR"));
    let seeds = Seeds { corpus: fuzz.join("corpus") };
    let vectors = fuzz.join("../testdata/vectors");
    crowds(&seeds)?;
    brinks(&seeds)?;
    http_brinks(&seeds)?;
    member_crowds(&seeds)?;
    if std::env::args().any(|argument| argument == "kept") {
        return Ok(());
    }
    sessions(&seeds, &vectors)?;
    standalone(&seeds, &vectors)?;
    transcripts(&seeds, &vectors)?;
    bodies(&seeds, &fuzz.join("../testdata/captures"))?;
    connections(&seeds)?;
    responses(&seeds)?;
    logs(&seeds)?;
    databases(&seeds)?;
    http2(&seeds)?;
    groups(&seeds)?;
    snapshot_parts(&seeds)?;
    call_frames(&seeds)?;
    packs(&seeds, &fuzz.join("../testdata/captures"))?;
    member_requests(&seeds)?;
    member_files(&seeds)?;
    choices(&seeds)
}
