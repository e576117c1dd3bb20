//! Measures and decodes transactions. prost stops at 50 levels, and etcd allows 128 by default.

use super::wire::{Malformed, decode_flat, fields, has_bytes};
use bytes::Bytes;
use raftwire_mvcc::messages::{RangeRequest, Request, RequestOp, TxnRequest};

/// The tags of a transaction.
const COMPARE: u64 = 1;
const SUCCESS: u64 = 2;
const FAILURE: u64 = 3;
/// The tags of an operation.
const RANGE: u64 = 1;
const PUT: u64 = 2;
const DELETE_RANGE: u64 = 3;
const TXN: u64 = 4;
/// The tags of the end of a range: in an operation, and in a condition.
pub(super) const RANGE_END: u64 = 2;
const COMPARE_RANGE_END: u64 = 64;

/// How many levels fit on the stack of any thread. etcd allows as many by default.
pub(crate) const LEVELS_USUAL: usize = 129;

/// The size of an encoded transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TxnSize {
    /// The conditions and operations of all levels.
    pub(crate) parts: usize,
    /// The depth. It is 1 if no transaction is nested.
    pub(crate) levels: usize,
    /// The length of the longest list of conditions or operations.
    pub(crate) list_max: usize,
    /// Whether it compares, reads or deletes a range of keys.
    pub(crate) has_range: bool,
}

impl TxnSize {
    /// Measures a transaction without decoding it, and without recursion.
    pub(crate) fn of(txn: &[u8]) -> Result<Self, Malformed> {
        let (mut size, mut nested) = (Self::default(), Vec::new());
        let mut next = Some((txn, 1));
        while let Some((txn, level)) = next {
            size.levels = size.levels.max(level);
            let mut lists = [0; 3];
            for field in fields(txn) {
                let field = field?;
                let (list, bytes) = match (field.tag, field.bytes) {
                    (COMPARE, Some(condition)) => {
                        size.has_range |= has_bytes(condition, COMPARE_RANGE_END);
                        lists[0] += 1;
                        continue;
                    }
                    (SUCCESS, Some(op)) => (&mut lists[1], op),
                    (FAILURE, Some(op)) => (&mut lists[2], op),
                    _ => continue,
                };
                *list += 1;
                for request in fields(bytes) {
                    let request = request?;
                    match (request.tag, request.bytes) {
                        (RANGE | DELETE_RANGE, Some(range)) => {
                            size.has_range |= has_bytes(range, RANGE_END)
                        }
                        (TXN, Some(inner)) if !inner.is_empty() => nested.push((inner, level + 1)),
                        _ => {}
                    }
                }
            }
            size.parts += lists.iter().sum::<usize>();
            size.list_max = lists.into_iter().fold(size.list_max, usize::max);
            next = nested.pop();
        }
        Ok(size)
    }
}

/// Decodes a transaction, which must be a part of `whole`. Check its [`TxnSize::levels`] first.
pub(crate) fn decode_txn(whole: &Bytes, txn: &[u8]) -> Result<TxnRequest, Malformed> {
    let mut decoded = TxnRequest::default();
    for field in fields(txn) {
        let field = field?;
        match (field.tag, field.bytes) {
            (COMPARE, Some(condition)) => decoded.compare.push(decode_flat(whole, condition)?),
            (SUCCESS, Some(op)) => decoded.success.push(decode_op(whole, op)?),
            (FAILURE, Some(op)) => decoded.failure.push(decode_op(whole, op)?),
            _ => {}
        }
    }
    Ok(decoded)
}

fn decode_op(whole: &Bytes, op: &[u8]) -> Result<RequestOp, Malformed> {
    let mut request = None;
    for field in fields(op) {
        let field = field?;
        request = Some(match (field.tag, field.bytes) {
            (RANGE, Some(range)) => Request::Range(decode_flat(whole, range)?),
            (PUT, Some(put)) => Request::Put(decode_flat(whole, put)?),
            (DELETE_RANGE, Some(range)) => Request::DeleteRange(decode_flat(whole, range)?),
            (TXN, Some(txn)) => Request::Txn(decode_txn(whole, txn)?),
            _ => continue,
        });
    }
    Ok(RequestOp { request })
}

