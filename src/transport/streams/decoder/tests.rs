//! Feeds the golden vectors to `StreamDecoder` as HTTP bodies, split in many ways.
//!
//! `tests/integration/conformance.rs` tests the same frames without HTTP.

use super::*;
use crate::MemberId;
use crate::buf::{Charge, Pool, PoolConfig};
use crate::codec::Mode;
use crate::error::DecodeErrorKind;
use crate::http::{BodyErrorKind, CHUNK_END, CHUNK_HEAD_BYTES_MAX, LAST_CHUNK, chunk_head};
use crate::raftpb::{Entry, Message, MessageType};
use crate::transport::StreamKind;
use bytes::BufMut;
use serde_json::Value;
use std::assert_matches;

const GOLDEN: [&str; 3] = [
    include_str!("../../../../testdata/vectors/golden-vectors.json"),
    include_str!("../../../../testdata/vectors/golden-vectors-3.6.json"),
    include_str!("../../../../testdata/vectors/golden-vectors-3.7.json"),
];

/// The frames that one of etcd's encoders wrote to one connection.
struct Session {
    name: String,
    kind: StreamKind,
    config: codec::CodecConfig,
    frames: Vec<Vec<u8>>,
}

impl Session {
    fn bytes(&self) -> Vec<u8> {
        self.frames.concat()
    }

    fn decoder(&self, body: &Body) -> StreamDecoder<Message> {
        let received = ReceiveBuffer::new(large_pool());
        StreamDecoder::new(self.kind.into(), self.config.clone(), body.clone(), received)
    }
}

fn sessions() -> Vec<Session> {
    let files = GOLDEN.map(|text| serde_json::from_str::<Vec<Value>>(text).unwrap());
    let id = |value: &Value| MemberId(value.as_u64().unwrap());
    let session = |value: &Value| Session {
        name: value["name"].as_str().unwrap().to_owned(),
        kind: match value["stream"].as_str().unwrap() {
            "msgappv2" => StreamKind::MsgApp,
            _ => StreamKind::Message,
        },
        config: codec::CodecConfig {
            mode: match value["name"].as_str().unwrap() {
                // Strict mode refuses these sessions.
                name if name.ends_with("-quirk") => Mode::AsEtcd,
                "v2-zero-state-appentries" => Mode::AsEtcd,
                _ => Mode::Strict,
            },
            ..codec::CodecConfig::new(id(&value["local"]), id(&value["remote"]))
        },
        frames: value["frames"]
            .as_array()
            .unwrap()
            .iter()
            .map(|frame| const_hex::decode(frame["hex"].as_str().unwrap()).unwrap())
            .collect(),
    };
    let sessions: Vec<_> = files.iter().flatten().map(session).collect();
    assert_eq!(sessions.len(), 63);
    sessions
}

#[allow(clippy::disallowed_methods, reason = "a test may ask the clock")]
fn now() -> Instant {
    Instant::now()
}

fn pool(blocks_max: usize) -> Pool {
    let block_bytes = 4 << 10;
    let budget_bytes = blocks_max * block_bytes;
    Pool::new(PoolConfig { block_bytes, budget_bytes, ..PoolConfig::default() })
}

fn large_pool() -> Pool {
    pool(1 << 12)
}

type Frames = Vec<Frame<Message>>;

impl StreamDecoder<Message> {
    /// Returns the next message of any payload, as the reader does.
    fn next(&mut self) -> Result<Option<Frame<Message>>, ConnectionError> {
        loop {
            let frame = self.decode()?;
            if frame.is_some() || !self.advance()? {
                return Ok(frame);
            }
        }
    }
}

/// Copies as many of `bytes` as fit, and returns their number.
fn fill(mut room: impl BufMut, bytes: &[u8]) -> usize {
    let count = room.remaining_mut().min(bytes.len());
    room.put_slice(&bytes[..count]);
    count
}

