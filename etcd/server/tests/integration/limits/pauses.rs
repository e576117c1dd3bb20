//! A client may pause for any time, unless others need what it holds.
//!
//! The member serves its clients on the runtime of the test, which can move its clock.

use super::all;
use super::frames::{Answer, Connection, RANGE, plain};
use crate::gateway::raw::Raw;
use raftwire_etcd::messages::RangeStreamResponse;
use raftwire_memberkit::client::Client;
use raftwire_memberkit::{Cluster, Local, listen};
use raftwire_mvcc::messages::{RangeRequest, SortOrder};
use std::time::Duration;
use tokio::task::{spawn_blocking, yield_now};
use tokio::time::{advance, pause, resume};
use tonic::{Code, Streaming};

/// With values of 1 MiB, this is more than the windows and the sockets hold.
const KEYS: usize = 12;

/// Starts a member with the keys of [`all`]. Returns its address.
async fn start() -> (String, Cluster<Local>) {
    let cluster =
        Cluster::local(1, |config| config.request_timeout = Duration::from_secs(3600)).start_all();
    let address = listen(cluster[1].assemble()).await;
    let client = Client::new(&address);
    for key in 0..KEYS {
        client.set(format!("k{key}"), vec![7; 1 << 20]).await.unwrap();
    }
    (address, cluster)
}

async fn stream(client: &Client) -> Streaming<RangeStreamResponse> {
    client.open_with_one("KV/RangeStream", all()).await
}

async fn count_pairs(mut stream: Streaming<RangeStreamResponse>) -> Result<usize, Code> {
    let mut count = 0;
    while let Some(part) = stream.message().await.map_err(|status| status.code())? {
        count += part.response.unwrap().kvs.len();
    }
    Ok(count)
}

/// Moves the clock, in steps that let each timer fire.
async fn pass(seconds: u32) {
    pause();
    for _ in 0..seconds {
        advance(Duration::from_secs(1)).await;
        yield_now().await;
    }
    resume();
}

#[tokio::test]
async fn clients_go_on_after_a_pause() {
    let (address, _cluster) = start().await;
    let connect = || Raw::connect(&address, None);
    let client = Client::new(&address);
    let stream = stream(&client).await;
    let (mut silent, mut idle) = (connect().await, connect().await);
    idle.ask("GET /version", "").await;
    let mut download = connect().await;
    let head = download.send("POST /v3/maintenance/snapshot", "").await;
    let put = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "QUJD".repeat(10_000));
    let mut uploads = Vec::new();
    for sent in [0, 10, 10_000] {
        let mut upload = connect().await;
        upload.begin_and_wait("POST /v3/kv/put", put.len()).await;
        upload.write(&put[..sent]).await;
        uploads.push((upload, &put[sent..]));
    }

    pass(600).await;
    assert_eq!(count_pairs(stream).await, Ok(KEYS));
    silent.ask("GET /version", "").await;
    idle.ask("GET /version", "").await;
    assert!(download.body(&head).await.len() > KEYS << 20);
    for (mut upload, rest) in uploads {
        upload.write(rest).await;
        assert_eq!(upload.head().await.status(), 200);
    }
}

#[tokio::test]
async fn a_paused_range_ends_when_another_range_is_refused() {
    let (address, _cluster) = start().await;
    let client = Client::new(&address);
    let stream = stream(&client).await;
    pass(60).await;
    // A range that sorts must be in memory. Nobody reads these, so the memory runs out.
    let sorted = RangeRequest { sort_order: SortOrder::Descend as i32, ..all() };
    let fill = move || {
        let (range, mut open) = (plain(&sorted), Vec::new());
        loop {
            let mut connection = Connection::new(&address, 1);
            if let refusal @ Answer::Status(..) = connection.call(RANGE, &[], &range) {
                assert!(refusal.is_status(8, "too many requests"), "{refusal:?}");
                return open;
            }
            open.push(connection);
            assert!(open.len() * KEYS < 1024, "the member holds 1 GiB, and refuses nothing");
        }
    };
    let _open = spawn_blocking(fill).await.unwrap();
    pass(4).await;
    assert_eq!(count_pairs(stream).await, Err(Code::ResourceExhausted));
}

#[tokio::test]
async fn a_paused_body_ends_when_another_one_waits_for_its_memory() {
    let (address, _cluster) = start().await;
    let beginning = format!(r#"{{"key":"YQ==","value":"{}"#, "QUJD".repeat(1000));
    // The memory has room for 32 of these at most.
    let mut paused = Vec::new();
    for _ in 0..33 {
        let mut upload = Raw::connect(&address, None).await;
        upload.begin_and_wait("POST /v3/kv/put", 4 << 20).await;
        upload.write(&beginning).await;
        paused.push(upload);
    }
    Raw::connect(&address, None).await.ask("GET /version", "").await;
    pass(35).await;
    let heads = paused.iter_mut().map(|upload| Box::pin(upload.head()));
    assert_eq!(futures_util::future::select_all(heads).await.0.status(), 400);
}
