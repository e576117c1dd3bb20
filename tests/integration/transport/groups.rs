//! Many raft groups on the same connections.

use super::snapshots::body;
use super::support::*;
use raftwire::GroupId;
use raftwire::transport::GroupRouter;

const TWO: MemberId = MemberId(2);

/// A transport with groups. `others` gets its events.
struct Host {
    transport: Transport<Message>,
    router: Arc<GroupRouter<Message>>,
    others: Arc<Recorder>,
}

impl Host {
    fn start(id: u64, network: &Network, set: impl Fn(&mut TransportConfig)) -> Self {
        let mut config = config_with(id, |config| config.has_groups = true);
        config.dial = Some(Arc::new(network.clone()));
        set(&mut config);
        let (transport, others) = (Transport::new(config).unwrap(), Arc::new(Recorder::default()));
        let router = Arc::new(GroupRouter::with_fallback(others.clone()));
        transport.start(router.clone(), &Handle::current()).unwrap();
        network.set(&url(&format!("host{id}")), Endpoint::Member(transport.clone()));
        Self { transport, router, others }
    }

    fn add_group(&self, group: u64) -> Arc<Recorder> {
        let recorder = Arc::new(Recorder::default());
        self.router.insert(GroupId(group), recorder.clone());
        recorder
    }

    fn send(&self, group: u64, message: &Message) -> Result<(), SendError> {
        self.transport.send_in(GroupId(group), TWO, message)
    }
}

async fn hosts(network: &Network, set: impl Fn(&mut TransportConfig)) -> [Host; 2] {
    let hosts = [1, 2].map(|id| Host::start(id, network, &set));
    hosts[0].transport.add_peer(TWO, &[url("host2")]).unwrap();
    hosts[1].transport.add_peer(MemberId(1), &[url("host1")]).unwrap();
    sleep(ms(200)).await;
    assert!(all_open(&hosts[0].transport.peer(TWO).unwrap()));
    hosts
}

#[tokio::test(start_paused = true)]
async fn each_group_keeps_its_order_its_ids_and_the_compact_frame() {
    let [one, two] = hosts(&Network::default(), |_| {}).await;
    let groups = [0, 1, u64::MAX].map(|group| (group, two.add_group(group)));
    let of_replicas = |message| Message { from: MemberId(70), to: MemberId(71), ..message };
    let sent: Vec<_> = appends(&[10; 100]).into_iter().map(of_replicas).collect();
    for message in &sent {
        groups.iter().for_each(|(group, _)| one.send(*group, message).unwrap());
    }
    settle().await;
    for (group, recorder) in &groups {
        assert!(recorder.messages() == sent, "group {group}");
    }
    // An AppEntries of this entry has 43 bytes. The prefix has 6 bytes, and 15 for the largest group.
    let written = one.transport.peer(TWO).unwrap().stream(StreamKind::MsgApp).written_bytes;
    assert_eq!(written, 100 * (3 * 43 + 6 + 6 + 15) + 8);
}

