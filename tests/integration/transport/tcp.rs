//! Two members over TCP, in real time.

use super::support::*;
use raftwire::codec::CodecConfig;
use raftwire::codec::framed::MsgAppV2;
use raftwire::transport::SnapshotBody;
use raftwire_testkit::tcp::start;
use std::io::{Read, Write};
use tokio_util::codec::Encoder;

/// Starts two members with all streams open. Returns their addresses too.
pub(crate) async fn pair_over_tcp(
    set: impl Fn(&mut TransportConfig),
) -> ([Member; 2], [PeerUrl; 2]) {
    let [(one, first), (two, second)] = [1, 2].map(|id| Member::listening(config_with(id, &set)));
    let urls = [first, second];
    one.transport.add_peer(MemberId(2), &urls[1..]).unwrap();
    two.transport.add_peer(MemberId(1), &urls[..1]).unwrap();
    wait_until("all streams", || all_open(&one.peer(2)) && all_open(&two.peer(1))).await;
    ([one, two], urls)
}

#[tokio::test]
async fn heartbeats_flow_while_snapshots_are_sent() {
    const SNAPSHOTS: usize = 3;
    let (members, _) = pair_over_tcp(|_| {}).await;
    let [one, two] = &members;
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
        let ([one, two], _) = pair_over_tcp(|config| config.timeouts.stop = ms(30_000)).await;
        let bytes = [0, 1000, 1 << 20][round % 3];
        let sent: Vec<_> = (0..10).map(|index| append(index, &[bytes])).collect();
        let votes: Vec<_> = (0..10).map(|index| control(MessageType::VOTE, 1, 2, index)).collect();
        for (append, vote) in sent.iter().zip(&votes) {
            one.transport.send(append).unwrap();
            one.transport.send(vote).unwrap();
        }
        one.transport.stop().await;
        assert_eq!(one.recorder.losses(), [], "round {round}");
        let received = two.receive(20).await;
        let of = |wanted| of_type(&received, wanted).into_iter();
        assert!(of(MessageType::APP).eq(&sent) && of(MessageType::VOTE).eq(&votes));
        // The end of a stream arrives after its last message.
        wait_until("the ends", || two.recorder.events("from 1 ended").len() >= 2).await;
        two.transport.stop().await;
        let closed = two.recorder.events("from 1 ended: Closed").len();
        assert_eq!(closed, 2, "{:?}", two.recorder.events(""));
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
        let is_read = || member.peer(1).streams.iter().any(|it| it.read_bytes >= body_bytes);
        wait_until("the first part", is_read).await;
        msgapp.write_all(&rest).await.unwrap();
        assert!(member.receive(sent.len()).await == sent);
    };
    timeout(Duration::from_secs(4), receiving).await.unwrap();
}

/// The sockets take a part of each batch, and the writer joins its slices.
#[tokio::test]
async fn a_backlog_of_short_payloads_arrives_unchanged() {
    let (members, _) = pair_over_tcp(|config| config.socket.send_bytes = Some(100_000)).await;
    let sent: Vec<_> = (0..100).map(|at| append(10 + 64 * at, &[1024; 64])).collect();
    members[0].send_all(&sent);
    assert!(members[1].receive(sent.len()).await == sent);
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
        wait_until(refusal, || one.recorder.events(refusal).len() >= 300).await;

        let two = Member::of(default_config(2));
        let url = format!("http://{address}").parse().unwrap();
        two.transport.add_peer(MemberId(1), &[url]).unwrap();
        wait_until("streams", || two.peer(1).streams.iter().all(|it| it.is_incoming_open)).await;
        assert_eq!(two.recorder.events("failed"), [""; 0], "from 127.0.0.{last}");
        clients.shutdown().await;
        two.transport.stop().await;
        one.transport.stop().await;
    }
}

/// Blocks until the text `end` has arrived, and reads no further.
fn read_until(socket: &mut std::net::TcpStream, end: &str) -> String {
    let (mut text, mut byte) = (String::new(), [0]);
    while !text.ends_with(end) {
        socket.read_exact(&mut byte).unwrap();
        text.push(byte[0].into());
    }
    text
}

#[test]
fn one_yield_is_enough_to_write_before_blocking_the_thread() {
    const PEERS: [u64; 4] = [2, 3, 4, 5];
    let driver = Driver::start().unwrap();
    let raft = Arc::new(Recorder::default());
    let (transport, url) = start(default_config(1), raft.clone(), driver.handle());
    let mut sockets = Vec::new();
    for peer in PEERS {
        transport.add_peer(MemberId(peer), &[]).unwrap();
        for kind in ["msgapp", "message"] {
            let mut socket = std::net::TcpStream::connect(address_of(&url)).unwrap();
            socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
            let request = stream_request(kind, peer, 1);
            socket.write_all(request.as_bytes()).unwrap();
            assert!(read_until(&mut socket, "\r\n\r\n").starts_with("HTTP/1.1 200 OK\r\n"));
            sockets.push(socket);
        }
    }
    let leader = driver.handle().spawn(async move {
        // The writers attach shortly after the response heads.
        let attached = |peer| {
            let streams = transport.peer(MemberId(peer)).unwrap().streams;
            streams.iter().all(|stream| stream.is_outgoing_open)
        };
        wait_until("the writers", || PEERS.into_iter().all(attached)).await;
        for round in 0..100 {
            for to in PEERS {
                let append = append(10 + round, &[1000 * to as usize]);
                transport.send(&Message { to: MemberId(to), ..append }).unwrap();
                transport.send(&control(MessageType::HEARTBEAT, 1, to, round)).unwrap();
            }
            yield_once().await;
            // Blocking reads stand for an fsync. They block the driver's only thread.
            for socket in &mut sockets {
                let size = read_until(socket, "\r\n");
                let mut chunk = vec![0; usize::from_str_radix(size.trim_end(), 16).unwrap() + 2];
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
                let append = append(index, &[index as usize % 9000]);
                let append = Message { from: MemberId(from), to: MemberId(to), ..append };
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
    for member in &members {
        let received = member.receive(2 * MESSAGES as usize).await;
        for message_type in [MessageType::APP, MessageType::HEARTBEAT] {
            let of = of_type(&received, message_type).into_iter();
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
        let connected = tokio::net::TcpStream::connect(address_of(url)).await;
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
