//! How an outgoing stream ends.

use super::support::*;

#[tokio::test(start_paused = true)]
async fn a_failed_write_reports_all_lost_messages() {
    for (does, error) in
        [(Accept(0), "Io(Kind(WriteZero))"), (Fail(ErrorKind::BrokenPipe), "Io(Kind(BrokenPipe))")]
    {
        for taken in [None, Some(50)] {
            let steps = taken.map(|bytes| any(Accept(bytes))).into_iter();
            let (member, script) = writer(MESSAGE, steps.chain([any(Block), any(does)])).await;
            let types = [MessageType::HEARTBEAT, MessageType::HEARTBEAT, MessageType::VOTE];
            // Three messages are being written. Two more wait in each lane.
            member.send_and_settle(&types.map(|kind| control(kind, 1, 2, 1))).await;
            member.send_all(&[heartbeat(2), proposal(10), proposal(5000)]);
            member.transport.send(&control(MessageType::PRE_VOTE, 1, 2, 2)).unwrap();
            assert_eq!(member.queue(MESSAGE).messages, 7);
            script.release().await;
            assert_eq!(member.recorder.events("ended"), [format!("message to 2 ended: {error}")]);
            let drops = [
                (MessageClass::Heartbeat, 3),
                (MessageClass::Election, 2),
                (MessageClass::Proposal, 2),
            ];
            assert_eq!(member.recorder.losses(), drops);
            assert_eq!(member.queue(MESSAGE), QueueLevel::default());
            assert_eq!(member.transport.peer(MemberId(2)).unwrap().lost_messages(), 7);
            assert!(script.is_dropped());
            script.written();
            script.finish();

            let sent = member.transport.send(&control(MessageType::VOTE, 1, 2, 3));
            assert_eq!(sent, Err(SendError::NoStream));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn bytes_or_a_close_from_the_peer_end_the_stream() {
    let (member, script1) = writer(MSGAPP, []).await;
    script1.receive(b"GET");
    settle().await;
    assert_eq!(member.recorder.events("ended"), ["msgapp to 2 ended: UnexpectedBytes"]);
    let script2 = member.attach(MSGAPP, script(MSGAPP, [])).await;
    script2.end_input(Ok(()));
    settle().await;
    assert_eq!(member.recorder.events("ended")[1..], ["msgapp to 2 ended: Closed"]);
    script1.finish();
    script2.finish();
}

#[tokio::test(start_paused = true)]
async fn stop_ends_the_http_body() {
    let member = Member::with_peer();
    let attach = |kind| member.attach(kind, script(kind, [plain(AcceptAll)]));
    let scripts = [attach(MSGAPP).await, attach(MESSAGE).await];
    let start = Instant::now();
    member.transport.stop().await;
    assert!(start.elapsed() < ms(50), "{:?}", start.elapsed());
    for script in scripts {
        assert_eq!(script.written(), LAST_CHUNK);
        assert!(script.is_dropped());
        script.finish();
    }
    assert_eq!(
        member.recorder.events("ended"),
        ["msgapp to 2 ended: Stopped", "message to 2 ended: Stopped"]
    );
}

#[tokio::test(start_paused = true)]
async fn stop_writes_all_queued_messages() {
    // The socket blocks, so that messages wait in both lanes.
    let steps = [any(Accept(30)), any(Block)];
    let (member, script) = writer_then(MESSAGE, steps, AcceptAll).await;
    let sent = [
        control(MessageType::VOTE, 1, 2, 1),
        control(MessageType::VOTE, 1, 2, 2),
        proposal(700_000),
    ];
    member.send_and_settle(&sent[..1]).await;
    member.send_all(&sent[1..]);
    // All callers of `stop` wait until the messages are written.
    let stopping = [(); 2].map(|()| {
        let transport = member.transport.clone();
        tokio::spawn(async move { transport.stop().await })
    });
    sleep(ms(500)).await;
    assert!(stopping.iter().all(|stopping| !stopping.is_finished()));
    assert_eq!(member.transport.send(&sent[0]), Err(SendError::Stopped));
    script.release().await;
    for stopping in stopping {
        stopping.await.unwrap();
    }
    let written = script.written();
    let body = written.strip_suffix(LAST_CHUNK).expect("a proper end");
    assert!(decode_batches(MESSAGE, body).concat() == sent);
    assert_eq!(member.recorder.losses(), []);
}

#[tokio::test(start_paused = true)]
async fn flush_waits_only_for_messages_queued_before() {
    for is_written in [true, false] {
        let then = if is_written { any(AcceptAll) } else { any(Fail(ErrorKind::BrokenPipe)) };
        let (member, script) = writer_then(MSGAPP, [any(Block), then, any(Block)], AcceptAll).await;
        // The queue is empty, so this returns at once.
        member.transport.flush().await;
        member.send_and_settle(&appends(&[10])).await;
        let transport = member.transport.clone();
        let flushing = tokio::spawn(async move { transport.flush().await });
        sleep(Duration::from_secs(1)).await;
        assert!(!flushing.is_finished());
        member.send_all(&appends(&[10]));
        script.release().await;
        assert!(flushing.is_finished());
        assert_eq!(member.queue(MSGAPP).messages, usize::from(is_written));
    }
}

#[tokio::test(start_paused = true)]
async fn stop_does_not_wait_for_a_blocked_socket() {
    for steps in [&[][..], &[any(Accept(30))][..]] {
        let (member, script) = writer_then(MSGAPP, steps.iter().copied(), Block).await;
        let sent = appends(&[100, 100, 100]);
        member.send_and_settle(&sent[..1]).await;
        member.send_all(&sent[1..]);
        member.stop_within(Duration::from_secs(1)).await;
        assert!(script.is_dropped());
        assert_eq!(member.recorder.losses(), [(MessageClass::Append, 3)]);
        assert_eq!(member.recorder.events("ended"), ["msgapp to 2 ended: Stopped"]);
    }
}

/// Inside a chunk, the peer would read the last chunk, `0 CR LF CR LF`, as data of the unfinished frame.
#[tokio::test(start_paused = true)]
async fn does_not_end_the_http_body_inside_a_chunk() {
    for missing in 1..=20 {
        for is_replaced in [true, false] {
            // The socket accepts bytes again at the moment when the stream is closed.
            let steps = [any(AcceptAllBut(missing)), any(BlockOnce)];
            let (member, script1) = writer_then(MSGAPP, steps, AcceptAll).await;
            let sent = appends(&[100]);
            member.send_and_settle(&sent).await;
            let whole = script1.written();
            if is_replaced {
                member.attach(MSGAPP, script(MSGAPP, []).then_always(AcceptAll)).await;
            } else {
                member.transport.stop().await;
            }
            let written = script1.written();
            let rest = written.strip_suffix(LAST_CHUNK).unwrap_or(&written);
            if rest.is_empty() {
                assert_eq!(written, b"", "{missing} bytes of {whole:?} missing");
            } else {
                assert_eq!(rest.len(), missing);
                assert_eq!(decode_batches(MSGAPP, &[&whole, rest].concat()), [sent]);
            }
        }
    }
}
