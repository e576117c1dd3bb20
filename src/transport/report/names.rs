//! The ids that the application has for its members, for logs, errors and metrics.

use crate::MemberId;
use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

/// Returns the text of a member's id. By default that is hex, as in etcd.
#[derive(Clone, Default)]
pub struct MemberNames(Option<Arc<NameFn>>);

type NameFn = dyn Fn(MemberId) -> String + Send + Sync + RefUnwindSafe;

impl MemberNames {
    /// `name` must not call the transport, which may hold one of its locks.
    pub fn new(name: impl Fn(MemberId) -> String + Send + Sync + RefUnwindSafe + 'static) -> Self {
        Self(Some(Arc::new(name)))
    }

    /// Returns the name without control characters, so that an id cannot forge lines in a log.
    #[must_use]
    pub fn of(&self, member: MemberId) -> String {
        let Some(name) = &self.0 else { return member.to_string() };
        name(member).chars().filter(|char| !char.is_control()).collect()
    }

    /// Whether the application has ids of its own, which means that it uses an adapter.
    #[must_use]
    pub const fn are_own(&self) -> bool {
        self.0.is_some()
    }
}

impl fmt::Debug for MemberNames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.are_own() { "own" } else { "hex" })
    }
}
