//! The memory of a stream: pooled blocks for received bytes, and a queue for bytes to write.
//!
//! ```text
//! socket ──read──▶ ReceiveBuffer ──decoder──▶ messages with payloads that are slices of the block
//!                      ▲    │
//!                      │    ▼  a block returns to the pool when its last slice is dropped
//!                      Pool ◀─ counts all blocks against one budget
//!
//! messages ──encoder──▶ WriteQueue ──writev──▶ socket
//! ```
//!
//! # Keeping a payload
//!
//! You may keep any payload or entry. It costs its own size, plus a fixed amount for the pool. It never stops a stream.
//!
//! A payload is a slice of its block, and *pins* that block until it is dropped. Once too many blocks are pinned,
//! decoders copy each new payload into an allocation of its own. Decoders use slices again when blocks become free.
//!
//! | blocks are pinned by | decoders copy from | and at the latest from |
//! |---|---|---|
//! | payloads that have left their messages | 32 MiB | 1/8 of the budget |
//! | queued messages, and the payloads that you later keep from them | 256 MiB | 1/4 of the budget |
//!
//! For a stream that pins at most two blocks, these limits are 16 MiB higher. Each stream may also pin its current block.
//!
//! A slow consumer holds back its sender, because whole messages count against [the budget](PoolConfig::budget_bytes).
//! [`ReceiveBuffer::space`] then waits, and so does the transport. So store the entries of a message, and not the message
//! or its list: `log.extend(message.entries)`. Decoders then also reuse the list, which may have room for 290 entries.
//!
//! `Framed` and blocking reads cannot wait for memory, so they do not slow the sender down. If you queue their messages, use a bounded queue.
//!
//! # Idle streams
//!
//! A stream waits for its next frame with a private buffer of 8 KiB, which is outside the budget.
//! Up to 64 streams of a pool keep a whole block instead, so that a large frame takes only one read.
//! `Framed` takes a block only when a frame does not fit into its buffer. The transport returns the block of an idle stream to the pool.
//! If you call `decode` in your own loop, the buffer also keeps room for your largest read. `Framed` never shrinks its write buffer.
//!
//! # Copies
//!
//! A received payload is a slice of its block, and a large payload is written by reference. These copies remain.
//! [`ReceiveBuffer::stats`] and [`WriteQueue::copied_bytes`] count the first five, without the prefixes.
//!
//! A copy that happens "always" has no threshold, because its reason holds at any size.
//! For the details of a measurement, see the test or the commit that its row names.
//!
//! | what is copied | when | why, and what was measured |
//! |---|---|---|
//! | the unparsed rest of a full block or private buffer | always, once for each block | A payload must be contiguous. If items take at least 1/16 of a block, each read stops at the expected end of an item. Up to 4.3 % of the payload is moved just below that size, and 0.7 % above it (`tests/integration/zero_copy.rs`). |
//! | an item that is longer than a block | always when it outgrows its block | An announced length must not reserve memory. Its block doubles, so less than twice its size is moved. In a series of 1 MiB items, that falls below 8 KiB for each (`tests/integration/zero_copy.rs`). |
//! | a received payload | while [too many blocks are pinned](#keeping-a-payload) | A few kept bytes would pin a whole block. A state of 400 KiB pins 32 MiB instead of 1 GiB (`tests/integration/keeping.rs`). |
//! | a payload to write, and all prefixes | below 4 KiB, or below 1 KiB in a backlog | At 256 B a copy takes 61 ns and a reference 157 ns. Both are equal from 1 to 2 KiB (`benches/gather.rs`); see [`SHARE_BYTES_MIN`]. |
//! | the unwritten bytes in a queue's buffer | once at least 64 KiB and half of the buffered bytes are written | A queue that never becomes empty would grow without limit (test `a_queue_that_never_runs_empty_does_not_grow`). At most one byte moves for each written one. The limits are not tuned for speed. |
//! | payloads of 1 to 2 KiB, in `transport` | before a write of more than 32 slices | The kernel starts a copy for each slice. Joining them saves a tenth of the sender's CPU time for 64 x 1 KiB (commit 08863f60). In three runs of `benches/gather.rs`, a copy saves 3 to 11 % for 32 to 128 slices. With fewer, it may also cost more. |
//! | the start of a frame, in `transport` | always if an HTTP chunk ends inside it, as etcd's do | The chunk's framing divides it, and the decoder needs contiguous bytes. The shorter side moves, so at most one byte for each received one. |
//! | a posted message, and the body of a call | always once; twice in a chunked body | They arrive in the buffer of their connection, which the next read reuses. Appends take that way only without a stream. |
//! | a command that `Transport::send_own` borrows | always | The send queue needs the bytes after `send_own` has returned. A command in `Bytes` is not copied. |
//! | a message whose group is not ready | always, twice | The message may wait for a long time, and would pin its block. Many pinned blocks make all streams copy their payloads. |
//! | what is compressed, in `transport` | a batch from 128 B on, unless recent data has not shrunk | zstd copies it into its window at both ends, and the receiver takes it from there in pieces of 32 KiB. At that size, heartbeats save 96 B (test `short_input_saves_little`). Under 1 % of random bytes go this way. |
//! | a received stored section, in `transport` | what is read with its prefix, and a rest below 4 KiB | Only the prefix tells that a section is stored. 100 waiting sections of 1 KiB take 7 reads instead of 100 (test `short_stored_sections_share_a_read_and_long_ones_take_one`). |
//! | a received part of a snapshot | always, after its check | The receiver verifies the checksum of a whole part. The decoder then reads the parts as one stream, so the handler notices no broken connection. |
//! | a compressed part of a snapshot | always, once at each end | zstd cannot work in place. The sender compresses each part separately into a `Vec`, because it may have to resend the part on a new connection. |
//! | everything on a connection with TLS | always, at both ends | rustls encrypts and decrypts in its own buffers. |
//! | everything that is written | always with `codec::framed`, or a socket without vectored writes | These take one contiguous buffer. |
//!
//! The module does no I/O and knows no frame. `codec` fills and empties the buffers, and `transport` has the sockets.
//!
//! There is no `unsafe` here. A block is a `BytesMut`, and its reference count shows when the block
//! is free.

#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod payload_slicer;
mod pool;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod reader;
mod receive;
mod vec_pool;
mod write_queue;

pub(crate) use payload_slicer::PayloadSlicer;
pub(crate) use pool::{Block, OVERSIZE, Pins, Sharing};
pub use pool::{Charge, Pool, PoolConfig, PoolStats};
pub(crate) use reader::{MORE, Reader, Span};
pub use receive::{Need, ReceiveBuffer, ReceiveStats, Space};
pub use vec_pool::{POOLED_VEC_BYTES_MAX, POOLED_VECS_MAX, VecPool};
#[cfg(feature = "net")]
pub(crate) use write_queue::{Later, Mark};
pub use write_queue::{SHARE_BYTES_MIN, WriteQueue};
