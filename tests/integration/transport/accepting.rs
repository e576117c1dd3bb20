//! Accepted connections: which requests open a stream, and how many may wait.

use super::support::*;
use std::collections::VecDeque;

#[tokio::test(start_paused = true)]
async fn a_newer_connection_replaces_the_stream() {
    let member = Member::with_peer();
    for kind in ["msgapp", "message"] {
        let mut first = member.open(kind).await;
        let mut second = member.open(kind).await;
        let (bytes, is_closed) = first.read_for(ms(5)).await;
        assert_eq!((&bytes[..], is_closed), (LAST_CHUNK, true), "{kind}");
        let sent = if kind == "msgapp" { append(5, &[100]) } else { heartbeat(1) };
        member.transport.send(&sent).unwrap();
        let (bytes, is_closed) = second.read_for(ms(5)).await;
        assert!(bytes.len() > 20 && !is_closed, "{kind}: {bytes:?}");
        let ended = member.recorder.events("ended");
        assert_eq!(ended.last(), Some(&format!("{kind} to 2 ended: Replaced")));
        // Closing the newest connection leaves no stream open.
        drop(second);
        settle().await;
        assert!(!member.peer(2).streams.iter().any(|stream| stream.is_outgoing_open));
        member.recorder.losses();
    }
}

#[tokio::test(start_paused = true)]
async fn replacing_a_connection_drops_its_queued_messages() {
    let member = Member::with_peer();
    let _first = member.open("msgapp").await;
    // More than the socket's buffer holds.
    member.send_appends(0..40);
    settle().await;
    member.send_appends(40..50);
    let mut second = member.open("msgapp").await;
    let drops = member.recorder.losses();
    assert_eq!(drops, [(MessageClass::Append, 50)]);
    assert_eq!(member.peer(2).streams[0].queue.messages, 0);
    member.transport.send(&append(50, &[10])).unwrap();
    let (bytes, _) = second.read_for(ms(5)).await;
    // The first frame is a whole message, because each connection has a new encoder.
    let start = bytes.windows(2).position(|bytes| bytes == b"\r\n").unwrap() + 2;
    assert_eq!(bytes[start], 2, "{bytes:?}");
}

#[tokio::test(start_paused = true)]
async fn a_removed_peer_is_disconnected_and_refused() {
    let (network, [one, two]) = network_and_pair().await;
    let dials = |to: &str| {
        network.dials().iter().filter(|(_, dialed)| *dialed == url(to).to_string()).count()
    };
    let before = dials("two");
    one.transport.remove_peer(MemberId(2));
    assert!(one.transport.peer(MemberId(2)).is_none());
    settle().await;
    // Member 2 loses its streams in both directions.
    let ended = two.recorder.events("ended");
    assert_eq!(ended.iter().filter(|text| text.contains("from 1 ended: Closed")).count(), 2);
    assert_eq!(ended.iter().filter(|text| text.contains("to 1 ended")).count(), 2, "{ended:?}");
    sleep(Duration::from_secs(5)).await;
    assert_eq!(dials("two"), before, "the removed peer was dialed");
    // Member 2 learns from the response that it was removed.
    assert_eq!(two.recorder.events("failed").len(), 2);
    assert_eq!(two.recorder.events("failed: Removed").len(), 2);
    one.transport.remove_peer(MemberId(2));
    assert_eq!(one.transport.send(&heartbeat(1)), Err(SendError::UnknownPeer));
    // A removed peer can be added again.
    one.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    sleep(Duration::from_secs(2)).await;
    assert!(one.peer(2).streams.iter().all(|stream| stream.is_outgoing_open));
}

#[tokio::test(start_paused = true)]
async fn reports_messages_queued_for_a_removed_peer_as_lost() {
    let member = Member::with_peer();
    let _client = member.open("msgapp").await;
    member.send_appends(0..40);
    settle().await;
    member.transport.send(&append(40, &[4000])).unwrap();
    member.transport.remove_peer(MemberId(2));
    settle().await;
    assert_eq!(member.recorder.losses(), [(MessageClass::Append, 41)]);
    assert_eq!(member.recorder.events("ended"), ["msgapp to 2 ended: Stopped"]);
    // A removed peer can be added again.
    member.add_undialed_peer(2);
    let mut client = member.open("msgapp").await;
    member.transport.send(&append(1, &[10])).unwrap();
    let (bytes, _) = client.read_for(ms(5)).await;
    assert!(bytes.len() > 20);
}

