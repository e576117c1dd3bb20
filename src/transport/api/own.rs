//! Sends and receives the messages of any raft.
//!
//! An [`OwnMessage`] travels in a [`Message`] of a type that etcd does not have. All of them take one lane of the
//! `message` stream, so they keep their order.
//!
//! | type | `context` | other fields |
//! |---|---|---|
//! | [`OWN`] | the bytes of [`OwnMessage::encode`] | none |
//! | [`OWN_APPEND`] | `from` and `to` of the append, as varints. If the append has a context, the byte 1 and that context follow | the append's terms, indexes and entries |

use crate::MemberId;
use crate::buf::Reader;
use crate::codec::{EntryView, OwnMessage, Payload, Received};
use crate::raftpb::{Entry, Message, MessageType, RaftMessage, VARINT_BYTES_MAX, put_varint};
use crate::transport::report::message_class::{OWN, OWN_APPEND};
use crate::transport::{SendError, Transport};
use bytes::{Bytes, BytesMut};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, ErrorKind};

/// The size of the buffers for borrowed bytes. Anything larger gets an allocation of its own.
const BUFFER_BYTES: usize = 256 << 10;

/// The maximum number of such buffers that a thread keeps.
const BUFFERS_MAX: usize = 16;

thread_local! {
    static BUFFERS: RefCell<Buffers> = RefCell::default();
}

#[derive(Default)]
struct Buffers {
    encoded: Vec<u8>,
    /// The buffers for borrowed bytes, oldest first. A buffer is reused once its payloads are written to the socket.
    copies: VecDeque<BytesMut>,
}

impl Transport<Message> {
    /// Queues a message of your own type for `peer`. Never blocks.
    ///
    /// The peer's handler gets a [`Message`], and calls [`into_own`](Message::into_own). It gets the messages
    /// in their order, unless a connection breaks while it still reads earlier ones. All else is as for [`send`](Self::send).
    ///
    /// # Errors
    ///
    /// The message was not queued. With the kind `InvalidInput` it never will be: it is too large, or [`OwnMessage::encode`]
    /// has failed. Any other error has a [`SendError`], such as a full queue. A raft treats that as a lost message.
    pub fn send_own(&self, peer: MemberId, message: &impl OwnMessage) -> io::Result<()> {
        // `encode` may send a message itself, so the buffers must not stay borrowed.
        let mut buffers = BUFFERS.take();
        let carrier = buffers.carrier(message);
        let sent = carrier.and_then(|carrier| {
            self.send(&Message { from: self.config.id, to: peer, ..carrier }).map_err(|error| {
                match error {
                    SendError::Encode(_) => io::Error::new(ErrorKind::InvalidInput, error),
                    _ => io::Error::other(error),
                }
            })
        });
        BUFFERS.set(buffers);
        sent
    }
}

impl Buffers {
    fn carrier(&mut self, message: &impl OwnMessage) -> io::Result<Message> {
        self.encoded.clear();
        let Some((append, entries)) = message.as_append() else {
            let encoded = message.encode(&mut self.encoded);
            let context = Some(self.take_encoded());
            encoded.map_err(|error| io::Error::new(ErrorKind::InvalidInput, error))?;
            return Ok(Message { message_type: OWN, context, ..Message::default() });
        };
        for id in [append.from, append.to] {
            let mut room = [0; VARINT_BYTES_MAX];
            let len = put_varint(&mut room, id);
            self.encoded.extend(room.iter().take(len));
        }
        if let Some(context) = append.context.as_slice() {
            self.encoded.push(1);
            self.encoded.extend_from_slice(context);
        }
        let mut list = Message::vec_pool().take(entries.size_hint().0);
        list.extend(entries.map(|EntryView { entry_type, term, index, data }| {
            let data = match data {
                Payload::None => None,
                Payload::Slice(bytes) => Some(copy(bytes, &mut self.copies)),
                Payload::Number(bytes) => Some(copy(&bytes, &mut self.copies)),
                Payload::Shared(bytes) => Some(bytes.clone()),
                Payload::Owned(bytes) => Some(bytes.into()),
            };
            Entry { entry_type, term, index, data }
        }));
        Ok(Message {
            message_type: OWN_APPEND,
            term: append.term,
            log_term: append.log_term,
            index: append.index,
            commit: append.commit,
            entries: list.into(),
            context: Some(self.take_encoded()),
            ..Message::default()
        })
    }

    fn take_encoded(&mut self) -> Bytes {
        if self.encoded.len() > BUFFER_BYTES || self.encoded.capacity() > 4 * BUFFER_BYTES {
            return std::mem::take(&mut self.encoded).into();
        }
        copy(&self.encoded, &mut self.copies)
    }
}

fn copy(bytes: &[u8], buffers: &mut VecDeque<BytesMut>) -> Bytes {
    if bytes.len() > BUFFER_BYTES {
        return Bytes::copy_from_slice(bytes);
    }
    let mut buffer =
        buffers.pop_back_if(|last| last.try_reclaim(bytes.len())).unwrap_or_else(|| {
            buffers.pop_front_if(|oldest| oldest.try_reclaim(BUFFER_BYTES)).unwrap_or_else(|| {
                buffers.drain(..buffers.len().saturating_sub(BUFFERS_MAX - 1));
                BytesMut::with_capacity(BUFFER_BYTES)
            })
        });
    buffer.extend_from_slice(bytes);
    let copy = buffer.split().freeze();
    buffers.push_back(buffer);
    copy
}

impl Message {
    /// Returns the message that a peer has passed to [`Transport::send_own`].
    ///
    /// Call it where your raft takes the message from its queue. Until then the message counts against the pool,
    /// so a slow raft holds back the sender.
    ///
    /// # Errors
    ///
    /// `InvalidData` if the peer has used [`Transport::send`], or if `M` refuses the message.
    pub fn into_own<M: OwnMessage>(mut self) -> io::Result<M> {
        let invalid = |text| io::Error::new(ErrorKind::InvalidData, text);
        let context = self.context.take().unwrap_or_default();
        let received = match self.message_type {
            OWN => Received::Other(context),
            OWN_APPEND => {
                let mut reader = Reader::new(&context);
                let ids = reader.varint().zip(reader.varint());
                let (from, to) =
                    ids.ok_or_else(|| invalid("the peer has sent an append without ids"))?;
                (self.message_type, self.from, self.to) =
                    (MessageType::APP, MemberId(from), MemberId(to));
                self.context = reader.u8().map(|_| context.slice(reader.span().start..));
                Received::Append(self)
            }
            _ => {
                return Err(invalid(
                    "the peer has sent one of etcd's messages. Let it call `send_own`",
                ));
            }
        };
        received.into_own()
    }
}
