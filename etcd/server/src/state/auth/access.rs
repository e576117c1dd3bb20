//! Checks a request against the rights of its user.
//!
//! All members must come to the same result for an entry. So each check is exactly that of etcd.

use super::rights::{Right, is_backwards, ranges_with};
use super::rows::{Account, Auth};
use super::tree::Tree;
use crate::error::Error;
use crate::state::cluster_version::ClusterVersion;
use crate::state::request::Operation;
use raftwire_mvcc::Store;
use raftwire_mvcc::messages::{DeleteRangeRequest, PutRequest, Request, TxnRequest};

/// What one user may do while the authentication is on.
#[derive(Clone, Copy)]
pub(crate) struct Access<'a> {
    auth: &'a Auth,
    account: Option<&'a Account>,
    has_name: bool,
    /// The revision of the users at which a member has recognised this one. It is 0 without a user.
    recognised_at: u64,
    /// The release of etcd whose checks of rights apply.
    version: ClusterVersion,
}

impl Auth {
    /// Returns the rights of a user. Returns `None` if the authentication is off, so that anyone may do anything.
    pub(crate) fn access(&self, name: &[u8], recognised_at: u64) -> Option<Access<'_>> {
        self.is_enabled.then(|| Access {
            auth: self,
            account: self.find_account(name),
            has_name: !name.is_empty(),
            recognised_at,
            version: ClusterVersion::NEWEST,
        })
    }
}

impl Access<'_> {
    /// Returns the rights that this release gives the user in an entry. Older releases omit some checks.
    pub(in crate::state) const fn in_version(self, version: ClusterVersion) -> Self {
        Self { version, ..self }
    }

    /// Fails unless the user has the role `root`.
    pub(crate) fn check_root(&self) -> Result<(), Error> {
        match self.account {
            Some(account) if account.is_root => Ok(()),
            Some(_) => Err(Error::PermissionDenied),
            None if self.has_name => Err(Error::UserNotFound),
            None => Err(Error::UserEmpty),
        }
    }

    pub(crate) fn check(&self, right: Right, key: &[u8], range_end: &[u8]) -> Result<(), Error> {
        match self.account {
            _ if self.recognised_at == 0 => Err(Error::UserEmpty),
            _ if self.recognised_at < self.auth.revision => Err(Error::OldAuthRevision),
            Some(it) if it.is_root || self.is_permitted(it, right, key, range_end) => Ok(()),
            _ => Err(Error::PermissionDenied),
        }
    }

    fn is_permitted(&self, account: &Account, right: Right, key: &[u8], range_end: &[u8]) -> bool {
        let tree =
            || Tree::new(ranges_with(right, self.auth.permissions(&account.user)), self.version);
        account.ranges(right).contain(key, range_end)
            && (!is_backwards(key, range_end) || tree().finds(key, range_end))
    }

    /// Fails unless the user has a right to all keys of a lease.
    pub(crate) fn check_lease(&self, store: &Store, right: Right, id: i64) -> Result<(), Error> {
        if self.check_root().is_ok() && !self.version.checks_leases_of_root() {
            return Ok(());
        }
        store.check_lease_keys(id, |key| self.check(right, key, &[]))
    }

    /// Checks the conditions and both branches.
    pub(crate) fn check_txn(&self, store: &Store, txn: &TxnRequest) -> Result<(), Error> {
        txn.compare.iter().try_for_each(|it| self.check(Right::Read, &it.key, &it.range_end))?;
        txn.success.iter().chain(&txn.failure).try_for_each(|op| match &op.request {
            Some(Request::Put(put)) if !self.version.checks_whole_puts() => {
                self.check(Right::Write, &put.key, &[])
            }
            Some(Request::Txn(_)) if !self.version.checks_nested_rights() => Ok(()),
            Some(Request::Range(range)) => self.check(Right::Read, &range.key, &range.range_end),
            Some(Request::Put(put)) => self.check_put(store, put),
            Some(Request::DeleteRange(range)) => self.check_delete(range),
            Some(Request::Txn(txn)) => self.check_txn(store, txn),
            None => Ok(()),
        })
    }

    /// Checks the operation of an entry. Only the member with the client checks a compaction or a new lease.
    pub(in crate::state) fn check_operation(
        &self,
        store: &Store,
        operation: &Operation,
    ) -> Result<(), Error> {
        match operation {
            Operation::Put(put) => self.check_put(store, put),
            Operation::DeleteRange(range) => self.check_delete(range),
            Operation::Txn(txn) => self.check_txn(store, txn),
            Operation::LeaseRevoke(lease) => self.check_lease(store, Right::Write, lease.id),
            Operation::Compaction(_)
            | Operation::LeaseGrant(_)
            | Operation::LeaseCheckpoint(_)
            | Operation::ClusterVersion(_)
            | Operation::MemberAttributes(_) => Ok(()),
        }
    }

    fn check_put(&self, store: &Store, put: &PutRequest) -> Result<(), Error> {
        self.check(Right::Write, &put.key, &[])?;
        if put.lease != 0 {
            // A key that the owner of the lease may not write would keep that owner from revoking it.
            self.check_lease(store, Right::Write, put.lease)?;
        }
        if put.prev_kv { self.check(Right::Read, &put.key, &[]) } else { Ok(()) }
    }

    fn check_delete(&self, range: &DeleteRangeRequest) -> Result<(), Error> {
        self.check(Right::Write, &range.key, &range.range_end)?;
        if range.prev_kv { self.check(Right::Read, &range.key, &range.range_end) } else { Ok(()) }
    }
}