#[tokio::test(start_paused = true)]
async fn closes_the_oldest_idle_connection_at_the_limit() {
    let member = Member::with_peer_and(|config| config.connections_max = 3);
    let mut stream = member.open("message").await;
    let mut held: Vec<_> = (0..4).map(|_| member.connect()).collect();
    let start = Instant::now();
    assert!(held.remove(0).closed().await - start <= ms(1));
    assert_eq!(member.recorder.events("refused"), ["refused None: too many connections"]);
    // The other connections stay open. Open streams do not count towards the limit.
    for client in &mut held {
        assert_eq!(client.exchange(UNKNOWN_REQUEST).await.0, "HTTP/1.1 404 Not Found");
    }
    assert_eq!(stream.read_for(ms(5)).await, (vec![], false));
    // A closed connection makes room for another one.
    drop(held.pop());
    settle().await;
    let _new = member.connect();
    settle().await;
    assert_eq!(member.recorder.events("refused None").len(), 1);
}

/// Unknown clients from three addresses hold all connections, and reconnect at once.
#[tokio::test(start_paused = true)]
async fn unknown_clients_cannot_lock_out_a_peer() {
    let member = Member::start(1, &Network::default());
    member.transport.add_peer(MemberId(2), &[url("10.0.0.2")]).unwrap();
    let mut clients = VecDeque::new();
    let connect_clients = |clients: &mut VecDeque<Client>, count| {
        for number in 0..count {
            let from = format!("10.9.{}.{}", number % 3, number % 200);
            clients.push_back(member.connect_from(Some(&from)));
        }
    };
    connect_clients(&mut clients, 300);
    for round in 0..10 {
        settle().await;
        for client in &mut clients {
            let _ = client.0.write_all(UNKNOWN_REQUEST.as_bytes()).await;
        }
        // The peer connects first and sends its request late.
        let from = ["10.0.0.2", "[::ffff:10.0.0.2]"][round % 2];
        let mut peer = member.connect_from(Some(from));
        connect_clients(&mut clients, 300);
        sleep(ms(100)).await;
        peer.send(stream_request("message", 2, 1)).await;
        assert!(peer.head().await.starts_with("HTTP/1.1 200 OK\r\n"), "round {round}");
        clients.drain(..300);
    }
    // A peer at an unknown address gets its stream too, if it sends the request at once.
    let mut peer = member.ask_from("10.0.0.77", stream_request("message", 2, 1)).await;
    connect_clients(&mut clients, 300);
    assert!(peer.head().await.starts_with("HTTP/1.1 200 OK\r\n"));
}

/// Until then, a request from another address could be that of a stranger.
#[tokio::test(start_paused = true)]
async fn a_member_that_has_moved_waits_until_its_old_connection_times_out() {
    let (network, old) = (Network::default(), "http://10.0.0.2:2380".parse().unwrap());
    // The old address accepts bytes, and sends nothing.
    network.set(&old, responds(STREAM_HEAD));
    let member = Member::start(1, &network);
    member.transport.add_peer(MemberId(2), &[old]).unwrap();
    let ask = async |from| {
        let mut client = member.ask_from(from, stream_request("message", 2, 1)).await;
        let head = client.head().await;
        (client, head[..12].to_owned())
    };
    let (_old, status) = ask("10.0.0.2").await;
    assert_eq!(status, "HTTP/1.1 200");
    let start = Instant::now();
    let mut statuses = Vec::new();
    while statuses.last().is_none_or(|status| status != "HTTP/1.1 200") {
        assert!(start.elapsed() <= ms(10_000), "{statuses:?}");
        statuses.push(ask("10.0.0.77").await.1);
        sleep(ms(100)).await;
    }
    assert_eq!(statuses[0], "HTTP/1.1 409");
}

#[tokio::test(start_paused = true)]
async fn limits_the_connections_from_one_address() {
    let member = Member::start(1, &Network::default());
    let mut other = member.connect_from(Some("10.0.0.3"));
    let mut clients: Vec<_> = (0..300).map(|_| member.connect_from(Some("10.0.0.4"))).collect();
    settle().await;
    assert_eq!(member.recorder.events("refused None").len(), 300 - 32);
    for client in clients[300 - 32..].iter_mut().chain([&mut other]) {
        assert_eq!(client.exchange(UNKNOWN_REQUEST).await.0, "HTTP/1.1 404 Not Found");
    }
}

#[tokio::test(start_paused = true)]
async fn closes_a_connection_without_a_request_after_5_seconds() {
    let member = Member::start(1, &Network::default());
    let start = Instant::now();
    let mut client = member.connect();
    let after = (client.closed().await - start).as_millis();
    assert!((5000..=5002).contains(&after), "after {after} ms");
}

