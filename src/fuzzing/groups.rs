//! The fuzz target for the stream of groups.
//!
//! The input is a [`Session`]. Properties:
//!
//! - The frames, their groups and the end do not depend on how the stream is split.
//! - The frames cover the stream without gaps. An error lies after the last frame.
//! - The naive decoder returns the same frames, groups and end.
//! - Batches have the same messages as single frames.
//! - The decoded messages can be encoded, with and without short frames, and decode to the same messages of the same groups.
//! - Memory stays below [`peak_max`](super::decode::peak_max).

use super::carried::{may_become_too_deep, written};
use super::codecs;
use super::compare::{self, assert_same};
use super::decode::stays_small;
use super::env::Env;
use super::session::{Arrival, Check, Format, Session};
use crate::GroupId;
use crate::buf::WriteQueue;
use crate::codec::{CodecConfig, Deviations, Frame, FrameKind, Limits, groups};
use crate::error::{DecodeError, EncodeErrorKind};
use crate::raftpb::{Message, MessageType, RaftMessage};
use bytes::Buf;
use std::iter::empty;
use std::time::Instant;

type Decoded = (Vec<(GroupId, Frame<Message>)>, Result<(), DecodeError>);

pub(super) fn stream(input: &[u8], env: &Env) {
    let session = &Session::read(Format::Groups, input);
    let (config, bytes) = (&session.config, &session.bytes);
    let (frames, end) = decode(config, bytes, empty(), env);
    let ours = frames.iter().map(|(group, frame)| (*group, frame));
    compare::with_naive(session, config, ours, end.map(|()| Deviations::default()));
    for arrival in &session.arrivals {
        const WHAT: &str = "the result depends on how the stream arrives";
        let mut frames = frames.iter();
        let take = &mut |group, frame| assert_same(&Some(&(group, frame)), &frames.next(), WHAT);
        assert_eq!(
            (decode_into(config, bytes, arrival, env.now, take), frames.len()),
            (end, 0),
            "{WHAT}"
        );
    }
    if let Some(arrival) = session.arrivals.first() {
        let single = Vec::from_iter(frames.iter().map(|(group, it)| (*group, it.message.clone())));
        assert_same(
            &decode_batches(config, bytes, arrival, env.now),
            &(single, end),
            "batches differ",
        );
    }
    let mut offset = 0;
    for (_, frame) in &frames {
        assert_eq!(frame.offset, offset, "frames have no gaps");
        offset += frame.len;
    }
    match end {
        Ok(()) => assert_eq!(offset, bytes.len() as u64, "the whole stream is decoded"),
        Err(error) => assert!((offset..=bytes.len() as u64).contains(&error.offset), "{error}"),
    }
    if session.gets(Check::Memory) {
        stays_small(session, env, |arrival| {
            assert_eq!(
                decode_into::<Message>(config, bytes, arrival, env.now, &mut |_, _| {}),
                end
            );
        });
    }
    if session.gets(Check::Encoding) {
        let unlimited = CodecConfig { limits: Limits::default(), ..config.clone() };
        for (group, frame) in frames.iter().filter(|it| !may_become_too_deep(&it.1.message)) {
            for has_short_frames in [false, true] {
                survives_encoding(&unlimited, has_short_frames, *group, frame, env);
            }
        }
    }
}

/// Decodes a stream that arrives in pieces of these `sizes` and is then closed.
pub(super) fn decode(
    config: &CodecConfig,
    bytes: &[u8],
    sizes: impl Iterator<Item = usize>,
    env: &Env,
) -> Decoded {
    let (arrival, mut frames) = (Arrival::new(sizes, bytes.len()), Vec::new());
    let end = decode_into(config, bytes, &arrival, env.now, &mut |group, frame| {
        frames.push((group, frame))
    });
    (frames, end)
}

pub(super) fn decode_into<M: RaftMessage>(
    config: &CodecConfig,
    bytes: &[u8],
    arrival: &Arrival,
    now: Instant,
    take: &mut dyn FnMut(GroupId, Frame<M>),
) -> Result<(), DecodeError> {
    let mut decoder = groups::Decoder::new(config.clone());
    let (mut received, fed) =
        codecs::feed(bytes, arrival, now, decoder.needed(), &mut |received| {
            while let Some(frame) = decoder.decode(received)? {
                take(decoder.group(), frame);
            }
            Ok(decoder.needed())
        });
    let end = decoder.finish(&received);
    if let Err(error) = fed {
        let again = decoder.decode(&mut received).map(drop);
        assert_eq!([end, again], [Err(error); 2], "the decoder keeps returning its error");
    }
    end
}

/// Decodes a stream in batches of up to three messages.
fn decode_batches(
    config: &CodecConfig,
    bytes: &[u8],
    arrival: &Arrival,
    now: Instant,
) -> (Vec<(GroupId, Message)>, Result<(), DecodeError>) {
    let (mut decoder, mut all) = (groups::Decoder::new(config.clone()), Vec::new());
    let (received, _) = codecs::feed(bytes, arrival, now, decoder.needed(), &mut |received| {
        loop {
            let len_max = all.len() + 3;
            decoder.decode_batch(received, &mut all, len_max)?;
            assert!(all.len() <= len_max);
            if all.len() < len_max {
                return Ok(decoder.needed());
            }
        }
    });
    (all, decoder.finish(&received))
}

fn survives_encoding(
    config: &CodecConfig,
    has_short_frames: bool,
    group: GroupId,
    frame: &Frame<Message>,
    env: &Env,
) {
    let (message, mut queue) = (&frame.message, WriteQueue::new());
    let mut encoder = groups::Encoder::new(config.clone()).with_short_frames(has_short_frames);
    let kind = match encoder.encode(group, message, &mut queue) {
        Ok(kind) => kind,
        Err(error) => {
            let is_expected = match error.kind {
                EncodeErrorKind::Limit { .. } => false,
                // The decoder reads the fields of every dialect. The encoder refuses those that its own dialect lacks.
                EncodeErrorKind::NoField { dialect, .. } => {
                    !dialect.has_vote() && (message.vote.0 != 0 || !message.responses.is_empty())
                }
                // The decoder accepts a message whose fields are all 0. In some dialects its encoding is empty, so the encoder refuses it.
                EncodeErrorKind::Empty => written(message, config.dialect) == Message::default(),
                // As on the message stream, only the encoder checks the entries of a whole `MsgApp`.
                _ => (frame.kind, message.message_type) == (FrameKind::Message, MessageType::APP),
            };
            return assert!(is_expected && queue.is_empty(), "{error}");
        }
    };
    let (frames, end) = decode(config, &queue.copy_to_bytes(queue.len()), empty(), env);
    let ([(found_group, found)], Ok(())) = (&frames[..], end) else {
        panic!("one message decodes to {frames:?}, {end:?}");
    };
    assert_eq!(found.kind, kind);
    if kind != FrameKind::LinkHeartbeat {
        assert_eq!((*found_group, &found.message), (group, &written(message, config.dialect)));
    }
}
