//! A request with too many parts is refused before it takes memory.

use super::member;
use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message;
use raftwire_memberkit::client::Client;
use raftwire_memberkit::{Process, memory_bytes, wait};
use tonic::Status;

const TXN: &str = "KV/Txn";
const TOO_MANY: &str = "etcdserver: too many operations in txn request";

/// Any message whose fields 1 and 2 are lists: a transaction, or a request to add a member.
#[derive(Clone, Message)]
struct Lists {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    first: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    second: Vec<Bytes>,
}

fn txn(success: Vec<Bytes>) -> Lists {
    Lists { first: Vec::new(), second: success }
}

/// Returns an operation with a transaction.
fn inner(txn: &Lists) -> Bytes {
    let mut op = vec![4 << 3 | 2];
    txn.encode_length_delimited(&mut op).unwrap();
    op.into()
}

/// Returns a transaction with so many levels. The last one puts the key `k`.
fn nested(levels: usize) -> Lists {
    let put = txn(vec![Bytes::from_static(b"\x12\x03\x0a\x01k")]);
    (1..levels).fold(put, |nested, _| txn(vec![inner(&nested)]))
}

fn call(started: &Process, path: &'static str, request: Lists) -> Result<(), Status> {
    wait(async { Client::new(&started.address()).call(path, request).await })
}

#[test]
fn a_transaction_may_be_as_deep_as_in_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let started = Process::settled(&mut member(dir.path()));
    for levels in [49, 50, 51, 128] {
        call(&started, TXN, nested(levels)).unwrap();
    }
    for levels in [129, 5000] {
        assert_eq!(call(&started, TXN, nested(levels)).unwrap_err().message(), TOO_MANY);
    }
    let pair = wait(async { Client::new(&started.address()).get("k").await });
    assert_eq!(pair.unwrap().version, 4);
}

#[test]
fn the_flag_limits_the_operations() {
    let dir = tempfile::tempdir().unwrap();
    let started = Process::settled(member(dir.path()).arg("--max-txn-ops=200"));
    let ranges = |count| txn(vec![Bytes::from_static(b"\x0a\x03\x0a\x01k"); count]);
    call(&started, TXN, ranges(200)).unwrap();
    assert_eq!(call(&started, TXN, ranges(201)).unwrap_err().message(), TOO_MANY);
}

#[test]
fn requests_with_many_empty_parts_take_little_memory() {
    let dir = tempfile::tempdir().unwrap();
    let started = Process::settled(&mut member(dir.path()));
    let peak_mib = || memory_bytes(started.id(), "VmHWM") >> 20;
    let before = peak_mib();
    let empty = vec![Bytes::new(); 300_000];
    // No list of this one is too long.
    let wide = (0..4).fold(txn(Vec::new()), |nested, _| txn(vec![inner(&nested); 22]));
    for (path, request, reason) in [
        (TXN, txn(empty.clone()), TOO_MANY),
        (TXN, Lists { first: empty.clone(), second: Vec::new() }, TOO_MANY),
        (TXN, wide, TOO_MANY),
        ("Cluster/MemberAdd", Lists { first: empty, second: Vec::new() }, "256 fields"),
    ] {
        wait(async {
            let client = Client::new(&started.address());
            let calls = (0..3).map(|_| client.call::<_, ()>(path, request.clone()));
            for answer in join_all(calls).await {
                let status = answer.unwrap_err();
                assert!(status.message().contains(reason), "{status}");
            }
        });
    }
    // A single one of these transactions would take 40 MiB.
    assert!(peak_mib() < before + 32, "{} MiB instead of {before}", peak_mib());
}
