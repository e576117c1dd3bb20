//! Two members over TCP, in real time.

use super::support::*;
use raftwire::codec::CodecConfig;
use raftwire::codec::framed::MsgAppV2;
use raftwire::transport::SnapshotBody;
use std::io::{Read, Write};
use std::net::TcpListener;
use tokio_util::codec::Encoder;

/// Starts two members with all streams open. Returns their addresses too.
pub(crate) async fn pair_over_tcp(
    set: impl Fn(&mut TransportConfig),
) -> (Vec<Member>, Vec<PeerUrl>) {
    let mut members = Vec::new();
    let mut urls = Vec::new();
    for id in [1, 2] {
        let mut config = default_config(id);
        set(&mut config);
        let scheme = if config.tls.is_some() { "https" } else { "http" };
        let member = Member::of(config);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        urls.push(format!("{scheme}://{}", listener.local_addr().unwrap()).parse().unwrap());
        member.transport.serve(listener).unwrap();
        members.push(member);
    }
    members[0].transport.add_peer(MemberId(2), &urls[1..]).unwrap();
    members[1].transport.add_peer(MemberId(1), &urls[..1]).unwrap();
    let opening = async {
        while !members.iter().all(|member| all_open(&member.transport.stats()[0])) {
            sleep(ms(1)).await;
        }
    };
    timeout(Duration::from_secs(30), opening).await.unwrap();
    (members, urls)
}

#[tokio::test]
async fn heartbeats_flow_while_snapshots_are_sent() {
    const SNAPSHOTS: usize = 3;
    let (members, _) = pair_over_tcp(|_| {}).await;
    let [one, two] = &members[..] else { panic!("a pair") };
    let sent = snapshot(9, 20 << 20);
    let types = [MessageType::HEARTBEAT_RESP, MessageType::HEARTBEAT];
    let mut received = [0, 0];
    let (mut rounds, mut snapshots, mut answers_meanwhile) = (0, 0, 0);
    let exchanging = async {
        let mut sent_snapshots = 0;
        while snapshots < SNAPSHOTS || received != [rounds; 2] {
            if snapshots == sent_snapshots && sent_snapshots < SNAPSHOTS {
                let body = SnapshotBody::new(std::io::empty(), 0);
                one.transport.send_snapshot(&sent, body).unwrap();
                sent_snapshots += 1;
            }
            if snapshots < SNAPSHOTS {
                rounds += 1;
                one.transport.send(&control(types[1], 1, 2, rounds)).unwrap();
                two.transport.send(&control(types[0], 2, 1, rounds)).unwrap();
            }
            sleep(ms(1)).await;
            for (number, member) in members.iter().enumerate() {
                for message in member.recorder.messages() {
                    if message.message_type == MessageType::SNAP {
                        assert!(message == sent);
                        snapshots += 1;
                        continue;
                    }
                    received[number] += 1;
                    let from = 2 - number as u64;
                    let expected = control(types[number], from, 3 - from, received[number]);
                    assert_eq!(message, expected, "lost or out of order");
                    answers_meanwhile += usize::from(number == 0 && snapshots < sent_snapshots);
                }
            }
        }
    };
    timeout(Duration::from_secs(60), exchanging).await.unwrap();
    assert!(answers_meanwhile > 0);
    for member in &members {
        assert_eq!(member.recorder.events("ended"), [""; 0]);
        assert_eq!(member.recorder.losses(), []);
    }
}

