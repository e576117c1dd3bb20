//! The codecs as `tokio_util::codec` traits, for [`Framed`](tokio_util::codec::Framed).
//!
//! ```
//! use futures_util::{SinkExt, StreamExt};
//! use raftwire::codec::{CodecConfig, framed::MsgAppV2};
//! use raftwire::raftpb::{Message, MessageType};
//! use tokio_util::codec::Framed;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), raftwire::codec::framed::FramedError> {
//! let (leader, follower) = tokio::io::duplex(4096); // or a `TcpStream`
//! let mut leader = Framed::new(leader, MsgAppV2::<Message>::new(CodecConfig::default()));
//! let mut follower = Framed::new(follower, MsgAppV2::<Message>::new(CodecConfig::default()));
//!
//! let link_heartbeat = Message { message_type: MessageType::HEARTBEAT, ..Message::default() };
//! let append = Message { message_type: MessageType::APP, term: 3, ..Message::default() };
//! leader.send(&link_heartbeat).await?;
//! leader.send(&append).await?;
//!
//! while let Some(frame) = follower.next().await {
//!     let frame = frame?;
//!     if frame.is_link_heartbeat() {
//!         continue; // It only keeps the connection alive. Do not pass it to raft.
//!     }
//!     assert_eq!(frame.message, append);
//!     break;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! `send` and `next` come from `futures-util`, with its feature `sink`.
//!
//! The peer port of an etcd member uses HTTP, and these codecs do not. Use them between your own
//! programs, or for the body of the HTTP response. The module `http` reads the head of the
//! response. If the body is chunked, remove the framing of the chunks first. `transport` does all
//! of this.
//!
//! `Framed` reads into blocks of the codec's [`Pool`]. Payloads are slices of these blocks, and a
//! connection in steady state allocates nothing. Two things differ from the codecs without
//! `Framed`:
//!
//! - Every payload is copied into the write buffer, because `Encoder` needs one contiguous buffer.
//!   A [`WriteQueue`] is written with vectored writes instead.
//! - An exhausted memory budget ends the stream, because `Decoder` cannot ask the reader to wait.
//!   [`ReceiveBuffer::space`] can.

use super::{CodecConfig, Deviations, Frame, message, msgappv2};
use crate::buf::{Need, Pool, ReceiveBuffer, WriteQueue};
use crate::error::{DecodeError, DecodeErrorKind, EncodeError};
use crate::raftpb::RaftMessage;
use bytes::{Buf, BufMut, BytesMut};
use std::fmt;
use std::io;
use std::time::Duration;
use tokio_util::codec::{Decoder, Encoder};

/// Why a stream failed.
#[derive(Debug)]
#[non_exhaustive]
pub enum FramedError {
    /// Reading or writing failed.
    Io(io::Error),
    /// A received frame is malformed.
    Decode(DecodeError),
    /// A message cannot be sent.
    Encode(EncodeError),
}

impl fmt::Display for FramedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) => write!(f, "input or output failed: {error}"),
            Self::Decode(error) => write!(f, "received a malformed frame: {error}"),
            Self::Encode(error) => write!(f, "cannot send the message: {error}"),
        }
    }
}

impl std::error::Error for FramedError {
    /// Returns the source of the inner error, because `Display` prints the inner error itself.
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Io(error) => error.source(),
            Self::Decode(error) => error.source(),
            Self::Encode(error) => error.source(),
        }
    }
}

impl From<io::Error> for FramedError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<DecodeError> for FramedError {
    fn from(error: DecodeError) -> Self {
        Self::Decode(error)
    }
}

impl From<EncodeError> for FramedError {
    fn from(error: EncodeError) -> Self {
        Self::Encode(error)
    }
}