/// Receives `raw` in pieces that end at these offsets, followed by the end of the connection.
fn receive(
    decoder: &mut StreamDecoder<Message>,
    raw: &[u8],
    ends: impl IntoIterator<Item = usize>,
) -> (Frames, ConnectionError) {
    let (now, mut frames, mut at) = (now(), Vec::new(), 0);
    for end in ends {
        while at < end {
            at += fill(decoder.space(now).unwrap().room().unwrap(), &raw[at..end]);
            loop {
                match decoder.next() {
                    Ok(Some(frame)) => frames.push(frame),
                    Ok(None) => break,
                    Err(error) => return (frames, error),
                }
            }
            if decoder.is_over() {
                let rest = if at < raw.len() {
                    ConnectionError::UnexpectedBytes
                } else {
                    decoder.finish()
                };
                return (frames, rest);
            }
        }
    }
    let error = decoder.finish();
    (frames, error)
}

/// Returns a decoder with the default settings.
fn stream_decoder(kind: StreamKind, body: Body, pool: Pool) -> StreamDecoder<Message> {
    StreamDecoder::new(kind.into(), codec::CodecConfig::default(), body, ReceiveBuffer::new(pool))
}

/// Decodes a session without HTTP framing.
fn decode_unframed(session: &Session) -> Frames {
    let bytes = session.bytes();
    let body = Body::until_close();
    let mut decoder = session.decoder(&body);
    let (frames, end) = receive(&mut decoder, &bytes, [bytes.len()]);
    assert_matches!(end, ConnectionError::Closed, "{}: {end:?}", session.name);
    assert_eq!(frames.len(), session.frames.len(), "{}", session.name);
    frames
}

fn chunked<'a>(chunks: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut raw = Vec::new();
    for chunk in chunks {
        let mut room = [0; CHUNK_HEAD_BYTES_MAX];
        let start = chunk_head(u32::try_from(chunk.len()).unwrap(), &mut room);
        raw.extend_from_slice(&room[start..]);
        raw.extend_from_slice(chunk);
        raw.extend_from_slice(CHUNK_END);
    }
    raw.extend_from_slice(LAST_CHUNK);
    raw
}

/// Splits `bytes` into random chunks, with every legal form of the size line.
fn random_chunks(bytes: &[u8], random: &mut fastrand::Rng) -> Vec<u8> {
    let (mut raw, mut at) = (Vec::new(), 0);
    while at < bytes.len() {
        let most = if random.bool() { 8 } else { 300 };
        let count = random.usize(1..=most).min(bytes.len() - at);
        let extension = ["", " ", "\t ", ";a", ";a=b", " ;a=\"b c\";d"][random.usize(..6)];
        let zeros = "0".repeat(random.usize(..4));
        let size = match random.bool() {
            true => format!("{zeros}{count:x}"),
            false => format!("{zeros}{count:X}"),
        };
        raw.extend_from_slice(format!("{size}{extension}\r\n").as_bytes());
        raw.extend_from_slice(&bytes[at..at + count]);
        raw.extend_from_slice(b"\r\n");
        at += count;
    }
    raw.extend_from_slice([&b"0\r\n\r\n"[..], b"000;a\r\nB: c\r\n\r\n"][random.usize(..2)]);
    raw
}

/// The session in every kind of HTTP body.
fn bodies(session: &Session) -> Vec<(&'static str, Body, Vec<u8>)> {
    let bytes = session.bytes();
    let mut random = fastrand::Rng::with_seed(bytes.len() as u64);
    vec![
        ("one chunk", Body::chunked(), chunked([&bytes[..]])),
        ("one chunk per frame", Body::chunked(), chunked(session.frames.iter().map(|it| &it[..]))),
        ("one chunk per byte", Body::chunked(), chunked(bytes.chunks(1))),
        ("chunks as etcd writes them", Body::chunked(), chunked(bytes.chunks(2048))),
        ("random chunks", Body::chunked(), random_chunks(&bytes, &mut random)),
        ("other random chunks", Body::chunked(), random_chunks(&bytes, &mut random)),
        ("fixed length", Body::length(bytes.len() as u64), bytes.clone()),
        ("until close", Body::until_close(), bytes),
    ]
}

