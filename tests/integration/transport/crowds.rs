//! Many members of raftwire's own dialects, most of which have nothing to say to each other.

use super::support::*;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

const ONE: MemberId = MemberId(1);

fn address(id: u64) -> PeerUrl {
    url(&format!("host{id}"))
}

fn start(id: u64, network: &Network, dialect: fn(&mut TransportConfig)) -> Member {
    let member = Member::with(id, network, |config| {
        (config.is_duplex, config.urls) = (true, vec![address(id)]);
        dialect(config);
    });
    network.set(&address(id), Endpoint::Member(member.transport.clone()));
    member
}

fn groups(config: &mut TransportConfig) {
    config.has_groups = true;
}

fn raft_rs(config: &mut TransportConfig) {
    config.codec.dialect = Dialect::RaftRs;
}

fn name_all(member: &Member, count: u64) {
    for id in (1..=count).filter(|id| *id != member.transport.config().id.0) {
        member.transport.set_peer(MemberId(id), &[address(id)]).unwrap();
    }
}

/// Starts the members 1 to `count`, each with all others as its peers.
fn mesh(network: &Network, count: u64, dialect: fn(&mut TransportConfig)) -> Vec<Member> {
    let members = Vec::from_iter((1..=count).map(|id| start(id, network, dialect)));
    members.iter().for_each(|member| name_all(member, count));
    members
}

fn tasks() -> usize {
    Handle::current().metrics().num_alive_tasks()
}

#[tokio::test(start_paused = true)]
async fn peers_that_exchange_no_messages_cost_no_task_and_no_dial() {
    for dialect in [groups, raft_rs] {
        let (network, before) = (Network::default(), tasks());
        let members = mesh(&network, 30, dialect);
        sleep(ms(100)).await;
        let idle = tasks();
        assert!(idle - before <= 2 * 30, "{} tasks", idle - before);
        for to in 2..=30 {
            members[0].send_all(&[control(MessageType::VOTE, 1, to, 0)]);
        }
        settle().await;
        for (id, member) in (1..).zip(&members).skip(1) {
            assert_eq!(member.recorder.messages().len(), 1);
            member.send_all(&[control(MessageType::VOTE_RESP, id, 1, 0)]);
        }
        settle().await;
        assert_eq!(members[0].recorder.messages().len(), 29);
        assert_open(&members[0], &members[1]);
        assert_eq!(members[1].transport.status(ONE).is_reachable, Some(true));
        sleep(ms(21_000)).await;
        let dials = network.dials().len();
        sleep(ms(60_000)).await;
        assert!(tasks() <= idle, "{} tasks, and {idle} before", tasks());
        assert_eq!(network.dials().len(), dials);
        assert_eq!(members[1].transport.status(ONE).is_reachable, None);
        assert_eq!(members[1].peer(1).disconnections, 0);
        members.iter().for_each(|member| member.transport.abort());
        settle().await;
    }
}

/// Starts two of nine members, 100 ms apart.
fn distant_pair() -> [Member; 2] {
    let links = raftwire_testkit::links::Links::new(100, ms(100));
    [1, 2].map(|id| {
        let member = Member::of(config_with(id, |config| {
            own_dialect(config, "unused");
            links.configure(config);
        }));
        links.plug(id, &member.transport);
        for peer in (1..=9).filter(|peer| *peer != id) {
            let address = raftwire_testkit::links::Links::address(peer);
            member.transport.set_peer_address(MemberId(peer), &address).unwrap();
        }
        member
    })
}

