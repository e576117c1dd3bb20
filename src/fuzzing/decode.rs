//! Fuzz targets for the decoders of both streams.
//!
//! The input is a header of [`stream_header_bytes`] bytes with choices, followed by the stream.
//! Properties:
//!
//! - The frames, end, offset and state do not depend on how the stream is split.
//! - The frames cover the stream without gaps. An error lies after the last frame.
//! - Strict mode accepts what `AsEtcd` mode accepts up to the first deviation. It reports no
//!   deviations.
//! - The naive decoder returns the same frames and the same end.
//! - The decoded messages can be encoded in the chosen dialect. They decode to the same messages,
//!   which encode to the same bytes.
//! - Memory stays below [`peak_max`].

use super::carried::{carried, may_become_too_deep};
use super::codecs::{self, BLOCK_BYTES, Outcome, Stream};
use super::env::Env;
use super::input::Input;
use super::naive::{self, End};
use super::raftpb;
use crate::MemberId;
use crate::buf::POOLED_VECS_MAX;
use crate::codec::{CodecConfig, Deviations, Frame, Limits, Mode};
use crate::error::{DecodeError, DecodeErrorKind as Kind};
use crate::raftpb::{Dialect, Entry, Message, RESPONSES_MAX};

/// The size of the header. It has one byte each for the dialect, the limits, whether terms are
/// checked, the two ids, and the sizes of the pieces.
const HEADER_BYTES: usize = 6;

/// Returns the size of the header of the stream targets. Zeros select the defaults.
#[must_use]
pub const fn stream_header_bytes() -> usize {
    HEADER_BYTES
}

/// Returns the maximum memory that a decoder may allocate for `bytes`, in bytes.
///
/// - 40 for each byte. Empty entries are the most expensive. One takes 2 bytes in a message or 8 in
///   an AppEntries frame, and 56 in memory, where a growing list exists twice (28, and 7 x 3). An
///   id of a `ConfState` takes 1 byte, and 8 in memory, in a list that doubles (8 x 3). Blocks
///   double as well (3), and small payloads are copied (1).
/// - Three messages for each possible response, in a list that doubles. There are at most
///   [`RESPONSES_MAX`].
/// - Two blocks, the pool of `Vec`s, and 4 KiB for everything else.
pub(super) fn peak_max(bytes: &[u8]) -> usize {
    let keys = bytes.iter().filter(|byte| **byte & 0x7f == 14 << 3 | 2).count();
    let responses = 3 * size_of::<Message>() * keys.min(RESPONSES_MAX);
    // A `Vec` and the stamp of its place in the queue.
    let store = POOLED_VECS_MAX * (size_of::<Vec<Entry>>() + size_of::<usize>());
    40 * bytes.len() + responses + 2 * BLOCK_BYTES + store + (4 << 10)
}

pub(super) fn config(input: &mut Input<'_>) -> CodecConfig {
    let dialect = input.dialect();
    let limits = input.limits();
    let check_entry_terms = input.byte() & 1 == 0;
    let [local, remote] = [input.byte(), input.byte()].map(|id| MemberId(id.into()));
    CodecConfig { dialect, limits, check_entry_terms, ..CodecConfig::new(local, remote) }
}

pub(super) fn stream(stream: Stream, input: &[u8], env: &Env) {
    let mut input = Input(input);
    let config = config(&mut input);
    let cuts = input.sizes();
    let bytes = input.rest();

    let strict = independent_of_cuts(stream, &config, bytes, cuts, env);
    let lenient = CodecConfig { mode: Mode::AsEtcd, ..config };
    let cuts = Input(&bytes[..bytes.len().min(1)]).sizes();
    let etcd = independent_of_cuts(stream, &lenient, bytes, cuts, env);
    for outcome in [&strict, &etcd] {
        tiles(outcome, bytes);
    }
    compare_modes(&config, &strict, &etcd);
    compare_with_naive(stream, &lenient, &etcd, bytes);
    let lenient = CodecConfig { limits: Limits::default(), ..lenient };
    survives_encoding(stream, &lenient, &etcd, env);
    stays_small(stream, &lenient, bytes, env);
}

fn independent_of_cuts(
    stream: Stream,
    config: &CodecConfig,
    bytes: &[u8],
    cuts: impl Iterator<Item = usize>,
    env: &Env,
) -> Outcome {
    let whole = codecs::decode_pieces(stream, config, bytes, std::iter::empty(), env.now);
    let bytewise = codecs::decode_pieces(stream, config, bytes, std::iter::repeat(1), env.now);
    assert_eq!(whole, bytewise, "the result depends on how the input is split");
    let pieces = codecs::decode_pieces(stream, config, bytes, cuts, env.now);
    assert_eq!(whole, pieces, "the result depends on how the input is split");
    whole
}

fn tiles(outcome: &Outcome, bytes: &[u8]) {
    let mut offset = 0;
    for frame in &outcome.frames {
        assert_eq!(frame.offset, offset, "frames have no gaps");
        offset += frame.len;
    }
    let len = bytes.len() as u64;
    assert_eq!(outcome.offset, offset, "the current frame follows the last complete one");
    match outcome.end {
        Ok(deviations) if deviations.is_empty() => assert_eq!(offset, len, "all is decoded"),
        Ok(_) => assert!(offset < len, "the stream ends inside a frame"),
        Err(error) => assert!((offset..=len).contains(&error.offset), "{error} of {len} bytes"),
    }
}

