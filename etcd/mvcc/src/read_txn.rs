//! Transactions that only read, within a limit.
//!
//! Each range of a transaction may return the whole store. So its response may be many times as large.

use crate::error::Error;
use crate::messages::{TxnRequest, TxnResponse};
use crate::store::{Limits, SHORT, Store};
use crate::txn::Branch;

impl Store {
    /// Executes a transaction that [only reads](crate::is_read_only), unless it reads more than 2000 keys or 2 MiB.
    ///
    /// # Errors
    ///
    /// As for [`txn`](Self::txn). Beyond this limit, [`Error::TooLong`].
    pub fn read_txn_if_short(&self, request: &TxnRequest) -> Result<TxnResponse, Error> {
        self.read_txn_within(request, SHORT)
    }

    /// Executes a transaction that [only reads](crate::is_read_only), unless it reads more than `bytes_max`.
    ///
    /// The pairs that its conditions compare count too.
    ///
    /// # Errors
    ///
    /// As for [`txn`](Self::txn). Beyond this limit, [`Error::TooLong`].
    pub fn read_txn(&self, request: &TxnRequest, bytes_max: usize) -> Result<TxnResponse, Error> {
        self.read_txn_within(request, Limits { keys: usize::MAX, bytes: bytes_max })
    }

    fn read_txn_within(&self, request: &TxnRequest, limits: Limits) -> Result<TxnResponse, Error> {
        let mut view = self.view().limited(limits);
        Branch::new(&view, request)?.read(&mut view, request)
    }
}