/// In a third of the rounds the messages are larger than the socket's buffer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_sent_right_before_a_stop_arrive() {
    for round in 0..30 {
        let (members, _) = pair_over_tcp(|config| config.timeouts.stop = ms(30_000)).await;
        let [one, two] = &members[..] else { panic!("a pair") };
        let bytes = [0, 1000, 1 << 20][round % 3];
        let sent: Vec<_> = (0..10).map(|index| append(index, &[bytes])).collect();
        let votes: Vec<_> = (0..10).map(|index| control(MessageType::VOTE, 1, 2, index)).collect();
        for (append, vote) in sent.iter().zip(&votes) {
            one.transport.send(append).unwrap();
            one.transport.send(vote).unwrap();
        }
        one.transport.stop().await;
        assert_eq!(one.recorder.losses(), [], "round {round}");
        let mut received = Vec::new();
        let receiving = async {
            while received.len() < 20 {
                received.extend(two.recorder.messages());
                sleep(ms(1)).await;
            }
        };
        let is_whole = timeout(Duration::from_secs(30), receiving).await.is_ok();
        assert!(is_whole, "{} of 20 in round {round}", received.len());
        let of = |wanted| received.iter().filter(move |message| message.message_type == wanted);
        assert!(of(MessageType::APP).eq(&sent) && of(MessageType::VOTE).eq(&votes));
        // The end of a stream arrives after its last message.
        let closing = async {
            while two.recorder.events("from 1 ended").len() < 2 {
                sleep(ms(1)).await;
            }
        };
        timeout(Duration::from_secs(30), closing).await.unwrap();
        two.transport.stop().await;
        assert_eq!(
            two.recorder.events("from 1 ended: Closed").len(),
            2,
            "{:?}",
            two.recorder.events("")
        );
    }
}

/// The reader expects entries of 8 KiB, and sleeps until they arrive. Nothing follows that would wake it.
#[tokio::test]
async fn short_entries_after_long_ones_are_delivered() {
    let member = Member::of(default_config(2));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
    member.transport.add_peer(MemberId(1), &[url]).unwrap();
    let mut sockets = [listener.accept().await.unwrap().0, listener.accept().await.unwrap().0];
    let heads = [read_head(&mut sockets[0]).await, read_head(&mut sockets[1]).await];
    let msgapp = &mut sockets[usize::from(heads[1].contains("/msgapp/"))];

    // The second message becomes an AppEntries frame, whose length is not known.
    let sent = [append(10, &[1]), append(11, &[8 << 10, 8 << 10, 100, 100, 100])];
    let mut frames = BytesMut::new();
    let mut encoder = MsgAppV2::<Message>::new(CodecConfig::new(MemberId(1), MemberId(2)));
    for message in &sent {
        encoder.encode(message, &mut frames).unwrap();
    }
    let mut answer = format!("{STREAM_HEAD}{:x}\r\n", frames.len()).into_bytes();
    answer.extend_from_slice(&frames);
    let rest = answer.split_off(answer.len() - 400);
    msgapp.write_all(&answer).await.unwrap();
    let receiving = async {
        let body_bytes = (answer.len() - STREAM_HEAD.len()) as u64;
        while member.peer(1).streams.iter().all(|stream| stream.read_bytes < body_bytes) {
            sleep(ms(1)).await;
        }
        msgapp.write_all(&rest).await.unwrap();
        let mut received = Vec::new();
        while received.len() < sent.len() {
            sleep(ms(1)).await;
            received.extend(member.recorder.messages());
        }
        assert!(received == sent);
    };
    timeout(Duration::from_secs(4), receiving).await.unwrap();
}

/// The sockets take a part of each batch, and the writer joins its slices.
#[tokio::test]
async fn a_backlog_of_short_payloads_arrives_unchanged() {
    let (members, _) = pair_over_tcp(|config| config.socket.send_bytes = Some(100_000)).await;
    let sent: Vec<_> = (0..100).map(|at| append(10 + 64 * at, &[1024; 64])).collect();
    members[0].send_all(&sent);
    let receiving = async {
        let mut received = Vec::new();
        while received.len() < sent.len() {
            sleep(ms(1)).await;
            received.extend(members[1].recorder.messages());
        }
        assert!(received == sent);
    };
    timeout(Duration::from_secs(20), receiving).await.unwrap();
}

