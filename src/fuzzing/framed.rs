//! The fuzz target for the `tokio_util` codecs.
//!
//! The input is a [`Session`] of either stream. Properties:
//!
//! - However the stream is split, the codecs return the same frames and errors as the decoders.
//! - With a small memory budget, the frames may end earlier, with an error about the budget.
//! - They encode the same bytes as the encoders.

use super::codecs::{self, Memory, Outcome, Stream};
use super::compare::assert_same;
use super::env::Env;
use super::session::Session;
use crate::buf::{Pool, PoolConfig};
use crate::codec::framed::{FramedError, MessageStream, MsgAppV2};
use crate::codec::{CodecConfig, Deviations, Frame, Limits, Mode};
use crate::error::{DecodeError, Fault};
use crate::raftpb::Message;
use bytes::BytesMut;
use tokio_util::codec::{Decoder, Encoder};

pub(super) fn adapters(input: &[u8], env: &Env) {
    let session = &Session::read_either(input);
    let (stream, bytes) = (session.stream(), &session.bytes);
    for mode in [Mode::Strict, Mode::AsEtcd] {
        let config = &CodecConfig { mode, ..session.config.clone() };
        let expected = &codecs::decode_pieces(stream, config, bytes, std::iter::empty(), env.now);
        match stream {
            Stream::MsgAppV2 => {
                compare(MsgAppV2::with_pool, MsgAppV2::deviations_at_end, session, config, expected)
            }
            Stream::Message => compare(
                MessageStream::with_pool,
                MessageStream::deviations_at_end,
                session,
                config,
                expected,
            ),
        }
    }
}

fn compare<C>(
    codec: impl Fn(CodecConfig, Pool) -> C,
    deviations_at_end: impl Fn(&C) -> Deviations,
    session: &Session,
    config: &CodecConfig,
    expected: &Outcome,
) where
    C: Decoder<Item = Frame<Message>, Error = FramedError>,
    C: for<'a> Encoder<&'a Message, Error = FramedError>,
{
    let arrival = &session.arrivals[0];
    let Memory { block_bytes, spare_bytes } = arrival.memory;
    let mut pool = PoolConfig { block_bytes, ..PoolConfig::default() };
    pool.budget_bytes = spare_bytes.map_or(pool.budget_bytes, |spare| block_bytes + spare);
    let mut decoder = codec(config.clone(), Pool::new(pool));
    let (frames, end) = decode_with(&mut decoder, &session.bytes, arrival.sizes.iter().copied());
    if spare_bytes.is_some() && end.is_err_and(|error| error.fault() == Fault::Local) {
        return assert!(expected.frames.starts_with(&frames), "the decoder returns other frames");
    }
    assert_same(&frames, &expected.frames, "the decoder returns other frames");
    assert_eq!(end.map(|()| deviations_at_end(&decoder)), expected.end);

    let config = CodecConfig { mode: Mode::AsEtcd, limits: Limits::default(), ..config.clone() };
    let messages = frames.iter().map(|frame| &frame.message);
    let (_, queued) = codecs::encode(session.stream(), &config, messages.clone());
    let mut codec = codec(config, Pool::default());
    let mut buffer = BytesMut::new();
    for message in messages {
        assert!(codec.encode(message, &mut buffer).is_ok());
    }
    assert_same(&&buffer[..], &&queued[..], "the encoder writes other bytes");
}

/// Acts as `Framed` on a socket that is read in pieces and then closed.
fn decode_with<C>(
    codec: &mut C,
    mut bytes: &[u8],
    mut cuts: impl Iterator<Item = usize>,
) -> (Vec<Frame<Message>>, Result<(), DecodeError>)
where
    C: Decoder<Item = Frame<Message>, Error = FramedError>,
{
    let mut buffer = BytesMut::new();
    let mut frames = Vec::new();
    loop {
        let eof = bytes.is_empty();
        let size = cuts.next().unwrap_or(bytes.len()).min(bytes.len());
        let (piece, rest) = bytes.split_at(size);
        buffer.extend_from_slice(piece);
        bytes = rest;
        loop {
            let decoded =
                if eof { codec.decode_eof(&mut buffer) } else { codec.decode(&mut buffer) };
            match decoded {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break,
                Err(FramedError::Decode(error)) => return (frames, Err(error)),
                Err(error) => panic!("unexpected error: {error}"),
            }
        }
        if eof {
            assert!(buffer.is_empty(), "the buffer is empty at the end");
            return (frames, Ok(()));
        }
    }
}
