//! The limits of the send queue, and when queued messages are written.

use super::support::*;

/// Opens both streams from member 1 to each of these peers.
async fn attach_all(member: &Member, peers: &[u64]) -> Vec<(u64, &'static str, Script)> {
    let mut scripts = Vec::new();
    for &peer in peers {
        if peer != 2 {
            member.transport.add_peer(MemberId(peer), &[]).unwrap();
        }
        for kind in [MSGAPP, MESSAGE] {
            let script = Script::of(&stream_request(kind, peer, 1), []);
            member.transport.accept(script.socket(), None).unwrap();
            settle().await;
            assert!(script.head().starts_with("HTTP/1.1 200 OK\r\n"), "{}", script.head());
            scripts.push((peer, kind, script.then_always(AcceptAll)));
        }
    }
    scripts
}

#[tokio::test(start_paused = true)]
async fn one_yield_lets_all_writers_run() {
    const PEERS: [u64; 6] = [2, 3, 4, 5, 6, 7];
    let member = Member::with_peer();
    let scripts = attach_all(&member, &PEERS).await;
    let transport = member.transport.clone();
    let leader = tokio::spawn(async move {
        for round in 0..50 {
            for to in PEERS {
                let send = |message| transport.send(&Message { to: MemberId(to), ..message });
                for index in 10 + 3 * round..13 + 3 * round {
                    send(append(index, &[500 * to as usize])).unwrap();
                }
                send(heartbeat(round)).unwrap();
                // The proposal takes the other lane of the `message` stream.
                send(proposal(5000)).unwrap();
            }
            assert!(scripts.iter().all(|(_, _, script)| script.written().is_empty()));
            match round % 2 {
                0 => yield_once().await,
                _ => tokio::task::yield_now().await,
            }
            for (peer, kind, script) in &scripts {
                let level = transport.peer(MemberId(*peer)).unwrap().streams;
                assert!(level.iter().all(|stream| stream.queue == QueueLevel::default()));
                let written = split_chunks(&script.written());
                let expected = if *kind == MSGAPP { 1 } else { 2 };
                assert_eq!(written.len(), expected, "{kind} to {peer} in round {round}");
            }
        }
    });
    leader.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn writes_at_most_4_batches_per_poll() {
    for batches in [4, 5] {
        let member = Member::with_peer();
        let scripts = attach_all(&member, &[2, 3]).await;
        let transport = member.transport.clone();
        let leader = tokio::spawn(async move {
            for to in [2, 3] {
                for message in appends(&vec![1 << 20; batches]) {
                    transport.send(&Message { to: MemberId(to), ..message }).unwrap();
                }
            }
            for expected in [batches.min(4), batches.saturating_sub(4)] {
                yield_once().await;
                for (peer, _, script) in scripts.iter().filter(|(_, kind, _)| *kind == MSGAPP) {
                    assert_eq!(split_chunks(&script.written()).len(), expected, "to {peer}");
                }
            }
        });
        leader.await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_holds_4096_messages() {
    let (member, script) = writer_then(MSGAPP, [any(Accept(1)), any(Block)], AcceptAll).await;
    let sent = appends(&[10; 5000]);
    // Messages that are being written count too.
    member.send_and_settle(&sent[..100]).await;
    assert_eq!(member.send_errors(&sent[100..]), [SendError::QueueFull; 904]);
    assert_eq!(member.queue(MSGAPP).messages, 4096);
    script.release().await;
    assert_eq!(decode_batches(MSGAPP, &script.written()).concat(), sent[..4096]);
    assert_eq!(member.queue(MSGAPP), QueueLevel::default());
}

#[tokio::test(start_paused = true)]
async fn a_queue_holds_64_mib() {
    let (member, _script) = writer_then(MSGAPP, [], Block).await;
    let len = 1 << 20;
    let data = Some(Bytes::from(vec![1; len]));
    let mut sent = appends(&[0; 70]);
    for message in &mut sent {
        message.entries[0].data = data.clone();
    }
    assert_eq!(member.send_errors(&sent), [SendError::QueueFull; 7]);
    let level = member.queue(MSGAPP);
    assert!(level.bytes <= 64 << 20, "{level:?}");
    // Each frame is slightly longer than its payload of 1 MiB.
    assert_eq!(level.messages, 63);
}

#[tokio::test(start_paused = true)]
async fn refuses_a_message_that_exceeds_the_byte_limit() {
    let member = Member::with_peer_and(|config| config.queue.bytes_max = 64 << 10);
    let _script = member.attach(MSGAPP, script(MSGAPP, []).then_always(Block)).await;
    let errors = member.send_errors(&appends(&[40_000, 40_000, 10_000]));
    assert_eq!(errors, [SendError::QueueFull]);
    assert!(member.queue(MSGAPP).bytes <= 64 << 10, "{:?}", member.queue(MSGAPP));
}

#[tokio::test(start_paused = true)]
async fn accepts_an_oversized_message_if_the_queue_is_empty() {
    let member = Member::with_peer_and(|config| config.queue.bytes_max = 64 << 10);
    let script = member.attach(MSGAPP, script(MSGAPP, [any(Block)]).then_always(AcceptAll)).await;
    let sent = appends(&[100_000, 10]);
    assert_eq!(member.send_errors(&sent), [SendError::QueueFull]);
    settle().await;
    script.release().await;
    assert_eq!(decode_batches(MSGAPP, &script.written()), [&sent[..1]]);
}