/// Sends useless requests, and reconnects whenever the member closes the connection.
#[cfg(target_os = "linux")]
async fn send_useless_requests(from: std::net::Ipv4Addr, to: std::net::SocketAddr) {
    loop {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind((from, 0).into()).unwrap();
        let Ok(mut socket) = socket.connect(to).await else { continue };
        let mut answer = [0; 1000];
        while socket.write_all(UNKNOWN_REQUEST.as_bytes()).await.is_ok()
            && matches!(socket.read(&mut answer).await, Ok(1..))
        {
            sleep(ms(100)).await;
        }
    }
}

/// The unknown clients have an address of their own, or share that of the peer.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_peer_connects_at_once_despite_300_unknown_clients() {
    for last in [2, 1] {
        let one = Member::of(default_config(1));
        // Make the listen backlog large enough for all clients. Otherwise the kernel could drop the peer's connection.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let listener = socket.listen(1024).unwrap().into_std().unwrap();
        let address = listener.local_addr().unwrap();
        one.transport.serve(listener).unwrap();
        one.transport.add_peer(MemberId(2), &["http://127.0.0.1:1".parse().unwrap()]).unwrap();
        let mut clients = tokio::task::JoinSet::new();
        for _ in 0..300 {
            clients.spawn(send_useless_requests(std::net::Ipv4Addr::new(127, 0, 0, last), address));
        }
        // The address of a peer may have more connections than these.
        let refusal = if last == 1 { "refused Some(404)" } else { "too many connections" };
        let crowding = async {
            while one.recorder.events(refusal).len() < 300 {
                sleep(ms(1)).await;
            }
        };
        timeout(Duration::from_secs(30), crowding).await.unwrap();

        let two = Member::of(default_config(2));
        two.transport
            .add_peer(MemberId(1), &[format!("http://{address}").parse().unwrap()])
            .unwrap();
        let opening = async {
            while !two.peer(1).streams.iter().all(|stream| stream.is_incoming_open) {
                sleep(ms(1)).await;
            }
        };
        timeout(Duration::from_secs(30), opening).await.unwrap();
        assert_eq!(two.recorder.events("failed"), [""; 0], "from 127.0.0.{last}");
        clients.shutdown().await;
        two.transport.stop().await;
        one.transport.stop().await;
    }
}

