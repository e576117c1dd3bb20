//! The groups of a host.

use crate::calls::Calls;
use crate::format::BoxError;
use bytes::Bytes;
use raftwire::GroupId;
use std::collections::HashMap;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The leader's side of a forwarder. A request without a command is a read.
pub(crate) trait Forwarded: Send + Sync {
    fn answer(&self, command: Option<Bytes>) -> BoxFuture<'_, Result<Bytes, BoxError>>;
}

pub(crate) struct Group {
    pub(crate) calls: Arc<Calls>,
    /// Takes the writes and reads of other nodes.
    pub(crate) forwarded: Option<Arc<dyn Forwarded>>,
}

#[derive(Default)]
pub(crate) struct Groups(Mutex<HashMap<GroupId, Group>>);

impl Groups {
    pub(crate) fn all(&self) -> MutexGuard<'_, HashMap<GroupId, Group>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Groups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.all().keys()).finish()
    }
}
