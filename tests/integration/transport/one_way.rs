//! Members of raftwire's own dialects, of which only one knows or reaches the other, or one comes and goes.

use super::support::*;

const ONE: MemberId = MemberId(1);
const TWO: MemberId = MemberId(2);

fn start(id: u64, network: &Network) -> Member {
    let host = if id == 1 { "one" } else { "two" };
    let member = Member::with(id, network, |it| own_dialect(it, host));
    network.set(&url(host), Endpoint::Member(member.transport.clone()));
    member
}

/// Starts two members. Only member 1 knows the other.
fn leader_and_stranger(network: &Network) -> [Member; 2] {
    let members = [1, 2].map(|id| start(id, network));
    members[0].transport.add_peer(TWO, &[url("two")]).unwrap();
    members
}

#[tokio::test(start_paused = true)]
async fn an_answer_returns_on_the_connection_of_whoever_has_asked() {
    for back in [Endpoint::Refuses, Endpoint::NeverConnects] {
        let network = Network::default();
        let [one, two] = leader_and_stranger(&network);
        network.set(&url("one"), back);
        one.send_and_settle(&[control(MessageType::VOTE, 1, 2, 0)]).await;
        two.receive(1).await;
        two.send_and_settle(&[control(MessageType::VOTE_RESP, 2, 1, 0)]).await;
        assert_eq!(one.recorder.messages().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_cannot_dial_gets_streams_until_it_can() {
    let network = Network::default();
    let [one, two] = leader_and_stranger(&network);
    network.set(&url("one"), Endpoint::NeverConnects);
    two.transport.add_peer(ONE, &[url("one")]).unwrap();
    for can_dial in [false, true] {
        sleep(ms(4000)).await;
        let sent = appends(&[10; 1000]);
        one.send_and_settle(&sent).await;
        sleep(ms(20_000)).await;
        assert_eq!(two.recorder.messages(), sent);
        assert_eq!(one.peer(2).pipeline.written_messages, 0);
        assert_open(&one, &two);
        assert_eq!(one.recorder.events("ended: Replaced").len(), if can_dial { 2 } else { 0 });
        network.set(&url("one"), Endpoint::Member(one.transport.clone()));
    }
    assert_eq!(one.recorder.losses(), []);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_is_back_gets_the_next_heartbeats() {
    for (down, dials) in
        [(Endpoint::Refuses, false), (Endpoint::NeverConnects, true), (Endpoint::Silent, true)]
    {
        for down_ms in (8000..10_000).step_by(300) {
            let network = Network::default();
            let one = start(1, &network);
            network.set(&url("two"), down.clone());
            one.transport.add_peer(TWO, &[url("two")]).unwrap();
            let beat = async |time_ms| {
                for _ in 0..time_ms / 50 {
                    one.send_errors(&[heartbeat(1), append(1, &[1])]);
                    sleep(ms(50)).await;
                }
            };
            beat(down_ms).await;
            let two = start(2, &network);
            if dials {
                two.transport.add_peer(ONE, &[url("one")]).unwrap();
            }
            beat(200).await;
            let arrived = two.recorder.messages();
            for wanted in [MessageType::HEARTBEAT, MessageType::APP] {
                assert!(!of_type(&arrived, wanted).is_empty(), "{dials} {down_ms} {wanted:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_peer_is_not_told_that_it_was_removed() {
    let network = Network::default();
    let [one, two] = pair(&network).await;
    one.transport.forget_peer(TWO);
    sleep(ms(3000)).await;
    assert!(one.transport.peer(TWO).is_none() && two.recorder.events("Removed").is_empty());
    one.transport.remove_peer(TWO);
    wait_until("the ban", || !two.recorder.events("Removed").is_empty()).await;
    one.transport.forget_peer(TWO);
    two.send_and_settle(&[control(MessageType::VOTE, 2, 1, 0)]).await;
    assert_eq!(one.recorder.messages().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_adopted_leader_is_forgotten_after_its_end_unless_it_is_named() {
    for is_named in [false, true] {
        let network = Network::default();
        let [one, two] = leader_and_stranger(&network);
        settle().await;
        two.transport.adopt_remote(ONE).unwrap();
        if is_named {
            two.transport.set_peer(ONE, &[url("one")]).unwrap();
        }
        sleep(ms(30_000)).await;
        assert_open(&one, &two);
        one.transport.stop().await;
        sleep(ms(11_000)).await;
        let dials = network.dials().len();
        sleep(ms(5000)).await;
        assert_eq!(
            (two.transport.peer(ONE).is_some(), network.dials().len() > dials),
            (is_named, is_named)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_process_gets_nothing_once_its_id_has_another_address() {
    let network = Network::default();
    let [one, old] = [1, 2].map(|id| start(id, &network));
    old.transport.add_peer(ONE, &[url("one")]).unwrap();
    sleep(ms(3000)).await;
    let new = Member::with(2, &network, |it| own_dialect(it, "new"));
    network.set(&url("new"), Endpoint::Member(new.transport.clone()));
    one.transport.set_peer(TWO, &[url("new")]).unwrap();
    for _ in 0..50 {
        one.send_all(&[append(1, &[1])]);
        sleep(ms(200)).await;
    }
    assert_eq!([&old, &new].map(|it| it.recorder.messages().len()), [0, 50]);
}

#[tokio::test(start_paused = true)]
async fn a_busy_pushed_stream_is_not_replaced() {
    let network = Network::default();
    let [one, two] = leader_and_stranger(&network);
    network.set(&url("one"), Endpoint::NeverConnects);
    two.transport.add_peer(ONE, &[url("one")]).unwrap();
    sleep(ms(1100)).await;
    network.set(&url("one"), Endpoint::Member(one.transport.clone()));
    let replaced = || one.recorder.events("msgapp to 2 ended: Replaced").len();
    for index in 0..100 {
        one.send_all(&[append(index, &[4000])]);
        sleep(ms(100)).await;
    }
    assert_eq!((two.recorder.messages().len(), replaced()), (100, 0));
    wait_until("a dialed stream", || replaced() == 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_call_avoids_a_connection_that_has_fallen_silent() {
    let (network, [one, two]) = network_and_pair().await;
    two.transport.answer_calls("echo", |call| async move { Ok(call.request) });
    let call = || one.transport.call(TWO, "echo", Bytes::new(), ms(60_000));
    call().await.unwrap();
    network.blackhole();
    sleep(ms(2600)).await;
    call().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_adopted_leader_is_not_forgotten_while_its_snapshot_arrives() {
    let network = Network::default();
    let [one, two] = [(1, "one"), (2, "two")].map(|(id, host)| {
        let member = Member::with(id, &network, |config| {
            own_dialect(config, host);
            config.snapshot_limits.uses_threads = false;
        });
        network.set(&url(host), Endpoint::Member(member.transport.clone()));
        member
    });
    one.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    sleep(ms(100)).await;
    two.transport.adopt_remote(MemberId(1)).unwrap();
    let body = slow_body(40, ms(5000));
    let sent =
        one.transport.send_snapshot_in(raftwire::GroupId(0), MemberId(2), &snapshot(9, 0), body);
    sent.unwrap().outcome().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_cannot_be_dialed_is_unreachable_although_it_opens_streams() {
    for back in [Endpoint::Refuses, Endpoint::NeverConnects, Endpoint::Silent] {
        let network = Network::default();
        let [one, two] = leader_and_stranger(&network);
        network.set(&url("one"), back);
        two.transport.add_peer(ONE, &[url("one")]).unwrap();
        for _ in 0..200 {
            sleep(ms(100)).await;
            assert_ne!(two.transport.status(ONE).is_reachable, Some(true));
        }
        assert_open(&one, &two);
        let status = two.transport.status(ONE);
        assert_eq!(status.is_reachable, Some(false));
        assert!(status.reason.unwrap().contains("(dialed http://one:2380"));
        assert_eq!(one.transport.status(TWO).is_reachable, Some(true));
        network.set(&url("one"), Endpoint::Member(one.transport.clone()));
        wait_until("a dial", || two.transport.status(ONE).is_reachable == Some(true)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_for_a_peer_that_cannot_be_dialed_is_lost_and_the_status_says_why() {
    let (network, [one, two]) = network_and_pair().await;
    network.set(&url("two"), Endpoint::NeverConnects);
    let body = raftwire::transport::SnapshotBody::empty();
    let sent = one.transport.send_snapshot_in(raftwire::GroupId(0), TWO, &snapshot(9, 10), body);
    sent.unwrap().outcome().await.unwrap_err();
    wait_until("the status", || one.transport.status(TWO).is_reachable == Some(false)).await;
    assert!(one.transport.status(TWO).reason.unwrap().contains("(dialed http://two:2380"));
    assert_open(&one, &two);
}

#[tokio::test(start_paused = true)]
async fn a_peer_is_unreachable_while_only_its_old_connections_work() {
    let (network, [one, two]) = network_and_pair().await;
    sleep(ms(5000)).await;
    network.set(&url("two"), Endpoint::NeverConnects);
    one.transport.call(TWO, "any", Bytes::new(), ms(60_000)).await.unwrap_err();
    sleep(ms(20_000)).await;
    assert_open(&one, &two);
    assert_eq!(one.transport.status(TWO).is_reachable, Some(false));
    network.set(&url("two"), Endpoint::Member(two.transport.clone()));
    wait_until("a probe", || one.transport.status(TWO).is_reachable == Some(true)).await;
}

/// Plain RPC does this on a connection that the sender has dialed. Posted messages would take a round trip each.
#[tokio::test(start_paused = true)]
async fn a_leader_that_cannot_be_dialed_sends_the_heartbeats_of_many_groups_at_once() {
    let links = raftwire_testkit::links::Links::new(1000, ms(10));
    let [one, two] = [1, 2].map(|id| {
        let member = Member::of(config_with(id, |config| {
            own_dialect(config, "unused");
            links.configure(config);
        }));
        links.plug(id, &member.transport);
        member
    });
    let address = |id| [raftwire_testkit::links::Links::address(id).parse().unwrap()];
    one.transport.add_peer(TWO, &address(2)).unwrap();
    two.transport.add_peer(ONE, &address(3)).unwrap();
    sleep(ms(2000)).await;
    let began = Instant::now();
    one.send_all(&vec![heartbeat(0); 100]);
    two.receive(100).await;
    assert!(began.elapsed() < ms(20), "{:?}", began.elapsed());
}
