//! How much a request adds to the database, for a quota.

use crate::messages::{PutRequest, Request, RequestOp, TxnRequest};
use crate::store::Store;

/// What etcd counts for each lease, in bytes.
pub const LEASE_BYTES: u64 = 64;

/// What etcd counts for each put, besides the key and the value.
const PUT_BYTES: u64 = 256;

impl PutRequest {
    /// Returns the size that etcd's quota counts, in bytes.
    #[must_use]
    pub fn cost(&self) -> u64 {
        PUT_BYTES + (self.key.len() + self.value.len()) as u64
    }
}

impl TxnRequest {
    /// Returns the size that etcd's quota counts for the larger branch, in bytes. It is 0 if the
    /// transaction puts nothing.
    #[must_use]
    pub fn cost(&self) -> u64 {
        let cost = |ops: &[RequestOp]| {
            let costs = ops.iter().map(|op| match &op.request {
                Some(Request::Put(put)) => put.cost(),
                Some(Request::Txn(txn)) => txn.cost(),
                _ => 0,
            });
            costs.sum::<u64>()
        };
        cost(&self.success).max(cost(&self.failure))
    }
}

impl Store {
    /// Returns whether a request with this `cost` fits into a quota. Requests without a cost always do.
    ///
    /// Unlike etcd, the store counts the bytes in use and not the size of the file. So there is room
    /// after a compaction, although nobody defragments the file.
    #[must_use]
    pub fn has_room(&self, cost: u64, quota_bytes: u64) -> bool {
        let (_, unsaved) = self.unsaved();
        let (_, in_use) = self.file_size();
        cost == 0 || in_use + unsaved as u64 + cost < quota_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::txn;

    #[test]
    fn counts_the_larger_branch() {
        let put = |value: &'static str| {
            let (key, value) = ("key".into(), value.into());
            Request::Put(PutRequest { key, value, ..Default::default() })
        };
        let txn = txn(&[put("1"), Request::Txn(txn(&[put("1234")], &[]))], &[put("")]);
        assert_eq!(txn.cost(), 256 + 3 + 1 + 256 + 3 + 4);
        assert_eq!(TxnRequest::default().cost(), 0);
    }
}