#[tokio::test(start_paused = true)]
async fn groups_come_and_go() {
    let [one, two] = hosts(&Network::default(), |_| {}).await;
    let mut recorders = Vec::new();
    for index in 0..3 {
        one.send(5, &append(99, &[1])).unwrap();
        settle().await;
        recorders.push(two.add_group(5));
        one.send(5, &append(index, &[1])).unwrap();
        settle().await;
        assert!(two.router.remove(GroupId(5)).is_some());
    }
    for (index, recorder) in (0..).zip(recorders) {
        assert_eq!(recorder.messages(), [append(index, &[1])]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_heartbeats_of_a_burst_are_one_batch_even_if_the_writer_could_run() {
    let [one, two] = hosts(&Network::default(), |_| {}).await;
    let last = two.add_group(9999);
    let heartbeat = control(MessageType::HEARTBEAT, 1, 2, 7);
    let burst = one.transport.burst();
    for group in 0..10_000 {
        burst.send_in(GroupId(group), TWO, &heartbeat).unwrap();
        yield_once().await;
    }
    drop(burst);
    settle().await;
    let stream = *one.transport.peer(TWO).unwrap().stream(StreamKind::Message);
    assert_eq!((stream.written_messages, stream.written_batches), (10_000, 1));
    assert_eq!(last.messages(), [heartbeat]);
}

#[tokio::test(start_paused = true)]
async fn a_busy_group_leaves_room_and_is_overtaken() {
    let [one, two] = hosts(&Network::default(), |config| config.queue.bytes_max = 16 << 20).await;
    let arrivals = two.add_group(1);
    two.router.insert(GroupId(2), arrivals.clone());
    let busy = appends(&[64 << 10; 400]);
    let queued = busy.iter().take_while(|message| one.send(1, message).is_ok()).count();
    assert!((128..140).contains(&queued), "{queued} messages are half of the queue");
    let quiet = append(7777, &[10]);
    one.send(2, &quiet).unwrap();
    settle().await;
    let mut arrived = arrivals.messages();
    let position = arrived.iter().position(|message| *message == quiet).unwrap();
    assert_eq!(position, 4, "it waits for 256 KiB");
    arrived.remove(position);
    assert!(arrived == busy[..queued]);
}

#[tokio::test(start_paused = true)]
async fn groups_keep_their_order_while_they_change_lanes() {
    let [one, two] = hosts(&Network::default(), |_| {}).await;
    let groups: Vec<_> = (0..60).map(|group| two.add_group(group)).collect();
    // The urgent lane gets more batches than it may write in a row.
    let sent = appends(&[130 << 10, 130 << 10, 1, 130 << 10, 1]);
    for message in sent.iter().chain(&sent) {
        (0..60).for_each(|group| one.send(group, message).unwrap());
        yield_once().await;
    }
    settle().await;
    for recorder in groups {
        assert!(recorder.messages() == [&sent[..], &sent].concat());
    }
}

#[tokio::test(start_paused = true)]
async fn a_blocked_group_holds_back_only_its_own_appends() {
    let [one, two] = hosts(&Network::default(), |config| config.pool = pool(4 << 20)).await;
    let blocked = two.add_group(1);
    let others = Arc::new(Mutex::new(0));
    let counted = others.clone();
    two.router.insert(GroupId(2), Arc::new(move |_, _| *counted.lock().unwrap() += 1));
    blocked.pause_appends();
    // Each of these appends arrives in another block. Together the blocks are far above the budget.
    let held = appends(&[2000; 100]);
    for message in &held {
        one.send(1, message).unwrap();
        one.send(2, &append(9, &[200 << 10])).unwrap();
        settle().await;
    }
    let heartbeat = control(MessageType::HEARTBEAT, 1, 2, 7);
    one.send(1, &heartbeat).unwrap();
    settle().await;
    assert_eq!((*others.lock().unwrap(), blocked.messages()), (100, vec![heartbeat]));
    blocked.resume();
    settle().await;
    assert!(blocked.messages() == held);
    assert_eq!(two.others.events("dropped"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn reports_what_a_blocked_group_loses() {
    let network = Network::default();
    let [one, two] = hosts(&network, |_| {}).await;
    two.add_group(1).pause();
    for message in appends(&[1 << 20; 5]) {
        one.send(1, &message).unwrap();
    }
    settle().await;
    assert_eq!(two.others.events("dropped"), ["dropped 1 append messages from 1"]);
    network.cut();
    settle().await;
    assert_eq!(two.others.events("dropped")[1..], ["dropped 4 append messages from 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_new_handler_gets_what_the_blocked_one_has_left() {
    let [one, two] = hosts(&Network::default(), |_| {}).await;
    two.add_group(1).pause_appends();
    one.send(1, &append(9, &[1])).unwrap();
    settle().await;
    let new = two.add_group(1);
    sleep(ms(1100)).await;
    assert_eq!(new.messages(), [append(9, &[1])]);
}

#[tokio::test(start_paused = true)]
async fn posted_messages_and_snapshots_reach_their_group() {
    for sends_parts in [true, false] {
        let network = Network::default();
        let set =
            |config: &mut TransportConfig| config.snapshot_limits.set_sends_parts(sends_parts);
        let [one, two] = [1, 2].map(|id| Host::start(id, &network, set));
        one.transport.add_remote(TWO, &[url("host2")]).unwrap();
        let (sender, receiver, other) =
            (one.add_group(0xab), two.add_group(0xab), one.add_group(1));
        one.send(0xab, &append(9, &[1])).unwrap();
        settle().await;
        let send =
            |group| one.transport.send_snapshot_in(group, TWO, &snapshot(9, 1), body(vec![5]));
        send(GroupId(0xab)).unwrap().outcome().await.unwrap();
        assert_eq!(receiver.messages(), [append(9, &[1]), snapshot(9, 1)]);
        assert_eq!(receiver.databases(), [Ok(vec![5])]);
        assert_eq!((sender.snapshots(), other.snapshots()), (vec!["written"], vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn snapshots_wait_for_their_turn_within_a_limit_in_bytes() {
    let set = |config: &mut TransportConfig| config.snapshot_limits.waiting_bytes_max = 1 << 20;
    let [one, two] = hosts(&Network::default(), set).await;
    let receivers: Vec<_> = (0..100).map(|group| two.add_group(group)).collect();
    let send =
        |group| one.transport.send_snapshot_in(GroupId(group), TWO, &snapshot(9, 1), body(vec![5]));
    // The second round shows that all places are free again.
    for _ in 0..2 {
        // The transport sends two snapshots at once. The queue has room for 63 more, at a little over 16 KiB each.
        let sent: Vec<_> = (0..2 + 63).map(|group| send(group).unwrap()).collect();
        assert_eq!(send(99).unwrap_err(), SendError::QueueFull);
        sent[40].cancel();
        // The peer receives at most four snapshots at once. So success shows that the others have waited.
        for (group, sent) in sent.iter().enumerate() {
            assert_eq!(sent.outcome().await.is_ok(), group != 40, "{group}");
            assert_eq!(receivers[group].databases().len(), usize::from(group != 40));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_without_groups_refuses_them() {
    let network = Network::default();
    let (host, plain) = (Host::start(1, &network, |_| {}), Member::start(2, &network));
    host.transport.add_peer(TWO, &[]).unwrap();
    plain.transport.add_peer(MemberId(1), &[url("host1")]).unwrap();
    settle().await;
    assert_eq!(plain.recorder.events("failed: DialectMismatch").len(), 2);
    let refused = plain.transport.send_in(GroupId(1), MemberId(1), &append(9, &[]));
    assert_eq!(refused, Err(SendError::NoGroups));
}

#[tokio::test(start_paused = true)]
async fn a_dead_peer_causes_few_events_and_none_for_a_quiet_group() {
    let network = Network::default();
    network.set(&url("host2"), Endpoint::Refuses);
    let one = Host::start(1, &network, |_| {});
    let [quiet, busy] = [1, 2].map(|group| one.add_group(group));
    one.transport.add_peer(TWO, &[url("host2")]).unwrap();
    for _ in 0..10_000 {
        let _ = one.send(2, &append(9, &[1]));
        sleep(ms(1)).await;
    }
    // The waits grow from 100 ms to 1 s.
    assert_eq!(quiet.losses(), []);
    let events = busy.losses().len();
    assert!((10..=14).contains(&events), "{events}");
}
