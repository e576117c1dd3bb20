//! The parts of a sample service, for the tests, tutorials, scenes and benchmarks of raftwire's adapters.
//!
//! Each raft has one store, which is generic over a [`State`]. It also has one rival network, with unary calls of tonic.
//! Nothing here is for other programs, and all of it may change.

#![doc(hidden)]
#![forbid(unsafe_code)]
#![allow(
    missing_debug_implementations,
    clippy::missing_errors_doc,
    clippy::missing_panics_doc,
    reason = "only this repository uses this crate"
)]

pub mod disk;
#[cfg(feature = "grpc")]
pub mod grpc;
#[cfg(any(feature = "openraft-09", feature = "openraft-010"))]
pub mod openraft;
#[cfg(feature = "openraft-010")]
pub mod openraft_010;
#[cfg(feature = "openraft-09")]
pub mod openraft_09;
#[cfg(feature = "raft-rs")]
pub mod raft_rs;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

pub type Shared<T> = Arc<Mutex<T>>;

/// What a service replicates.
pub trait State: Clone + Send + 'static {
    fn to_snapshot(&self) -> Vec<u8>;

    fn restore(&mut self, snapshot: &[u8]);
}

/// A panic fails its test anyway, so it need not poison anything.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns a copy that later changes of the original do not reach.
pub fn copy<T: Clone>(shared: &Shared<T>) -> Shared<T> {
    Arc::new(Mutex::new(lock(shared).clone()))
}