#[test]
fn one_yield_is_enough_to_write_before_blocking_the_thread() {
    const PEERS: [u64; 4] = [2, 3, 4, 5];
    let driver = Driver::start().unwrap();
    let raft = Arc::new(Recorder::default());
    let config = default_config(1);
    let transport = Transport::new(config).unwrap();
    transport.start(raft.clone(), driver.handle()).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    transport.serve(listener).unwrap();
    let mut sockets = Vec::new();
    for peer in PEERS {
        transport.add_peer(MemberId(peer), &[]).unwrap();
        for kind in ["msgapp", "message"] {
            let mut socket = std::net::TcpStream::connect(address).unwrap();
            socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
            let request = stream_request(kind, peer, 1, "HTTP/1.1");
            socket.write_all(request.as_bytes()).unwrap();
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                let mut byte = [0];
                socket.read_exact(&mut byte).unwrap();
                head.extend(byte);
            }
            assert!(head.starts_with(b"HTTP/1.1 200 OK\r\n"));
            sockets.push(socket);
        }
    }
    let leader = driver.handle().spawn(async move {
        // The writers attach shortly after the response heads.
        let attached = |peer| {
            let streams = transport.peer(MemberId(peer)).unwrap().streams;
            streams.iter().all(|stream| stream.is_outgoing_open)
        };
        while !PEERS.into_iter().all(attached) {
            sleep(ms(1)).await;
        }
        for round in 0..100 {
            for to in PEERS {
                transport
                    .send(&Message {
                        to: MemberId(to),
                        ..append(10 + round, &[1000 * to as usize])
                    })
                    .unwrap();
                transport.send(&control(MessageType::HEARTBEAT, 1, to, round)).unwrap();
            }
            yield_once().await;
            // Blocking reads stand for an fsync. They block the driver's only thread.
            for socket in &mut sockets {
                let mut line = Vec::new();
                while !line.ends_with(b"\r\n") {
                    let mut byte = [0];
                    socket.read_exact(&mut byte).unwrap();
                    line.extend(byte);
                }
                let size = std::str::from_utf8(&line).unwrap().trim_end();
                let mut chunk = vec![0; usize::from_str_radix(size, 16).unwrap() + 2];
                socket.read_exact(&mut chunk).unwrap();
            }
        }
    });
    driver.handle().block_on(leader).unwrap();
    assert_eq!(raft.losses(), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn works_on_a_multi_threaded_runtime() {
    const MESSAGES: u64 = 2000;
    let (members, urls) = pair_over_tcp(|_| {}).await;
    // Two threads send at the same time.
    let mut senders = Vec::new();
    for (from, to) in [(1, 2), (2, 1)] {
        let transport = members[from as usize - 1].transport.clone();
        senders.push(tokio::spawn(async move {
            for index in 1..=MESSAGES {
                let append = Message {
                    from: MemberId(from),
                    to: MemberId(to),
                    ..append(index, &[index as usize % 9000])
                };
                transport.send(&append).unwrap();
                transport.send(&control(MessageType::HEARTBEAT, from, to, index)).unwrap();
                if index % 100 == 0 {
                    sleep(ms(1)).await;
                }
            }
        }));
    }
    for sender in senders {
        sender.await.unwrap();
    }
    let mut received = [Vec::new(), Vec::new()];
    let receiving = async {
        while received.iter().any(|received| received.len() < 2 * MESSAGES as usize) {
            for (member, received) in members.iter().zip(&mut received) {
                received.extend(member.recorder.messages());
            }
            sleep(ms(1)).await;
        }
    };
    timeout(Duration::from_secs(60), receiving).await.unwrap();
    for received in received {
        for message_type in [MessageType::APP, MessageType::HEARTBEAT] {
            let of = received.iter().filter(|message| message.message_type == message_type);
            assert!(of.map(|message| message.index).eq(1..=MESSAGES));
        }
    }
    for member in &members {
        let start = Instant::now();
        member.transport.stop().await;
        assert!(start.elapsed() < Duration::from_secs(10));
        assert_eq!(member.recorder.losses(), []);
    }
    for url in &urls {
        let authority = PeerUrl::authority(url).to_owned();
        let connected = tokio::net::TcpStream::connect(authority).await;
        assert!(connected.is_err(), "it still listens");
    }
    let kinds = members[0].transport.stats()[0].streams.map(|stream| stream.kind);
    assert_eq!(kinds, [StreamKind::MsgApp, StreamKind::Message]);
}

/// `send` writes lone appends itself, on another thread than the writer with its link heartbeats.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lone_appends_and_batches_of_any_size_keep_their_order_on_a_duplex_connection() {
    let (members, _) =
        pair_over_tcp(|it| (it.is_duplex, it.timeouts.heartbeat) = (true, ms(1))).await;
    let (mut random, mut count) = (fastrand::Rng::with_seed(1), 0);
    let written = || members[0].peer(2).stream(StreamKind::MsgApp).written_messages;
    for round in 0..400 {
        let lens = match random.u8(..40) {
            0 => vec![8 << 20],
            1 => vec![5000; 700],
            _ => vec![random.usize(1..9000)],
        };
        let sent = vec![append(round, &lens); if random.u8(..12) == 0 { 3 } else { 1 }];
        members[0].send_all(&sent);
        count += sent.len() as u64;
        let mut received = Vec::new();
        while received.len() < sent.len() || written() < count {
            sleep(ms(1)).await;
            received.extend(members[1].recorder.messages());
            assert_eq!(members[0].recorder.events("ended"), [""; 0]);
        }
        assert!(received == sent && written() == count, "round {round}");
    }
}
