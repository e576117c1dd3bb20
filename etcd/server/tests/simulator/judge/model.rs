//! What a request does to the keys, written as plainly as possible. Responses have no headers.

use super::history::{History, deletion, is_within};
use bytes::Bytes;
use prost::Message;
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{
    Compare, CompareResult, DeleteRangeRequest, DeleteRangeResponse, Operand, PutRequest,
    PutResponse, RangeRequest, RangeResponse, Request, Response, ResponseOp, SortOrder, SortTarget,
    TxnRequest, TxnResponse,
};

/// Returns the response and the changes of a request that runs after `revision`. `None` means that it must fail.
pub(super) fn execute(
    history: &History,
    revision: i64,
    request: &Request,
) -> Option<(Response, Vec<KeyValue>)> {
    let mut run = Run { history, revision, changes: Vec::new() };
    Some((run.request(request)?, run.changes))
}

struct Run<'a> {
    history: &'a History,
    revision: i64,
    changes: Vec<KeyValue>,
}

fn encode(pair: &KeyValue) -> Bytes {
    pair.encode_to_vec().into()
}

impl Run<'_> {
    fn request(&mut self, request: &Request) -> Option<Response> {
        Some(match request {
            Request::Range(range) if range.revision > self.revision => return None,
            Request::Range(range) => Response::Range(self.range(range)),
            Request::Put(put) => Response::Put(self.put(put)?),
            Request::DeleteRange(delete) => Response::DeleteRange(self.delete(delete)),
            Request::Txn(txn) => Response::Txn(self.txn(txn)?),
        })
    }

    /// Returns the pairs of a range, with the changes so far.
    fn pairs(&self, begin: &[u8], end: &[u8]) -> Vec<KeyValue> {
        let mut pairs = self.history.pairs(self.revision, begin, end);
        for change in self.changes.iter().filter(|it| is_within(&it.key, begin, end)) {
            pairs.retain(|pair| pair.key != change.key);
            pairs.extend((change.version > 0).then(|| change.clone()));
        }
        pairs.sort_by(|one, two| one.key.cmp(&two.key));
        pairs
    }

    fn range(&self, range: &RangeRequest) -> RangeResponse {
        let mut pairs = match range.revision {
            0 => self.pairs(&range.key, &range.range_end),
            old => self.history.pairs(old, &range.key, &range.range_end),
        };
        let count = pairs.len() as i64;
        let passes = |revision, min, max| min <= revision && (max == 0 || revision <= max);
        pairs.retain(|pair| {
            !range.count_only
                && passes(pair.mod_revision, range.min_mod_revision, range.max_mod_revision)
                && passes(
                    pair.create_revision,
                    range.min_create_revision,
                    range.max_create_revision,
                )
        });
        pairs.sort_by(|one, two| {
            let order = match range.sort_target() {
                SortTarget::Key => one.key.cmp(&two.key),
                SortTarget::Version => one.version.cmp(&two.version),
                SortTarget::Create => one.create_revision.cmp(&two.create_revision),
                SortTarget::Mod => one.mod_revision.cmp(&two.mod_revision),
                SortTarget::Value => one.value.cmp(&two.value),
            };
            if range.sort_order() == SortOrder::Descend { order.reverse() } else { order }
        });
        let limit = usize::try_from(range.limit).unwrap();
        let more = limit > 0 && pairs.len() > limit;
        if more {
            pairs.truncate(limit);
        }
        for pair in pairs.iter_mut().filter(|_| range.keys_only) {
            pair.value.clear();
            // etcd omits the lease ids from a keys-only response, unless the request sorts by value.
            if range.sort_target() != SortTarget::Value {
                pair.lease = 0;
            }
        }
        RangeResponse { header: None, kvs: pairs.iter().map(encode).collect(), more, count }
    }

    fn put(&mut self, put: &PutRequest) -> Option<PutResponse> {
        let old = self.pairs(&put.key, b"").pop();
        let (old, mod_revision) = (old.as_ref(), self.revision + 1);
        self.changes.push(KeyValue {
            key: put.key.clone(),
            create_revision: old.map_or(mod_revision, |it| it.create_revision),
            mod_revision,
            version: old.map_or(1, |it| it.version + 1),
            value: if put.ignore_value { old?.value.clone() } else { put.value.clone() },
            lease: if put.ignore_lease { old?.lease } else { put.lease },
        });
        Some(PutResponse { header: None, prev_kv: old.filter(|_| put.prev_kv).map(encode) })
    }

    fn delete(&mut self, delete: &DeleteRangeRequest) -> DeleteRangeResponse {
        let pairs = self.pairs(&delete.key, &delete.range_end);
        self.changes.extend(pairs.iter().map(|pair| deletion(pair.key.clone(), self.revision + 1)));
        let prev_kvs = pairs.iter().filter(|_| delete.prev_kv).map(encode).collect();
        DeleteRangeResponse { header: None, deleted: pairs.len() as i64, prev_kvs }
    }

    fn txn(&mut self, txn: &TxnRequest) -> Option<TxnResponse> {
        let (succeeded, mut responses) = (txn.compare.iter().all(|it| self.holds(it)), Vec::new());
        for operation in if succeeded { &txn.success } else { &txn.failure } {
            responses.push(ResponseOp {
                response: Some(self.request(operation.request.as_ref().unwrap())?),
            });
        }
        Some(TxnResponse { header: None, succeeded, responses })
    }

    /// A condition sees no change of its own request, not even in a nested transaction.
    fn holds(&self, condition: &Compare) -> bool {
        let operand = condition.operand.as_ref().unwrap();
        let holds_for = |pair: &KeyValue| {
            let order = match operand {
                Operand::Version(version) => pair.version.cmp(version),
                Operand::CreateRevision(revision) => pair.create_revision.cmp(revision),
                Operand::ModRevision(revision) => pair.mod_revision.cmp(revision),
                Operand::Value(value) => pair.value.cmp(value),
                Operand::Lease(lease) => pair.lease.cmp(lease),
            };
            match condition.result() {
                CompareResult::Equal => order.is_eq(),
                CompareResult::Greater => order.is_gt(),
                CompareResult::Less => order.is_lt(),
                CompareResult::NotEqual => order.is_ne(),
            }
        };
        match &self.history.pairs(self.revision, &condition.key, &condition.range_end)[..] {
            [] => !matches!(operand, Operand::Value(_)) && holds_for(&KeyValue::default()),
            pairs => pairs.iter().all(holds_for),
        }
    }
}
