//! Compresses the request of a large posted message.
//!
//! Each request has a frame of Zstandard of its own, because a proxy may pass it on over any connection.
//!
//! `pipeline.rs` writes the request, and `accept/message_request.rs` reads it.

use crate::buf::WriteQueue;
use crate::transport::protocol::compression::{Packer, stored_prefix};
use crate::transport::protocol::request::with_compression;
use bytes::{Buf, Bytes};
use std::io;
use tokio::task::yield_now;

/// Shorter requests are not compressed. Each compressed one costs the receiver a new zstd context.
///
/// Without earlier messages to refer to, 1 KiB of JSON saves 601 bytes, which is less than a packet. 4 KiB save 3149
/// bytes, or two packets. The test `short_input_saves_little` measures that.
const REQUEST_BYTES_MIN: usize = 4 << 10;

/// Replaces `request` with a compressed one, unless the back-off of `packer` skips it.
///
/// `head` returns the new HTTP head in two parts: before and after the value of `Content-Length`.
pub(crate) async fn pack_request(
    request: &mut WriteQueue,
    packer: &mut Option<Packer>,
    head: impl FnOnce() -> (Vec<u8>, Vec<u8>),
) -> io::Result<()> {
    if request.len() < REQUEST_BYTES_MIN {
        return Ok(());
    }
    let packer = packer.get_or_insert_with(Packer::new);
    if packer.stores(request.len()) {
        return Ok(());
    }
    // The encoder has copied the whole head into the first slice.
    let Some(end) = request.chunk().windows(4).position(|bytes| bytes == b"\r\n\r\n") else {
        return Ok(());
    };
    request.advance(end + 4);
    packer.begin_frame()?;
    let (mut packs, length) = (WriteQueue::new(), (request.len() as u64).to_be_bytes());
    packs.put_framing(&stored_prefix(length.len()));
    packs.put_framing(&length);
    while let left @ 1.. = request.len() {
        if packer.stores(left) {
            packs.put_framing(&stored_prefix(left));
            break;
        }
        packer.pack(request, left, &mut packs)?;
        yield_now().await;
    }
    let (before, after) = head();
    let length = (packs.len() + request.len()).to_string();
    let head = with_compression([&before[..], length.as_bytes(), &after].concat(), true);
    request.prepend(packs.into_buffered());
    request.prepend(Bytes::from(head));
    Ok(())
}
