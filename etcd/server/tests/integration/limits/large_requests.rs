//! Requests that are larger than the queues and budgets on their way.

use crate::interop::beside_etcd;
use bytes::Bytes;
use raftwire_memberkit::client::Client;
use raftwire_memberkit::{
    Cluster, decode_pair, put_request, range_request, txn_request, until, wait,
};
use raftwire_mvcc::messages::{PutRequest, RangeRequest, Request, Response, TxnResponse};
use tonic::Code;

/// Vitastor sets this limit.
const REQUEST_BYTES: usize = 100 << 20;

/// Returns the largest put. Its value has a pattern, so that misplaced bytes show.
fn largest(key: &'static str) -> PutRequest {
    put_request(key, (0..251).collect::<Vec<u8>>().repeat((REQUEST_BYTES - 100) / 251))
}

/// Puts a value. On a busy machine, the answer may take longer than the timeout of a request.
///
/// The put is then usually still on its way. A second one would only add to the memory and the log.
fn put(client: &Client, put: &PutRequest) {
    let count = RangeRequest { key: put.key.clone(), count_only: true, ..Default::default() };
    until("a large put", || match wait(client.put(put.clone())) {
        Err(status) if matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded) => {
            let found = until("a read", || wait(client.read(count.clone())).ok());
            (found.count == 1).then_some(())
        }
        answer => answer.map(|_| Some(())).unwrap(),
    });
}

fn read(client: &Client, key: &'static str) -> Bytes {
    decode_pair(&until("a read", || wait(client.range(key, false)).ok()).kvs[0]).value
}

#[test]
fn a_cluster_commits_the_largest_request_and_restarts_with_it() {
    let limit = format!("--max-request-bytes={REQUEST_BYTES}");
    let cluster = Cluster::start(&[&limit, "--election-timeout=3000"]);
    let client = |number| cluster[number].ready().client();
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let (late, large) = (6 - leader - follower, largest("a"));
    cluster[late].put("small", "1");
    cluster.kill(late);

    let mut watch = wait(client(leader).watch("a"));
    put(&client(follower), &large);
    let event = wait(watch.message()).unwrap().unwrap().events.remove(0);
    assert!(decode_pair(&event.kv).value == large.value);
    drop((watch, event));
    let too_large = PutRequest { key: "a".repeat(400).into(), ..large.clone() };
    let refusal = wait(client(leader).put(too_large)).unwrap_err();
    assert_eq!(refusal.message(), "etcdserver: request is too large");

    // The leader keeps the entry for a follower that lacks it.
    cluster.start_member(late);
    assert!(read(&client(late), "a") == large.value);
    for number in 1..=3 {
        let bytes = cluster[number].anonymous_bytes();
        assert!(bytes < 12 * REQUEST_BYTES, "member {number} has {} MiB", bytes >> 20);
    }
    let log = cluster[leader].log();
    assert!(!log.contains("it will need a snapshot"), "{log}");

    (1..=3).for_each(|number| cluster.kill(number));
    (1..=3).for_each(|number| cluster.start_member(number));
    cluster[follower].put("small", "2");
    let txn = txn_request([Request::Range(range_request("a", ""))]);
    let read: TxnResponse =
        until("a transaction", || wait(client(leader).call("KV/Txn", txn.clone())).ok());
    let Some(Response::Range(found)) = &read.responses[0].response else { panic!("no range") };
    assert!(decode_pair(&found.kvs[0]).value == large.value);
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn etcd_and_the_member_pass_the_largest_request_to_each_other() {
    let limit = format!("--max-request-bytes={REQUEST_BYTES}");
    let cluster = beside_etcd("3.7", &[&limit, "--election-timeout=3000"]);
    let [ours, theirs] = &[1, 2].map(|number| cluster[number].client());
    for (key, writer, reader) in [("a", ours, theirs), ("b", theirs, ours)] {
        let large = largest(key);
        put(writer, &large);
        assert!(read(reader, key) == large.value);
    }
}
