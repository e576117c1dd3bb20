//! Host names that resolve slowly, to several addresses, or to another process than before.

use super::support::*;
use raftwire::transport::ResolveFuture;
use std::net::SocketAddr;

const TWO: MemberId = MemberId(2);

/// A network in which the name `two` has addresses from `10.0.0.1` on. They lead to the endpoints of their URLs.
#[derive(Clone, Default)]
struct Names {
    network: Network,
    /// The last bytes of the addresses, and the time for a lookup. Without addresses, the lookup fails.
    entry: Arc<Mutex<(Vec<u8>, Duration)>>,
}

impl Names {
    fn set(&self, hosts: &[u8], lookup_ms: u64) {
        *self.entry.lock().unwrap() = (hosts.to_vec(), ms(lookup_ms));
    }

    fn plug(&self, host: u8, endpoint: Endpoint) {
        self.network.set(&url(&format!("10.0.0.{host}")), endpoint);
    }

    /// Starts a process at this address. Member 2 has the name `two`, and is a peer of member 1.
    fn start(&self, id: u64, host: u8, network: &Network) -> Member {
        let member = Member::with(id, network, |it| own_dialect(it, "two"));
        self.plug(host, Endpoint::Member(member.transport.clone()));
        if id == 2 {
            member.transport.add_peer(MemberId(1), &[url("one")]).unwrap();
        }
        member
    }

    /// Starts member 1, which others reach through `networks`.
    fn start_one(&self, networks: &[&Network]) -> Member {
        let config = config_with(1, |it| own_dialect(it, "one"));
        let one = Member::dialing(config, Arc::new(self.clone()));
        networks.iter().for_each(|it| it.set(&url("one"), Endpoint::Member(one.transport.clone())));
        one.transport.add_peer(TWO, &[url("two")]).unwrap();
        one
    }

    async fn look_up(self) -> std::io::Result<Vec<SocketAddr>> {
        let (hosts, time) = self.entry.lock().unwrap().clone();
        sleep(time).await;
        let addresses = Vec::from_iter(hosts.iter().map(|it| ([10, 0, 0, *it], 2380).into()));
        Some(addresses).filter(|it| !it.is_empty()).ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn connect(&self, address: SocketAddr) -> DialFuture {
        self.network.dial(&url(&address.ip().to_string()))
    }
}

impl Dial for Names {
    fn dial(&self, _: &PeerUrl) -> DialFuture {
        let names = self.clone();
        Box::pin(async move { names.connect(names.clone().look_up().await?[0]).await })
    }

    fn resolve(&self, _: &PeerUrl) -> Option<ResolveFuture> {
        Some(Box::pin(self.clone().look_up()))
    }

