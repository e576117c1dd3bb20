//! What happens, by when, and how much memory it takes, if the network or a peer fails.

use super::support::line::Line;
use super::support::*;
use raftwire::raftpb::Wire;

/// Starts two members on a line, and waits until both streams are open in both directions.
async fn open(rate: Option<usize>, set: fn(&mut TransportConfig)) -> (Arc<Line>, [Member; 2]) {
    let (line, [one, two]) = Line::between_members(rate, set);
    sleep(ms(1000)).await;
    assert_open(&one, &two);
    (line, [one, two])
}

/// A large append and a large proposal take 17 s. Heartbeats and votes wait for the turns of other connections
/// only, which is 16 ms each. When they return to the stream, its socket still has the end of the proposal.
#[tokio::test(start_paused = true)]
async fn small_messages_are_on_time_while_8_mib_pass_a_line_of_1_mb_per_second() {
    let (_line, [one, two]) = open(Some(1_000_000), |_| {}).await;
    let start = Instant::now();
    let delays = Arc::new(Mutex::new(Vec::new()));
    let large = Arc::new(Mutex::new(Vec::new()));
    two.recorder.on_message({
        let (delays, large) = (delays.clone(), large.clone());
        move |message| match message.message_type {
            MessageType::HEARTBEAT | MessageType::VOTE => {
                let sent = start + ms(message.index);
                delays.lock().unwrap().push(Instant::now() - sent);
            }
            _ => large.lock().unwrap().push(start.elapsed()),
        }
    });
    one.send_all(&[append(10, &[8 << 20]), proposal(8 << 20)]);
    for tick in 0..200 {
        let message_type = [MessageType::HEARTBEAT, MessageType::VOTE][tick as usize % 2];
        one.transport.send(&control(message_type, 1, 2, 100 * tick)).unwrap();
        tokio::time::sleep_until(start + ms(100 * (tick + 1))).await;
    }
    let delays = delays.lock().unwrap();
    assert_eq!(delays.len(), 200);
    let large = large.lock().unwrap();
    for (tick, delay) in (0..).zip(delays.iter()) {
        let is_at_end = large.iter().any(|end| end.abs_diff(ms(100 * tick)) <= ms(200));
        assert!(*delay <= ms(if is_at_end { 200 } else { 100 }), "{delay:?} at tick {tick}");
    }
    assert!(large.len() == 2 && large[1] < ms(18_000), "{large:?}");
    assert_eq!(one.recorder.events("ended"), [""; 0]);
    assert_eq!(one.recorder.losses(), []);
}

/// Each member notices that the other is silent, and ends the streams in both directions. The sockets still accept
/// heartbeats, as those of a dead host do.
#[tokio::test(start_paused = true)]
async fn a_black_hole_is_noticed_within_5_s_by_both_members() {
    for offset in (0..1700).step_by(340) {
        let (line, members) = open(None, |_| {}).await;
        sleep(ms(offset)).await;
        let start = Instant::now();
        line.lose_from(1, true);
        line.lose_from(2, true);
        sleep(ms(5001)).await;
        for member in &members {
            let noticed = member.recorder.timed_events("ended: ReadTimeout");
            assert_eq!(noticed.len(), 4, "{offset}: {noticed:?}");
            // The last heartbeat was up to 1.666 s earlier.
            assert!(noticed.iter().all(|(at, _)| *at - start >= ms(3000)), "{noticed:?}");
        }
        line.lose_from(1, false);
        line.lose_from(2, false);
        // An attempt to connect may have begun, and ends after 2 s.
        sleep(ms(3500)).await;
        assert_open(&members[0], &members[1]);
    }
}

/// Member 2 receives nothing, but member 1 still hears member 2.
#[tokio::test(start_paused = true)]
async fn a_one_way_loss_costs_a_bounded_queue() {
    const QUEUE_BYTES: usize = 1 << 20;
    let (line, [one, two]) = open(None, |config| config.queue.bytes_max = QUEUE_BYTES).await;
    line.lose_from(1, true);
    let mut accepted = 0;
    for index in 0..500 {
        accepted += usize::from(one.transport.send(&append(index, &[10_000])).is_ok());
        let queued = one.queue(MSGAPP).bytes;
        assert!(queued <= QUEUE_BYTES, "{queued}");
        sleep(ms(1)).await;
    }
    assert!((100..130).contains(&accepted), "{accepted} of 10 kB each");
    sleep(ms(5000)).await;
    assert_eq!(two.recorder.events("from 1 ended: ReadTimeout").len(), 2);
    assert_eq!(one.recorder.events("msgapp to 2 ended").len(), 1);
    assert_eq!(two.recorder.messages(), []);
    // The socket had accepted the others. Only raft can notice that they did not arrive.
    let lost: usize = one.recorder.losses().iter().map(|(_, messages)| messages).sum();
    assert!((accepted - 13..=accepted).contains(&lost), "{lost} of {accepted}");
    assert_eq!(one.queue(MSGAPP), QueueLevel::default());
}

