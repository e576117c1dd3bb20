//! Writes that begin together, with and without packing.

use super::cluster::{MINUTE, Node, bind, group, put, settings};
use super::simulated::{MS, cluster, on_lan};
use crate::adapter::{BoxError, ClusterId, Error, ErrorKind, Format, Packing, Serde, member_of};
use crate::store::{Command, Odd, Value};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::join_all;
use openraft::Config;
use raftwire::raftpb::Message;
use raftwire::transport::{GroupRouter, Transport, TransportConfig};
use raftwire_testkit::links::Links;
use std::assert_matches;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::iter::repeat_n;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use tokio::runtime::{Builder, Handle};
use tokio::time::{Instant, sleep};

pub(crate) const PACKING: Packing<Command, Option<String>> =
    Packing::new(Command::Many, |response, _| {
        response.unwrap().split(',').map(|it| it.strip_prefix('=').map(str::to_owned)).collect()
    });

/// The index of the entry, and the previous value.
type Written = Result<(u64, Option<String>), Error>;

async fn together(node: &Node, commands: impl IntoIterator<Item = Command>) -> Vec<Written> {
    let all = join_all(commands.into_iter().map(|command| node.forwarder.write(command))).await;
    all.into_iter().map(|it| it.map(|it| (it.log_id.index, it.data))).collect()
}

/// Puts the numbers below `count` at one key, and checks that each write gets the number before it. Returns the number of entries.
async fn count_up(node: &Node, count: usize, width: usize) -> usize {
    node.forwarder.write(Command::Clear).await.unwrap();
    let values = Vec::from_iter((0..count).map(|number| format!("{number:width$}")));
    let written = together(node, values.iter().map(|value| put("key", value))).await;
    let (indexes, mut old): (BTreeSet<_>, Vec<_>) = written.into_iter().map(Result::unwrap).unzip();
    old.push(node.get("key").await);
    assert!(old.into_iter().eq([None].into_iter().chain(values.into_iter().map(Some))));
    indexes.len()
}

async fn three(format: impl Format<Command> + Copy) -> (Links, Vec<Node>) {
    let links = Links::new(1000, MS);
    let nodes = cluster(&links, 3, format).await;
    (links, nodes)
}

#[tokio::test(start_paused = true)]
async fn each_write_gets_its_own_response_and_only_packing_saves_entries() {
    let (_links, nodes) = three(Serde).await;
    // At the leader, the first write goes alone.
    for (packing, entries) in [(None, [100; 2]), (Some(PACKING), [2, 1]), (None, [100; 2])] {
        nodes[0].forwarder.set_packing(packing);
        for (node, entries) in nodes.iter().zip(entries) {
            assert_eq!(count_up(node, 100, 8).await, entries, "node {}", node.id);
        }
    }
    assert_eq!(count_up(&nodes[0], 3000, 8).await, 3000);
}

#[tokio::test(start_paused = true)]
async fn a_pack_has_at_most_32_kib_and_no_large_command() {
    let (_links, nodes) = three(Serde).await;
    nodes[0].forwarder.set_packing(Some(PACKING));
    // The first write goes alone, and 31 of these commands fit into a pack.
    assert_eq!(count_up(&nodes[0], 1 + 62, 1024).await, 3);
    assert_eq!(count_up(&nodes[0], 1 + 63, 1024).await, 4);
    assert_eq!(count_up(&nodes[0], 10, 5000).await, 10);
}

#[tokio::test(start_paused = true)]
async fn a_refused_or_cancelled_command_does_not_harm_the_others() {
    let (_links, nodes) = three(Serde).await;
    nodes[0].forwarder.set_packing(Some(PACKING));
    for node in &nodes[..2] {
        let changing = Command::Show(Odd::Set { value: Value::Large(1) });
        let others = together(node, [put("a", "1"), put("b", "1"), changing, put("c", "1")]);
        let cancelled = async { node.forwarder.write(put("cancelled", "1")).now_or_never() };
        let (written, cancelled) = tokio::join!(biased; others, cancelled);
        let errors =
            Vec::from_iter(written.iter().map(|it| it.as_ref().err().map(Error::may_have_run)));
        assert_eq!(errors, [None, None, Some(false), None]);
        assert_eq!(written[2].as_ref().unwrap_err().kind(), ErrorKind::Invalid);
        assert!(cancelled.is_none() && nodes[0].pairs().keys().eq(["a", "b", "c"]));
    }
}

