//! Random ranges, puts, deletions and transactions.

use crate::cluster::{Client, Cluster};
use crate::judge::raft::DELETED_ONCE;
use crate::machine::{ms, one_in, one_of, up_to};
use bytes::Bytes;
use futures_util::future::join_all;
use raftwire_mvcc::messages::{
    Compare, CompareTarget, DeleteRangeRequest, Operand, PutRequest, RangeRequest, Request,
    RequestOp, SortOrder, SortTarget, TxnRequest,
};
use std::ops::Range;
use tonic::Status;

pub(super) async fn round(client: &mut Client) -> Result<(), Status> {
    let cluster = client.cluster;
    let mut request = any_request(cluster, cluster.plan.keys, cluster.common_lease.get());
    if let Request::Range(range) = &mut request {
        range.serializable = one_in(5);
        range.revision = if one_in(3) { old_revision(cluster) } else { 0 };
    }
    match one_in(30) {
        // This client vanishes during its call.
        true => Client { patience: up_to(ms(5)), ..client.clone() }.send(request).await.map(drop),
        false => client.send(request).await.map(drop),
    }
}

/// Deletes a key that no other request deletes. So no other request can explain a second deletion of it.
pub(super) async fn delete_once(client: &mut Client) -> Result<(), Status> {
    let (cluster, key) =
        (client.cluster, Bytes::from(format!("{DELETED_ONCE}{}", client.cluster.unique())));
    let put = || short_put(cluster, key.clone());
    client.send(put()).await?;
    let delete = DeleteRangeRequest { key: key.clone(), ..Default::default() };
    let deleted = client.send(Request::DeleteRange(delete)).await;
    if deleted.is_err() {
        // A late copy of the deletion would find the key again.
        client.send(put()).await?;
    }
    deleted.map(drop)
}

/// Sends many requests at once. A member applies large batches on another thread.
pub(super) async fn burst(client: &mut Client) -> Result<(), Status> {
    put_many(client, one_of(&[10, 30, 30, 30, 30, 400])).await
}

pub(crate) async fn put_many(client: &mut Client, count: u32) -> Result<(), Status> {
    let (cluster, host) = (client.cluster, Some(client.connect().await?.host));
    let send = async |_| {
        let put = short_put(cluster, any_key(cluster));
        Client { host, ..client.clone() }.send(put).await
    };
    join_all((0..count).map(send)).await.into_iter().try_for_each(|it| it.map(drop))
}

pub(super) fn key(number: u32) -> Bytes {
    format!("k{number:03}").into()
}

pub(crate) fn any_key(cluster: &Cluster) -> Bytes {
    key(fastrand::u32(..cluster.plan.keys))
}

/// Returns one of the keys with these numbers, or a range of them.
pub(super) fn span(numbers: Range<u32>) -> (Bytes, Bytes) {
    let first = fastrand::u32(numbers.clone());
    let end = (first + one_of(&[1, 2, 3, 5, 10, 200])).min(numbers.end);
    (key(first), if one_in(2) { key(end) } else { Bytes::new() })
}

/// Returns a revision near the newest one, near the last compaction, or between them.
pub(super) fn old_revision(cluster: &Cluster) -> i64 {
    let ledger = cluster.ledger();
    let (first, last) = (ledger.compacting, ledger.seen.max(ledger.compacting));
    (one_of(&[first, last, fastrand::i64(first..=last)]) + fastrand::i64(-1..=1)).max(1)
}

/// Returns a put with a value that no other one has.
pub(crate) fn put(cluster: &Cluster, key: Bytes) -> PutRequest {
    let text = format!("{}.", cluster.unique());
    let bytes = fastrand::usize(..cluster.plan.value_bytes_max) >> fastrand::u32(..10);
    PutRequest {
        key,
        value: text.repeat(1 + bytes / text.len()).into(),
        prev_kv: one_in(3),
        ..Default::default()
    }
}

/// Like [`put`], but the value has only a few bytes.
fn short_put(cluster: &Cluster, key: Bytes) -> Request {
    let value = cluster.unique().to_string().into();
    Request::Put(PutRequest { value, ..put(cluster, key) })
}

