//! Receives a message that is the body of a request.
//!
//! `accept/route.rs` has checked the head. `delivery.rs` checks the message and delivers it.

use crate::buf::{Need, Pool, ReceiveBuffer, Space};
use crate::codec::{CodecConfig, message};
use crate::raftpb::RaftMessage;
use crate::transport::ConnectionError;
use crate::transport::context::chunked_bytes_max;
use crate::transport::net::body::SocketBody;
use crate::transport::protocol::MEMORY_RETRY;
use bytes::{Buf, BufMut, BytesMut};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

/// Up to this size, a chunked body does not count against the shared limit. Members send a `Content-Length`, but a proxy may remove it.
const CHUNKED_BYTES_FREE: usize = 1 << 20;

/// Receives the messages of one connection. Their payloads share the blocks of one buffer.
pub(crate) struct MessageReceiver<M: RaftMessage> {
    buffer: ReceiveBuffer,
    decoder: message::Decoder<M>,
    bytes_max: u64,
}

impl<M: RaftMessage> MessageReceiver<M> {
    pub(crate) fn new(codec: CodecConfig, pool: Pool) -> Self {
        let bytes_max = codec.limits.message_bytes_max;
        Self { buffer: ReceiveBuffer::new(pool), decoder: message::Decoder::new(codec), bytes_max }
    }

    /// Reads a message from a body that contains nothing else. After an error, use another receiver.
    ///
    /// With its length in front, the body is a frame of the `message` stream. A chunked body has its length only at its
    /// end. Until then it takes a permit from `room` for each byte.
    pub(crate) async fn receive(
        &mut self,
        mut body: SocketBody<'_>,
        room: &Semaphore,
    ) -> Result<M, ConnectionError> {
        let mut frame = BytesMut::zeroed(size_of::<u64>());
        let (mut length, _held) = match body.body.bytes_left() {
            Some(length) => (length, None),
            None => {
                collect(&mut body, &mut frame, self.bytes_max, room, self.buffer.pool()).await?
            }
        };
        // etcd decodes an empty body as a `MsgHup`. Our decoder refuses the length 0, so it gets a `MsgHup` with its type field.
        if length == 0 {
            frame.put_slice(&[0x08, 0]);
            length = 2;
        }
        #[allow(clippy::indexing_slicing, reason = "this function has put the prefix there")]
        frame[..size_of::<u64>()].copy_from_slice(&length.to_be_bytes());
        self.receive_frame(&mut frame, &mut body).await
    }

    /// Reads a message from a compressed body. The sections contain one frame of the `message` stream.
    #[cfg(feature = "compression")]
    pub(crate) async fn receive_compressed(
        &mut self,
        mut body: SocketBody<'_>,
    ) -> Result<M, ConnectionError> {
        use crate::transport::CompressionError;
        use crate::transport::protocol::compression::{Decompressor, charge_state};
        // Wait for body data first, so that a request that sends only its head uses none of the memory budget.
        let mut sections = body.next().await?.unwrap_or_default();
        let _charge = charge_state(self.buffer.pool()).await?;
        let mut decompressor = Decompressor::default();
        let mut decompress = |sections: &mut &[u8], out: &mut BytesMut, bytes_max| {
            let plain = decompressor
                .next(sections, bytes_max)
                .map_err(ConnectionError::InvalidCompression)?;
            out.extend_from_slice(plain);
            Ok(plain.len())
        };
        let truncated = || ConnectionError::InvalidCompression(CompressionError::Truncated);
        let message =
            self.decode(&mut sections, &mut body, &mut decompress).await?.ok_or_else(truncated)?;
        if fill(&mut sections, &mut body, &mut decompress, &mut BytesMut::new(), 1).await? {
            return Err(ConnectionError::UnexpectedBytes);
        }
        decompressor.is_between_sections().then_some(message).ok_or_else(truncated)
    }

