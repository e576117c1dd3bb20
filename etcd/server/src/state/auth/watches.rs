//! Ends the watches whose users lose the right to their keys.
//!
//! The thread that applies a change of users ends them before it applies the next entry. So no later write
//! reaches such a watch, however slowly its client reads.

use super::rights::Right;
use super::rows::Auth;
use crate::error::Error;
use crate::mutex::lock;
use raftwire_mvcc::WatchStream;
use raftwire_mvcc::messages::WatchCreateRequest;
use std::sync::{Arc, Mutex, Weak};

/// Replacing a user takes at least three changes: delete the user, add it again, and grant it a role.
const REPLACEMENT_CHANGES: u64 = 3;

/// All streams of watches of a member.
#[derive(Debug, Default)]
pub(crate) struct OwnedStreams(Mutex<Vec<Weak<OwnedStream>>>);

/// A stream of watches, and the user whose rights they need.
#[derive(Debug)]
pub(crate) struct OwnedStream {
    pub(crate) watches: Arc<WatchStream>,
    owner: Mutex<Owner>,
}

/// Who has created the watches of a stream.
#[derive(Debug)]
pub(crate) enum Owner {
    Anonymous,
    /// A certificate stands for whichever user has its name.
    Certificate(Arc<str>),
    /// The user of a token. The token itself may have expired.
    Token(Arc<str>),
    /// The user of the token was deleted. A new user of that name may be another person.
    Deleted,
}

impl OwnedStreams {
    pub(crate) fn add(&self, watches: Arc<WatchStream>) -> Arc<OwnedStream> {
        let stream = Arc::new(OwnedStream { watches, owner: Mutex::new(Owner::Anonymous) });
        let mut all = lock(&self.0);
        if all.len() == all.capacity() {
            all.retain(|stream| stream.strong_count() > 0);
            let count = all.len();
            all.reserve(count);
        }
        all.push(Arc::downgrade(&stream));
        stream
    }

    /// Ends the watches that `auth` does not allow. Other threads must see `auth` already.
    ///
    /// If the member has just installed a snapshot, `skipped` holds the users and roles that it had before.
    pub(in crate::state) fn review(&self, auth: &Auth, skipped: Option<&Auth>) {
        let all = lock(&self.0).clone();
        for stream in all.iter().filter_map(Weak::upgrade) {
            let mut owner = lock(&stream.owner);
            if matches!(&*owner, Owner::Token(name) if is_gone(name.as_bytes(), auth, skipped)) {
                *owner = Owner::Deleted;
            }
            let name = match &*owner {
                Owner::Certificate(name) | Owner::Token(name) => name.as_bytes(),
                Owner::Anonymous | Owner::Deleted => b"",
            };
            let access = auth.access(name, auth.revision);
            if let Some(access) = access.filter(|access| access.check_root().is_err()) {
                stream.watches.cancel_unless(
                    |key, range_end| access.check(Right::Read, key, range_end).is_ok(),
                    &cancel_reason(&owner.denial()),
                );
            }
        }
    }
}

impl OwnedStream {
    /// Creates a watch, unless `check` fails.
    /// The lock ensures that a concurrent change of users is seen by `check`, or reviews the new watch.
    pub(crate) fn create(
        &self,
        request: &WatchCreateRequest,
        check: impl FnOnce() -> Result<Owner, Error>,
    ) -> Result<(), Error> {
        let mut owner = lock(&self.owner);
        let new = check()?;
        // While the authentication is off, a token has no user. The stream then keeps its earlier owner.
        if matches!((&*owner, &new), (Owner::Anonymous, _) | (_, Owner::Token(_))) {
            *owner = new;
        }
        self.watches.create(request);
        Ok(())
    }

    /// Returns the error for a watch of this stream that has lost its right.
    pub(crate) fn denial(&self) -> Error {
        lock(&self.owner).denial()
    }
}

impl Owner {
    const fn denial(&self) -> Error {
        if matches!(self, Self::Anonymous) { Error::UserEmpty } else { Error::PermissionDenied }
    }
}

/// Returns etcd's text for a denied watch. Go's client compares it, and logs in again if the token is invalid.
pub(crate) fn cancel_reason(error: &Error) -> String {
    format!("rpc error: code = {:?} desc = {error}", error.code())
}

/// Returns whether a user was deleted.
/// After a snapshot, a new password may mean that the user was deleted and added again. That counts as deleted.
fn is_gone(name: &[u8], auth: &Auth, skipped: Option<&Auth>) -> bool {
    let Some(user) = auth.user(name) else { return true };
    skipped.is_some_and(|old| {
        auth.revision.saturating_sub(old.revision) >= REPLACEMENT_CHANGES
            && old.user(name).is_some_and(|old| old.password != user.password)
    })
}