pub(crate) fn plain_put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..Default::default() }
}

/// Returns a transaction that always runs these puts.
pub(crate) fn txn_of(puts: impl IntoIterator<Item = PutRequest>) -> TxnRequest {
    let operation = |put| RequestOp { request: Some(Request::Put(put)) };
    TxnRequest { success: puts.into_iter().map(operation).collect(), ..Default::default() }
}

/// Returns a request for the first `keys` keys. Some of its puts use `lease`.
pub(super) fn any_request(cluster: &Cluster, keys: u32, lease: i64) -> Request {
    request(cluster, keys, lease, 0..keys, 0)
}

/// Returns a request that writes only keys with these `numbers`. A transaction must not write a key twice.
fn request(cluster: &Cluster, keys: u32, lease: i64, numbers: Range<u32>, depth: u8) -> Request {
    match fastrand::u8(..if depth < 2 { 12 } else { 9 }) {
        0..4 => {
            let put = put(cluster, span(numbers).0);
            Request::Put(match fastrand::u8(..16) {
                0 => PutRequest { ignore_value: true, value: Bytes::new(), ..put },
                1 => PutRequest { ignore_lease: true, ..put },
                2 | 3 => PutRequest { lease, ..put },
                _ => put,
            })
        }
        4..8 => Request::Range(range(cluster, keys)),
        8 => {
            let (key, range_end) = span(numbers);
            Request::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv: one_in(3) })
        }
        _ => {
            let [success, failure] = [(); 2].map(|()| {
                let width = numbers.end - numbers.start;
                let count = fastrand::u32(1..=width.min(4));
                let border = |part| numbers.start + width * part / count;
                let operation = |part| {
                    let numbers = border(part)..border(part + 1);
                    RequestOp { request: Some(request(cluster, keys, lease, numbers, depth + 1)) }
                };
                let mut operations: Vec<_> = (0..count).map(operation).collect();
                fastrand::shuffle(&mut operations);
                operations
            });
            let compare = (0..fastrand::u8(..3)).map(|_| condition(cluster, keys)).collect();
            Request::Txn(TxnRequest { compare, success, failure })
        }
    }
}

fn range(cluster: &Cluster, keys: u32) -> RangeRequest {
    let ((key, range_end), is_sorted) = (span(0..keys), one_in(2));
    let rare_revision = || if one_in(20) { old_revision(cluster) } else { 0 };
    RangeRequest {
        key,
        range_end,
        limit: one_of(&[0, 0, 1, 3]),
        // Before 3.7, etcd applies the writes of a transaction whose range has an invalid revision. The model does not.
        revision: if cluster.plan.has_old_version { 0 } else { rare_revision() },
        sort_order: if is_sorted {
            one_of(&[SortOrder::Ascend, SortOrder::Descend]).into()
        } else {
            0
        },
        sort_target: if is_sorted && one_in(2) {
            fastrand::i32(0..=SortTarget::Value.into())
        } else {
            0
        },
        serializable: false,
        keys_only: one_in(6),
        count_only: one_in(10),
        min_mod_revision: rare_revision(),
        max_mod_revision: rare_revision(),
        min_create_revision: rare_revision(),
        max_create_revision: rare_revision(),
    }
}

/// Returns a comparison with what a key had a moment ago.
fn condition(cluster: &Cluster, keys: u32) -> Compare {
    let (key, range_end) = span(0..keys);
    let pair = cluster.ledger().history.pairs(i64::MAX, &key, &range_end).pop().unwrap_or_default();
    let (target, operand) = match fastrand::u8(..5) {
        0 => (CompareTarget::Version, Operand::Version(pair.version)),
        1 => (CompareTarget::Create, Operand::CreateRevision(pair.create_revision)),
        2 => (CompareTarget::Mod, Operand::ModRevision(pair.mod_revision)),
        3 => (CompareTarget::Value, Operand::Value(pair.value)),
        _ => (CompareTarget::Lease, Operand::Lease(pair.lease)),
    };
    Compare {
        result: one_of(&[0, 0, 1, 2, 3]),
        target: target.into(),
        key,
        operand: Some(operand),
        range_end,
    }
}
