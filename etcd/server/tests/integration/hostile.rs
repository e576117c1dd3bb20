//! Clients that send requests, and do not read the responses. They must not delay others.

#![cfg(target_os = "linux")]

use crate::support::cluster::{Cluster, Options};
use crate::support::until;
use prost::Message;
use raftwire_etcd::messages::{CompactionRequest, CompactionResponse};
use raftwire_mvcc::messages::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;
use tokio::time::timeout;

const VALUES: usize = 40;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let len = u32::try_from(payload.len()).unwrap();
    let head = [&len.to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes()].concat();
    [&head, payload].concat()
}

/// Returns the frames of a range request.
fn range(stream: u32, request: &RangeRequest) -> Vec<u8> {
    let path = b"/etcdserverpb.KV/Range";
    // :method: POST, :scheme: http, and :path, which has index 4.
    let fields = [&[0x83, 0x86, 0x04, 22], &path[..]].concat();
    let message = request.encode_to_vec();
    let len = u32::try_from(message.len()).unwrap();
    let body = [&[0], &len.to_be_bytes()[..], &message].concat();
    [frame(1, 4, stream, &fields), frame(0, 1, stream, &body)].concat()
}

#[test]
fn a_client_that_does_not_read_delays_nobody() {
    let cluster = Cluster::start(Options::new().members(1));
    let client = until("the member serves clients", || cluster.process(1).unwrap().client());
    let all = RangeRequest { key: "key".into(), range_end: "kez".into(), ..Default::default() };
    let one = RangeRequest { key: "key0".into(), ..Default::default() };
    let revision = crate::support::process::wait(async {
        for key in 0..VALUES {
            let (key, value) = (format!("key{key}").into(), vec![7; 100_000].into());
            let put = PutRequest { key, value, ..Default::default() };
            client.call::<_, PutResponse>("/etcdserverpb.KV/Put", put).await.unwrap();
        }
        let put = PutRequest { key: "key0".into(), ..Default::default() };
        let put: PutResponse = client.call("/etcdserverpb.KV/Put", put).await.unwrap();
        put.header.unwrap().revision
    });

    let address = cluster.process(1).unwrap().client_address().unwrap();
    let mut stalled = TcpStream::connect(address).unwrap();
    // No stream has a window, so the client gets only the heads of responses.
    let mut requests = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    requests.extend(frame(4, 0, 0, &[0, 4, 0, 0, 0, 0]));
    for number in 0..40 {
        let request = if number < 20 { &all } else { &one };
        requests.extend(range(2 * number + 1, request));
    }
    stalled.write_all(&requests).unwrap();

    crate::support::process::wait(async {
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
