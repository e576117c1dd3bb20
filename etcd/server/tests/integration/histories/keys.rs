//! Random puts, deletions and transactions. They use few keys and leases, so that they meet each other.

use super::History;
use bytes::Bytes;
use raftwire_memberkit::txn_request;
use raftwire_mvcc::TXN_OPS_MAX;
use raftwire_mvcc::messages::{
    Compare, DeleteRangeRequest, Operand, PutRequest, RangeRequest, Request, RequestOp, TxnRequest,
};

const KEYS: [&[u8]; 12] =
    [b"\0", b"a", b"a\0", b"ab", b"b", b"c", b"d", b"e", b"f", b"g", b"h", b"\xff\xff"];
const LEASES: [i64; 5] = [1, 2, 3, -4, i64::MAX];

impl History {
    /// Returns true in one of so many calls.
    pub(super) fn one_in(&mut self, calls: u8) -> bool {
        self.random.u8(..calls) == 0
    }

    pub(super) fn key(&mut self) -> Bytes {
        self.pick(&KEYS).into()
    }

    /// Returns the end of a single key, of a range without an end, or of any range, also an empty one.
    pub(super) fn range_end(&mut self) -> Bytes {
        if self.one_in(3) { self.key() } else { Bytes::new() }
    }

    pub(super) fn lease(&mut self) -> i64 {
        self.pick(&LEASES)
    }

    /// Returns a revision that is mostly recent, and may be compacted or in the future.
    pub(super) fn any_revision(&mut self) -> i64 {
        let (now, recent) = (self.revision, self.revision - self.random.i64(0..20));
        self.pick(&[now, now, recent, recent, now + 1000, 1, -3])
    }

    fn value(&mut self) -> Bytes {
        self.pick(&["", "x", "y", "a longer value"]).into()
    }

    pub(super) fn put(&mut self) -> PutRequest {
        let (ignore_value, ignore_lease) = (self.one_in(12), self.one_in(12));
        PutRequest {
            key: self.key(),
            value: if ignore_value { Bytes::new() } else { self.value() },
            lease: if !ignore_lease && self.one_in(4) { self.lease() } else { 0 },
            prev_kv: self.one_in(3),
            ignore_value,
            ignore_lease,
        }
    }

    pub(super) fn deletion(&mut self) -> DeleteRangeRequest {
        DeleteRangeRequest { key: self.key(), range_end: self.range_end(), prev_kv: self.one_in(3) }
    }

    fn range(&mut self) -> RangeRequest {
        RangeRequest {
            key: self.key(),
            range_end: self.range_end(),
            revision: if self.one_in(2) { self.any_revision() } else { 0 },
            limit: self.pick(&[0, 1, -1]),
            // etcd 3.4 accepts an unknown order. An unknown target would end it.
            sort_order: if self.one_in(20) { 7 } else { self.random.i32(0..3) },
            sort_target: self.random.i32(0..5),
            count_only: self.one_in(5),
            ..Default::default()
        }
    }

    /// Returns a condition. Its target and its result may be unknown, and its operand may be that of another target.
    fn condition(&mut self) -> Compare {
        let target = self.random.i32(0..6);
        let operand = match if self.one_in(6) { self.random.i32(0..6) } else { target } {
            0 => Some(Operand::Version(self.random.i64(0..3))),
            1 => Some(Operand::CreateRevision(self.any_revision())),
            2 => Some(Operand::ModRevision(self.any_revision())),
            3 => Some(Operand::Value(self.value())),
            4 => Some(Operand::Lease(self.lease())),
            _ => None,
        };
        let (key, range_end) = (self.key(), self.range_end());
        Compare { result: self.random.i32(0..5), target, key, operand, range_end }
    }

    /// Returns a transaction that changes no key twice.
    ///
    /// etcd overlooks such a pair if the deletion has no end. It then ends when it applies or compacts the change.
    pub(super) fn txn(&mut self) -> TxnRequest {
        loop {
            let levels = self.random.usize(1..4);
            let txn = self.any_txn(levels);
            if !has_duplicates(&txn) {
                return txn;
            }
        }
    }

    fn any_txn(&mut self, levels: usize) -> TxnRequest {
        let compare = (0..self.random.u8(..3)).map(|_| self.condition()).collect();
        let [success, failure] =
            [(); 2].map(|()| (0..self.random.u8(..4)).map(|_| self.operation(levels)).collect());
        TxnRequest { compare, success, failure }
    }

    fn operation(&mut self, levels: usize) -> RequestOp {
        let request = match self.random.u8(..8) {
            0 | 1 => Request::Range(self.range()),
            2 => Request::DeleteRange(self.deletion()),
            3..6 if levels > 1 => Request::Txn(self.any_txn(levels - 1)),
            _ => Request::Put(self.put()),
        };
        RequestOp { request: Some(request) }
    }

    /// Returns a transaction with a put at this level.
    pub(super) fn deep_txn(&mut self, levels: usize) -> TxnRequest {
        let around = |request| txn_request([request]);
        (1..levels).fold(around(Request::Put(self.put())), |inner, _| around(Request::Txn(inner)))
    }
}

fn has_duplicates(txn: &TxnRequest) -> bool {
    /// The check stops at an unknown order, so the ranges go first.
    fn remove_ranges(txn: &mut TxnRequest) {
        for branch in [&mut txn.success, &mut txn.failure] {
            branch.retain_mut(|op| {
                if let Some(Request::Txn(inner)) = &mut op.request {
                    remove_ranges(inner);
                }
                !matches!(op.request, Some(Request::Range(_)))
            });
        }
    }
    let mut writes = txn.clone();
    remove_ranges(&mut writes);
    writes.check(TXN_OPS_MAX).is_err()
}
