//! Seeds from the captures and inputs of etcd, and from the files and recordings of released members.
//!
//! `snapshot_parts` has no such seed, because its input only chooses among requests that the target builds.

use crate::{Result, Seeds};
use bytes::{Buf, Bytes};
use raftwire::GroupId;
use raftwire::buf::WriteQueue;
use raftwire::codec::{CodecConfig, groups};
use raftwire::raftpb::{Dialect, Message, Wire};
use raftwire_bolt::{Batch, Database, Options};
use raftwire_testkit::fuzzing::database_input;
use raftwire_testkit::{Disk, FaultDisk};
use serde_json::Value;
use std::fs;
use std::path::Path;

const NAME: &str = "recorded";

/// Adds what the members of etcd have sent: as it is, and in the formats of the other targets.
pub(crate) fn captures(seeds: &Seeds, captures: &Path) -> Result<()> {
    seeds.http("client_connection", NAME, 0, fs::read(captures.join("leader-message.bin"))?)?;
    let messages = first_messages(&fs::read(captures.join("follower-message.bin"))?)?;

    let (mut encoder, mut queue) =
        (groups::Encoder::new(CodecConfig::default()), WriteQueue::new());
    // The header of the encoders' targets.
    let mut choices = vec![1, 0, 0, 1, 2, 7];
    for message in &messages {
        encoder.encode(GroupId(1), message, &mut queue)?;
        choices.extend(choices_of(message));
    }
    seeds.write("message_encode", NAME, &choices)?;
    seeds.write("msgappv2_encode", NAME, &choices)?;
    let header = vec![0; raftwire::fuzzing::stream_header_bytes()];
    seeds.write(
        "groups_decode",
        NAME,
        &[&header[..], &queue.copy_to_bytes(queue.len())].concat(),
    )?;

    let vote = messages[0].encode(Dialect::V3_6);
    let answer = [&[7, 2][..], &1_u64.to_be_bytes(), &[0, 0, 0, vote.len() as u8, 0], &vote];
    seeds.write("call_frames", NAME, &answer.concat())?;

    // A client's `PutRequest` is field 4 of an entry's data.
    let mut entries = messages.iter().flat_map(|message| message.entries.iter());
    let put = entries.find_map(|entry| match entry.data.as_deref()? {
        [0x22, low @ 0x80..=0xff, high, rest @ ..] => {
            rest.get(..usize::from(low & 0x7f) | usize::from(*high) << 7)
        }
        _ => None,
    });
    let put = put.ok_or("no put")?;
    seeds.write("member_grpc", NAME, &[&[2, 0], put].concat())?;
    let settings_and_headers = b"\0\0\0\x04\0\0\0\0\0\0\0\x06\x01\x04\0\0\0\x01\x83\x86\x44\x02/a";
    let data = [&(put.len() as u32).to_be_bytes()[1..], &[0, 1, 0, 0, 0, 1], put].concat();
    seeds.write("http2_connection", NAME, &[&settings_and_headers[..], &data].concat())
}

/// Adds a certificate that etcd wrote, a request and a configuration that it accepted, and SCRAM messages.
pub(crate) fn inputs(seeds: &Seeds, inputs: &Path) -> Result<()> {
    let read = |name: &str| fs::read(inputs.join(name));
    for (position, message) in fs::read_to_string(inputs.join("scram.txt"))?.lines().enumerate() {
        seeds.write("secret_proof", &format!("scram-{position}"), message.as_bytes())?;
    }
    // The first byte selects the purpose of a server, or the method `Txn`.
    seeds.write("certificates", NAME, &[vec![1], read("cert.pem")?].concat())?;
    seeds.write("member_json", NAME, &[vec![4], read("txn.json")?].concat())?;
    seeds.write("member_config", NAME, &read("config.yaml")?)
}

