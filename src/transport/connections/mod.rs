//! The tasks that dial, accept, read and write.

#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod accept;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod arrival;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod callee;
pub(crate) mod connection_slots;
pub(crate) mod context;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod dial;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod greeting;
mod outgoing;
pub(crate) mod pipeline;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod probe;
pub(crate) mod push;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod receive;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod remotes;
pub(crate) mod snapshot;
