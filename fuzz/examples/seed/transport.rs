//! Seeds for the encoders, and for what raftwire adds to etcd's protocol.

use crate::{Result, Seeds, chunked};
use bytes::Buf;
use raftwire::buf::WriteQueue;
use raftwire::codec::{CodecConfig, groups};
use raftwire::raftpb::{Entry, Message, MessageType};
use raftwire::{GroupId, MemberId};
use std::fs;
use std::path::Path;

/// Adds choices for the targets of the encoders.
pub(crate) fn choices(seeds: &Seeds) -> Result<()> {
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

/// Adds a stream of groups: alone, and as the body of a response to a transport with groups.
pub(crate) fn groups(seeds: &Seeds) -> Result<()> {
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
pub(crate) fn snapshot_parts(seeds: &Seeds) -> Result<()> {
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
pub(crate) fn call_frames(seeds: &Seeds) -> Result<()> {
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
pub(crate) fn packs(seeds: &Seeds, captures: &Path) -> Result<()> {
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
