//! The network that an application writes for itself: messages with a length, over TCP.
//!
//! It writes in the same way as `bare.rs`. But it passes every message and every payload on to raft, which `bare.rs` does not.

use bytes::{Buf, Bytes, BytesMut};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

use super::bare::Flat;
use super::node::Outcome;
use super::socket::{ReadHalf, Socket};

pub(super) const ABOUT: &str = "What an application writes for itself: one TCP connection to each \
    follower for both directions, without timers, limits or checks. With openraft 0.9, the calling task \
    writes a request in postcard and reads its answer. With the other libraries, messages that wait are \
    written together, and received payloads are not copied again.";

/// The size of a block of received bytes. A new block begins once less than a sixteenth is free.
const BLOCK_BYTES: usize = 256 << 10;

/// The received bytes of a connection.
#[derive(Default)]
struct Received(BytesMut);

impl Received {
    /// Reads until `count` bytes have arrived, and returns them.
    async fn peek(&mut self, count: usize, from: &mut (impl AsyncRead + Unpin)) -> Outcome<&[u8]> {
        while self.0.len() < count {
            if self.0.capacity() < count.max(self.0.len() + BLOCK_BYTES / 16) {
                self.0.reserve(count.max(BLOCK_BYTES));
            }
            if from.read_buf(&mut self.0).await? == 0 {
                return Err("the connection has ended".into());
            }
        }
        Ok(&self.0[..count])
    }

    async fn flat<T: Flat>(&mut self, from: &mut ReadHalf) -> Outcome<T> {
        let mut lengths = self.peek(8, from).await?;
        let start = 8 + lengths.get_u32_le() as usize;
        let end = start + lengths.get_u32_le() as usize;
        self.peek(end, from).await?;
        let (message, mut at) = (self.0.split_to(end).freeze(), start);
        T::get(&mut &message[8..start], |bytes| -> Outcome<Bytes> {
            let bytes = usize::try_from(bytes).ok().filter(|bytes| *bytes <= end - at);
            let bytes = bytes.ok_or("a payload is too long")?;
            at += bytes;
            Ok(message.slice(at - bytes..at))
        })
    }
}

/// Returns a stream of the received messages, with their payloads. The stream ends at the first error.
pub(super) fn read<T: Flat>(socket: ReadHalf) -> BoxStream<'static, T> {
    let next = |(mut received, mut socket): (Received, ReadHalf)| async move {
        Some((received.flat(&mut socket).await.ok()?, (received, socket)))
    };
    stream::unfold((Received::default(), socket), next).fuse().boxed()
}

/// A connection that alternates between a request and its answer, both encoded with postcard.
pub(super) struct Typed {
    socket: Socket,
    received: Received,
    unsent: Vec<u8>,
}

impl Typed {
    pub(super) fn new(socket: Socket) -> Self {
        Self { socket, received: Received::default(), unsent: Vec::new() }
    }

    pub(super) async fn send(&mut self, value: &(impl Serialize + Sync)) -> Outcome<()> {
        self.unsent.clear();
        self.unsent.extend_from_slice(&[0; 4]);
        postcard::serialize_with_flavor(value, &mut self.unsent)?;
        let length = u32::try_from(self.unsent.len() - 4)?;
        self.unsent[..4].copy_from_slice(&length.to_le_bytes());
        self.socket.write_all(&self.unsent).await?;
        Ok(self.socket.flush().await?)
    }

    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> Outcome<T> {
        let end = 4 + self.received.peek(4, &mut self.socket).await?.get_u32_le() as usize;
        let value = postcard::from_bytes(&self.received.peek(end, &mut self.socket).await?[4..]);
        self.received.0.advance(end);
        Ok(value?)
    }
}
