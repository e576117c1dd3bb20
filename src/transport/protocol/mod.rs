//! URLs, headers, requests and responses, the secret and compression, without sockets.

#[cfg(feature = "compression")]
pub(crate) mod compression;
pub(crate) mod etcd_2;
pub(crate) mod identity;
pub(crate) mod reported_identity;
pub(crate) mod request;
pub(crate) mod response;
#[cfg(feature = "secret")]
pub(crate) mod secret;
pub(crate) mod snapshot_part;
pub(crate) mod stream_codec;
pub(crate) mod url;
pub(crate) mod version;

use std::time::Duration;

/// How often a reader asks for memory while the pool has none.
pub(crate) const MEMORY_RETRY: Duration = Duration::from_millis(1);
