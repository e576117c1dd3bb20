//! The order of small and large messages on the `message` stream.

use super::support::*;

#[tokio::test(start_paused = true)]
async fn small_messages_overtake_proposals() {
    let (member, script) = writer_then(MESSAGE, [any(Block)], AcceptAll).await;
    let first = heartbeat(0);
    member.send_and_settle(std::slice::from_ref(&first)).await;
    let proposals = [proposal(4 << 20), proposal(3 << 20)];
    let types = [
        MessageType::HEARTBEAT,
        MessageType::HEARTBEAT_RESP,
        MessageType::VOTE,
        MessageType::APP_RESP,
        MessageType::READ_INDEX,
    ];
    let controls: Vec<_> =
        (1..).zip(types).map(|(index, kind)| control(kind, 1, 2, index)).collect();
    member.send_all(&proposals);
    member.send_all(&controls);
    script.release().await;
    let [one, two] = proposals.clone();
    let expected = [vec![first], controls, vec![one], vec![two]];
    assert!(decode_batches(MESSAGE, &script.written()) == expected);
}

#[tokio::test(start_paused = true)]
async fn small_messages_wait_for_at_most_one_batch() {
    let (member, script) = writer_then(MESSAGE, [any(Accept(100)), any(Block)], AcceptAll).await;
    let proposals = [proposal(4 << 20), proposal(3 << 20)];
    member.send_and_settle(&proposals).await;
    let controls: Vec<_> = (1..=3).map(heartbeat).collect();
    member.send_all(&controls);
    script.release().await;
    let [one, two] = proposals.clone();
    assert!(decode_batches(MESSAGE, &script.written()) == [vec![one], controls, vec![two]]);
}

#[tokio::test(start_paused = true)]
async fn sends_appends_on_the_message_stream_while_msgapp_is_closed() {
    let (member, on_message) = writer(MESSAGE, [plain(AcceptAll)]).await;
    let sent = appends(&[10, 20, 30, 40]);
    member.send_and_settle(&sent[..2]).await;
    assert_eq!(decode_batches(MESSAGE, &on_message.written()), [&sent[..2]]);
    let on_msgapp = member.attach(MSGAPP, script(MSGAPP, [plain(AcceptAll)])).await;
    member.send_and_settle(&sent[2..]).await;
    assert_eq!(decode_batches(MSGAPP, &on_msgapp.written()), [&sent[2..]]);
    on_message.finish();
    on_msgapp.finish();
}

#[tokio::test(start_paused = true)]
async fn reports_a_batch_once_it_is_written_completely() {
    let (member, script) = writer(MSGAPP, [any(Accept(7)), any(Block), any(Accept(9))]).await;
    let script = Arc::new(script);
    let taken = Arc::new(Mutex::new(Vec::new()));
    member.recorder.on_traffic({
        let (script, taken) = (script.clone(), taken.clone());
        move |_| {
            let calls = script.calls();
            taken.lock().unwrap().push(calls.iter().map(|call| call.taken).sum::<usize>());
        }
    });
    let sent = appends(&[100, 200, 300, 5000, 6000]);
    member.send_and_settle(&sent[..3]).await;
    member.send_all(&sent[3..]);
    assert_eq!(member.recorder.traffic(), [""; 0], "the batch is not written completely");
    script.push(any(AcceptAll));
    script.push(any(AcceptAll));
    script.release().await;
    assert_eq!(member.recorder.traffic(), ["wrote 3 msgapp to 2", "wrote 2 msgapp to 2"]);
    let written = script.written();
    let first = written.len() - taken.lock().unwrap()[1];
    let expected = [sent[..3].to_vec(), sent[3..].to_vec()];
    assert_eq!(decode_batches(MSGAPP, &written), expected);
    assert_eq!(
        decode_batches(MSGAPP, &written[..first]),
        expected[..1],
        "reported between the two batches"
    );
    script.finish();
}

#[tokio::test(start_paused = true)]
async fn does_not_report_link_heartbeats_or_partial_writes() {
    let steps = [plain(AcceptAll), any(Accept(50)), any(Fail(ErrorKind::BrokenPipe))];
    let (member, script) = writer(MSGAPP, steps).await;
    sleep(ms(1700)).await;
    assert_eq!(script.written(), HEARTBEAT);
    member.send_and_settle(&appends(&[100, 200])).await;
    assert_eq!(member.recorder.events("ended").len(), 1);
    assert_eq!(member.recorder.traffic(), [""; 0]);
}