/// The offsets at which to split a body of `len` bytes. For a long body these are every 13th byte.
fn cuts(len: usize) -> impl Iterator<Item = usize> {
    (0..len).step_by(if len < 800 { 1 } else { 13 })
}

#[test]
fn decodes_every_body_however_it_is_split() {
    for session in sessions() {
        let expected = decode_unframed(&session);
        for (how, body, raw) in bodies(&session) {
            let receive_cut = |ends: &mut dyn Iterator<Item = usize>| {
                let mut decoder = session.decoder(&body);
                let (frames, end) = receive(&mut decoder, &raw, ends);
                let context = format!("{} in {how}", session.name);
                assert_matches!(end, ConnectionError::Closed, "{context}: {end:?}");
                assert_eq!(frames, expected, "{context}");
            };
            receive_cut(&mut [raw.len()].into_iter());
            receive_cut(&mut (0..=raw.len()));
            for cut in cuts(raw.len()) {
                receive_cut(&mut [cut, raw.len()].into_iter());
            }
        }
    }
}

/// A truncated body delivers its complete frames, and then the right error.
#[test]
fn reports_truncated_bodies_and_frames() {
    // In the other mode, as in etcd, a stream may end between two fields of a frame.
    let is_strict = |session: &Session| session.config.mode == Mode::Strict;
    for session in sessions().into_iter().filter(is_strict) {
        let expected = decode_unframed(&session);
        let bytes = session.bytes();
        let mut ends = Vec::new();
        for frame in &session.frames {
            ends.push(ends.last().unwrap_or(&0) + frame.len());
        }
        let whole = |payload: usize| ends.iter().filter(|end| **end <= payload).count();
        // Whether no frame is incomplete at this offset.
        let is_between = |payload: usize| payload == 0 || ends.contains(&payload);
        for (how, body, raw) in bodies(&session) {
            let payload_of = |cut: usize| {
                let (mut body, mut at, mut payload) = (body.clone(), 0, 0);
                while at < cut {
                    match body.step(&raw[at..cut]).unwrap().unwrap() {
                        Step::Framing(count) => at += count,
                        Step::Payload(count) => {
                            at += count;
                            payload += count;
                        }
                        Step::End => unreachable!("the cut is at or before the end"),
                    }
                }
                payload
            };
            for cut in cuts(raw.len()) {
                let context = format!("{} in {how}, {cut} bytes", session.name);
                let mut decoder = session.decoder(&body);
                let (frames, end) = receive(&mut decoder, &raw[..cut], [cut]);
                let payload = payload_of(cut);
                assert_eq!(frames, expected[..whole(payload)], "{context}");
                match end {
                    ConnectionError::Closed => {
                        assert!(body.is_until_close() && is_between(payload), "{context}");
                    }
                    ConnectionError::Body(error) => {
                        assert!(!body.is_until_close(), "{context}");
                        assert_eq!(error.kind, BodyErrorKind::Truncated, "{context}");
                        assert_eq!(error.offset, cut as u64, "{context}");
                    }
                    ConnectionError::Decode(error) => {
                        assert!(body.is_until_close() && !is_between(payload), "{context}");
                        assert_eq!(error.kind, DecodeErrorKind::Truncated, "{context}");
                    }
                    other => panic!("{context}: {other:?}"),
                }
            }
        }
        // The HTTP body is complete, but the last frame is not.
        for cut in 1..bytes.len() {
            for (body, raw) in [
                (Body::chunked(), chunked([&bytes[..cut]])),
                (Body::length(cut as u64), bytes[..cut].to_vec()),
            ] {
                let mut decoder = session.decoder(&body);
                let (frames, end) = receive(&mut decoder, &raw, [raw.len()]);
                assert_eq!(frames, expected[..whole(cut)], "{} at {cut}", session.name);
                match end {
                    ConnectionError::Closed => {
                        assert!(is_between(cut), "{} at {cut}", session.name)
                    }
                    ConnectionError::Decode(error) => {
                        assert_eq!(error.kind, DecodeErrorKind::Truncated);
                        assert!(!is_between(cut), "{} at {cut}", session.name);
                    }
                    other => panic!("{} at {cut}: {other:?}", session.name),
                }
            }
        }
    }
}

