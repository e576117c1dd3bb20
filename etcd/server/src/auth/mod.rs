//! Finds out who calls a method.

use crate::error::Error;
use crate::member::{Member, Share};
use crate::state::User;
use std::sync::Arc;

/// What a method needs while the authentication is on. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Permission {
    /// Nothing.
    Anyone,
    /// Any user. The service itself must check the rights to keys, because other services call it too.
    User,
    /// A user with the role `root`.
    Root,
}

/// What the member knows about a connection.
#[derive(Debug)]
pub(crate) struct Connection {
    /// The common name of a certificate that was verified.
    common_name: Option<Arc<str>>,
    share: Arc<Share>,
}

/// Who calls a method.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    user: Option<User>,
    permission: Permission,
    /// What the caller's connection may take of the budgets.
    pub(crate) share: Arc<Share>,
}

impl Connection {
    /// Pass a common name only if it stands for a user, as with `--client-cert-auth`.
    pub(crate) fn new(member: &Member, common_name: Option<String>) -> Self {
        Self { common_name: common_name.map(Arc::from), share: Arc::new(member.budgets.share()) }
    }

    /// Returns the caller of a request on this connection.
    ///
    /// The member runs only while the authentication is off. As in etcd, a caller may then do anything, and
    /// the log still names the user of a certificate.
    pub(crate) fn caller(&self, member: &Member) -> Caller {
        let user = |name| User { name, auth_revision: member.cluster().auth_revision };
        let user = self.common_name.clone().map(user);
        Caller { user, permission: Permission::Root, share: self.share.clone() }
    }
}

impl Caller {
    /// Returns a caller for the requests of the member itself, such as those of a health check.
    pub(crate) fn member(member: &Member) -> Self {
        Self { user: None, permission: Permission::Root, share: Arc::new(member.budgets.share()) }
    }

    /// Returns the user to write into the header of each entry that this caller proposes.
    pub(crate) fn user(&self) -> Option<&User> {
        self.user.as_ref()
    }

    pub(crate) fn check(&self, needed: Permission) -> Result<(), Error> {
        if self.permission >= needed { Ok(()) } else { Err(Error::PermissionDenied) }
    }

    #[cfg(test)]
    pub(crate) fn with(self, permission: Permission) -> Self {
        Self { permission, ..self }
    }
}
