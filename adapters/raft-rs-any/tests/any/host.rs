//! One `Host` carries the messages of many groups.

use crate::{Build, message};
use raft::SnapshotStatus::{Failure, Finish};
use raft::eraftpb::Message;
use raft::eraftpb::MessageType::{
    MsgAppend, MsgAppendResponse, MsgHeartbeat, MsgHeartbeatResponse, MsgPropose, MsgSnapshot,
};
use raftwire::transport::{Transport, TransportConfig};
use raftwire_raft_rs_any::{Arrival, ClusterId, GroupId, Host, Input, MemberId, config};
use raftwire_testkit::links::Links;
use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::sleep;

struct End {
    host: Host<Build>,
    arrivals: Receiver<Arrival<Build>>,
}

impl End {
    fn start(id: u64, links: &Links, change: impl Fn(&mut TransportConfig)) -> Self {
        let (mut config, (sender, arrivals)) = (config(MemberId(id), ClusterId(7)), channel());
        links.configure(&mut config);
        config.snapshot_limits.uses_threads = false;
        change(&mut config);
        let host =
            Host::start(config, &Handle::current(), move |it| drop(sender.send(it))).unwrap();
        links.plug(id, host.transport());
        host.set_peer(3 - id, Links::address(3 - id)).unwrap();
        Self { host, arrivals }
    }

    fn send_to_all(&mut self, groups: u64, message: &Message) {
        let mut outbox = self.host.outbox();
        (0..groups).for_each(|group| outbox.send(GroupId(group), [message.clone()]));
    }

    fn inputs(&self) -> Vec<(u64, Input<Build>)> {
        let batches = self.arrivals.try_iter().map(|arrival| match arrival {
            Arrival::Batch(batch) => batch,
            other => panic!("{other:?}"),
        });
        batches.flatten().map(|(group, input)| (group.0, input)).collect()
    }

    fn messages(&self) -> Vec<(u64, Message)> {
        let message = |(group, input)| match input {
            Input::Message::<Build>(received) => (group, received.into_message()),
            other => panic!("{other:?}"),
        };
        self.inputs().into_iter().map(message).collect()
    }

    fn unreachable_reports(&self) -> usize {
        self.arrivals
            .try_iter()
            .filter(|it| matches!(it, Arrival::Unreachable(MemberId(2))))
            .count()
    }
}

async fn pair(change: impl Fn(&mut TransportConfig)) -> (Links, [End; 2]) {
    let links = Links::new(10_000, Duration::from_millis(1));
    let ends = [1, 2].map(|id| End::start(id, &links, &change));
    settle().await;
    (links, ends)
}

async fn settle() {
    sleep(Duration::from_millis(500)).await;
}

fn with_entry(mut message: Message, index: u64, bytes: usize) -> Message {
    (message.log_term, message.index) = (1, index);
    message.entries.clear();
    let entry = message.entries.push_default();
    (entry.term, entry.index, entry.data) = (1, index + 1, vec![7; bytes].into());
    message
}

#[tokio::test(start_paused = true)]
async fn each_group_gets_its_messages_of_each_type_in_order() {
    let (_links, [mut one, two]) = pair(|_| {}).await;
    let (mut rng, mut sent) = (fastrand::Rng::with_seed(1), BTreeMap::<_, Vec<_>>::new());
    for _ in 0..20 {
        let mut outbox = one.host.outbox();
        for _ in 0..rng.usize(..1000) {
            let (group, kind) =
                (rng.u64(..50), [MsgAppend, MsgPropose, MsgHeartbeat][rng.usize(..3)]);
            let earlier = sent.entry((group, kind as i32)).or_default();
            let mut next = Message { commit: rng.u64(..), ..message(kind, 1, 2) };
            if kind != MsgHeartbeat {
                next = with_entry(next, earlier.len() as u64, rng.usize(1..2000));
            }
            earlier.push(next.clone());
            outbox.send(GroupId(group), [next]);
        }
        drop(outbox);
        sleep(Duration::from_millis(rng.u64(..3))).await;
    }
    settle().await;
    let mut arrived = BTreeMap::<_, Vec<_>>::new();
    for (group, message) in two.messages() {
        arrived.entry((group, message.msg_type as i32)).or_default().push(message);
    }
    assert!(arrived == sent);
}

#[tokio::test(start_paused = true)]
async fn the_heartbeats_of_all_groups_take_one_write_and_few_batches() {
    let (_links, [mut one, two]) = pair(|_| {}).await;
    one.send_to_all(10_000, &message(MsgHeartbeat, 1, 2));
    settle().await;
    let streams = one.host.transport().peer(MemberId(2)).unwrap().streams;
    assert_eq!((streams[1].written_messages, streams[1].written_batches), (10_000, 1));
    assert!(streams[1].written_bytes < 9 * 10_000 + 100, "{streams:?}");
    assert!(two.arrivals.try_iter().count() < 30);
}