#[test]
fn rejects_bytes_after_the_body_once_its_messages_are_delivered() {
    for session in sessions() {
        let expected = decode_unframed(&session);
        for (how, body, mut raw) in bodies(&session) {
            if body.is_until_close() {
                continue;
            }
            for more in [&b"\n"[..], b"\r\n", b"0\r\n\r\n", b"HTTP/1.1 200 OK\r\n\r\n"] {
                let end = raw.len();
                raw.extend_from_slice(more);
                let ends: [&[usize]; 3] = [&[raw.len()], &[end - 1, raw.len()], &[end, raw.len()]];
                for ends in ends {
                    let mut decoder = session.decoder(&body);
                    let ends = ends.iter().copied();
                    let (frames, found) = receive(&mut decoder, &raw, ends);
                    assert_eq!(frames, expected, "{} in {how}", session.name);
                    let is_it = matches!(found, ConnectionError::UnexpectedBytes);
                    assert!(is_it, "{} in {how}: {found:?}", session.name);
                }
                raw.truncate(end);
            }
        }
    }
}

#[test]
fn delivers_the_messages_before_invalid_framing() {
    let session = sessions().into_iter().find(|session| session.frames.len() > 3).unwrap();
    let expected = decode_unframed(&session);
    let good = chunked([&session.frames[0][..], &session.frames[1]]);
    let good = &good[..good.len() - LAST_CHUNK.len()];
    for bad in [&b"x\r\n"[..], b"\r\n", b"5\n", b"5;\x01", b"11111111111111111", b"-1\r\n"] {
        let raw = [good, bad].concat();
        for cut in 1..=raw.len() {
            let mut decoder = session.decoder(&Body::chunked());
            let (frames, end) = receive(&mut decoder, &raw, [cut, raw.len()]);
            assert_eq!(frames, expected[..2], "{}", bad.escape_ascii());
            let ConnectionError::Body(error) = end else {
                panic!("{}: {end:?}", bad.escape_ascii());
            };
            assert_ne!(error.kind, BodyErrorKind::Truncated, "{}", bad.escape_ascii());
            assert!(error.offset >= good.len() as u64, "{}", bad.escape_ascii());
        }
    }
}

/// `split_off_rest` treats the last one or two bytes specially.
#[test]
fn delivers_the_messages_of_a_chunk_with_an_invalid_end() {
    let session = sessions().into_iter().find(|session| session.frames.len() > 3).unwrap();
    let expected = decode_unframed(&session);
    let good = chunked([&session.frames[0][..]]);
    let good = &good[..good.len() - CHUNK_END.len() - LAST_CHUNK.len()];
    for bad in [&b"x"[..], b"xy", b"xyz", b"\rx", b"\n"] {
        let raw = [good, bad].concat();
        let mut decoder = session.decoder(&Body::chunked());
        let (frames, end) = receive(&mut decoder, &raw, [raw.len()]);
        assert_matches!(end, ConnectionError::Body(_), "{}: {end:?}", bad.escape_ascii());
        assert_eq!(frames, expected[..1], "{}", bad.escape_ascii());
    }
}

#[test]
fn misses_the_rest_of_a_chunk_also_between_frames() {
    let frame = large(StreamKind::Message, 100);
    let raw = chunked([&frame.repeat(10)[..]]);
    let head = raw.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    for (frames, missing) in [(1, Some(9 * frame.len())), (10, None)] {
        let mut decoder = stream_decoder(StreamKind::Message, Body::chunked(), large_pool());
        let (received, _) = receive(&mut decoder, &raw, [head + frames * frame.len()]);
        assert_eq!((received.len(), decoder.missing_bytes()), (frames, missing));
    }
}