#[tokio::test(start_paused = true)]
async fn a_burst_to_a_resting_peer_arrives_whole_and_in_order_within_a_few_round_trips() {
    let proposals = (1..=200).map(proposal);
    for burst in [Vec::from_iter((0..200).map(heartbeat)), Vec::from_iter(proposals)] {
        let [one, two] = distant_pair();
        sleep(ms(20_000)).await;
        one.send_all(&burst);
        sleep(ms(400)).await;
        two.send_all(&[control(MessageType::HEARTBEAT_RESP, 2, 1, 0)]);
        sleep(ms(1500)).await;
        assert!(two.recorder.messages() == burst);
        assert_eq!(one.recorder.losses(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn no_message_is_lost_while_streams_end_and_open_again() {
    let [one, two] = distant_pair();
    let sent = Vec::from_iter((0..150).map(heartbeat));
    for (round, message) in (0..).zip(&sent) {
        one.transport.send(message).unwrap();
        two.transport.send(&control(MessageType::HEARTBEAT_RESP, 2, 1, round)).unwrap();
        sleep(ms(4000 + 90 * round)).await;
    }
    assert_eq!((two.recorder.messages(), one.recorder.messages().len()), (sent, 150));
    assert!(one.recorder.events("message to 2 opened").len() > 50);
}

#[tokio::test(start_paused = true)]
async fn a_member_with_many_peers_that_is_back_gets_the_next_heartbeats() {
    for down in [Endpoint::Refuses, Endpoint::NeverConnects, Endpoint::Silent] {
        for down_ms in (20_000..22_000).step_by(500) {
            let network = Network::default();
            let one = start(1, &network, groups);
            network.set(&address(2), down.clone());
            name_all(&one, 9);
            let beat = async |time_ms| {
                for _ in 0..time_ms / 50 {
                    one.send_errors(&[heartbeat(1), append(1, &[1])]);
                    sleep(ms(50)).await;
                }
            };
            beat(down_ms).await;
            assert_eq!(one.transport.status(MemberId(2)).is_reachable, Some(false));
            let two = start(2, &network, groups);
            name_all(&two, 9);
            beat(200).await;
            let arrived = two.recorder.messages();
            for wanted in [MessageType::HEARTBEAT, MessageType::APP] {
                assert!(!of_type(&arrived, wanted).is_empty(), "{down_ms} {wanted:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_keeps_its_idle_streams_is_not_made_to_redial() {
    let network = Network::default();
    let [one, two] = [1, 2].map(|id| start(id, &network, groups));
    name_all(&one, 9);
    name_all(&two, 2);
    sleep(ms(30_000)).await;
    let opened = two.recorder.events("opened").len();
    sleep(ms(60_000)).await;
    assert_eq!(two.recorder.events("opened").len(), opened);
    assert_eq!(two.transport.status(ONE).is_reachable, Some(true));
}

/// Dials one member from an IP address, and counts the dials.
struct From(u64, Transport<Message>, Arc<AtomicUsize>);

impl Dial for From {
    fn dial(&self, _: &PeerUrl) -> DialFuture {
        let (near, far) = tokio::io::duplex(64 << 10);
        let from = format!("10.0.{}.{}:1", self.0 / 256, self.0 % 256);
        self.1.accept(Box::new(far), from.parse().ok()).unwrap();
        self.2.fetch_add(1, Relaxed);
        Box::pin(async { Ok(Box::new(near) as BoxSocket) })
    }
}

#[tokio::test(start_paused = true)]
async fn hosts_that_a_member_does_not_know_stop_dialing_it() {
    for (count, is_talking) in [(40, false), (400, false), (40, true)] {
        let (network, dials) = (Network::default(), Arc::<AtomicUsize>::default());
        let one = start(1, &network, groups);
        let hosts = Vec::from_iter((2..count + 2).map(|id| {
            let config = config_with(id, |it| own_dialect(it, &format!("host{id}")));
            let dial = From(id, one.transport.clone(), dials.clone());
            let host = Member::dialing(config, Arc::new(dial));
            host.transport.add_peer(ONE, &[address(1)]).unwrap();
            host
        }));
        let pass = async |time_ms| {
            for _ in 0..time_ms / 100 {
                for (id, host) in (2..).zip(&hosts).filter(|_| is_talking) {
                    host.send_errors(&[control(MessageType::HEARTBEAT, id, 1, 0)]);
                }
                sleep(ms(100)).await;
            }
        };
        pass(6000).await;
        let before = (dials.load(Relaxed), one.recorder.events("ended").len());
        pass(10_000).await;
        assert_eq!(one.recorder.events("ended").len(), before.1, "{count} {is_talking}");
        if !is_talking {
            assert_eq!(dials.load(Relaxed), before.0, "{count}");
            // A host that was refused still gets its answer.
            let (id, last) = (count + 1, hosts.last().unwrap());
            last.send_and_settle(&[control(MessageType::VOTE, id, 1, 0)]).await;
            one.send_and_settle(&[control(MessageType::VOTE_RESP, 1, id, 0)]).await;
            assert_eq!(last.recorder.messages().len(), 1);
        }
        hosts.iter().chain([&one]).for_each(|it| it.transport.abort());
    }
}