#[tokio::test(start_paused = true)]
async fn a_slow_request_has_5_seconds() {
    let member = Member::with_peer();
    let request = stream_request("message", 2, 1);
    for (every, is_answered) in [(10, true), (100, false)] {
        let start = Instant::now();
        let mut client = member.connect();
        let mut is_cut = false;
        for byte in request.as_bytes() {
            if client.0.write_all(&[*byte]).await.is_err() {
                is_cut = true;
                break;
            }
            sleep(ms(every)).await;
        }
        assert_eq!(!is_cut, is_answered, "a byte each {every} ms");
        if is_cut {
            let after = start.elapsed().as_millis();
            assert!((5000..=5202).contains(&after), "after {after} ms");
        } else {
            assert!(client.head().await.starts_with("HTTP/1.1 200 OK\r\n"));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn keeps_connections_alive_for_peers_only() {
    let member = Member::start(1, &Network::default());
    member.transport.add_peer(MemberId(2), &[url("10.0.0.2")]).unwrap();
    for (from, wait, requests) in
        [(None, 1000, 5), (Some("10.0.0.3"), 1000, 5), (Some("10.0.0.2"), 14_900, 9)]
    {
        let start = Instant::now();
        let mut client = member.connect_from(from);
        for _ in 0..requests {
            let (line, _) = client.exchange(UNKNOWN_REQUEST).await;
            assert_eq!(line, "HTTP/1.1 404 Not Found", "{from:?}");
            sleep(ms(wait)).await;
        }
        let open_for = (client.closed().await - start).as_millis();
        let expected = if wait == 1000 { 5000 } else { 14_900 * 8 + 15_000 };
        assert!((expected..=expected + 2).contains(&open_for), "{from:?}: {open_for} ms");
    }
}

/// Streams share the thread with connections that send many requests at once.
#[tokio::test(start_paused = true)]
async fn yields_to_other_tasks_between_pipelined_requests() {
    let member = Member::start(1, &Network::default());
    let _client = member.ask(UNKNOWN_REQUEST.repeat(100)).await;
    let mut answered = 0;
    while answered < 100 {
        tokio::task::yield_now().await;
        let now = member.recorder.events("refused Some(404)").len();
        assert!(now <= answered + 1, "{} requests in one turn", now - answered);
        answered = now;
    }
}

#[tokio::test(start_paused = true)]
async fn opens_a_stream_after_refused_requests() {
    let member = Member::with_peer();
    let mut client = member.connect();
    let asks = |kind, from, to| stream_request(kind, from, to);
    let (good, mismatch) = (asks("msgapp", 2, 1), "412 Precondition Failed");
    for (request, status, body) in [
        (asks("msgapp", 3, 1), "404 Not Found", "error sender not found\n"),
        (asks("snapshot", 2, 1), "404 Not Found", "invalid path\n"),
        (asks("msgapp", 2, 5), mismatch, "to field mismatch\n"),
        (good.replace("Id: 7", "Id: 8"), mismatch, "cluster ID mismatch\n"),
        (good.replace("3.6.0", "2.3.0"), mismatch, "incompatible version\n"),
        (good.replace("3.6.0", "x"), "400 Bad Request", "invalid version\n"),
    ] {
        assert_eq!(client.exchange(request).await, (format!("HTTP/1.1 {status}"), body.to_owned()));
    }
    // A removed member need not have been a peer.
    member.transport.remove_peer(MemberId(4));
    assert_eq!(client.exchange(asks("msgapp", 4, 1)).await.1, "removed member\n");
    client.send(asks("msgapp", 2, 1)).await;
    assert!(client.head().await.starts_with("HTTP/1.1 200 OK\r\n"));
    settle().await;
    member.transport.send(&append(1, &[5])).unwrap();
    let (bytes, is_closed) = client.read_for(ms(5)).await;
    assert!(bytes.len() > 5 && !is_closed);
    assert_eq!(member.recorder.events("refused").len(), 7);
}

#[tokio::test(start_paused = true)]
async fn answers_an_invalid_request_and_closes_the_connection() {
    let member = Member::with_peer();
    let stream = stream_request("msgapp", 2, 1);
    for request in [
        "\x16\x03\x01\x02\0\x01\0\x01\r\n\r\n".to_owned(),
        "GET / HTTP/1.1\r\nHost : a\r\n\r\n".to_owned(),
        format!("{stream}x"),
        format!("GET / HTTP/1.1\r\nA: {}\r\n\r\n", "b".repeat(20_000)),
    ] {
        let mut client = member.ask(&request).await;
        assert_eq!(client.response().await.0, "HTTP/1.1 400 Bad Request");
        let start = Instant::now();
        assert!(client.closed().await - start <= ms(502));
    }
    assert_eq!(member.recorder.events("opened"), [""; 0]);
}

/// Its streams must not look like those of somebody at another address.
#[tokio::test(start_paused = true)]
async fn a_peer_may_connect_before_it_is_added() {
    let member = Member::start(1, &Network::default());
    let clients = [MESSAGE, MSGAPP].map(|kind| (kind, member.connect_from(Some("10.0.0.2"))));
    sleep(ms(100)).await;
    member.transport.add_peer(MemberId(2), &[url("10.0.0.2")]).unwrap();
    let mut open = Vec::new();
    for (kind, mut client) in clients {
        client.send(stream_request(kind, 2, 1)).await;
        assert!(client.head().await.starts_with("HTTP/1.1 200 OK\r\n"), "{kind}");
        open.push(client);
    }
}
