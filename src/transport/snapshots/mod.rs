//! Sends and receives snapshots, on connections of their own.
//!
//! ```text
//! SnapshotBody ──▶ Pieces ──▶ Pacer ─┬─▶ send_parts ══ many requests, to raftwire ══▶ receive_parts ─┐
//!                                    └─▶ send_whole ══ one request, to etcd ═════════════════════════┴─▶ receive
//! ```

mod pieces;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod receive;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod receive_parts;
pub(crate) mod send;
mod send_parts;
mod send_whole;
