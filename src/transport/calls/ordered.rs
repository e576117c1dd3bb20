//! The caller of ordered calls, and the delivery of their results.
//!
//! `link.rs` keeps the calls in their order. `replies.rs` has the callee's end.

use super::link::CallLink;
use crate::transport::CallErrorKind;
use crate::{GroupId, MemberId};
use bytes::Bytes;
use std::fmt;
use std::sync::{Arc, Weak};

/// An ordered call's token and result. The flag in an error is true if the handler may have run.
pub type CallResult = (u64, Result<Bytes, (CallErrorKind, bool)>);

/// Makes ordered calls with one name. See [`Transport::begin_ordered_call`](crate::transport::Transport::begin_ordered_call).
pub struct OrderedCaller {
    pub(crate) name: Arc<str>,
    pub(crate) sink: Sink,
    /// Caches the connection to the last peer and group, so that the next call needs no look-up.
    pub(crate) last: Option<((MemberId, GroupId), Weak<CallLink>)>,
}

pub(crate) type Sink = Arc<dyn Fn(&mut dyn Iterator<Item = CallResult>) + Send + Sync>;

impl OrderedCaller {
    /// The connection's task calls `sink` with a batch of results. `sink` must consume the whole batch.
    pub fn new(
        name: &str,
        sink: impl Fn(&mut dyn Iterator<Item = CallResult>) + Send + Sync + 'static,
    ) -> Self {
        Self { name: name.into(), sink: Arc::new(sink), last: None }
    }
}

impl fmt::Debug for OrderedCaller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OrderedCaller").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Identifies the caller that waits for an ordered call's result.
pub(crate) struct Ordered {
    pub(crate) group: GroupId,
    pub(crate) sink: Sink,
    pub(crate) token: u64,
}

/// Passes results to their sinks. Consecutive results for the same sink form one batch.
pub(crate) fn deliver(
    results: impl IntoIterator<Item = (Ordered, Result<Bytes, (CallErrorKind, bool)>)>,
) {
    let mut results = results.into_iter().peekable();
    while let Some((Ordered { sink, token, .. }, result)) = results.next() {
        let same = std::iter::from_fn(|| results.next_if(|it| Arc::ptr_eq(&it.0.sink, &sink)));
        let same = same.map(|(caller, result)| (caller.token, result));
        sink(&mut std::iter::once((token, result)).chain(same));
    }
}
