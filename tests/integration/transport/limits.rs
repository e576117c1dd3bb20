//! The sender learns which limit it has met, and its size.

use super::support::*;
use raftwire::transport::SnapshotBody;

#[tokio::test(start_paused = true)]
async fn a_refusal_names_the_limit_of_the_receiver() {
    for sends_parts in [true, false] {
        let [one, two] = pair_with(&Network::default(), |config| {
            config.snapshot_limits.set_sends_parts(sends_parts);
            config.snapshot_limits.message_bytes_max = 1000;
            config.snapshot_limits.receiving_max = 1;
            config.snapshot_limits.uses_threads = false;
            config.snapshot_limits.bytes_per_second = Some(64 << 10);
            if config.id == MemberId(2) {
                config.codec.limits.message_bytes_max = 70_000;
            }
        })
        .await;
        let has_reported = |texts: [&str; 2]| {
            let events = one.recorder.events("post to 2");
            let last = events.last().unwrap();
            assert!(texts.iter().all(|text| last.contains(text)), "{last}");
        };
        // Without a stream, the proposal is a request and so gets a response.
        two.transport.forget_peer(MemberId(1));
        sleep(ms(3000)).await;
        one.send_all(&[proposal(100_000)]);
        sleep(ms(1000)).await;
        has_reported(["is above the limit 70000", "TransportConfig::codec.limits"]);

        let send = |len| one.transport.send_snapshot(&snapshot(9, len), SnapshotBody::empty());
        send(2000).unwrap();
        sleep(ms(1000)).await;
        has_reported(["is above the limit 1000", "SnapshotLimits::message_bytes_max"]);

        if sends_parts {
            assert_eq!([send(10), send(10)], [Ok(()); 2]);
            sleep(ms(1000)).await;
            has_reported(["the limit is 1", "SnapshotLimits::receiving_max"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn explains_a_refused_message() {
    let [one, _two] = pair_with(&Network::default(), |config| {
        config.queue.messages_max = 1;
        config.codec.limits.message_bytes_max = 1000;
    })
    .await;
    let errors = one.send_errors(&appends(&[2000, 1, 1]));
    let texts = errors.iter().map(|error| one.transport.explain(MemberId(2), *error));
    let [too_large, full] = &texts.collect::<Vec<_>>()[..] else { panic!("{errors:?}") };
    let limit = "above the limit 1000; send less, or raise the `Limits` at both ends \
        (TransportConfig::codec.limits on all members)";
    assert!(too_large.starts_with("cannot send to member 2: "), "{too_large}");
    assert!(too_large.ends_with(limit), "{too_large}");
    let limit =
        "to member 2: the queue to the peer is full: the limit is 1 messages or 67108864 bytes";
    assert!(full.contains(limit), "{full}");
}