/// Encodes a stream whose messages have these entries, in term `term`.
fn encode(kind: StreamKind, term: u64, lists: impl IntoIterator<Item = Vec<Entry>>) -> Vec<u8> {
    let mut queue = crate::buf::WriteQueue::new();
    let mut msgappv2 = msgappv2::Encoder::new(codec::CodecConfig::default());
    let mut other = message::Encoder::new(codec::CodecConfig::default());
    for entries in lists {
        let (index, entries) = (entries[0].index - 1, entries.into());
        let of = |message_type| Message {
            message_type,
            term,
            log_term: term,
            index,
            entries,
            ..Message::default()
        };
        match kind {
            StreamKind::MsgApp => msgappv2.encode(&of(MessageType::APP), &mut queue).unwrap(),
            StreamKind::Message => other.encode(&of(MessageType::PROP), &mut queue).unwrap(),
        };
    }
    queue.copy_to_bytes(queue.remaining()).to_vec()
}

/// A frame with one entry of this length.
fn large(kind: StreamKind, bytes: usize) -> Vec<u8> {
    let entry = Entry { data: Some(vec![7; bytes].into()), index: 1, ..Entry::default() };
    encode(kind, 0, [vec![entry]])
}

/// Calls `next_payload`, and returns how many bytes it moved to close a gap: the old payload if its
/// address changed, and otherwise the new bytes.
fn count_moved_bytes(decoder: &mut StreamDecoder<Message>) -> (bool, usize) {
    let (had, start) = (decoder.payload, decoder.buffer.unparsed().as_ptr() as usize);
    let more = decoder.next_payload().unwrap();
    let added = decoder.payload - had;
    let is_moved_up = decoder.buffer.unparsed().as_ptr() as usize != start;
    let moved = if had > 0 && !is_moved_up { added } else { had };
    (more, moved)
}

/// Does the same as [`StreamDecoder::next`], and counts the moved bytes.
fn next_and_count(
    decoder: &mut StreamDecoder<Message>,
    moved: &mut usize,
) -> Option<Frame<Message>> {
    loop {
        if decoder.is_decoding {
            if let Some(frame) = decoder.frames.decode(&mut decoder.buffer).unwrap() {
                return Some(frame);
            }
            decoder.is_decoding = false;
            decoder.payload = decoder.buffer.unparsed().len();
            decoder.join_rest();
        }
        let (more, moves) = count_moved_bytes(decoder);
        *moved += moves;
        if !more {
            return None;
        }
        decoder.is_decoding = true;
    }
}

#[test]
fn closing_gaps_moves_each_byte_at_most_once() {
    const BYTES: usize = 2 << 20;
    // Single bytes; alternating short and long chunks; growing chunks; and chunks as etcd writes them.
    let cuts: [fn(usize) -> usize; 4] =
        [|_| 1, |n| [1, 2, 3, 40_000][n % 4], |n| 1 << (n % 18), |_| 2048];
    for kind in StreamKind::ALL {
        let bytes = large(kind, BYTES);
        for (how, cut) in cuts.into_iter().enumerate() {
            let (mut chunks, mut rest) = (Vec::new(), &bytes[..]);
            for number in 0.. {
                let (chunk, behind) = rest.split_at(cut(number).min(rest.len()));
                chunks.push(chunk);
                rest = behind;
                if rest.is_empty() {
                    break;
                }
            }
            let raw = chunked(chunks.iter().copied());
            let mut decoder =
                stream_decoder(kind, Body::chunked(), Pool::new(PoolConfig::default()));
            let (mut at, mut moved, mut frames) = (0, 0, 0);
            let now = now();
            while at < raw.len() {
                at += fill(decoder.space(now).unwrap().room().unwrap(), &raw[at..]);
                while next_and_count(&mut decoder, &mut moved).is_some() {
                    frames += 1;
                }
            }
            assert_eq!(frames, 1, "{kind} {how}");
            assert!(moved <= bytes.len(), "{kind} {how}: {moved} of {}", bytes.len());
            // A growing frame also moves to larger blocks. Their sizes double.
            let blocks = decoder.buffer.stats().moved_bytes;
            assert!(blocks <= 2 * raw.len() as u64, "{kind} {how}: {blocks} of {}", raw.len());
        }
    }
}

