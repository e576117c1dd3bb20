//! A peer moves to another address.

use super::support::*;
use raftwire::transport::SnapshotBody;

const TWO: MemberId = MemberId(2);

/// Starts a process of member `id` at `host`, which it announces.
fn member_at(id: u64, host: &str, network: &Network) -> Member {
    let member = Member::with(id, network, |config| {
        config.urls = vec![url(host)];
        config.snapshot_limits.uses_threads = false;
    });
    network.set(&url(host), Endpoint::Member(member.transport.clone()));
    if id != 1 {
        member.transport.add_peer(MemberId(1), &[url("one")]).unwrap();
    }
    member
}

/// Sends a message on each stream, a posted one and a snapshot. Returns how many of them `to` gets within 5 ms.
async fn arrivals(from: &Member, to: &Member) -> usize {
    to.recorder.messages();
    from.send_all(&[append(1, &[1]), heartbeat(1), proposal(100_000)]);
    from.transport.send_snapshot(&snapshot(9, 10), SnapshotBody::empty()).unwrap();
    sleep(ms(5)).await;
    to.recorder.messages().len()
}

#[tokio::test(start_paused = true)]
async fn set_peer_leaves_a_black_hole_or_a_process_that_still_runs() {
    for (is_black_hole, is_removed) in [(true, false), (false, false), (false, true)] {
        let network = Network::default();
        let (one, old) = (member_at(1, "one", &network), member_at(2, "old", &network));
        one.transport.set_peer(TWO, &[url("old")]).unwrap();
        sleep(ms(500)).await;
        assert_eq!(arrivals(&one, &old).await, 4);
        if is_black_hole {
            network.blackhole();
            network.set(&url("old"), Endpoint::NeverConnects);
            one.send_and_settle(&[proposal(100_000)]).await;
        }
        if is_removed {
            one.transport.remove_peer(TWO);
        }
        let new = member_at(2, "new", &network);
        one.transport.set_peer(TWO, &[url("new")]).unwrap();
        settle().await;
        assert!(one.peer(2).streams.iter().all(|stream| stream.is_incoming_open));
        assert!(new.peer(1).streams.iter().all(|stream| stream.is_outgoing_open));
        // The old process dials again and again.
        for _ in 0..20 {
            assert_eq!(arrivals(&one, &new).await, 4);
            sleep(ms(300)).await;
        }
        assert!(all_open(&new.peer(1)));
        assert_eq!(old.recorder.messages(), []);
    }
}

/// Raft tells member 1 of the second move, and needs its answers for that.
#[tokio::test(start_paused = true)]
async fn a_peer_that_has_moved_back_gets_its_streams() {
    let network = Network::default();
    let (one, two) = (member_at(1, "one", &network), member_at(2, "two", &network));
    for host in ["two", "dead"] {
        one.transport.set_peer(TWO, &[url(host)]).unwrap();
        sleep(ms(1500)).await;
    }
    assert_eq!(one.send_errors(&[control(MessageType::HEARTBEAT_RESP, 1, 2, 1)]), []);
    settle().await;
    assert_eq!(two.recorder.messages().len(), 1);
}

/// etcd announces its addresses only in requests.
#[tokio::test(start_paused = true)]
async fn a_process_that_announces_nothing_in_responses_keeps_its_streams() {
    let network = Network::default();
    let one = member_at(1, "one", &network);
    let response = STREAM_HEAD.replace("X-Etcd-Cluster-Id: 7\r\n", "");
    for host in ["two", "proxy"] {
        network.set(&url(host), responds(&response));
        one.transport.set_peer(TWO, &[url(host)]).unwrap();
        settle().await;
    }
    assert!(one.peer(2).streams.iter().all(|stream| stream.is_incoming_open));
    let mut client = one.ask(announcing(2, "http://two:2380")).await;
    let head = client.head().await;
    assert!(head.starts_with("HTTP/1.1 200"), "{head}");
}

#[tokio::test(start_paused = true)]
async fn a_process_keeps_its_streams_under_an_address_that_it_does_not_announce() {
    let network = Network::default();
    let (one, two) = (member_at(1, "one", &network), member_at(2, "two", &network));
    network.set(&url("proxy"), Endpoint::Member(two.transport.clone()));
    for host in ["two", "proxy", "two"] {
        one.transport.set_peer(TWO, &[url(host)]).unwrap();
        sleep(ms(1500)).await;
        assert!(all_open(&one.peer(2)) && all_open(&two.peer(1)), "{host}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dial_and_a_snapshot_that_wait_go_to_the_new_address() {
    for old in [Endpoint::NeverConnects, Endpoint::Silent] {
        let network = Network::default();
        let (one, two) = (member_at(1, "one", &network), member_at(2, "two", &network));
        network.set(&url("old"), old);
        one.transport.add_peer(TWO, &[url("old")]).unwrap();
        one.transport.send_snapshot(&snapshot(9, 10), SnapshotBody::empty()).unwrap();
        settle().await;
        one.transport.update_peer(TWO, &[url("two")]).unwrap();
        sleep(ms(5)).await;
        assert!(one.peer(2).streams.iter().all(|stream| stream.is_incoming_open));
        assert_eq!(two.recorder.messages(), [snapshot(9, 10)]);
    }
}

/// Starts two members, and waits until member 1 has sent half of the returned snapshot.
async fn half_a_snapshot(network: &Network, sends_parts: bool) -> ([Member; 2], Message) {
    let members = pair_with(network, |config| {
        config.snapshot_limits.set_sends_parts(sends_parts);
        config.snapshot_limits.bytes_per_second = Some(1 << 20);
        config.snapshot_limits.uses_threads = false;
    })
    .await;
    let sent = snapshot(9, 1 << 20);
    members[0].transport.send_snapshot(&sent, SnapshotBody::empty()).unwrap();
    sleep(ms(500)).await;
    (members, sent)
}

/// A member of etcd gets its new address while it still runs at the old one.
#[tokio::test(start_paused = true)]
async fn update_peer_lets_a_snapshot_end_at_the_old_address() {
    for sends_parts in [true, false] {
        let ([one, two], sent) = half_a_snapshot(&Network::default(), sends_parts).await;
        assert_eq!(two.recorder.messages().len(), 0);
        one.transport.update_peer(TWO, &[url("later")]).unwrap();
        sleep(ms(1500)).await;
        assert!(two.recorder.messages() == [sent], "{sends_parts}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_in_parts_continues_at_the_new_address() {
    let network = Network::default();
    let ([one, two], sent) = half_a_snapshot(&network, true).await;
    network.blackhole();
    network.set(&url("new"), Endpoint::Member(two.transport.clone()));
    one.transport.set_peer(TWO, &[url("new")]).unwrap();
    sleep(ms(1500)).await;
    assert!(two.recorder.messages() == [sent]);
}
