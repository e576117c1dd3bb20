//! The pipeline: messages that are sent as HTTP requests, on connections that this member dials.
//!
//! It carries messages while the peer has opened no stream, and small ones while a large proposal fills the `message` stream.
//!
//! ```text
//! Transport::send ──▶ PipelineLane ──batches──▶ PipelineWriter ──▶ the connection that this member dialed
//!                                                     ▲──── 204 ◀──┘
//! ```
//!
//! `peer/routing.rs` decides which messages come here. At the peer, `receiver.rs` decodes them.

pub(crate) mod delivery;
pub(crate) mod receiver;
pub(crate) mod writer;
