//! What clients can make the server hold.

use super::client::{Client, MIB, Server, message};
use crate::Reason;
use bytes::Bytes;

/// Opens streams, and sends all but the last byte of a message of 2 MiB on each.
async fn stall(server: &Server, streams: usize) -> Client {
    let (mut client, message) = (Client::new(server), message(2 * MIB));
    for _ in 0..streams {
        let stream = client.open("/echo", &[]);
        client.send(stream, message.slice(..message.len() - 1), false);
    }
    client.settle().await;
    client
}

#[tokio::test(start_paused = true)]
async fn incomplete_messages_of_streams_are_counted() {
    let server = Server::default();
    let mut client = stall(&server, 10_000).await;
    assert!(client.sent_bytes < 96 * MIB, "{}", client.sent_bytes);
    assert!(server.limits.budget.request_bytes() > client.sent_bytes - MIB);
    assert!(client.resets.is_empty());
    client.wait(30).await;
    assert_eq!((client.resets.len(), server.limits.budget.request_bytes()), (10_000, 0));
}

#[tokio::test(start_paused = true)]
async fn clients_that_stall_share_a_budget_and_leave_room_for_others() {
    let (server, mut stalled) = (Server::default(), Vec::new());
    for _ in 0..8 {
        stalled.push(stall(&server, 40).await);
    }
    let sent_bytes: usize = stalled.iter().map(|client| client.sent_bytes).sum();
    assert!(sent_bytes < 192 * MIB, "{sent_bytes}");
    let mut client = Client::new(&server);
    (0..3).for_each(|_| _ = client.call("/put", message(2 * MIB)));
    client.wait(4).await;
    assert_eq!(client.answered.len(), 3);
    stalled.clear();
    client.settle().await;
    assert_eq!(server.limits.budget.request_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_connection_waits_in_line_while_the_budget_is_used_up() {
    let (server, mut stalled) = (Server::default(), Vec::new());
    for _ in 0..130 {
        let mut client = Client::new(&server);
        let stream = client.open("/put", &[]);
        client.send(stream, message(2 * MIB).slice(..5), false);
        client.settle().await;
        stalled.push(client);
    }
    let mut client = Client::new(&server);
    let [long, short] = [2 * MIB, 100_000].map(|len| client.call("/put", message(len)));
    client.wait(20).await;
    assert!(client.answered.contains(&short) && !client.answered.contains(&long));
    client.wait(12).await;
    assert!(client.answered.contains(&long));
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_calls_is_slowed_down() {
    // The shorter ones fit into the window of a stream until it shrinks.
    for (calls, len) in [(300, 1_400_000), (3000, 60_000)] {
        let server = Server::default();
        let (mut client, message) = (Client::new(&server), message(len));
        (0..calls).for_each(|_| _ = client.call("/put", message.clone()));
        for _ in 0..20 {
            client.wait(1).await;
            assert!(server.limits.budget.request_bytes() < 96 * MIB);
        }
        assert_eq!((client.answered.len(), client.resets.len()), (calls, 0));
        assert_eq!((client.stream_window, server.limits.budget.request_bytes()), (128 << 10, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_carries_messages_of_any_size() {
    let mut client = Client::new(&Server::default());
    let lens = [0, 2 * MIB, 1, 2 * MIB, 2 * MIB, 131_066, 131_067, 131_068, 70_000, 70_000, 3];
    let messages = Bytes::from(lens.map(message).concat());
    let stream = client.open("/echo", &[]);
    client.allow(0, 100 * MIB);
    client.allow(stream, 100 * MIB);
    client.send(stream, messages.clone(), false);
    client.wait(60).await;
    assert_eq!((client.received_bytes[&stream], client.resets.len()), (messages.len(), 0));
}

#[tokio::test(start_paused = true)]
async fn the_handler_learns_at_once_that_a_message_is_too_long() {
    let mut client = Client::new(&Server::default());
    let [call, stream] = ["/small", "/echo"].map(|path| client.open(path, &[]));
    for id in [call, stream] {
        client.send(id, Bytes::from_static(&[0, 0xff, 0xff, 0xff, 0xff]), false);
    }
    client.settle().await;
    assert!(client.answered.contains(&call));
    assert_eq!(client.received_bytes[&stream], 5);
}

#[tokio::test(start_paused = true)]
async fn unpacked_bytes_are_counted() {
    let server = Server::default();
    let mut client = Client::new(&server);
    let packed = Bytes::from([&[1], &message(1995)[1..]].concat());
    (0..100).for_each(|_| _ = client.call("/put", packed.clone()));
    client.settle().await;
    assert_eq!(server.running(1), 64 * MIB / 2_002_000);
    client.wait(1).await;
    assert_eq!(client.answered.len(), 100);
}

#[tokio::test(start_paused = true)]
async fn requests_beyond_the_windows_are_refused() {
    let (server, message) = (Server::default(), message(120_000));
    let mut clients = [Client::new(&server), Client::new(&server)];
    for (client, calls) in clients.iter_mut().zip([1800, 800]) {
        (0..calls).for_each(|_| _ = client.call("/wait", message.clone()));
        client.ignore_windows();
        client.settle().await;
        assert!(client.resets.values().next() == Some(&(Reason::RefusedStream as u32)));
    }
    assert!(server.limits.budget.request_bytes() < (2 * 64 + 128 + 2 * 16) * MIB);
    let mut client = Client::new(&server);
    (0..20).for_each(|_| _ = client.call("/put", message.clone()));
    client.wait(20).await;
    assert_eq!(client.answered.len(), 20);
}

#[tokio::test(start_paused = true)]
async fn requests_beyond_their_number_are_refused() {
    for streams_max in [3, Server::default().limits.streams_max] {
        let mut server = Server::default();
        server.limits.streams_max = streams_max;
        let mut client = Client::new(&server);
        let streams: Vec<_> = (0..=streams_max).map(|_| client.open("/wait", &[])).collect();
        client.settle().await;
        assert_eq!(client.resets.len(), 1);
        assert!(client.was_reset(streams[streams.len() - 1], Reason::RefusedStream));
    }
}

#[tokio::test(start_paused = true)]
async fn subscriptions_leave_room_for_calls() {
    let mut server = Server::default();
    (server.limits.streams_max, server.limits.subscriptions_max) = (4, 6);
    let mut client = Client::new(&server);
    for _ in 0..10 {
        client.call("/observe", message(0));
        client.settle().await;
    }
    assert!(client.resets.is_empty());
    let stream = client.open("/wait", &[]);
    client.settle().await;
    assert!(client.was_reset(stream, Reason::RefusedStream));
}

#[tokio::test(start_paused = true)]
async fn unread_responses_of_streams_have_a_limit() {
    let (server, mut clients) = (Server::default(), Vec::new());
    for _ in 0..10 {
        let mut client = Client::new(&server);
        (0..1000).for_each(|_| _ = client.open("/watch", &[]));
        client.settle().await;
        clients.push(client);
        assert!(server.pieces() <= (64 * clients.len()).min(256 + 5 * clients.len()));
    }
    // The streams make room for others.
    clients[0].wait(30).await;
    assert!(clients[0].resets.len() >= 64);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_reads_no_frames_is_not_read() {
    let mut client = Client::with_buffer(&Server::default(), 1 << 10);
    let ping = [&[0, 0, 8, 6, 0, 0, 0, 0, 0][..], &[0; 8]].concat();
    let mut sent_bytes = 0;
    while tokio::time::timeout(std::time::Duration::from_secs(1), client.flush()).await.is_ok() {
        client.output.extend_from_slice(&ping.repeat(1000));
        sent_bytes += client.output.len();
        assert!(sent_bytes < MIB / 2);
    }
}

#[tokio::test(start_paused = true)]
async fn canceled_requests_are_freed_while_the_client_reads_nothing() {
    let server = Server::default();
    let mut client = Client::new(&server);
    (0..64).for_each(|_| _ = client.open("/watch", &[]));
    client.settle().await;
    for _ in 0..5000 {
        let stream = client.open("/watch", &[]);
        crate::frame::write_number(&mut client.output, crate::frame::RST_STREAM, stream, 8);
    }
    client.settle().await;
    assert!(server.running(1) < 1000, "{}", server.running(1));
    client.wait(4).await;
    assert_eq!(server.running(1), 64);
}