    fn dial_at(&self, _: &PeerUrl, address: SocketAddr) -> DialFuture {
        self.connect(address)
    }
}

/// Returns the time until member 1 reads both streams of member 2.
async fn time_to_streams(one: &Member) -> Duration {
    let start = Instant::now();
    settle().await;
    wait_until("streams", || one.peer(2).streams.iter().all(|it| it.is_incoming_open)).await;
    start.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_slow_lookup_is_awaited_once_and_delays_no_restart() {
    for lookup_ms in [2500, 20_000] {
        let (names, back) = (Names::default(), Network::default());
        names.set(&[1], lookup_ms);
        let (one, two) = (names.start_one(&[&back]), names.start(2, 1, &back));
        assert!(time_to_streams(&one).await < ms(lookup_ms + 10));
        // The name server goes down too.
        for hosts in [&[1][..], &[]] {
            names.set(hosts, lookup_ms);
            two.transport.stop().await;
            names.plug(1, Endpoint::Refuses);
            sleep(ms(30_000)).await;
            let two = names.start(2, 1, &back);
            assert!(time_to_streams(&one).await < ms(100));
            two.transport.stop().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn finds_the_peer_behind_any_bad_first_address() {
    let other_cluster = Member::of(config_with(2, |it| it.cluster = ClusterId(8)));
    let other_member = Names::default().start(3, 1, &Network::default());
    for (first, limit_ms) in [
        (Endpoint::Member(other_member.transport.clone()), 10),
        (Endpoint::Member(other_cluster.transport.clone()), 10),
        (responds(response("404 Not Found", "", "")), 10),
        (Endpoint::Refuses, 10),
        (Endpoint::NeverConnects, 260),
        (Endpoint::Silent, 5010),
    ] {
        let (names, back) = (Names::default(), Network::default());
        names.set(&[1, 2], 1);
        names.plug(1, first);
        let (one, _two) = (names.start_one(&[&back]), names.start(2, 2, &back));
        assert!(time_to_streams(&one).await <= ms(limit_ms), "{:?}", one.recorder.events(""));
        // The next dials begin at the right address.
        sleep(ms(2000)).await;
        names.network.cut();
        assert!(time_to_streams(&one).await <= ms(5));
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_process_behind_the_name_gets_messages() {
    for (freezes, lookup_ms) in [(true, 1), (false, 1), (true, 300), (false, 300)] {
        let (names, of_old, of_new) = (Names::default(), Network::default(), Network::default());
        names.set(&[1], lookup_ms);
        let (one, old) = (names.start_one(&[&of_old, &of_new]), names.start(2, 1, &of_old));
        sleep(ms(2000)).await;
        assert_open(&one, &old);
        if freezes {
            names.plug(1, Endpoint::Silent);
            of_old.set(&url("one"), Endpoint::NeverConnects);
            names.network.blackhole();
            of_old.blackhole();
            sleep(ms(20_000)).await;
        }
        names.set(&[2], lookup_ms);
        let new = names.start(2, 2, &of_new);
        sleep(ms(if freezes { 6000 } else { 1500 })).await;
        names.plug(1, Endpoint::Member(old.transport.clone()));
        of_old.set(&url("one"), Endpoint::Member(one.transport.clone()));
        let ended = new.recorder.events("ended");
        for _ in 0..100 {
            one.send_all(&[append(1, &[1]), heartbeat(1)]);
            old.send_errors(&[control(MessageType::VOTE, 2, 1, 0)]);
            sleep(ms(200)).await;
        }
        let counts = [&new, &old, &one].map(|it| it.recorder.messages().len());
        assert_eq!(counts, [200, 0, 0], "{freezes} {lookup_ms}");
        assert_eq!(new.recorder.events("ended"), ended);
    }
}

#[tokio::test(start_paused = true)]
async fn a_successor_need_not_wait_until_the_streams_of_a_dead_host_time_out() {
    let (names, of_old, of_new) = (Names::default(), Network::default(), Network::default());
    names.set(&[1], 1);
    let (one, _old) = (names.start_one(&[&of_old, &of_new]), names.start(2, 1, &of_old));
    sleep(ms(2000)).await;
    names.network.blackhole();
    of_old.blackhole();
    let new = names.start(2, 1, &of_new);
    sleep(ms(20)).await;
    one.send_and_settle(&[append(1, &[1]), heartbeat(1)]).await;
    assert_eq!(new.recorder.messages().len(), 2);
    assert_open(&one, &new);
}

#[tokio::test(start_paused = true)]
async fn a_successor_gets_answers_before_its_name_follows_but_only_if_the_old_host_is_dead() {
    for (drops_dials, is_dead) in [(true, true), (true, false), (false, false)] {
        let (names, of_old, of_new) = (Names::default(), Network::default(), Network::default());
        names.set(&[1], 1);
        let (one, old) = (names.start_one(&[&of_old, &of_new]), names.start(2, 1, &of_old));
        sleep(ms(2000)).await;
        if drops_dials {
            names.plug(1, Endpoint::NeverConnects);
        }
        if is_dead {
            names.network.blackhole();
            of_old.blackhole();
        }
        let new = names.start(2, 2, &of_new);
        for _ in 0..10 {
            old.send_errors(&[control(MessageType::HEARTBEAT_RESP, 2, 1, 0)]);
            sleep(ms(50)).await;
        }
        one.send_and_settle(&[heartbeat(1)]).await;
        let counts = [&new, &old].map(|it| it.recorder.messages().len());
        assert_eq!(counts, if is_dead { [1, 0] } else { [0, 1] });
        assert_eq!(old.recorder.events("from 1 ended"), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn answers_to_a_successor_do_not_take_the_duplex_connection_of_the_dead_host() {
    let (names, of_old, of_new) = (Names::default(), Network::default(), Network::default());
    names.set(&[1], 1);
    let (one, _old) = (names.start_one(&[&of_old, &of_new]), names.start(2, 1, &of_old));
    sleep(ms(2000)).await;
    names.plug(1, Endpoint::NeverConnects);
    names.network.blackhole();
    of_old.blackhole();
    let new = names.start(2, 2, &of_new);
    // The new process opens its streams after 1 s. The streams of the dead process time out only after 5 s.
    sleep(ms(2000)).await;
    one.send_and_settle(&[control(MessageType::APP_RESP, 1, 2, 0)]).await;
    assert_eq!(new.recorder.messages().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_lost_query_does_not_hold_up_the_next_one() {
    let (names, back) = (Names::default(), Network::default());
    names.set(&[], 30_000);
    let (one, _two) = (names.start_one(&[&back]), names.start(2, 1, &back));
    settle().await;
    names.set(&[1], 1);
    assert!(time_to_streams(&one).await < ms(2010));
}

#[tokio::test(start_paused = true)]
async fn a_name_may_return_to_a_process_that_it_has_left() {
    let (names, back) = (Names::default(), Network::default());
    names.set(&[1], 1);
    let (one, first) = (names.start_one(&[&back]), names.start(2, 1, &back));
    sleep(ms(2000)).await;
    names.set(&[2], 1);
    let second = names.start(2, 2, &back);
    for (host, expected) in [(2, [0, 1]), (1, [1, 0])] {
        names.set(&[host], 1);
        sleep(ms(8000)).await;
        one.send_and_settle(&[append(1, &[1])]).await;
        assert_eq!([&first, &second].map(|it| it.recorder.messages().len()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_dial_that_hangs_at_another_address_finds_a_peer_that_has_restarted() {
    let (names, unplugged) = (Names::default(), Network::default());
    names.set(&[2, 9], 0);
    names.plug(2, Endpoint::Refuses);
    names.plug(9, Endpoint::NeverConnects);
    let one = names.start_one(&[]);
    sleep(ms(100)).await;
    let _two = names.start(2, 2, &unplugged);
    assert!(time_to_streams(&one).await <= ms(300));
}
