//! Fuzz targets for the encoders of both streams.
//!
//! The input is the header of the stream targets, followed by choices of messages. Properties:
//!
//! - The naive encoder writes the same frames, in both modes and each dialect.
//! - Strict mode rejects exactly what the rules forbid. Then it queues nothing and keeps its state.
//! - The queue keeps the order of its bytes, however it is written.
//! - Decoding returns what the frames carry.

use super::carried::carried;
use super::codecs::{self, BLOCK_BYTES, Stream};
use super::env::Env;
use super::input::Input;
use super::{decode, naive};
use crate::buf::WriteQueue;
use crate::codec::{CodecConfig, Deviations, FrameKind, Limits, Mode, msgappv2};
use crate::error::EncodeErrorKind;
use crate::raftpb::Message;
use bytes::Buf;
use std::io::IoSlice;

/// The maximum number of messages in one input.
const MESSAGES_MAX: usize = 64;

pub(super) fn stream(stream: Stream, input: &[u8], env: &Env) {
    let mut input = Input(input);
    let mut config = decode::config(&mut input);
    other_end(&mut config);
    let sizes = input.sizes();
    // Each message may follow those that strict mode accepted before it.
    let mut follows = msgappv2::Encoder::new(CodecConfig::default());
    let mut messages = Vec::new();
    while !input.is_empty() && messages.len() < MESSAGES_MAX {
        let state = follows.state();
        let message = input.message(state.term, state.index);
        let _ = follows.encode(&message, &mut WriteQueue::new());
        messages.push(message);
    }
    for mode in [Mode::Strict, Mode::AsEtcd] {
        let config = CodecConfig { mode, ..config.clone() };
        equals_naive(stream, &config, &messages);
        let config = CodecConfig { limits: Limits::default(), ..config };
        let (written, bytes) = equals_naive(stream, &config, &messages);
        decodes(stream, &config, &written, &bytes, env);
    }
    queue_keeps_order(stream, &config, &messages, sizes);
}

/// Swaps the settings of sender and receiver.
fn other_end(config: &mut CodecConfig) {
    std::mem::swap(&mut config.local, &mut config.remote);
}

type Written<'a> = Vec<(&'a Message, FrameKind)>;

/// Returns the accepted messages and their bytes.
fn equals_naive<'a>(
    stream: Stream,
    config: &CodecConfig,
    messages: &'a [Message],
) -> (Written<'a>, Vec<u8>) {
    let mut encoder = codecs::Encoder::new(stream, config.clone());
    let mut queue = WriteQueue::new();
    let mut state = (0, 0);
    let (mut written, mut bytes) = (Vec::new(), Vec::new());
    for message in messages {
        let before = state;
        let (kind, frame) = naive::encode(stream, &mut state, message, config);
        let strict =
            config.mode == Mode::AsEtcd || naive::is_strict(stream, before, message, config);
        let (len, slices, copied) = (queue.len(), queue.slices(), queue.copied_bytes());
        match encoder.encode(message, &mut queue) {
            Ok(found) => {
                assert_eq!(found, kind);
                assert!(strict, "strict mode must reject {message:?}");
                assert!(is_within(&config.limits, kind, frame.len() as u64));
                assert!(message.entries.len() as u64 <= config.limits.entries_max);
                bytes.extend_from_slice(&frame);
                assert_eq!(queue.len(), bytes.len(), "the queue knows its length");
                written.push((message, kind));
            }
            Err(error) => {
                let limit = match error.kind {
                    EncodeErrorKind::Limit { bytes, limit } => {
                        bytes > limit && bytes <= frame.len() as u64
                    }
                    EncodeErrorKind::Entries { count, limit } => count > limit,
                    _ => false,
                };
                assert!(limit || !strict, "{error}");
                let unchanged = (queue.len(), queue.slices(), queue.copied_bytes());
                assert_eq!(unchanged, (len, slices, copied), "{error}");
                state = before;
            }
        }
        if let codecs::Encoder::MsgAppV2(encoder) = &encoder {
            let found = encoder.state();
            assert_eq!((found.term, found.index), state);
        }
    }
    let queued = queue.copy_to_bytes(queue.len());
    assert_eq!(queued, bytes, "the bytes differ from those of the naive encoder");
    (written, bytes)
}

fn is_within(limits: &Limits, kind: FrameKind, len: u64) -> bool {
    match kind {
        FrameKind::LinkHeartbeat => true,
        FrameKind::AppEntries => len <= limits.frame_bytes_max,
        FrameKind::MsgApp => len - 9 <= limits.message_bytes_max,
        FrameKind::Message => len - 8 <= limits.message_bytes_max,
    }
}

fn decodes(stream: Stream, config: &CodecConfig, written: &Written<'_>, bytes: &[u8], env: &Env) {
    let mut config = config.clone();
    other_end(&mut config);
    let config = &config;
    let sizes = std::iter::repeat(BLOCK_BYTES);
    let outcome = codecs::decode_pieces::<Message>(stream, config, bytes, sizes, env.now);
    assert_eq!(outcome.end, Ok(Deviations::default()));
    assert_eq!(outcome.frames.len(), written.len());
    for (frame, (message, kind)) in outcome.frames.iter().zip(written) {
        assert_eq!(frame.kind, *kind);
        let expected = carried(message, *kind, config.dialect, config.local.0, config.remote.0);
        assert_eq!(frame.message, expected);
    }
}

fn queue_keeps_order(
    stream: Stream,
    config: &CodecConfig,
    messages: &[Message],
    mut sizes: impl Iterator<Item = usize>,
) {
    let config = CodecConfig { mode: Mode::AsEtcd, limits: Limits::default(), ..config.clone() };
    let mut encoder = codecs::Encoder::new(stream, config.clone());
    let mut queue = WriteQueue::new();
    let (mut written, mut expected, mut state) = (Vec::new(), Vec::new(), (0, 0));
    for message in messages {
        let (_, frame) = naive::encode(stream, &mut state, message, &config);
        expected.extend(frame);
        assert!(encoder.encode(message, &mut queue).is_ok());
        // The rest is written after the next message.
        let size = sizes.next().unwrap_or_default();
        write(&mut queue, size, &mut written);
    }
    while !queue.is_empty() {
        write(&mut queue, sizes.next().unwrap_or(1), &mut written);
    }
    assert!(written == expected, "the queue keeps its order");
    assert_eq!((queue.slices(), queue.chunk()), (0, &[][..]));
}

/// Acts as a socket that accepts `size` bytes from up to 4 slices.
fn write(queue: &mut WriteQueue, size: usize, out: &mut Vec<u8>) {
    assert_eq!(queue.is_empty(), queue.chunk().is_empty());
    let mut slices = [IoSlice::new(&[]); 4];
    let count = queue.chunks_vectored(&mut slices);
    assert!(count <= queue.slices());
    assert_eq!(slices.first().map(|slice| &slice[..]), Some(queue.chunk()));
    let mut left = size.min(queue.len());
    let before = out.len();
    for slice in &slices[..count] {
        let taken = left.min(slice.len());
        out.extend_from_slice(&slice[..taken]);
        left -= taken;
    }
    queue.advance(out.len() - before);
}
