//! Invalid settings, and settings without an upper bound.

use super::support::*;

fn new_with(set: impl FnOnce(&mut TransportConfig)) -> Result<Transport<Message>, TransportError> {
    let mut config = default_config(1);
    set(&mut config);
    Transport::new(config)
}

#[tokio::test(start_paused = true)]
async fn refuses_invalid_settings() {
    type Set = fn(&mut TransportConfig);
    let cases: &[(Set, &str)] = &[
        (|config| config.id = MemberId(0), "id is 0"),
        (|config| config.timeouts.connect = Duration::ZERO, "connect timeout is 0"),
        (|config| config.timeouts.head = Duration::ZERO, "head timeout is 0"),
        (|config| config.timeouts.idle = Duration::ZERO, "idle timeout is 0"),
        (|config| config.timeouts.read = Duration::ZERO, "read timeout is 0"),
        (|config| config.timeouts.write = Duration::ZERO, "write timeout is 0"),
        (|config| config.timeouts.heartbeat = Duration::ZERO, "heartbeat period is 0"),
        (
            |config| config.timeouts.heartbeat = config.timeouts.read,
            "not shorter than the read timeout",
        ),
        (|config| config.queue.messages_max = 0, "queue limit is 0"),
        (|config| config.queue.bytes_max = 0, "queue limit is 0"),
        (|config| config.redial.wait_min = Duration::ZERO, "wait_min is 0"),
        (|config| config.redial.wait_min = Duration::from_secs(2), "longer than redial.wait_max"),
        (|config| config.codec.limits.message_bytes_max = u64::MAX, "above 2 GiB"),
        (|config| config.codec.limits.frame_bytes_max = (2 << 30) + 1, "above 2 GiB"),
        (|config| config.connections_max = 0, "connections_max is 0"),
        (|config| config.version_min = Version::new(3, 7, 0), "below version_min"),
    ];
    for (set, what) in cases {
        match new_with(set) {
            Err(TransportError::Config(why)) => assert!(why.contains(what), "{why}: {what}"),
            other => panic!("{what}: {other:?}"),
        }
    }
    let edge = |config: &mut TransportConfig| {
        config.timeouts.stop = Duration::ZERO;
        config.codec.limits.message_bytes_max = 2 << 30;
        config.redial.wait_min = config.redial.wait_max;
    };
    let transport = new_with(edge).unwrap();
    for id in [0, 1] {
        let added = transport.add_peer(MemberId(id), &[]);
        assert!(matches!(added, Err(TransportError::InvalidPeer)), "{id}: {added:?}");
    }
    // Adding an existing peer changes nothing.
    transport.add_peer(MemberId(2), &[]).unwrap();
    transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    assert_eq!(transport.stats().len(), 1);
    transport.stop().await;
}

/// Embedders use `Duration::MAX` to disable a timeout. The transport must refuse the setting or work.
async fn check_refused_or_working(set: impl FnOnce(&mut TransportConfig)) {
    let network = Network::default();
    let mut config = default_config(1);
    set(&mut config);
    config.dial = Some(Arc::new(network.clone()));
    if Transport::<Message>::new(config.clone()).is_err() {
        return;
    }
    let member = Member::of(config);
    network.set(&url("two"), Endpoint::Responds(STREAM_HEAD.as_bytes().to_vec(), Some(ms(50))));
    member.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    let mut client = member.open("message").await;
    member.transport.send(&control(MessageType::HEARTBEAT, 1, 2, 1)).unwrap();
    let (bytes, is_closed) = client.read_for(ms(5)).await;
    assert!(!bytes.is_empty() && !is_closed, "the writer has ended");
    sleep(ms(1000)).await;
    assert!(network.requests().len() >= 6, "a reader has ended");
    let stopping = member.transport.stop();
    assert!(timeout(Duration::from_secs(5), stopping).await.is_ok(), "stop does not return");
}

#[tokio::test(start_paused = true)]
async fn accepts_or_refuses_unlimited_timeouts() {
    check_refused_or_working(|config| config.timeouts.connect = Duration::MAX).await;
    check_refused_or_working(|config| config.timeouts.head = Duration::MAX).await;
    check_refused_or_working(|config| config.timeouts.idle = Duration::MAX).await;
    check_refused_or_working(|config| config.timeouts.read = Duration::MAX).await;
    check_refused_or_working(|config| config.timeouts.write = Duration::MAX).await;
}

#[tokio::test(start_paused = true)]
async fn accepts_or_refuses_an_unlimited_heartbeat_period() {
    check_refused_or_working(|config| {
        config.timeouts.read = Duration::MAX;
        config.timeouts.heartbeat = Duration::MAX - ms(1);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn accepts_or_refuses_an_unlimited_stop_timeout() {
    check_refused_or_working(|config| config.timeouts.stop = Duration::MAX).await;
}

#[tokio::test(start_paused = true)]
async fn accepts_or_refuses_unlimited_redial_waits() {
    check_refused_or_working(|config| config.redial.wait_max = Duration::MAX).await;
    // The second wait is computed as twice the first.
    check_refused_or_working(|config| {
        config.redial.wait_min = ms(1);
        config.redial.wait_max = Duration::MAX;
    })
    .await;
}
