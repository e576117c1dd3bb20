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
//! `peer/routing.rs` chooses the connection for a message, and `pipeline` and `snapshots` have the tasks that post.

pub(crate) mod batch;
#[cfg(feature = "compression")]
mod compression;
pub(crate) mod deferral;
pub(crate) mod encoder;
mod joined;
pub(crate) mod lane;
mod losses;
pub(crate) mod queue;
mod shares;
mod slices;
pub(crate) mod writer;

pub(crate) use encoder::Encoder;
pub(crate) use lane::PipelineLane;
pub(crate) use queue::{Close, LockedQueue, SendQueue, Sending};
pub(crate) use writer::{StreamFraming, StreamWriter};
