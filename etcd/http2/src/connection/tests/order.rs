//! What the server sends, and in which order.

use super::client::{Client, MIB, Server, message};
use crate::Reason;
use crate::connection::quota::CALLS_PER_POLL_MAX;
use std::time::Duration;
use tokio::time::sleep;

#[tokio::test(start_paused = true)]
async fn calls_and_streams_leave_each_other_a_share() {
    for load in ["/small", "/large", "/list", "/watch"] {
        // The windows are large, so the socket is the bottleneck.
        let mut client = Client::with_buffer(&Server::default(), 64 << 10);
        client.set(4, 1 << 30);
        client.allow(0, 1 << 30);
        client.settle().await;
        let count = if load == "/small" { 800 } else { 20 };
        (0..count).for_each(|_| _ = client.call(load, message(0)));
        let (renewals, events) = (client.open("/echo", &[]), client.open("/watch", &[]));
        client.send(renewals, message(10), false);
        let call = matches!(load, "/list" | "/watch").then(|| client.call("/small", message(0)));
        client.flush().await;
        let has = |client: &Client, id, bytes| client.received_bytes.get(&id) >= Some(&bytes);
        while !has(&client, renewals, 15)
            || !has(&client, events, 128 << 10)
            || call.is_some_and(|call| !client.answered.contains(&call))
        {
            assert!(client.read().await);
            assert!(client.received_bytes.values().sum::<usize>() < 4 * MIB, "{load}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_smaller_table_is_confirmed_in_the_next_fields() {
    let mut client = Client::new(&Server::default());
    for (size, first) in [(65_536, 0x88), (100, 0x20), (4096, 0x88), (0, 0x20)] {
        client.set(1, size);
        client.call("/put", message(0));
        client.wait(1).await;
        let firsts: Vec<_> = client.blocks.drain(..).map(|block| block[0]).collect();
        assert_eq!(firsts, [first, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_backlog_delays_neither_a_first_call_nor_another_client() {
    let server = Server::default();
    let (mut busy, mut other) = (Client::new(&server), Client::new(&server));
    for _ in 0..6 * CALLS_PER_POLL_MAX {
        busy.call("/wait", message(0));
    }
    busy.call("/first", message(0));
    other.call("/small", message(0));
    busy.flush().await;
    other.flush().await;
    busy.settle().await;
    let begun = server.begun.lock().unwrap();
    assert_eq!(begun.len(), 6 * CALLS_PER_POLL_MAX + 2);
    for path in ["/first", "/small"] {
        let position = begun.iter().position(|it| it == path).unwrap();
        assert!(position <= 2 * CALLS_PER_POLL_MAX, "{path}: {position}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_download_must_be_read_and_another_stream_may_wait() {
    let server = Server::default();
    let mut client = Client::new(&server);
    let [download, watch] = ["/download", "/watch"].map(|path| client.call(path, message(0)));
    client.settle().await;
    sleep(server.limits.stall_timeout + Duration::from_secs(10)).await;
    client.settle().await;
    assert!(client.was_reset(download, Reason::EnhanceYourCalm));
    assert!(!client.resets.contains_key(&watch));
}