/// Messages with so many empty entries that their lists need memory from the pool.
fn many_entries(kind: StreamKind) -> Vec<u8> {
    const ENTRIES: u64 = 8000;
    let entry = |index| Entry { term: 1, index, ..Entry::default() };
    let list = |before: u64| (before + 1..=before + ENTRIES).map(entry).collect();
    encode(kind, 1, [0, ENTRIES, 2 * ENTRIES].map(list))
}

#[test]
fn continues_after_waiting_for_memory() {
    for kind in StreamKind::ALL {
        let bytes = many_entries(kind);
        let mut unframed = stream_decoder(kind, Body::until_close(), large_pool());
        let (expected, _) = receive(&mut unframed, &bytes, [bytes.len()]);
        assert_eq!(expected.len(), 3);
        let (mut waits, mut waits_within) = (0, 0);
        let cuts = [1 << 20, 2048, 100, 7].into_iter();
        let blocks = [4 << 10, 64 << 10, 256 << 10];
        for (cut, block_bytes) in cuts.flat_map(|cut| blocks.map(|bytes| (cut, bytes))) {
            let raw = chunked(bytes.chunks(cut));
            let budget_bytes = 2 << 20;
            let config = PoolConfig { block_bytes, budget_bytes, ..PoolConfig::default() };
            let pool = Pool::new(config);
            // Others hold the memory of all blocks but one. Each wait frees one of them.
            let mut hogs = Vec::new();
            for _ in 1..budget_bytes / block_bytes {
                hogs.push(Charge::new(&pool, block_bytes).unwrap());
            }
            let mut decoder = stream_decoder(kind, Body::chunked(), pool);
            let (mut frames, mut at) = (Vec::new(), 0);
            let now = now();
            while at < raw.len() || decoder.is_decoding {
                match decoder.space(now).unwrap() {
                    Space::Room(room) => at += fill(room, &raw[at..]),
                    Space::Decode => {}
                    Space::Wait { .. } => {
                        waits += 1;
                        waits_within += u32::from(!decoder.rest.is_empty());
                        // Calling `next` again changes nothing.
                        assert!(decoder.next().unwrap().is_none());
                        hogs.pop();
                    }
                }
                while let Some(frame) = decoder.next().unwrap() {
                    frames.push(frame);
                }
            }
            assert_eq!(frames, expected, "{kind}, blocks of {block_bytes}, chunks of {cut}");
            assert_matches!(decoder.finish(), ConnectionError::Closed);
        }
        assert!(waits > waits_within && waits_within > 0, "{kind}: {waits} {waits_within}");
    }
}

/// All bytes of the body have arrived, but its last message is not decoded yet.
#[test]
fn is_not_over_while_waiting_for_memory() {
    let kind = StreamKind::Message;
    let bytes = many_entries(kind);
    let pool = pool(512);
    let mut decoder = stream_decoder(kind, Body::length(bytes.len() as u64), pool.clone());
    let mut hogs = Vec::new();
    let (now, mut at) = (now(), 0);
    while at < bytes.len() {
        at += fill(decoder.space(now).unwrap().room().unwrap(), &bytes[at..]);
        // Exhaust the pool before the last message is complete.
        while at > bytes.len() - 100
            && let Some(hog) = Charge::new(&pool, pool.config().block_bytes)
        {
            hogs.push(hog);
        }
        while decoder.next().unwrap().is_some() {}
    }
    assert_matches!(decoder.space(now).unwrap(), Space::Wait { .. });
    assert!(!decoder.is_over(), "a message is left");
}
