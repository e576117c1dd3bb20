//! URLs, headers, requests and responses, the secret and compression, without sockets.

#[cfg(feature = "compression")]
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod compression;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod identity;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod request;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod response;
#[cfg(feature = "secret")]
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod secret;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod signature;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod snapshot_part;
pub(crate) mod stream_codec;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod url;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod version;

use std::time::Duration;

/// How often a reader asks for memory while the pool has none.
pub(crate) const MEMORY_RETRY: Duration = Duration::from_millis(1);
