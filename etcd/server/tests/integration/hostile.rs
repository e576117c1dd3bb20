//! Clients that send requests, and do not read the responses. They must not delay others.

#![cfg(target_os = "linux")]

use crate::limits::frames::{Connection, RANGE, prefixed};
use crate::support::{Site, wait};
use prost::Message;
use raftwire_etcd::messages::{CompactionRequest, CompactionResponse};
use raftwire_mvcc::messages::{PutRequest, RangeRequest, RangeResponse};
use std::time::Duration;
use tokio::time::timeout;

const VALUES: usize = 40;

#[test]
fn a_client_that_does_not_read_delays_nobody() {
    let site = Site::alone(&[]);
    let client = site.client();
    let all = RangeRequest { key: "key".into(), range_end: "kez".into(), ..Default::default() };
    let one = RangeRequest { key: "key0".into(), ..Default::default() };
    for key in 0..VALUES {
        let (key, value) = (format!("key{key}").into(), vec![7; 100_000].into());
        wait(client.put(PutRequest { key, value, ..Default::default() })).unwrap();
    }
    let put = PutRequest { key: "key0".into(), ..Default::default() };
    let revision = wait(client.put(put)).unwrap().header.unwrap().revision;

    // No stream has a window, so the client gets only the heads of responses.
    let mut stalled = Connection::new(&site.client_address, 0);
    for number in 0..40 {
        let request = if number < 20 { &all } else { &one };
        stalled.begin(RANGE, &[], &prefixed(0, &request.encode_to_vec()));
    }

    wait(async {
        let compaction = CompactionRequest { revision, physical: true };
        let others = async {
            for _ in 0..5 {
                let found: RangeResponse =
                    client.call("/etcdserverpb.KV/Range", all.clone()).await.unwrap();
                assert_eq!(found.kvs.len(), VALUES);
            }
            let path = "/etcdserverpb.KV/Compact";
            client.call::<_, CompactionResponse>(path, compaction).await.unwrap();
        };
        timeout(Duration::from_secs(60), others).await.expect("other clients get answers");
    });
    drop(stalled);
}
