//! Sending: messages are encoded into a queue, and a task writes the queue to the peer's connection.
//!
//! ```text
//! Transport::send ──▶ SendQueue ──batches──▶ StreamWriter ──▶ the connection that the peer dialed
//!                 ├─▶ PipelineLane ────────▶ PipelineWriter ──▶ a connection that this member dials
//!                 └─▶ SendQueue of answers ─▶ StreamWriter ──▶ the connection of the peer's appends, if it is duplex
//!
//! Transport::send_snapshot ──▶ SnapshotRequest ──▶ a connection for this snapshot only
//! ```
//!
//! `peer.rs` chooses the way of a message, and `accept` takes the connections that peers dial.

mod batch;
mod direct;
mod encoder;
mod joined;
#[cfg(feature = "compression")]
mod packed_request;
#[cfg(feature = "compression")]
mod packing;
mod pipeline;
mod queue;
mod shares;
mod slices;
mod snapshot;
mod writer;

pub(crate) use encoder::Encoder;
pub(crate) use pipeline::{PipelineLane, PipelineWriter};
pub(crate) use queue::{Close, SendQueue, Sending};
pub use snapshot::SentSnapshot;
pub(crate) use snapshot::{Pacer, SnapshotPlaces, SnapshotRequest};
pub(crate) use writer::{Carriage, StreamWriter};
