//! What the embedder implements, and the bodies of snapshots.

pub(crate) mod group_router;
pub(crate) mod message_handler;
pub(crate) mod snapshot_body;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod snapshot_reader;