/// Returns whether only strict mode reports this error.
fn is_strictness(error: &DecodeError) -> bool {
    matches!(
        error.kind,
        Kind::NotMsgApp(_) | Kind::EntryIndex { .. } | Kind::EntryTerm { .. } | Kind::IndexWrap
    )
}

fn compare_modes(config: &CodecConfig, strict: &Outcome, etcd: &Outcome) {
    let rejects = |found: Deviations| {
        found.names().any(|name| config.check_entry_terms || name != "entry-term")
    };
    let taken = etcd.frames.iter().take_while(|frame| !rejects(frame.deviations)).count();
    assert_eq!(strict.frames.len(), taken, "strict mode stops at the first deviation");
    for (strict, etcd) in strict.frames.iter().zip(&etcd.frames) {
        assert!(strict.deviations.is_empty(), "strict mode reports none");
        assert_eq!(strict.message, etcd.message);
        assert_eq!((strict.kind, strict.offset), (etcd.kind, etcd.offset));
    }
    match (strict.end, etcd.end) {
        (Ok(found), etcd) => {
            assert!(found.is_empty(), "strict mode reports none");
            assert_eq!(etcd, Ok(found));
        }
        (Err(error), etcd) if !is_strictness(&error) => {
            let between = error.kind == Kind::Truncated && etcd.is_ok();
            assert!(etcd == Err(error) || between, "{error}, {etcd:?}");
        }
        (Err(_), etcd_end) => {
            let later = taken < etcd.frames.len();
            assert!(
                later || etcd_end != Ok(Deviations::default()),
                "strict mode has no reason for its error"
            );
        }
    }
}

fn compare_with_naive(stream: Stream, config: &CodecConfig, etcd: &Outcome, bytes: &[u8]) {
    let (local, remote) = (config.local, config.remote);
    let (frames, end) = naive::decode(stream, bytes, &config.limits, local.0, remote.0);
    for (ours, (kind, message)) in etcd.frames.iter().zip(&frames) {
        assert_eq!((ours.kind, &ours.message), (*kind, message));
    }
    let ours = match etcd.end {
        Ok(deviations) if deviations.is_empty() => End::Clean,
        Ok(_) => End::BetweenFields,
        Err(error) if error.kind == Kind::Truncated => End::InsideField,
        Err(_) => End::Malformed,
    };
    if (etcd.frames.len(), ours) == (frames.len(), end) {
        return;
    }
    let error = etcd.end.err();
    // The codec reduces huge limits to what memory could hold. The naive decoder does not.
    let lowered =
        |error: &DecodeError| matches!(error.kind, Kind::Limit { limit, .. } if limit >= 1 << 56);
    let lowered = error.as_ref().is_some_and(lowered) && etcd.frames.len() == frames.len();
    assert!(
        lowered || raftpb::may_differ(error.as_ref(), end == End::TooDeep),
        "{} frames and {:?}, naive {} frames and {end:?}",
        etcd.frames.len(),
        etcd.end,
        frames.len()
    );
}

fn survives_encoding(stream: Stream, config: &CodecConfig, etcd: &Outcome, env: &Env) {
    let messages = etcd.frames.iter().map(|frame| &frame.message);
    let messages = messages.filter(|message| !may_become_too_deep(message));
    let (kinds, bytes) = codecs::encode(stream, config, messages.clone());
    let again = codecs::decode_pieces(stream, config, &bytes, std::iter::empty(), env.now);
    assert_eq!(again.end, Ok(Deviations::default()));
    assert_eq!(again.frames.len(), messages.clone().count());
    for ((frame, kind), first) in again.frames.iter().zip(kinds).zip(messages) {
        assert_eq!(frame.kind, kind);
        let (local, remote) = (config.local, config.remote);
        let expected = carried(first, kind, config.dialect, local.0, remote.0);
        assert_eq!(frame.message, expected);
    }
    // 3.7 encodes the entries of a proposal differently from those of a MsgApp. An AppEntries frame
    // turns a proposal into a MsgApp.
    let retyped = |frame: &Frame<Message>| frame.deviations.contains(Deviations::NOT_MSG_APP);
    if config.dialect == Dialect::V3_7 && etcd.frames.iter().any(retyped) {
        return;
    }
    let messages = again.frames.iter().map(|frame| &frame.message);
    let (_, stable) = codecs::encode(stream, config, messages);
    assert_eq!(stable, bytes, "decoded messages encode to the same bytes");
}

fn stays_small(stream: Stream, config: &CodecConfig, bytes: &[u8], env: &Env) {
    for size in [bytes.len().max(1), 1] {
        env.check_peak(peak_max(bytes), || {
            let sizes = std::iter::repeat(size);
            codecs::decode_into::<Message>(stream, config, bytes, sizes, env.now, drop);
        });
    }
}
