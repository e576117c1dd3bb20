//! Link heartbeats and the write timeout.

use super::support::*;

#[tokio::test(start_paused = true)]
async fn sends_a_heartbeat_every_1666_ms_on_an_idle_stream() {
    for kind in [MSGAPP, MESSAGE] {
        let start = Instant::now();
        let (member, script) = writer_then(kind, [], AcceptAll).await;
        for heartbeat in 1..100 {
            let due = start + heartbeat * ms(1666);
            tokio::time::sleep_until(due - ms(1)).await;
            assert_eq!(script.written(), b"", "before heartbeat {heartbeat}");
            tokio::time::sleep_until(due + ms(3)).await;
            let written = script.written();
            assert_eq!(script.calls().len(), 1, "heartbeat {heartbeat}");
            let frames = decode_frames(kind, &written);
            let [chunk] = &frames[..] else { panic!("{frames:?}") };
            let [(frame_kind, message)] = &chunk[..] else { panic!("{chunk:?}") };
            assert!(message.message_type == MessageType::HEARTBEAT);
            assert_eq!((message.from, message.to), (MemberId(0), MemberId(0)));
            if kind == MSGAPP {
                assert_eq!(*frame_kind, FrameKind::LinkHeartbeat);
                assert_eq!(written, HEARTBEAT);
            }
        }
        assert_eq!(member.queue(kind), QueueLevel::default());
        assert_eq!(member.recorder.events("ended"), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn sends_no_heartbeat_while_messages_are_queued() {
    let (member, script) = writer_then(MSGAPP, [any(Accept(1)), any(Block)], AcceptAll).await;
    let sent = appends(&[10, 20, 30]);
    member.send_and_settle(&sent[..1]).await;
    member.send_all(&sent[1..]);
    sleep(ms(4900)).await;
    script.release().await;
    let expected = [sent[..1].to_vec(), sent[1..].to_vec()];
    assert_eq!(decode_batches(MSGAPP, &script.written()), expected);
    // The first two heartbeats were skipped because messages were queued.
    sleep(ms(200)).await;
    assert_eq!(script.written(), HEARTBEAT);
}

#[tokio::test(start_paused = true)]
async fn a_message_replaces_a_due_heartbeat() {
    let start = Instant::now();
    let (member, script) = writer(MSGAPP, [any(AcceptAll)]).await;
    tokio::time::sleep_until(start + ms(1666)).await;
    let sent = appends(&[10]);
    member.send_and_settle(&sent).await;
    assert_eq!(decode_batches(MSGAPP, &script.written()), [sent]);
    script.finish();
}

#[tokio::test(start_paused = true)]
async fn a_slow_write_does_not_time_out() {
    let (member, script) = writer_then(MSGAPP, [], Block).await;
    let sent = appends(&[1 << 20]);
    member.send_all(&sent);
    for _ in 0..60 {
        settle().await;
        script.push(any(Accept(1)));
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(member.recorder.events("ended"), [""; 0]);
    assert_eq!(script.calls().len(), 60);
    script.now_always(AcceptAll);
    settle().await;
    assert!(decode_batches(MSGAPP, &script.written()) == [sent]);
    assert_eq!(member.recorder.losses(), []);
}

#[tokio::test(start_paused = true)]
async fn write_timeout_restarts_with_each_byte() {
    for (every, survives) in [(4700, true), (5100, false)] {
        let (member, script) = writer_then(MSGAPP, [], Block).await;
        member.send_all(&appends(&[5000]));
        for _ in 0..20 {
            settle().await;
            script.push(any(Accept(1)));
            sleep(ms(every)).await;
        }
        assert_eq!(member.recorder.events("ended").is_empty(), survives, "{every} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn write_timeout_ends_a_blocked_stream() {
    for offset in (0..=1600).step_by(100) {
        let (member, script) = writer_then(MSGAPP, [], Block).await;
        sleep(ms(offset)).await;
        let sent = Instant::now();
        member.send_all(&appends(&[5000, 10]));
        sleep(Duration::from_secs(7)).await;
        let ended = member.recorder.timed_events("ended");
        let [(at, text)] = &ended[..] else { panic!("{ended:?}") };
        assert_eq!(text, "msgapp to 2 ended: WriteTimeout(5s)");
        let after = (*at - sent).as_millis();
        // The writer checks the timeout every 250 ms.
        assert!((4750..=5002).contains(&after), "after {after} ms");
        assert_eq!(member.recorder.losses(), [(MessageClass::Append, 2)]);
        assert!(script.is_dropped());
        assert_eq!(script.written(), b"", "the end of the body was written");
    }
}

#[tokio::test(start_paused = true)]
async fn write_timeout_applies_to_heartbeats() {
    let (member, _script) = writer_then(MESSAGE, [], Block).await;
    sleep(Duration::from_secs(8)).await;
    assert_eq!(member.recorder.events("ended"), ["message to 2 ended: WriteTimeout(5s)"]);
    assert_eq!(member.recorder.losses(), []);
}
