//! Malformed streams, and messages that encoders reject.
//!
//! Each stream is decoded whole and byte by byte, in both modes. The tests check the kind, field
//! and offset of the error. `conformance.rs` tests valid streams.

mod budget;
mod encoder;
mod lengths;
mod protobuf;
mod stream_end;
mod strict;

use crate::support::connection::{Connection, encoded, framed};
use DecodeErrorKind::{
    EntryIndex, EntryTerm, FrameKind as UnknownKind, Group, IndexWrap, Key, Limit, Nesting,
    NotMsgApp, Overrun, Truncated, Varint, WireType,
};
use Stream::{Message as MessageStream, MsgAppV2};
use bytes::{Buf, BufMut, Bytes};
use raftwire::buf::{Need, Pool, PoolConfig, Space, WriteQueue};
use raftwire::codec::{CodecConfig, Deviations, Frame, FrameKind, Mode, message, msgappv2};
use raftwire::error::{DecodeError, DecodeErrorKind, EncodeError, EncodeErrorKind, Fault};
use raftwire::fuzzing::{Decoder, Stream};
use raftwire::raftpb::{
    CONF_STATE_IDS_MAX, Dialect, Entry, Message, MessageType, NESTING_MAX, RESPONSES_MAX,
};
use std::time::{Duration, Instant};

const MIB: u64 = 1 << 20;
const MODES: [Mode; 2] = [Mode::Strict, Mode::AsEtcd];

type End = Result<Deviations, DecodeError>;

fn decode_in_pieces(
    stream: Stream,
    config: &CodecConfig,
    bytes: &[u8],
    piece: usize,
) -> (Vec<Frame<Message>>, End) {
    let mut connection = Connection::new(stream, config);
    let end = bytes.chunks(piece).try_for_each(|piece| connection.receive(piece));
    // The offset is the end of the last complete frame, even if the next frame is partial or was rejected.
    assert_eq!(connection.offset(), connection.frames.iter().map(|frame| frame.len).sum::<u64>());
    let finish = connection.finish();
    if let Err(error) = end {
        assert_eq!(finish, Err(error), "`finish` returns the same error");
    }
    (connection.frames, finish)
}

/// Decodes a stream whole and byte by byte, then closes it.
fn decode(stream: Stream, config: &CodecConfig, bytes: &[u8]) -> (Vec<Frame<Message>>, End) {
    let whole = decode_in_pieces(stream, config, bytes, bytes.len().max(1));
    let bytewise = decode_in_pieces(stream, config, bytes, 1);
    assert_eq!(whole, bytewise, "the result depends on how the stream is split");
    whole
}

fn parts(end: End) -> (DecodeErrorKind, &'static str, u64) {
    let error = end.expect_err("malformed");
    assert_eq!(error.fault(), Fault::Peer);
    (error.kind, error.field, error.offset)
}

/// Asserts that both modes reject the stream with this error.
fn assert_rejected_with(
    config: CodecConfig,
    stream: Stream,
    bytes: &[u8],
    kind: DecodeErrorKind,
    field: &str,
    offset: u64,
) {
    for mode in MODES {
        let mut config = config.clone();
        config.mode = mode;
        let (_, end) = decode(stream, &config, bytes);
        assert_eq!(parts(end), (kind, field, offset), "{mode:?}");
    }
}

fn assert_rejected(stream: Stream, bytes: &[u8], kind: DecodeErrorKind, field: &str, offset: u64) {
    assert_rejected_with(CodecConfig::default(), stream, bytes, kind, field, offset);
}

/// Asserts that strict mode rejects the stream with this error, and that `AsEtcd` mode reports
/// these deviations.
///
/// The deviations are those of the last frame, which is returned.
fn assert_deviates(
    bytes: &[u8],
    (kind, field, offset): (DecodeErrorKind, &'static str, u64),
    deviations: &[Deviations],
) -> Frame<Message> {
    let (_, end) = decode(MsgAppV2, &CodecConfig::default(), bytes);
    assert_eq!(parts(end), (kind, field, offset));
    let (mut frames, end) = decode(MsgAppV2, &as_etcd(), bytes);
    assert_eq!(end, Ok(Deviations::default()), "a clean end");
    let last = frames.pop().expect("a frame");
    for deviation in deviations {
        assert!(last.deviations.contains(*deviation), "{last:?}");
    }
    assert_eq!(last.deviations.names().count(), deviations.len(), "{last:?}");
    last
}

/// Asserts that strict mode reports a truncated stream, and `AsEtcd` mode a closed one.
fn assert_ends_between_fields(stream: Stream, bytes: &[u8], field: &'static str) {
    let (_, end) = decode(stream, &CodecConfig::default(), bytes);
    assert_eq!(parts(end), (Truncated, field, bytes.len() as u64));
    let (_, end) = decode(stream, &as_etcd(), bytes);
    assert_eq!(end, Ok(Deviations::END_INSIDE_FRAME));
}

/// Asserts that both modes report a truncated stream.
fn assert_ends_inside_field(stream: Stream, bytes: &[u8], field: &'static str) {
    assert_rejected(stream, bytes, Truncated, field, bytes.len() as u64);
}

fn in_mode(mode: Mode) -> CodecConfig {
    let mut config = CodecConfig::default();
    config.mode = mode;
    config
}

fn as_etcd() -> CodecConfig {
    in_mode(Mode::AsEtcd)
}

/// The default limit for the entries of a message.
const COUNT_MAX: u64 = 1 << 18;

fn limit(announced: u64, limit: u64) -> DecodeErrorKind {
    Limit { announced, limit }
}

const WAIT_MAX: Duration = Duration::from_secs(5);

fn small_pool(budget_bytes: usize) -> Pool {
    let mut config = PoolConfig::default();
    config.block_bytes = 4 << 10;
    config.budget_bytes = budget_bytes;
    config.wait_max = WAIT_MAX;
    Pool::new(config)
}

/// Parses hex digits with spaces.
fn wire(text: &str) -> Vec<u8> {
    crate::support::hex(&text.split_whitespace().collect::<String>())
}

fn be(number: u64) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}

fn app_entries(entries: &[&[u8]], commit: u64) -> Vec<u8> {
    let body: Vec<u8> = entries.iter().flat_map(|entry| framed(entry)).collect();
    [vec![1], be(entries.len() as u64), body, be(commit)].concat()
}

fn msg_app(body: &[u8]) -> Vec<u8> {
    [vec![2], framed(body)].concat()
}

/// Encodes a length-delimited field with a number up to 15.
fn field(number: u8, body: &[u8]) -> Vec<u8> {
    let mut key_and_length = vec![number << 3 | 2];
    prost::encoding::encode_varint(body.len() as u64, &mut key_and_length);
    [&key_and_length, body].concat()
}

/// An entry of term 0 and index 1, which follows the state of a new stream.
const FIRST_ENTRY: &[u8] = &[0x18, 0x01];

/// Returns a MsgApp that sets the state to term 1 and index 5.
fn state_1_5() -> Vec<u8> {
    msg_app(&wire("0803 2001 2801 3005"))
}

/// The offset of the first entry in a stream that begins with an AppEntries frame.
const ENTRY_AT: u64 = 17;
/// The offset of the message in a MsgApp frame, and in a frame of the message stream.
const MSG_APP_AT: u64 = 9;
const MESSAGE_AT: u64 = 8;