macro_rules! framed {
    ($(#[$meta:meta])* $name:ident, $module:ident) => {
        $(#[$meta])*
        pub struct $name<M: RaftMessage> {
            encoder: $module::Encoder,
            decoder: $module::Decoder<M>,
            queue: WriteQueue,
            received: ReceiveBuffer,
            end: Deviations,
        }

        impl<M: RaftMessage> $name<M> {
            /// Creates the codec of a new connection. It uses the memory budget of the process.
            #[must_use]
            pub fn new(config: CodecConfig) -> Self {
                Self::with_pool(config, Pool::default())
            }

            /// Creates the codec of a new connection. It uses the memory budget of `pool`.
            #[must_use]
            pub fn with_pool(config: CodecConfig, pool: Pool) -> Self {
                Self {
                    encoder: $module::Encoder::new(config.clone()),
                    decoder: $module::Decoder::new(config),
                    queue: WriteQueue::new(),
                    received: ReceiveBuffer::new(pool),
                    end: Deviations::default(),
                }
            }

            /// Returns what strict mode would have rejected about the end of the stream.
            ///
            /// It is empty until the stream has ended, and always in strict mode.
            #[must_use]
            pub fn deviations_at_end(&self) -> Deviations {
                self.end
            }

            /// Decodes the next frame of `src`, or returns `None` if it needs more bytes.
            fn next(&mut self, src: &mut BytesMut) -> Result<Option<Frame<M>>, DecodeError> {
                let frame = self.decoder.decode_from(src, &mut self.received.slicer)?;
                match self.decoder.needed() {
                    Need::Memory(_) if frame.is_none() => Err(self.no_memory()),
                    _ => Ok(frame),
                }
            }

            /// Returns the error for an exhausted budget: `Decoder` cannot ask its caller to wait.
            fn no_memory(&self) -> DecodeError {
                let kind = DecodeErrorKind::Budget { waited: Duration::ZERO };
                DecodeError::new(kind, "memory budget", self.decoder.offset())
            }
        }

        impl<M: RaftMessage> Encoder<&M> for $name<M> {
            type Error = FramedError;

            fn encode(&mut self, message: &M, dst: &mut BytesMut) -> Result<(), FramedError> {
                self.encoder.encode(message, &mut self.queue)?;
                dst.reserve(self.queue.len());
                while self.queue.has_remaining() {
                    let chunk = self.queue.chunk();
                    dst.put_slice(chunk);
                    let count = chunk.len();
                    self.queue.advance(count);
                }
                Ok(())
            }
        }

        impl<M: RaftMessage> Decoder for $name<M> {
            type Item = Frame<M>;
            type Error = FramedError;

            fn decode(&mut self, src: &mut BytesMut) -> Result<Option<Frame<M>>, FramedError> {
                let frame = self.next(src)?;
                match self.decoder.needed() {
                    Need::Bytes(needed) if frame.is_none() && !self.received.lend(src, needed) => {
                        Err(self.no_memory().into())
                    }
                    _ => Ok(frame),
                }
            }

            fn decode_eof(&mut self, src: &mut BytesMut) -> Result<Option<Frame<M>>, FramedError> {
                let frame = self.next(src)?;
                if frame.is_none() {
                    self.end = self.decoder.finish_from(src)?;
                    // `Framed` expects an empty buffer at the end.
                    src.clear();
                }
                Ok(frame)
            }
        }

        impl<M: RaftMessage> fmt::Debug for $name<M> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($name))
                    .field("encoder", &self.encoder)
                    .field("decoder", &self.decoder)
                    .finish_non_exhaustive()
            }
        }
    };
}

framed! {
    /// The `msgappv2` stream.
    MsgAppV2, msgappv2
}

framed! {
    /// The message stream.
    MessageStream, message
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raftpb::{Message, MessageType};
    use std::error::Error as _;

    #[test]
    fn prints_the_inner_error_once() {
        let mut codec = MsgAppV2::<Message>::new(CodecConfig::default());
        let error = codec.decode(&mut BytesMut::from(&[7][..])).unwrap_err();
        let text = "received a malformed frame: unknown frame kind 0x07 in frame.kind at byte 0";
        assert_eq!(error.to_string(), text);
        assert!(error.source().is_none());
    }

    #[test]
    fn recognises_link_heartbeats_on_both_streams() {
        fn check<C>(mut codec: C)
        where
            C: for<'a> Encoder<&'a Message> + Decoder<Item = Frame<Message>, Error = FramedError>,
        {
            let mut buffer = BytesMut::new();
            let link = Message { message_type: MessageType::HEARTBEAT, ..Message::default() };
            let append = Message { message_type: MessageType::APP, ..Message::default() };
            assert!(codec.encode(&link, &mut buffer).is_ok());
            assert!(codec.encode(&append, &mut buffer).is_ok());
            assert!(codec.decode(&mut buffer).unwrap().unwrap().is_link_heartbeat());
            assert!(!codec.decode(&mut buffer).unwrap().unwrap().is_link_heartbeat());
        }
        check(MsgAppV2::new(CodecConfig::default()));
        check(MessageStream::new(CodecConfig::default()));
    }

    #[test]
    fn returns_the_source_of_the_inner_error() {
        let not_text = std::ffi::CString::new([0xff]).unwrap().into_string().unwrap_err();
        let error = FramedError::from(io::Error::other(not_text));
        assert!(error.source().unwrap().is::<std::str::Utf8Error>());
    }
}
