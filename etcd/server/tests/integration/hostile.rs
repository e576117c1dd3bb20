//! Clients that send requests, and do not read the responses. They must not delay others.

#![cfg(target_os = "linux")]

use crate::limits::frames::{Connection, RANGE, prefixed};
use prost::Message;
use raftwire_etcd::messages::{CompactionRequest, CompactionResponse};
use raftwire_memberkit::{Site, range_request, wait};
use std::time::Duration;
use tokio::time::timeout;

const VALUES: usize = 40;

#[test]
fn a_client_that_does_not_read_delays_nobody() {
    let site = Site::alone(&[]);
    let client = site.client();
    let all = range_request("key", "kez");
    let one = range_request("key0", "");
    for key in 0..VALUES {
        wait(client.set(format!("key{key}"), vec![7; 100_000])).unwrap();
    }
    let revision = wait(client.set("key0", "")).unwrap().header.unwrap().revision;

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
                assert_eq!(client.read(all.clone()).await.unwrap().kvs.len(), VALUES);
            }
            client.call::<_, CompactionResponse>("KV/Compact", compaction).await.unwrap();
        };
        timeout(Duration::from_secs(60), others).await.expect("other clients get answers");
    });
    drop(stalled);
}
