//! Starting, stopping and dropping a transport.

use super::strangers::Busy;
use super::support::*;
use std::assert_matches;
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};

#[tokio::test(start_paused = true)]
async fn stop_ends_all_tasks() {
    for reaches in [
        Endpoint::Refuses,
        Endpoint::NeverConnects,
        Endpoint::Silent,
        responds(STREAM_HEAD),
        Endpoint::Responds(STREAM_HEAD.as_bytes()[..9].to_vec(), None),
    ] {
        let (network, member) = dialing(reaches);
        sleep(ms(1500)).await;
        let mut waiting = member.connect();
        let blocked = member.open("msgapp").await;
        member.send_appends(0..40);
        settle().await;
        let start = Instant::now();
        member.transport.stop().await;
        assert!(start.elapsed() <= Duration::from_secs(1), "{:?}", start.elapsed());
        assert_eq!(member.recorder.losses(), [(MessageClass::Append, 40)]);
        assert!(waiting.closed().await - start <= Duration::from_secs(1));
        drop(blocked);
        let dials = network.dials().len();
        sleep(Duration::from_secs(20)).await;
        assert_eq!(network.dials().len(), dials, "it still dials");
        // Stopping again does nothing.
        member.transport.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn two_members_stop_one_after_the_other() {
    let [one, two] = pair(&Network::default()).await;
    sleep(Duration::from_secs(2)).await;
    one.transport.stop().await;
    settle().await;
    let ended = two.recorder.events("from 1 ended: Closed");
    assert_eq!(ended.len(), 2, "{:?}", two.recorder.events("ended"));
    assert!(!two.peer(1).is_active());
    two.transport.stop().await;
    assert!(!one.peer(2).is_active(), "{:?}", one.peer(2));
    assert!(!two.peer(1).is_active());
}

#[tokio::test(start_paused = true)]
async fn a_refused_message_causes_no_event() {
    let member = Member::start(1, &Network::default());
    member.add_undialed_peer(2);
    assert_eq!(member.transport.send(&append(1, &[1])), Err(SendError::NoStream));
    member.transport.stop().await;
    assert_eq!(member.recorder.losses(), []);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_transport_refuses_all_calls() {
    let [one, _two] = pair(&Network::default()).await;
    one.transport.stop().await;
    assert_matches!(one.transport.add_peer(MemberId(3), &[]), Err(TransportError::Stopped));
    let (socket, _far) = tokio::io::duplex(10);
    assert_matches!(one.transport.accept(Box::new(socket), None), Err(TransportError::Stopped));
    assert_eq!(one.transport.send(&heartbeat(1)), Err(SendError::Stopped));
    assert_eq!(one.transport.send(&append(1, &[1])), Err(SendError::Stopped));
    let started = one.transport.start(one.recorder.clone(), &Handle::current());
    assert_matches!(started, Err(TransportError::Stopped));
}

#[tokio::test(start_paused = true)]
async fn dropping_the_last_clone_closes_all_connections() {
    let (network, member) = dialing(responds(STREAM_HEAD));
    let mut stream = member.open("message").await;
    let mut waiting = member.connect();
    let clone = member.transport.clone();
    drop(member.transport);
    settle().await;
    clone.send(&heartbeat(1)).unwrap();
    let (bytes, is_closed) = stream.read_for(ms(5)).await;
    assert!(!bytes.is_empty() && !is_closed);
    drop(clone);
    let start = Instant::now();
    assert!(stream.closed().await - start <= ms(1));
    assert!(waiting.closed().await - start <= ms(1));
    let dials = network.dials().len();
    sleep(Duration::from_secs(20)).await;
    assert_eq!(network.dials().len(), dials);
}

/// The embedder needs the transport to build its raft, and the raft to start the transport.
#[tokio::test(start_paused = true)]
async fn peers_can_be_added_before_the_transport_starts() {
    let network = Network::default();
    let two = Member::start(2, &network);
    two.add_undialed_peer(1);
    network.set(&url("two"), Endpoint::Member(two.transport.clone()));
    let config = config_with(1, |config| config.dial = Some(Arc::new(network.clone())));
    let transport = Transport::<Message>::new(config).unwrap();
    transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    assert_eq!(transport.send(&append(1, &[1])), Err(SendError::NoStream));
    let (socket, _far) = tokio::io::duplex(10);
    let accepted = transport.accept(Box::new(socket), None);
    assert_matches!(accepted, Err(TransportError::NotStarted));
    let served = transport.serve(TcpListener::bind("127.0.0.1:0").unwrap());
    assert_matches!(served, Err(TransportError::NotStarted));
    assert_eq!(network.dials().len(), 0);

    let received = Arc::new(Mutex::new(Vec::new()));
    let inbox = received.clone();
    let handler = Arc::new(move |from, message| inbox.lock().unwrap().push((from, message)));
    transport.start(handler.clone(), &Handle::current()).unwrap();
    settle().await;
    let vote = control(MessageType::VOTE, 2, 1, 5);
    two.transport.send(&vote).unwrap();
    settle().await;
    assert_eq!(*received.lock().unwrap(), [(MemberId(2), vote)]);
    let again = transport.start(handler, &Handle::current());
    assert_matches!(again, Err(TransportError::Started));

    // A transport that never started can be stopped.
    let unused = Transport::<Message>::new(default_config(1)).unwrap();
    unused.stop().await;
}

#[tokio::test(start_paused = true)]
async fn stop_releases_the_handler() {
    let transport = Transport::<Message>::new(default_config(1)).unwrap();
    let (held, is_held) = (Arc::new(()), transport.clone());
    let weak = Arc::downgrade(&held);
    let handler = Arc::new(move |_, _| drop((held.clone(), is_held.clone())));
    transport.start(handler, &Handle::current()).unwrap();
    transport.add_peer(MemberId(2), &[]).unwrap();
    settle().await;
    assert!(weak.upgrade().is_some());
    transport.stop().await;
    assert!(weak.upgrade().is_none());
}

/// Embedders count open streams by these events.
#[tokio::test(start_paused = true)]
async fn every_opened_event_is_followed_by_an_ended_event() {
    for is_removed in [true, false] {
        let [one, _two] = pair(&Network::default()).await;
        if is_removed {
            one.transport.remove_peer(MemberId(2));
        } else {
            one.transport.stop().await;
        }
        settle().await;
        let [opened, ended] = ["opened", "ended"].map(|what| one.recorder.events(what).len());
        assert_eq!((opened, ended), (4, 4), "{:?}", one.recorder.events(""));
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_requested_during_a_stop_reports_both_events_or_none() {
    let member = Member::with_peer();
    let _stream = member.open("msgapp").await;
    // The socket accepts only a part of the response head.
    let (mut client, far) = tokio::io::duplex(10);
    member.transport.accept(Box::new(far), None).unwrap();
    client.write_all(stream_request("message", 2, 1).as_bytes()).await.unwrap();
    settle().await;
    let ((), head) = tokio::join!(member.transport.stop(), read_head(&mut client));
    settle().await;
    let [opened, ended] = ["message to 2 opened", "message to 2 ended"];
    let [opened, ended] = [opened, ended].map(|what| member.recorder.events(what).len());
    assert_eq!(opened, ended, "{:?}, {head}", member.recorder.events(""));
}

#[tokio::test]
async fn a_stop_timeout_of_zero_still_reports_lost_messages() {
    let (member, url) = Member::listening(config_with(1, |it| it.timeouts.stop = Duration::ZERO));
    member.add_undialed_peer(2);
    let mut client = tokio::net::TcpStream::connect(address_of(&url)).await.unwrap();
    client.write_all(stream_request("msgapp", 2, 1).as_bytes()).await.unwrap();
    assert!(read_head(&mut client).await.starts_with("HTTP/1.1 200 OK\r\n"));
    wait_until("the stream", || member.peer(2).streams[0].is_outgoing_open).await;
    // More than the system's socket buffers hold.
    let data = Some(Bytes::from(vec![1; 8 << 20]));
    let mut sent = append(1, &[0]);
    sent.entries[0].data = data;
    for index in 1..=5 {
        sent.index = index;
        sent.entries[0].index = index + 1;
        member.transport.send(&sent).unwrap();
    }
    sleep(ms(20)).await;
    member.transport.send(&append(6, &[5])).unwrap();
    let written = member.peer(2).streams[0].written_messages;
    member.transport.stop().await;
    let dropped = 6 - written as usize;
    assert_eq!(member.recorder.losses(), [(MessageClass::Append, dropped)]);
}

/// Connections open, stall and close at random.
#[tokio::test(start_paused = true)]
async fn every_message_is_written_or_reported_as_lost() {
    for seed in 1..=20u64 {
        // A xorshift64 generator.
        let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut random = |below: u64| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state % below
        };
        let member = Member::with_peer_and(|config| {
            config.queue.messages_max = 50;
            config.codec.limits.entry_bytes_max = 9000;
            config.codec.limits.message_bytes_max = 9000;
        });
        let mut clients: Vec<Client> = Vec::new();
        let mut sent = 0;
        for _ in 0..300 {
            match random(10) {
                0 => {
                    let kind = ["msgapp", "message"][random(2) as usize];
                    clients.push(member.ask(stream_request(kind, 2, 1)).await);
                }
                1 if !clients.is_empty() => {
                    clients.swap_remove(random(clients.len() as u64) as usize);
                }
                2 | 3 if !clients.is_empty() => {
                    let client = random(clients.len() as u64) as usize;
                    clients[client].read_for(ms(1)).await;
                }
                4 => sleep(ms(random(100))).await,
                5 if random(8) == 0 => sleep(ms(random(7000))).await,
                _ => {
                    for _ in 0..random(20) {
                        let types = [MessageType::HEARTBEAT, MessageType::SNAP, MessageType::PROP];
                        let message = match random(8) {
                            kind @ 0..3 => control(types[kind as usize], 1, 2, 1),
                            _ => append(random(5), &[random(10_000) as usize]),
                        };
                        sent += u64::from(member.transport.send(&message).is_ok());
                    }
                }
            }
        }
        clients.clear();
        settle().await;
        let stats = member.peer(2);
        let written: u64 = stats.streams.iter().map(|stream| stream.written_messages).sum();
        let reported: u64 = member.recorder.losses().iter().map(|(_, count)| *count as u64).sum();
        assert_eq!(reported, stats.lost_messages(), "seed {seed}");
        assert_eq!(written + reported, sent, "seed {seed}: {stats:?}");
        for stream in stats.streams {
            assert_eq!(stream.queue, QueueLevel::default(), "seed {seed}");
        }
    }
}

/// One thread removes a peer while another adds it. The last call wins.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_add_and_remove_leave_a_dialed_peer() {
    let network = Network::default();
    for round in 0..200 {
        let member = Member::start(1, &network);
        member.add_undialed_peer(2);
        let [removing, adding] = [(); 2].map(|()| member.transport.clone());
        let is_removed = Arc::new(AtomicBool::new(false));
        let until = is_removed.clone();
        let added = tokio::task::spawn_blocking(move || {
            while !until.load(Ordering::Relaxed) {
                adding.add_peer(MemberId(2), &[url("two")])?;
            }
            adding.add_peer(MemberId(2), &[url("two")])
        });
        let removed = tokio::task::spawn_blocking(move || {
            removing.remove_peer(MemberId(2));
            is_removed.store(true, Ordering::Relaxed);
        });
        removed.await.unwrap();
        added.await.unwrap().unwrap();
        let failing = wait_until("dials", || member.recorder.events("failed: Dial").len() >= 2);
        assert!(timeout(Duration::from_secs(5), failing).await.is_ok(), "round {round}");
    }
}

#[tokio::test(start_paused = true)]
async fn stop_takes_a_second_at_most_whatever_the_sockets_do() {
    let network = Network::default();
    network.set(&url("silent"), Endpoint::Silent);
    network.set(&url("lost"), Endpoint::NeverConnects);
    let one = Member::with(1, &network, |config| config.http_handler = Some(Arc::new(Busy)));
    for (peer, name) in [(2, "silent"), (3, "lost")] {
        one.transport.add_peer(MemberId(peer), &[url(name)]).unwrap();
    }
    settle().await;
    // These messages wait for responses, and for connections.
    for to in [2, 3] {
        one.send_all(&[MessageType::HEARTBEAT, MessageType::APP].map(|it| control(it, 1, to, 1)));
    }
    // This stream accepts nothing.
    let _stream = one.open(MSGAPP).await;
    one.send_all(&appends(&[100_000, 100_000]));
    // One request has no answer, one no end, and one no body.
    let mut clients = [(); 3].map(|()| one.connect());
    clients[0].send(UNKNOWN_REQUEST).await;
    clients[1].send("GET /raft").await;
    clients[2].send(post_head("Content-Length: 100")).await;
    settle().await;
    one.stop_within(ms(1001)).await;
    let lost: usize = one.recorder.losses().iter().map(|(_, messages)| messages).sum();
    assert_eq!(lost, 6);
}

#[test]
fn the_end_of_the_runtime_frees_the_port_and_a_handler_that_holds_the_transport() {
    for (has_run, drops_runtime_first) in
        [(false, false), (false, true), (true, false), (true, true)]
    {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let transport = Transport::<Message>::new(default_config(1)).unwrap();
        let same = transport.clone();
        let handler = Arc::new(move |_, message: Message| _ = same.send(&message));
        let left = Arc::downgrade(&handler);
        transport.start(handler, runtime.handle()).unwrap();
        let port = raftwire_testkit::port::ReservedPort::new();
        transport.serve(TcpListener::bind(port.address()).unwrap()).unwrap();
        if has_run {
            runtime.block_on(settle());
        }
        match drops_runtime_first {
            true => drop((runtime, transport)),
            false => drop((transport, runtime)),
        }
        TcpListener::bind(port.address()).unwrap();
        assert_eq!(left.strong_count(), 0);
    }
}