/// Adds the requests, the log, a snapshot, the database and a JSON response of released members.
pub(crate) fn released(seeds: &Seeds, released: &Path) -> Result<()> {
    let read = |path: &str| fs::read(released.join(path));
    let requests = [1, 4, 2].map(|at| read(&format!("d55bb19/tap/conn-000{at}-to-server.bin")));
    let requests = requests.into_iter().collect::<std::io::Result<Vec<_>>>()?;
    seeds.http("server_connection", NAME, 0, requests.concat())?;
    let log = read("b50fa996/alone/a/member/wal/0000000000000000-0000000000000000.wal")?;
    seeds.write("wal_read", NAME, &[vec![0, 0], log].concat())?;
    let snapshot = read("d55bb19/alone/a/member/snap/0000000000000002-000000000000001e.snap")?;
    seeds.write("snap_read", NAME, &snapshot)?;
    let database = with_small_pages(&read("b50fa996/alone/a/member/snap/db")?)?;
    seeds.write("bolt_open", NAME, &database_input(&database))?;
    let json: Value = serde_json::from_slice(&read("b50fa996/alone/v2.json")?)?;
    seeds.write(
        "serde_decode",
        NAME,
        &[vec![0], tagged(&serde_json::json!({"Json": json}))].concat(),
    )
}

/// Returns the messages in the first chunks of a captured `message` stream. These chunks have whole frames.
fn first_messages(capture: &[u8]) -> Result<Vec<Message>> {
    let head = capture.windows(4).position(|bytes| bytes == b"\r\n\r\n").ok_or("no head")?;
    let (mut body, mut messages) = (Bytes::copy_from_slice(&capture[head + 4..]), Vec::new());
    while messages.len() < 10 {
        let line = body.split_to(body.iter().position(|byte| *byte == b'\n').ok_or("no size")? + 1);
        let mut chunk = body.split_to(usize::from_str_radix(str::from_utf8(&line)?.trim(), 16)?);
        while let Ok(len) = chunk.try_get_u64() {
            messages.push(Message::decode(&chunk.split_to(len as usize))?);
        }
        body.advance(2);
    }
    Ok(messages)
}

/// Returns the choices from which an encoder's target builds a message of the same shape.
fn choices_of(message: &Message) -> Vec<u8> {
    let small = |number: u64| number.min(0xef) as u8;
    let mut choices = vec![3, message.message_type.0 as u8, message.entries.len() as u8];
    for entry in message.entries.iter() {
        let len = entry.data.as_ref().map_or(0, Bytes::len) as u64;
        choices.extend([0, entry.term, entry.index, len + 1, 7].map(small));
    }
    let Message { term, log_term, index, commit, .. } = *message;
    choices.extend([0, 2, 1, term, log_term, index, commit, 0, 0, 0, 0, 0].map(small));
    choices
}

/// Copies the pairs of a database into one with pages of 1 KiB, as the target expects.
fn with_small_pages(file: &[u8]) -> Result<Vec<u8>> {
    let (disk, from, to) = (FaultDisk::new(0), Path::new("/from"), Path::new("/to"));
    disk.put(from, file);
    let (mut options, mut batch) = (Options::default(), Batch::new());
    let snapshot = Database::read_only(disk.open_database(from)?, &options)?.ok_or("no pages")?;
    for name in snapshot.buckets()? {
        for pair in snapshot.bucket(&name)?.ok_or("no bucket")?.range(..) {
            let (key, value) = pair?;
            batch.put(name.clone(), key, value);
        }
    }
    options.page_bytes = 1024;
    let database = Database::with_file(disk.open_database(to)?, &options)?;
    database.commit(batch)?;
    let mut file = disk.contents(to).ok_or("no database")?;
    file.truncate(database.size() as usize);
    Ok(file)
}

/// Encodes a JSON value in the adapters' binary format `Serde`. Each number and length gets one byte, so it must be below 128.
fn tagged(value: &Value) -> Vec<u8> {
    let text = |text: &str| [&[9, text.len() as u8], text.as_bytes()].concat();
    match value {
        Value::Null => vec![0],
        Value::Bool(is_true) => vec![3 + u8::from(*is_true)],
        Value::Number(number) => vec![5, number.as_u64().unwrap_or(0) as u8],
        Value::String(string) => text(string),
        Value::Array(list) => {
            [vec![12, 0], list.iter().flat_map(tagged).collect(), vec![14]].concat()
        }
        Value::Object(map) => {
            let pairs = map.iter().flat_map(|(key, value)| [text(key), tagged(value)].concat());
            [vec![13], pairs.collect(), vec![14]].concat()
        }
    }
}
