//! Seeds from etcd's golden vectors and HTTP transcripts.

use crate::{Result, Seeds, chunked};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

pub(crate) fn sessions(seeds: &Seeds, vectors: &Path) -> Result<()> {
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

/// Adds the streams that etcd 2 wrote.
pub(crate) fn etcd_2(seeds: &Seeds, vectors: &Path) -> Result<()> {
    for release in ["2.0", "2.2"] {
        let bytes = fs::read(vectors.join(format!("msgapp-{release}.bin")))?;
        seeds.stream("msgapp", release, 0, [2, 1], &bytes)?;
    }
    Ok(())
}

/// Adds single messages behind the byte that selects the type.
pub(crate) fn standalone(seeds: &Seeds, vectors: &Path) -> Result<()> {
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

/// Adds the requests and responses of etcd with their bodies. The file contains CRLF as the text
/// `\r\n`.
pub(crate) fn transcripts(seeds: &Seeds, vectors: &Path) -> Result<()> {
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
