//! The state that all peers share while a cluster switches to raftwire. `contact/old_network.rs` decides for each peer.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub(crate) struct OldPeerDetection {
    is_on: AtomicBool,
    has_own_port: AtomicBool,
    has_shared_port: AtomicBool,
    /// Notified when any verdict changes.
    pub(crate) changed: Notify,
}

impl OldPeerDetection {
    pub(crate) fn turn_on(&self) {
        self.is_on.store(true, Relaxed);
        self.changed.notify_waiters();
    }

    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    pub(crate) fn set_own_port(&self) {
        self.has_own_port.store(true, Relaxed);
    }

    pub(crate) fn set_shared_port(&self) {
        self.has_shared_port.store(true, Relaxed);
    }

    #[cfg(feature = "tracing")]
    pub(crate) fn has_listener(&self) -> bool {
        self.has_own_port() || self.has_shared_port.load(Relaxed)
    }

    pub(crate) fn has_own_port(&self) -> bool {
        self.has_own_port.load(Relaxed)
    }
}
