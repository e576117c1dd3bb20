//! Reads the ranges of a transaction that writes, without keeping the store locked.
//!
//! A range may have millions of keys, and all readers wait while changes are made. The writer keeps other writers
//! away. So a range has the same pairs before the changes, unless an earlier request changes one of its keys. It has
//! the same pairs after the changes, unless a later request does.

use crate::error::Error;
use crate::key_range::KeyRange;
use crate::messages::{
    RangeRequest, RangeResponse, Request, Response, ResponseHeader, TxnResponse,
};
use crate::read::{self, Source};

/// The ranges of a branch with more requests are read under the lock. Each range is compared with each change.
pub(crate) const REQUESTS_MAX: usize = 1024;

/// How each range of a branch is read, in the order of execution.
pub(crate) struct TxnReads<'a>(Vec<Read<'a>>);

enum Read<'a> {
    Before(RangeResponse),
    Locked,
    After(&'a RangeRequest),
}

impl<'a> TxnReads<'a> {
    /// Reads the ranges that need none of the changes. `requests` are those of the branch, at all levels.
    pub(crate) fn begin(before: &impl Source, requests: &[&'a Request]) -> Result<Self, Error> {
        let mut reads = Vec::new();
        for (at, request) in requests.iter().enumerate() {
            let Request::Range(range) = request else { continue };
            let keys = KeyRange::new(&range.key, &range.range_end);
            let is_changed_by = |others: &[&Request]| others.iter().any(|it| changes(it, &keys));
            reads.push(if range.range_end.is_empty() {
                Read::Locked
            } else if range.revision > 0 || !is_changed_by(&requests[..at]) {
                Read::Before(read::range(before, range)?)
            } else if !is_changed_by(&requests[at..]) {
                Read::After(range)
            } else {
                Read::Locked
            });
        }
        Ok(Self(reads))
    }

    /// Answers the range with this `number` among the changes. Only the header is final.
    pub(crate) fn read_locked(
        &self,
        number: usize,
        changes: &impl Source,
        range: &RangeRequest,
    ) -> Result<RangeResponse, Error> {
        match self.0.get(number) {
            None | Some(Read::Locked) => read::range(changes, range),
            Some(Read::Before(_) | Read::After(_)) => {
                let header = ResponseHeader::at(changes.revision());
                Ok(RangeResponse { header, ..RangeResponse::default() })
            }
        }
    }

    /// Reads the remaining ranges, and completes the response.
    pub(crate) fn finish(self, after: &impl Source, txn: &mut TxnResponse) -> Result<(), Error> {
        complete(&mut self.0.into_iter(), after, txn)
    }
}

fn complete<'a>(
    reads: &mut impl Iterator<Item = Read<'a>>,
    after: &impl Source,
    txn: &mut TxnResponse,
) -> Result<(), Error> {
    for op in &mut txn.responses {
        match &mut op.response {
            Some(Response::Txn(nested)) => complete(reads, after, nested)?,
            Some(Response::Range(response)) => {
                let found = match reads.next() {
                    Some(Read::Before(found)) => found,
                    Some(Read::After(range)) => read::range(after, range)?,
                    Some(Read::Locked) | None => continue,
                };
                *response = RangeResponse { header: response.header, ..found };
            }
            _ => {}
        }
    }
    Ok(())
}

/// Returns whether a request may change one of the keys.
fn changes(request: &Request, keys: &KeyRange<&[u8]>) -> bool {
    match request {
        Request::Put(put) => keys.contains(&put.key),
        Request::DeleteRange(delete) => {
            let deleted = KeyRange::new(&delete.key, &delete.range_end);
            keys.contains(deleted.start) || deleted.contains(keys.start)
        }
        Request::Range(_) | Request::Txn(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{delete_op, empty_store, put_op, range, txn};

    #[test]
    fn only_a_range_between_two_changes_of_its_keys_is_read_under_the_lock() {
        let store = empty_store();
        store.txn(&txn(&[put_op("a"), put_op("b"), put_op("c")], &[])).unwrap();
        let [all, first] = [range("a", "\0"), range("a", "c")].map(Request::Range);
        let requests = [all.clone(), put_op("d"), first.clone(), all, delete_op("0", "b"), first];
        let reads = TxnReads::begin(&store.view(), &requests.each_ref()).unwrap();
        assert!(matches!(
            reads.0[..],
            [Read::Before(_), Read::Before(_), Read::Locked, Read::After(_)]
        ));

        let responses = store.txn(&txn(&requests, &[])).unwrap().responses;
        let found = responses.into_iter().filter_map(|op| match op.response? {
            Response::Range(found) => Some((found.header?.revision, found.kvs.len())),
            _ => None,
        });
        assert_eq!(found.collect::<Vec<_>>(), [(2, 3), (3, 2), (3, 4), (3, 1)]);
    }
}