#[tokio::test(start_paused = true)]
async fn commands_go_singly_if_the_format_cannot_carry_their_pack() {
    let (_links, nodes) = three(Serde).await;
    for pack in [|_| Command::Show(Odd::Wide { number: 1 }), |_| panic!("planted")] {
        nodes[0].forwarder.set_packing(Some(Packing::new(pack, |_, _| Vec::new())));
        for node in &nodes[..2] {
            assert_eq!(count_up(node, 10, 8).await, 10);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_number_of_responses_fails_the_writes_of_the_pack() {
    let (_links, nodes) = three(Serde).await;
    nodes[0].forwarder.set_packing(Some(Packing::new(Command::Many, |it, _| vec![it])));
    for (node, packed) in nodes.iter().zip([2, 3]) {
        for written in together(node, repeat_n(put("a", "1"), 3)).await.drain(3 - packed..) {
            let error = written.unwrap_err();
            assert!(
                error.may_have_run()
                    && error.to_string().contains(&format!("1 responses for {packed}")),
                "{error}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_write_keeps_its_own_timeout() {
    for at in [0, 1] {
        let (links, nodes) = three(Serde).await;
        nodes[at].put("a", "1").await;
        [2, 3].into_iter().for_each(|follower| links.hold(1, follower));
        let (start, forwarder) = (Instant::now(), &nodes[at].forwarder);
        let write = async |ms: u32| {
            let written = forwarder.clone().with_timeout(ms * MS).write(put("a", "2")).await;
            let error = written.unwrap_err();
            assert!(error.may_have_run());
            assert_eq!(error.kind(), ErrorKind::Timeout);
            assert_eq!(start.elapsed(), ms * MS);
        };
        join_all([30, 40, 10, 10, 20].map(write)).await;
    }
}

#[tokio::test]
async fn responses_and_commands_may_exceed_the_limit_of_a_call_together() {
    for limits in [[5000, 1 << 20], [1 << 20, 5000]] {
        let hosts =
            [0, 1].map(|id| bind(settings(id).transport(|it| it.call_bytes_max = limits[id])));
        let nodes = group(&hosts, 0, 0).await;
        let value = |key: &str| key.repeat(if key == "c" { 6000 } else { 4000 });
        let keys = ["a", "b", "c", "d", "e"];
        for key in keys {
            nodes[0].write(key, &value(key)).await;
        }
        let written = together(&nodes[1], keys.map(|key| put(key, ""))).await;
        for (key, written) in keys.into_iter().zip(written) {
            match key {
                "c" => assert!(written.unwrap_err().to_string().contains("the limit is 5000")),
                _ => assert!(written.unwrap().1 == Some(value(key))),
            }
        }
        let written = together(&nodes[1], keys.map(|key| put(key, &value(key)))).await;
        assert!(written.iter().map(Result::is_ok).eq(keys.map(|key| key != "c")));
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_of_release_0_1_6_is_declined_so_that_its_writes_come_singly() {
    let (_links, nodes) = three(Serde).await;
    nodes[1].put("a", "1").await;
    let call = |name, request| nodes[1].host.transport().call(member_of(&1), name, request, MINUTE);
    let declined = call("raftwire.writes", Bytes::from_static(b"\x0a\x01a\x10\x40")).await;
    assert_matches!(declined.unwrap_err().kind, raftwire::transport::CallErrorKind::NoHandler);
    call("raftwire.write", Serde::encode(&put("a", "2")).unwrap()).await.unwrap();
    assert_eq!(nodes[1].get("a").await.unwrap(), "2");
}

/// Takes the new connections of node 1, and passes their calls on, each in a task. Raft keeps its open streams.
///
/// It refuses as many calls as `refusals` says.
pub(super) fn stand_in(links: &Links, leader: &Node, refusals: usize) {
    let mut config = TransportConfig::new(member_of(&1), ClusterId(7));
    config.has_groups = true;
    links.configure(&mut config);
    let other = Transport::<Message>::new(config).unwrap();
    other.start(Arc::new(GroupRouter::new()), &Handle::current()).unwrap();
    for name in ["raftwire.write", "raftwire.read"] {
        let (leader, calls) = (leader.host.transport().clone(), AtomicUsize::new(0));
        other.answer_calls(name, move |call| {
            let (leader, refuses) = (leader.clone(), calls.fetch_add(1, SeqCst) < refusals);
            async move {
                if refuses {
                    return Ok(Bytes::from_static(b"\x0a\x07not yet"));
                }
                Ok(leader.call(member_of(&1), name, call.request, MINUTE).await?)
            }
        });
    }
    links.plug(1, &other);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_runs_each_write_in_a_task_takes_them_too() {
    let (links, nodes) = three(Serde).await;
    stand_in(&links, &nodes[0], 0);
    assert_eq!(count_up(&nodes[1], 10, 8).await, 10);
}

#[tokio::test(start_paused = true)]
async fn no_write_is_lost_or_applied_twice_while_leaders_change_and_answers_are_lost() {
    for packing in [None, Some(PACKING)] {
        let (links, nodes) = three(Serde).await;
        nodes.iter().for_each(|node| node.forwarder.set_packing(packing));
        nodes[0].put("all", ";").await;
        let (first_term, end) = (nodes[0].term().await, Instant::now() + 6000 * MS);
        let faults = async {
            while Instant::now() < end {
                let leader = nodes[0].forwarder.leader().await.unwrap();
                (1..=3).for_each(|other| links.hold(leader, other));
                sleep(1003 * MS).await;
                (1..=3).for_each(|other| links.release(leader, other));
                sleep(500 * MS).await;
            }
        };
        let indexes = RefCell::new(Vec::new());
        let write = async |writer: usize| {
            let (forwarder, mut results) =
                (nodes[writer % 3].forwarder.clone().with_timeout(300 * MS), Vec::new());
            while Instant::now() < end {
                let mark = format!("{writer}.{}", results.len());
                let written =
                    forwarder.write(Command::Append { suffix: Some(format!("{mark};")) }).await;
                indexes.borrow_mut().extend(written.iter().map(|it| it.log_id.index));
                results.push((mark, written.err().map(|error| error.may_have_run())));
                sleep(50 * MS).await;
            }
            results
        };
        let results = tokio::join!(faults, join_all((0..12).map(write))).1.concat();
        let all = nodes[0].get("all").await.unwrap();
        for (mark, may_have_run) in &results {
            let times = all.split(';').filter(|it| it == mark).count();
            assert_matches!(
                (may_have_run, times),
                (None, 1) | (Some(true), 0 | 1) | (Some(false), 0),
                "{mark}: {may_have_run:?}, {times}"
            );
        }
        assert!([None, Some(true)].iter().all(|kind| results.iter().any(|it| it.1 == *kind)));
        let indexes = indexes.take();
        assert_eq!(BTreeSet::from_iter(&indexes).len() < indexes.len(), packing.is_some());
        assert!(nodes[0].term().await >= first_term + 2);
        for node in &nodes {
            assert!(node.get("all").await.unwrap() == all);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_encodes_a_command_once_for_all_followers() {
    thread_local!(static ENCODED: Cell<usize> = const { Cell::new(0) });

    #[derive(Clone, Copy)]
    struct Counting;

    impl Format<Command> for Counting {
        fn encode(command: &Command) -> Result<Bytes, BoxError> {
            ENCODED.set(ENCODED.get() + 1);
            Serde::encode(command)
        }

        fn decode(bytes: Bytes) -> Result<Command, BoxError> {
            Serde::decode(bytes)
        }
    }

    let nodes = cluster(&Links::new(1000, MS), 5, Counting).await;
    let write = async |key: u8| nodes[0].write(&key.to_string(), &format!("{key:5000}")).await;
    let last = join_all((0..20).map(write)).await[19];
    for node in &nodes {
        node.applied(last).await;
        assert!(node.pairs() == nodes[0].pairs());
    }
    assert_eq!(ENCODED.get(), 20);
}

#[tokio::test(start_paused = true)]
async fn a_panic_while_packing_fails_only_its_batch() {
    let (_links, nodes) = three(Serde).await;
    for (node, entries) in nodes.iter().zip([2, 1]) {
        nodes[0].forwarder.set_packing(Some(Packing::new(Command::Many, |_, _| panic!("planted"))));
        let error = together(node, repeat_n(put("a", "1"), 3)).await.remove(2).unwrap_err();
        assert!(error.may_have_run() && error.to_string().contains("panicked"), "{error}");
        assert_eq!(error.kind(), ErrorKind::Failed);
        nodes[0].forwarder.set_packing(Some(PACKING));
        assert_eq!(count_up(node, 10, 8).await, entries);
    }
}

#[tokio::test(start_paused = true)]
async fn small_writes_do_not_wait_for_large_responses() {
    // The second case exceeds the 64 MiB of answers that may wait for the connection.
    for (packing, large) in [(None, 1), (Some(PACKING), 1), (None, 10)] {
        let nodes = cluster(&Links::with_rate(1 << 20, MS), 3, Serde).await;
        nodes[0].forwarder.set_packing(packing);
        let pairs = (0..large).map(|it| (format!("large {it}"), "v".repeat(8 << 20)));
        nodes[0].store.0.lock().unwrap().pairs.extend(pairs);
        nodes[0].store.0.lock().unwrap().pairs.insert("medium".into(), "v".repeat(20_000));
        let hasty = nodes[1].forwarder.clone().with_timeout(3000 * MS);
        let small = |count| join_all((0..count).map(|_| hasty.write(put("small", "1"))));
        let large = join_all((0..large).map(|it| hasty.write(put(&format!("large {it}"), ""))));
        let later = async {
            sleep(500 * MS).await;
            hasty.write(put("medium", "")).await.unwrap();
            small(5).await
        };
        let (before, _, after, later) = tokio::join!(biased; small(20), large, small(20), later);
        let all = before.iter().chain(&after).chain(&later);
        assert_eq!(all.filter(|it| it.is_err()).count(), 0);
    }
}

#[test]
fn many_large_responses_all_arrive_and_are_not_all_encoded_at_once() {
    /// Stands for a response that shares its memory with the state machine.
    struct Large;

    impl Format<Option<String>> for Large {
        fn encode(_: &Option<String>) -> Result<Bytes, BoxError> {
            Ok(vec![0; 3 << 20].into())
        }

        fn decode(bytes: Bytes) -> Result<Option<String>, BoxError> {
            Ok((bytes.len() == 3 << 20).then_some(None).ok_or("a part is missing")?)
        }
    }

    let runtime = Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let (_lan, nodes) = runtime.block_on(on_lan(3, &Config::default(), |_| {}));
    let forwarders = Vec::from_iter(nodes.iter().map(|it| it.network.forwarder(&it.raft, Large)));
    let mut failed = 0;
    let memory = allocation_counter::measure(|| {
        let writes = (0..240).map(|it| forwarders[1 + it % 2].write(put("key", "1")));
        failed = runtime.block_on(join_all(writes)).iter().filter(|it| it.is_err()).count();
    });
    println!("{failed} writes failed, at {} MiB", memory.bytes_max >> 20);
    assert!(failed == 0 && memory.bytes_max < 200 << 20);
}

#[tokio::test(start_paused = true)]
async fn a_write_ends_at_its_deadline_whichever_writes_have_come_and_gone() {
    for (at, seed) in [0, 1].into_iter().flat_map(|at| (0..5).map(move |seed| (at, seed))) {
        let ((links, nodes), mut random) = (three(Serde).await, fastrand::Rng::with_seed(seed));
        nodes[at].put("a", "1").await;
        [2, 3].into_iter().for_each(|follower| links.hold(1, follower));
        let write = async |[pause, limit, patience]: [u32; 3]| {
            sleep(pause * MS).await;
            let (start, forwarder) = (Instant::now(), nodes[at].forwarder.clone());
            let forwarder = forwarder.with_timeout(limit * MS);
            let written = tokio::time::timeout(patience * MS, forwarder.write(put("a", "2"))).await;
            assert!(!matches!(written, Ok(Ok(_))));
            assert_eq!(start.elapsed(), limit.min(patience) * MS, "seed {seed}");
        };
        join_all((0..40).map(|_| write([60, 40, 80].map(|most| random.u32(1..most))))).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_commits_in_time_succeeds_although_it_is_polled_late() {
    let (_links, nodes) = three(Serde).await;
    for node in &nodes {
        node.put("a", "1").await;
        let forwarder = node.forwarder.clone().with_timeout(100 * MS);
        let mut write = Box::pin(forwarder.write(put("a", "2")));
        assert!((&mut write).now_or_never().is_none());
        sleep(200 * MS).await;
        write.await.unwrap();
    }
}

#[test]
fn writes_fail_when_the_runtime_of_their_host_ends() {
    let start = || Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let (runtime, other) = (start(), start());
    let (_links, nodes) = runtime.block_on(three(Serde));
    let mut early = Box::pin(nodes[0].forwarder.write(put("a", "1")));
    assert!(other.block_on(async { (&mut early).now_or_never() }).is_none());
    let mut queued = Box::pin(nodes[0].forwarder.write(put("a", "2")));
    assert!(other.block_on(async { (&mut queued).now_or_never() }).is_none());
    drop(runtime);
    let end = |write| other.block_on(async { tokio::time::timeout(MS, write).await }).unwrap();
    assert!(end(early).is_err_and(|it: Error| it.may_have_run()));
    for write in [queued, Box::pin(nodes[1].forwarder.write(put("a", "3")))] {
        let error = end(write).unwrap_err();
        assert_eq!((error.kind(), error.may_have_run()), (ErrorKind::Stopped, false));
    }
}

#[tokio::test(start_paused = true)]
async fn writes_with_different_timeouts_share_an_entry() {
    let (_links, nodes) = three(Serde).await;
    nodes[0].forwarder.set_packing(Some(PACKING));
    for node in &nodes[..2] {
        let write = async |ms: u32| {
            let forwarder = node.forwarder.clone().with_timeout(ms * MS);
            forwarder.write(put("key", "1")).await.unwrap().log_id.index
        };
        let entries = BTreeSet::from_iter(join_all((1000..1256).map(write)).await).len();
        assert!(entries <= 2, "{entries} entries at node {}", node.id);
    }
}