#[tokio::test(start_paused = true)]
async fn an_answer_replaces_only_an_earlier_success_of_its_own_group() {
    let (_links, [mut one, two]) = pair(|_| {}).await;
    let mut outbox = one.host.outbox();
    for (group, index, reject) in
        [(1, 5, false), (1, 6, false), (2, 7, false), (2, 8, true), (2, 9, false)]
    {
        outbox
            .send(GroupId(group), [Message { index, reject, ..message(MsgAppendResponse, 1, 2) }]);
    }
    drop(outbox);
    settle().await;
    let arrived = Vec::from_iter(two.messages().into_iter().map(|(group, it)| (group, it.index)));
    assert_eq!(arrived, [(1, 6), (2, 7), (2, 8), (2, 9)]);
}

#[tokio::test(start_paused = true)]
async fn a_dead_host_is_one_report_until_it_has_answered() {
    let (links, [mut one, mut two]) = pair(|_| {}).await;
    for _ in 0..2 {
        two.host.transport().abort();
        for _ in 0..10 {
            one.send_to_all(1000, &message(MsgHeartbeat, 1, 2));
            settle().await;
        }
        assert_eq!(one.unreachable_reports(), 1);
        two = End::start(2, &links, |_| {});
        sleep(Duration::from_secs(10)).await;
        two.send_to_all(1, &message(MsgHeartbeatResponse, 2, 1));
        settle().await;
        assert_eq!(one.messages().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_is_reported_only_to_the_busy_group() {
    let (_links, [mut one, two]) = pair(|config| config.queue.bytes_max = 1 << 20).await;
    let mut outbox = one.host.outbox();
    outbox.send(GroupId(1), vec![with_entry(message(MsgPropose, 1, 2), 0, 300 << 10); 3]);
    outbox.send(GroupId(2), [message(MsgPropose, 1, 2)]);
    drop(outbox);
    settle().await;
    assert_matches!(one.inputs()[..], [(1, Input::Unreachable(2))]);
    assert_eq!(Vec::from_iter(two.messages().iter().map(|it| it.0)), [1, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn nodes_may_have_ids_of_their_own_and_learn_the_outcome_of_a_snapshot() {
    let (_links, [mut one, two]) = pair(|_| {}).await;
    let snapshots = [20, 30].map(|to| message(MsgSnapshot, 10, to));
    one.host.outbox().send_via(GroupId(4), snapshots, |node| MemberId(node / 10));
    settle().await;
    let reports = one.inputs();
    assert_matches!(
        reports[..],
        [(4, Input::Snapshot(30, Failure)), (4, Input::Snapshot(20, Finish))]
    );
    let Ok(Arrival::Batch(mut batch)) = two.arrivals.try_recv() else { panic!("no snapshot") };
    assert_eq!(batch.host(), MemberId(1));
    assert_matches!(batch.next(), Some((GroupId(4), Input::Message(it))) if it.to() == 20);
}

#[tokio::test(start_paused = true)]
async fn drops_a_proposal_without_an_entry() {
    let (_links, [mut one, two]) = pair(|_| {}).await;
    let (valid, mut empty) = (message(MsgPropose, 1, 2), message(MsgPropose, 1, 2));
    empty.entries.clear();
    one.host.outbox().send(GroupId(1), [empty, valid.clone()]);
    settle().await;
    assert_eq!(two.messages(), [(1, valid)]);
}

#[tokio::test(start_paused = true)]
async fn batches_that_wait_hold_back_the_sender_and_lose_nothing() {
    let (_links, [mut one, two]) = pair(|_| {}).await;
    for _ in 0..5 {
        one.send_to_all(100_000, &message(MsgHeartbeat, 1, 2));
        settle().await;
    }
    let count = || {
        two.arrivals
            .try_iter()
            .map(|it| if let Arrival::Batch(it) = it { it.count() } else { 0 })
            .sum::<usize>()
    };
    let waited = count();
    assert!((100_000..400_000).contains(&waited), "{waited}");
    settle().await;
    assert_eq!(waited + count(), 500_000);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_append_is_sent_once_until_the_follower_rejects_it() {
    let (_links, [mut one, mut two]) = pair(|_| {}).await;
    let append = with_entry(message(MsgAppend, 1, 2), 5, 1000);
    let mut copies = async |two: &End| {
        one.host.outbox().send(GroupId(0), [message(MsgHeartbeat, 1, 2)]);
        settle().await;
        one.send_to_all(1, &append);
        settle().await;
        two.messages().iter().filter(|it| it.1 == append).count()
    };
    assert_eq!([copies(&two).await, copies(&two).await], [1, 0]);
    two.send_to_all(1, &Message { index: 6, reject: true, ..message(MsgAppendResponse, 2, 1) });
    assert_eq!(copies(&two).await, 1);
}

#[tokio::test]
async fn a_transport_without_groups_is_refused() {
    let transport = Transport::new(config(MemberId(1), ClusterId(7))).unwrap();
    let error = Host::<Build>::new(&transport, &Handle::current(), drop).unwrap_err();
    assert!(error.to_string().contains("set has_groups"), "{error}");
}
