//! A handler that is not ready for appends.

use super::support::*;

#[tokio::test(start_paused = true)]
async fn heartbeats_pass_the_appends_that_the_handler_holds_back() {
    let [one, two] = pair(&Network::default()).await;
    two.recorder.pause_appends();
    let (appends, heartbeat) = (appends(&[100_000; 8]), heartbeat(7));
    one.send_all(&appends);
    one.transport.send(&heartbeat).unwrap();
    sleep(ms(100)).await;
    assert_eq!(two.recorder.messages(), [heartbeat]);
    two.recorder.resume();
    sleep(ms(100)).await;
    assert!(two.recorder.messages() == appends);
}

#[tokio::test(start_paused = true)]
async fn in_an_own_dialect_the_leader_waits_as_long_as_the_handler() {
    let [one, two] = pair_with(&Network::default(), |it| it.has_groups = true).await;
    two.recorder.pause();
    one.send_appends(0..100);
    sleep(ms(60_000)).await;
    two.recorder.resume();
    sleep(ms(100)).await;
    assert_eq!(one.recorder.events("to 2 ended"), [""; 0]);
    assert_eq!(two.recorder.messages().len(), 100);
}

#[tokio::test(start_paused = true)]
async fn an_append_on_the_message_stream_is_dropped_and_reported() {
    let one = Member::with_peer();
    let mut stream = one.open(MESSAGE).await;
    let heartbeat = control(MessageType::HEARTBEAT, 1, 2, 7);
    one.send_and_settle(&[append(10, &[5])]).await;
    one.transport.send(&heartbeat).unwrap();
    let response = [STREAM_HEAD.as_bytes(), &stream.read_for(ms(10)).await.0].concat();

    // The `msgapp` stream gets the same bytes, and fails.
    let network = Network::default();
    network.set(&url("one"), Endpoint::Responds(response, None));
    let two = Member::start(2, &network);
    two.recorder.pause_appends();
    two.transport.add_peer(MemberId(1), &[url("one")]).unwrap();
    sleep(ms(10)).await;
    assert_eq!(two.recorder.messages(), [heartbeat]);
    assert_eq!(two.recorder.events("dropped"), ["dropped 1 append messages from 1"]);
}
