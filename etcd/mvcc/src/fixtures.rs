//! Stores and requests for the unit tests.

use crate::messages::{
    DeleteRangeRequest, PutRequest, RangeRequest, Request, RequestOp, TxnRequest,
};
use crate::store::{Options, Store};
use bytes::Bytes;
use raftwire_bolt::Database;
use std::fs::File;

pub(crate) fn empty_store() -> Store {
    store_in(tempfile::tempfile().unwrap())
}

pub(crate) fn store_in(file: File) -> Store {
    let database = Database::with_file(Box::new(file), &Default::default()).unwrap();
    Store::open(database, Options::default()).unwrap()
}

/// Puts a value of `value_bytes` bytes.
pub(crate) fn put(store: &Store, key: impl Into<Bytes>, value_bytes: usize) {
    let (key, value) = (key.into(), vec![7; value_bytes].into());
    store.put(&PutRequest { key, value, ..Default::default() }).unwrap();
}

pub(crate) fn delete(store: &Store, key: impl Into<Bytes>, end: &'static str) {
    let (key, range_end) = (key.into(), end.into());
    store.delete_range(&DeleteRangeRequest { key, range_end, prev_kv: false }).unwrap();
}

/// Commits, and finishes the compactions.
pub(crate) fn finish(store: &Store) {
    store.commit().unwrap();
    while store.clean_up() {}
}

pub(crate) fn range(key: &'static str, end: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), range_end: end.into(), ..Default::default() }
}

pub(crate) fn put_op(key: &'static str) -> Request {
    Request::Put(PutRequest { key: key.into(), ..Default::default() })
}

pub(crate) fn delete_op(key: &'static str, end: &'static str) -> Request {
    let (key, range_end) = (key.into(), end.into());
    Request::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false })
}

pub(crate) fn txn(success: &[Request], failure: &[Request]) -> TxnRequest {
    let op = |request: &Request| RequestOp { request: Some(request.clone()) };
    let [success, failure] = [success, failure].map(|branch| branch.iter().map(op).collect());
    TxnRequest { success, failure, compare: Vec::new() }
}