/// Takes out what only the response needs, for a member that sends none.
///
/// A range stays as a count of one key, because its revision can make the transaction fail.
pub(super) fn without_reads(txn: &mut TxnRequest) {
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match &mut op.request {
            Some(Request::Range(range)) => {
                (range.range_end, range.count_only) = (Bytes::new(), true)
            }
            Some(Request::Put(put)) => put.prev_kv = false,
            Some(Request::DeleteRange(range)) => range.prev_kv = false,
            Some(Request::Txn(txn)) => without_reads(txn),
            None => {}
        }
    }
}

/// Takes out the ranges at the top level. Up to etcd 3.6, a member without the client does that before any check.
pub(super) fn without_outer_ranges(txn: &mut TxnRequest) {
    for branch in [&mut txn.success, &mut txn.failure] {
        branch.retain(|op| !matches!(op.request, Some(Request::Range(_))));
    }
}

/// Ends each branch with a nested transaction that fails if one of the branch's ranges has an invalid revision.
///
/// Up to etcd 3.6, a member without the client skips the outer ranges, but not nested ones. Without this addition, a
/// transaction could fail for its client and still take effect.
pub(crate) fn guard_revisions(txn: &mut TxnRequest) {
    let op = |request| RequestOp { request: Some(request) };
    let guard = |it: &RequestOp| match &it.request {
        Some(Request::Range(RangeRequest { key, revision, .. })) if *revision != 0 => {
            let (key, revision) = (key.clone(), *revision);
            let count = RangeRequest { key, revision, count_only: true, ..Default::default() };
            Some(op(Request::Range(count)))
        }
        _ => None,
    };
    for branch in [&mut txn.success, &mut txn.failure] {
        let success: Vec<_> = branch.iter().filter_map(guard).collect();
        if !success.is_empty() {
            branch.push(op(Request::Txn(TxnRequest { success, ..Default::default() })));
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use prost::Message;
    use raftwire_mvcc::messages::{Compare, DeleteRangeRequest, PutRequest, RangeRequest};

    /// Returns an encoded field with bytes.
    pub(in crate::state) fn field(tag: u32, value: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        prost::encoding::bytes::encode(tag, &value.to_vec(), &mut out);
        out
    }

    /// Returns an encoded transaction with so many levels. The last one puts the key `deep`.
    pub(in crate::state) fn nested(levels: usize) -> Vec<u8> {
        let put = field(2, &field(2, &field(1, b"deep")));
        (1..levels).fold(put, |inner, _| field(2, &field(4, &inner)))
    }

    #[test]
    fn decodes_what_prost_decodes() {
        let op = |request| RequestOp { request: Some(request) };
        let inner = TxnRequest {
            compare: vec![Compare { key: "a".into(), range_end: "b".into(), ..Default::default() }],
            success: vec![op(Request::Put(PutRequest { lease: -7, ..Default::default() }))],
            failure: vec![
                op(Request::Range(RangeRequest { revision: 3, ..Default::default() })),
                op(Request::DeleteRange(DeleteRangeRequest {
                    prev_kv: true,
                    ..Default::default()
                })),
                RequestOp::default(),
            ],
        };
        let txn = TxnRequest { failure: vec![op(Request::Txn(inner.clone()))], ..inner };
        let encoded = Bytes::from(txn.encode_to_vec());
        assert_eq!(
            TxnSize::of(&encoded),
            Ok(TxnSize { parts: 8, levels: 2, list_max: 3, has_range: true })
        );
        assert_eq!(decode_txn(&encoded, &encoded), Ok(txn));
        for end in 0..encoded.len() {
            let cut = &encoded[..end];
            assert_eq!(decode_txn(&encoded, cut).ok(), TxnRequest::decode(cut).ok());
        }
    }

    #[test]
    fn tells_ranges_from_single_keys() {
        for (tag, is_range) in [(RANGE, true), (PUT, false), (DELETE_RANGE, true)] {
            for end in [&b""[..], b"z"] {
                let op = field(tag.try_into().unwrap(), &[field(1, b"a"), field(2, end)].concat());
                let size = TxnSize::of(&field(3, &field(4, &field(2, &op)))).unwrap();
                assert_eq!(size.has_range, is_range && !end.is_empty(), "{tag}");
            }
        }
    }

    #[test]
    fn measures_any_depth() {
        assert_eq!(
            TxnSize::of(&nested(5000)),
            Ok(TxnSize { parts: 5000, levels: 5000, list_max: 1, has_range: false })
        );
    }
}