/// A message as the body of a request, with a `Content-Length`.
fn post(message: &Message) -> Vec<u8> {
    let body = message.encode(Dialect::V3_6);
    let head = post_head(&format!("Content-Length: {}", body.len()));
    [head.as_bytes(), &body].concat()
}

#[tokio::test(start_paused = true)]
async fn a_reset_at_every_byte_of_a_request_leaves_nothing_behind() {
    let member = Member::with_peer_and(|config| config.connections_max = 1);
    let heartbeat = control(MessageType::HEARTBEAT, 2, 1, 7);
    let probe = b"GET /raft/probing HTTP/1.1\r\nHost: a\r\n\r\n".to_vec();
    let other = b"POST /version HTTP/1.1\r\nContent-Length: 5\r\n\r\nhello".to_vec();
    let stream = stream_request(MESSAGE, 2, 1).into_bytes();
    for request in [probe, other, post(&heartbeat), stream] {
        for len in 0..=request.len() {
            let script = Script::of("", []).then_always(AcceptAll);
            script.receive(&request[..len]);
            script.end_input(Err(ErrorKind::ConnectionReset));
            let start = Instant::now();
            member.transport.accept(script.socket(), None).unwrap();
            settle().await;
            let received = member.recorder.messages();
            let is_whole = len == request.len() && request.starts_with(b"POST /raft");
            assert_eq!(received.len(), usize::from(is_whole), "{len} of {}", request.len());
            assert!(member.peer(2).streams.iter().all(|stream| !stream.is_outgoing_open));
            assert!(start.elapsed() <= ms(2));
        }
    }
    // No connection had to be closed for another one, so each had freed its place.
    assert_eq!(member.recorder.events("too many"), [""; 0]);
    assert_eq!(member.recorder.events("opened").len(), 1);
}

/// Starts member 1, whose only peer answers requests with `response` and then closes the connection, if ever.
async fn posting(response: &[u8], lifetime: Option<Duration>) -> Member {
    let (_network, member) = dialing(Endpoint::Responds(response.to_vec(), lifetime));
    settle().await;
    member
}

#[tokio::test(start_paused = true)]
async fn a_reset_at_every_byte_of_a_response_loses_the_message_once() {
    let accepted = b"HTTP/1.1 204 No Content\r\nX-Etcd-Cluster-Id: 7\r\n\r\n";
    for len in 0..=accepted.len() {
        let member = posting(&accepted[..len], Some(ms(1))).await;
        member.send_all(&[control(MessageType::VOTE, 1, 2, 1)]);
        sleep(ms(5)).await;
        let is_lost = len < accepted.len();
        let losses = if is_lost { vec![(MessageClass::Election, 1)] } else { vec![] };
        assert_eq!(member.recorder.losses(), losses, "{len} bytes");
        member.transport.stop().await;
        assert_eq!(member.recorder.losses(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_that_never_comes_loses_the_message_after_5_s() {
    for part in [&b""[..], b"HTTP/1.1 204 No Content\r\n"] {
        let member = posting(part, None).await;
        member.send_all(&[control(MessageType::VOTE, 1, 2, 1)]);
        sleep(ms(4500)).await;
        assert_eq!(member.recorder.losses(), []);
        sleep(ms(501)).await;
        assert_eq!(member.recorder.losses(), [(MessageClass::Election, 1)]);
    }
}

/// A peer that sends a byte now and then must not hold the messages behind it.
#[tokio::test(start_paused = true)]
async fn a_response_in_drops_loses_the_message_after_5_s() {
    let (near, mut far) = tokio::io::duplex(64 << 10);
    let silent = || Box::new(tokio::io::join(tokio::io::empty(), tokio::io::sink())) as BoxSocket;
    let member = Member::on_sockets(default_config(1), vec![Box::new(near), silent(), silent()]);
    member.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    settle().await;
    member.send_all(&[control(MessageType::VOTE, 1, 2, 1)]);
    let dripping = async {
        for byte in b"HTTP/1.1 204 No Content\r\n\r\n".iter().cycle() {
            sleep(ms(1000)).await;
            if far.write_all(&[*byte]).await.is_err() {
                return;
            }
        }
    };
    assert!(timeout(ms(7000), dripping).await.is_ok(), "the connection is still open");
    assert_eq!(member.recorder.losses(), [(MessageClass::Election, 1)]);
}