    /// Reads a length and a message: first from `piece`, and then from `body`. The bytes after them stay in
    /// `piece`.
    ///
    /// # Errors
    ///
    /// [`ConnectionError::Closed`] if there are no bytes.
    pub(crate) async fn receive_frame(
        &mut self,
        piece: &mut BytesMut,
        body: &mut SocketBody<'_>,
    ) -> Result<M, ConnectionError> {
        let mut copy = |bytes: &mut &[u8], out: &mut BytesMut, bytes_max: usize| {
            let len = bytes.len().min(bytes_max);
            out.put(bytes.take(len));
            Ok(len)
        };
        let Some(message) = self.decode(piece, body, &mut copy).await? else {
            self.decoder.finish(&self.buffer)?;
            return Err(ConnectionError::Closed);
        };
        Ok(message)
    }

    /// Decodes one frame from the bytes that [`fill`] produces. Returns `None` if the body ends first.
    async fn decode(
        &mut self,
        piece: &mut BytesMut,
        body: &mut SocketBody<'_>,
        convert: &mut Convert<'_>,
    ) -> Result<Option<M>, ConnectionError> {
        loop {
            if let Some(frame) = self.decoder.decode(&mut self.buffer)? {
                // The connection may now become idle, so release its block.
                self.buffer.pause();
                return Ok(Some(frame.message));
            }
            let (needed, unparsed) = (self.decoder.needed(), self.buffer.unparsed().len());
            match (self.buffer.space(needed, Instant::now().into_std())?, needed) {
                (Space::Room(room), Need::Bytes(needed)) => {
                    let missing = needed.saturating_sub(unparsed).min(room.remaining_mut()).max(1);
                    if !fill(piece, body, convert, room.into_inner(), missing).await? {
                        return Ok(None);
                    }
                }
                (Space::Wait { .. }, _) => sleep(MEMORY_RETRY).await,
                _ => {}
            }
        }
    }
}

/// Takes bytes of a body, and appends at most the given number of a frame's bytes.
///
/// Returns how many it has appended. 0 means that it has used up its input.
type Convert<'a> =
    dyn FnMut(&mut &[u8], &mut BytesMut, usize) -> Result<usize, ConnectionError> + Send + 'a;

/// Appends 1 to `bytes_max` bytes to `out`, from `piece` or else from `body`. Returns `false` at the end of the body.
async fn fill(
    piece: &mut BytesMut,
    body: &mut SocketBody<'_>,
    convert: &mut Convert<'_>,
    out: &mut BytesMut,
    bytes_max: usize,
) -> Result<bool, ConnectionError> {
    loop {
        let mut rest = piece.chunk();
        let appended = convert(&mut rest, out, bytes_max)?;
        let taken = piece.len() - rest.len();
        piece.advance(taken);
        // Let other tasks run, because a few bytes may expand to a long message without any socket read.
        if appended > taken {
            yield_now().await;
        }
        if appended > 0 {
            return Ok(true);
        }
        let Some(next) = body.next().await? else { return Ok(false) };
        *piece = next;
    }
}

/// Appends a chunked body to `frame`. Returns its length, and the room that it holds.
async fn collect<'a>(
    body: &mut SocketBody<'_>,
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

#[cfg(all(test, feature = "compression"))]
#[tokio::test]
async fn a_compressed_body_must_end_with_its_message() {
    use crate::transport::{BoxSocket, protocol::compression::stored_prefix};
    let frame = b"\0\0\0\0\0\0\0\x02\x08\x02";
    for (len, after, expected) in [
        (10, &b""[..], "Ok"),
        (11, b"\0", "UnexpectedBytes"),
        (11, b"", "Truncated"),
        (10, b"\x02\0\0\0\x01", "UnknownKind"),
    ] {
        let sections = [&stored_prefix(len)[..], frame, after].concat();
        for (first, rest) in (0..=sections.len()).map(|cut| sections.split_at(cut)) {
            let socket = tokio::io::join(std::io::Cursor::new(rest.to_vec()), tokio::io::sink());
            let body = SocketBody {
                socket: &mut (Box::new(socket) as BoxSocket),
                unparsed: &mut first.into(),
                body: &mut crate::http::Body::until_close(),
                timeout: &mut crate::transport::net::body::BodyTimeout::new(
                    std::time::Duration::from_secs(60),
                ),
            };
            let mut receiver = MessageReceiver::new(CodecConfig::default(), Pool::default());
            let received: Result<crate::raftpb::Message, _> =
                receiver.receive_compressed(body).await;
            assert!(format!("{received:?}").contains(expected), "{received:?}");
        }
    }
}
