//! Fuzz targets for the encoders of both streams.
//!
//! If the input is a recipe, the target generates a [`Session`], and encodes its messages with its limits. Any other input
//! begins with the same header as in the decoders' targets, and its further bytes choose the messages. The targets check that:
//!
//! - The naive encoder writes the same frames, in both modes and each dialect.
//! - The encoder rejects exactly the frames that exceed a limit of the naive decoder, and those that strict mode forbids.
//!   It then queues nothing and keeps its state.
//! - The queue keeps the order of its bytes, however it is written.
//! - Decoding returns what the frames carry.

use super::carried::{carried, may_become_too_deep};
use super::codecs::{self, BLOCK_BYTES, Stream};
use super::compare::assert_same;
use super::env::Env;
use super::input::Input;
use super::session::{Check, Session};
use super::{Choices, decode, naive};
use crate::buf::WriteQueue;
use crate::codec::{CodecConfig, Deviations, FrameKind, Limits, Mode, msgappv2};
use crate::error::EncodeErrorKind;
use crate::raftpb::{CONF_STATE_IDS_MAX, Message, RESPONSES_MAX};
use bytes::Buf;
use std::io::IoSlice;

/// The maximum number of messages in one input.
const MESSAGES_MAX: usize = 64;

pub(super) fn stream(stream: Stream, input: &[u8], env: &Env) {
    if Choices::of(input).is_some() {
        return generated(stream, &Session::read(stream.into(), input), env);
    }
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

/// Encodes the messages of a session again. Its limits are near the sizes of its frames.
fn generated(stream: Stream, session: &Session, env: &Env) {
    let mut config = session.config.clone();
    let unlimited = CodecConfig { limits: Limits::default(), ..config.clone() };
    let frames = naive::frames(session.format, &unlimited, &session.bytes).frames;
    let messages = frames.into_iter().map(|(_, frame)| frame.message);
    // The naive decoder lacks these limits, so it returns messages that our decoder refuses.
    let is_decodable = |message: &Message| {
        let (responses, ids) = count_responses_and_ids(message);
        responses <= RESPONSES_MAX && ids <= CONF_STATE_IDS_MAX && !may_become_too_deep(message)
    };
    let messages = Vec::from_iter(messages.filter(is_decodable));
    other_end(&mut config);
    if !session.gets(Check::Strict) && !session.gets(Check::StrictCuts) {
        config.mode = Mode::AsEtcd;
    }
    let (written, bytes) = equals_naive(stream, &config, &messages);
    if session.gets(Check::StrictCuts) || session.gets(Check::Encoding) {
        decodes(stream, &config, &written, &bytes, env);
    } else if session.gets(Check::InPlace) {
        let sizes = session.arrivals[0].sizes.iter().copied();
        queue_keeps_order(stream, &config, &messages, sizes.chain(std::iter::repeat(BLOCK_BYTES)));
    }
}

/// Counts the responses of a message, and the ids in its `ConfState`s, at all depths.
fn count_responses_and_ids(message: &Message) -> (usize, usize) {
    let ids = message.snapshot.as_ref().map_or(0, |snapshot| {
        let state = &snapshot.metadata.conf_state;
        let lists = [&state.voters, &state.learners, &state.voters_outgoing, &state.learners_next];
        lists.into_iter().map(Vec::len).sum()
    });
    let inner = message.responses.iter().map(count_responses_and_ids);
    inner.fold((message.responses.len(), ids), |sum, it| (sum.0 + it.0, sum.1 + it.1))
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
    let mut sent = naive::Sent::default();
    let (mut written, mut bytes) = (Vec::new(), Vec::new());
    for (position, message) in messages.iter().enumerate() {
        let before = sent.clone();
        let (kind, frame) = naive::encode(stream, &mut sent, message, config);
        let strict =
            config.mode == Mode::AsEtcd || naive::is_strict(stream, &before, message, config);
        let fits = config.limits == Limits::default()
            || naive::frames(stream.into(), config, &frame).end == naive::End::Clean;
        let (len, slices, copied) = (queue.len(), queue.slices(), queue.copied_bytes());
        match encoder.encode(message, &mut queue) {
            Ok(found) => {
                assert_eq!(found, kind);
                assert!(strict, "strict mode must reject message {position}");
                assert!(fits, "message {position} exceeds {:?}", config.limits);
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
                // The encoder also counts the entries of responses that its dialect leaves out.
                let may_exceed = !fits || !message.responses.is_empty();
                assert!(limit && may_exceed || !strict, "message {position} is valid: {error}");
                let unchanged = (queue.len(), queue.slices(), queue.copied_bytes());
                assert_eq!(unchanged, (len, slices, copied), "{error}");
                sent = before;
            }
        }
        if let codecs::Encoder::MsgAppV2(encoder) = &encoder {
            let found = encoder.state();
            assert_eq!((found.term, found.index), sent.state);
        }
    }
    assert_same_bytes(&queue.copy_to_bytes(queue.len()), &bytes);
    (written, bytes)
}

/// Compares the bytes with those of the naive encoder. Prints only the first difference.
#[track_caller]
fn assert_same_bytes(found: &[u8], expected: &[u8]) {
    if found != expected {
        let at = found.iter().zip(expected).take_while(|(one, other)| one == other).count();
        let [found, expected] = [found, expected].map(|it| &it[at..it.len().min(at + 24)]);
        panic!(
            "from byte {at} on, the encoder wrote {found:02x?}, and the naive one {expected:02x?}"
        );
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
    let mut received = naive::Received::default();
    for (frame, (message, kind)) in outcome.frames.iter().zip(written) {
        assert_eq!(frame.kind, *kind);
        let (from, to) = received.ids(config);
        received.add(frame);
        let expected = carried(message, *kind, config.dialect, to, from);
        assert_same(&frame.message, &expected, "a message arrives changed");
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
    let (mut written, mut expected, mut sent) = (Vec::new(), Vec::new(), naive::Sent::default());
    for message in messages {
        let (_, frame) = naive::encode(stream, &mut sent, message, &config);
        expected.extend(frame);
        assert!(encoder.encode(message, &mut queue).is_ok());
        // The rest is written after the next message.
        let size = sizes.next().unwrap_or_default();
        write(&mut queue, size, &mut written);
    }
    while !queue.is_empty() {
        write(&mut queue, sizes.next().unwrap_or(1), &mut written);
    }
    assert_same_bytes(&written, &expected);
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
