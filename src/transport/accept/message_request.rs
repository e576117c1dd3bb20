//! Receives a message that is the body of a request.
//!
//! `route.rs` has checked the head. `posted.rs` checks the message and delivers it.

use super::body::BodyReader;
use crate::buf::{Need, Pool, ReceiveBuffer, Space};
use crate::codec::{CodecConfig, message};
use crate::raftpb::RaftMessage;
use crate::transport::ConnectionError;
use crate::transport::context::{MEMORY_RETRY, chunked_bytes_max};
use bytes::{BufMut, BytesMut};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};

/// Up to this size, a chunked body does not count against the shared limit. Members send a `Content-Length`, but a proxy may remove it.
const CHUNKED_BYTES_FREE: usize = 1 << 20;

/// Receives the messages of one connection. Their payloads share the blocks of one buffer.
pub(super) struct MessageReceiver<M: RaftMessage> {
    buffer: ReceiveBuffer,
    decoder: message::Decoder<M>,
    bytes_max: u64,
}

impl<M: RaftMessage> MessageReceiver<M> {
    pub(super) fn new(codec: CodecConfig, pool: Pool) -> Self {
        let bytes_max = codec.limits.message_bytes_max;
        Self { buffer: ReceiveBuffer::new(pool), decoder: message::Decoder::new(codec), bytes_max }
    }

    /// Reads a message from a body that contains nothing else. After an error, use another receiver.
    ///
    /// With its length in front, the body is a frame of the `message` stream. A chunked body has its length only at its
    /// end. Until then it takes a permit from `room` for each byte.
    pub(super) async fn receive(
        &mut self,
        mut body: BodyReader<'_>,
        room: &Semaphore,
    ) -> Result<M, ConnectionError> {
        let mut frame = BytesMut::zeroed(size_of::<u64>());
        let (length, _held) = match body.body.bytes_left() {
            Some(length) => (length, None),
            None => {
                collect(&mut body, &mut frame, self.bytes_max, room, self.buffer.pool()).await?
            }
        };
        #[allow(clippy::indexing_slicing, reason = "this function has put the prefix there")]
        frame[..size_of::<u64>()].copy_from_slice(&length.to_be_bytes());
        self.receive_frame(&mut frame, &mut body).await
    }

    /// Reads a message from a compressed body. The packs contain one frame of the `message` stream.
    #[cfg(feature = "compression")]
    pub(super) async fn receive_packed(
        &mut self,
        mut body: BodyReader<'_>,
    ) -> Result<M, ConnectionError> {
        use crate::transport::PackError;
        use crate::transport::compression::{Unpacker, charge_state};
        use bytes::Buf;
        // Wait for body data first, so that a request that sends only its head uses none of the memory budget.
        let mut packs = body.next().await?.unwrap_or_default();
        let _charge = charge_state(self.buffer.pool()).await?;
        let mut unpacker = Unpacker::default();
        loop {
            if let Some(frame) = self.decoder.decode(&mut self.buffer)? {
                return Ok(frame.message);
            }
            let (needed, unparsed) = (self.decoder.needed(), self.buffer.unparsed().len());
            match (self.buffer.space(needed, Instant::now().into_std())?, needed) {
                (Space::Room(mut room), Need::Bytes(needed)) => {
                    let missing = needed.saturating_sub(unparsed).clamp(1, room.remaining_mut());
                    let mut rest = packs.chunk();
                    let plain = unpacker
                        .next(&mut rest, missing)
                        .map_err(ConnectionError::InvalidCompression)?;
                    room.put_slice(plain);
                    if plain.is_empty() {
                        let truncated = ConnectionError::InvalidCompression(PackError::Truncated);
                        packs = body.next().await?.ok_or(truncated)?;
                    } else {
                        let taken = packs.len() - rest.len();
                        packs.advance(taken);
                        // Yield to other tasks, because a few bytes may expand to a long message without any socket read.
                        tokio::task::yield_now().await;
                    }
                }
                (Space::Wait { .. }, _) => sleep(MEMORY_RETRY).await,
                _ => {}
            }
        }
    }

    /// Reads a length and a message: first from `piece`, and then from `body`. The bytes after them stay in
    /// `piece`.
    ///
    /// # Errors
    ///
    /// [`ConnectionError::Closed`] if there are no bytes.
    pub(super) async fn receive_frame(
        &mut self,
        piece: &mut BytesMut,
        body: &mut BodyReader<'_>,
    ) -> Result<M, ConnectionError> {
        loop {
            if let Some(frame) = self.decoder.decode(&mut self.buffer)? {
                return Ok(frame.message);
            }
            let (needed, unparsed) = (self.decoder.needed(), self.buffer.unparsed().len());
            match self.buffer.space(needed, Instant::now().into_std())? {
                Space::Room(mut room) => {
                    if piece.is_empty() {
                        let Some(next) = body.next().await? else {
                            self.decoder.finish(&self.buffer)?;
                            return Err(ConnectionError::Closed);
                        };
                        *piece = next;
                    }
                    let missing = match needed {
                        Need::Bytes(needed) => needed.saturating_sub(unparsed),
                        Need::Memory(_) => 0,
                    };
                    room.put(piece.split_to(piece.len().min(room.remaining_mut()).min(missing)));
                }
                Space::Decode => {}
                Space::Wait { .. } => sleep(MEMORY_RETRY).await,
            }
        }
    }
}

/// Appends a chunked body to `frame`. Returns its length, and the room that it holds.
async fn collect<'a>(
    body: &mut BodyReader<'_>,
    frame: &mut BytesMut,
    bytes_max: u64,
    room: &'a Semaphore,
    pool: &Pool,
) -> Result<(u64, Option<SemaphorePermit<'a>>), ConnectionError> {
    let (mut length, mut held) = (0, None::<SemaphorePermit<'_>>);
    // Above the limit, the decoder refuses the length.
    while length as u64 <= bytes_max
        && let Some(piece) = body.next().await?
    {
        length += piece.len();
        if length > CHUNKED_BYTES_FREE {
            let bytes = u32::try_from(piece.len()).unwrap_or(u32::MAX);
            let full = |_| ConnectionError::ChunkedLimit(chunked_bytes_max(pool));
            let more = room.try_acquire_many(bytes).map_err(full)?;
            match &mut held {
                Some(held) => held.merge(more),
                None => held = Some(more),
            }
        }
        frame.extend_from_slice(&piece);
    }
    Ok((length as u64, held))
}
