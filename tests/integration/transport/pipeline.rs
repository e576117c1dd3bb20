//! Messages that are sent as requests of their own.

use super::rafthttp::posting;
use super::support::*;

/// Starts members 1 and 2. Member 2 has no address for member 1, so member 1 has no stream to write to.
async fn pair_without_streams_to_two(network: &Network) -> [Member; 2] {
    let members = [1, 2].map(|id| Member::start(id, network));
    network.set(&url("two"), Endpoint::Member(members[1].transport.clone()));
    members[0].transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    members[1].add_undialed_peer(1);
    sleep(ms(200)).await;
    assert!(members[0].peer(2).streams.iter().all(|stream| !stream.is_outgoing_open));
    members
}

#[tokio::test(start_paused = true)]
async fn carries_all_messages_in_order_while_no_stream_is_open() {
    let [one, two] = pair_without_streams_to_two(&Network::default()).await;
    let types = [
        MessageType::HEARTBEAT,
        MessageType::PROP,
        MessageType::APP_RESP,
        MessageType::READ_INDEX,
        MessageType::VOTE,
    ];
    let mut sent = Vec::new();
    for index in 0..200 {
        sent.extend(types.map(|message_type| control(message_type, 1, 2, index)));
        sent.push(append(100 + index, &[[0, 100, 70_000][index as usize % 3]]));
    }
    one.send_all(&sent);
    sleep(ms(100)).await;
    let received = two.recorder.messages();
    assert_eq!(received.len(), sent.len());
    for message_type in types.into_iter().chain([MessageType::APP]) {
        assert_eq!(of_type(&received, message_type), of_type(&sent, message_type));
    }
    assert_eq!(one.recorder.losses(), []);
}

#[tokio::test(start_paused = true)]
async fn reports_each_message_to_a_peer_that_is_down() {
    let (_network, one) = dialing(Endpoint::Refuses);
    settle().await;
    for index in 0..3 {
        one.send_and_settle(&[heartbeat(index), append(100, &[10])]).await;
        let mut losses = one.recorder.losses();
        losses.sort();
        assert_eq!(losses, [(MessageClass::Append, 1), (MessageClass::Heartbeat, 1)]);
    }
    assert_eq!(one.recorder.events("post to 2").len(), 2, "once for each lane");
}

/// A busy member would otherwise use the slower pipeline as long as any request is not answered.
#[tokio::test(start_paused = true)]
async fn returns_to_the_streams_in_order_while_messages_are_sent() {
    let network = Network::default();
    let [one, two] = pair_without_streams_to_two(&network).await;
    network.set(&url("one"), Endpoint::Member(one.transport.clone()));
    for index in 0..3000 {
        one.send_all(&[control(MessageType::APP_RESP, 1, 2, index), append(index, &[10])]);
        if index == 1000 {
            two.transport.update_peer(MemberId(1), &[url("one")]).unwrap();
        }
        yield_once().await;
    }
    sleep(ms(100)).await;
    let received = two.recorder.messages();
    for message_type in [MessageType::APP_RESP, MessageType::APP] {
        let indexes = of_type(&received, message_type).into_iter().map(|message| message.index);
        assert!(indexes.eq(0..3000), "{message_type:?}");
    }
    for stream in one.peer(2).streams {
        assert!(stream.written_messages > 1000, "{stream:?}");
    }
}

/// etcd closes a connection that was not used for 5 seconds.
#[tokio::test(start_paused = true)]
async fn does_not_use_a_connection_that_the_peer_is_about_to_close() {
    for wait in [4990, 4999, 5000, 5001] {
        let accepted = b"HTTP/1.1 204 No Content\r\n\r\n".to_vec();
        let (one, network) = posting(Endpoint::Responds(accepted, Some(ms(5000))), |_| {}).await;
        for _ in 0..3 {
            one.send_all(&[heartbeat(0)]);
            sleep(ms(wait)).await;
        }
        assert_eq!(one.recorder.losses(), [], "{wait}");
        assert_eq!(network.dials().len(), 3);
    }
}

/// The rest of the first request would otherwise precede the second one.
#[tokio::test(start_paused = true)]
async fn does_not_use_a_connection_again_whose_request_is_incomplete() {
    const ACCEPTED: &[u8] = b"HTTP/1.1 204 No Content\r\n\r\n";
    let ((first, mut early), (second, mut late)) =
        (tokio::io::duplex(1 << 10), tokio::io::duplex(64 << 10));
    let one = Member::on_sockets(default_config(1), vec![Box::new(second), Box::new(first)]);
    one.transport.add_remote(MemberId(2), &[url("two")]).unwrap();
    settle().await;
    early.write_all(ACCEPTED).await.unwrap();
    one.send_and_settle(&[append(1, &[10_000])]).await;
    assert_eq!(one.recorder.losses(), [(MessageClass::Append, 1)]);
    assert_eq!(one.recorder.events("post"), ["post to 2 failed: UnexpectedBytes"]);
    one.send_all(&[append(2, &[10])]);
    assert!(read_head(&mut late).await.starts_with("POST /raft HTTP/1.1\r\n"));
    late.write_all(ACCEPTED).await.unwrap();
    sleep(ms(6000)).await;
    assert_eq!(one.recorder.losses(), []);
}

/// The order of messages matters less than that a stream works.
#[tokio::test(start_paused = true)]
async fn a_silent_pipeline_delays_a_new_stream_by_a_second() {
    let (_network, one) = dialing(Endpoint::Silent);
    settle().await;
    one.send_and_settle(&[heartbeat(0)]).await;
    let mut stream = one.open(MESSAGE).await;
    one.send_all(&[heartbeat(1)]);
    assert_eq!(stream.read_for(ms(999)).await.0, b"");
    assert_ne!(stream.read_for(ms(2)).await.0, b"");
    one.send_all(&[heartbeat(2)]);
    assert_ne!(stream.read_for(ms(1)).await.0, b"");
}

/// The peer comes and goes at random.
#[tokio::test(start_paused = true)]
async fn every_message_arrives_once_or_is_reported_as_lost() {
    for seed in 1..=20 {
        let mut random = fastrand::Rng::with_seed(seed);
        let network = Network::default();
        let [one, two] = pair_without_streams_to_two(&network).await;
        let reachable = Endpoint::Member(two.transport.clone());
        let mut sent = 0;
        for _ in 0..200 {
            match random.u64(..10) {
                0 => network.set(&url("two"), reachable.clone()),
                1 => network.set(&url("two"), Endpoint::Refuses),
                2 => network.set(&url("two"), Endpoint::Silent),
                3 => network.set(&url("two"), Endpoint::NeverConnects),
                4 => sleep(ms(random.u64(..7000))).await,
                5 => settle().await,
                _ => {
                    for _ in 0..random.u64(..20) {
                        let types = [MessageType::HEARTBEAT, MessageType::APP, MessageType::PROP];
                        let message_type = types[random.usize(..3)];
                        let sending = control(message_type, 1, 2, sent);
                        sent += u64::from(one.transport.send(&sending).is_ok());
                    }
                }
            }
        }
        sleep(Duration::from_secs(20)).await;
        let mut received: Vec<_> =
            two.recorder.messages().iter().map(|message| message.index).collect();
        let arrived = received.len();
        received.sort_unstable();
        received.dedup();
        assert_eq!(received.len(), arrived, "seed {seed}: a message arrived twice");
        let lost: usize = one.recorder.losses().iter().map(|(_, messages)| messages).sum();
        assert_eq!((arrived + lost) as u64, sent, "seed {seed}");
        assert!(arrived > 0 && lost > 0, "seed {seed}");
    }
}
