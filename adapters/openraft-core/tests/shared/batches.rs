//! Writes that begin together, with and without packing.

use super::cluster::{MINUTE, Node, bind, group, put, settings};
use super::simulated::{MS, cluster};
use crate::adapter::{BoxError, ClusterId, Error, ErrorKind, Format, Packing, Serde, member_of};
use crate::store::{Command, Odd, Value};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::join_all;
use raftwire::raftpb::Message;
use raftwire::transport::{GroupRouter, Transport, TransportConfig};
use raftwire_testkit::links::Links;
use std::assert_matches;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::iter::repeat_n;
use std::sync::Arc;
use tokio::runtime::Handle;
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
    for (packing, entries) in [(None, 100), (Some(PACKING), 2), (None, 100)] {
        nodes[0].forwarder.set_packing(packing);
        for node in &nodes[..2] {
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
    let unreadable = Packing::new(|_| Command::Show(Odd::Wide { number: 1 }), |_, _| Vec::new());
    nodes[0].forwarder.set_packing(Some(unreadable));
    for node in &nodes[..2] {
        assert_eq!(count_up(node, 10, 8).await, 10);
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_number_of_responses_fails_the_writes_of_the_pack() {
    let (_links, nodes) = three(Serde).await;
    nodes[0].forwarder.set_packing(Some(Packing::new(Command::Many, |it, _| vec![it])));
    for node in &nodes[..2] {
        for written in together(node, repeat_n(put("a", "1"), 3)).await.drain(1..) {
            let error = written.unwrap_err();
            assert!(
                error.may_have_run() && error.to_string().contains("1 responses for 2"),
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
async fn a_leader_without_batches_gets_each_write_singly() {
    let (links, nodes) = three(Serde).await;
    nodes[0].forwarder.set_packing(Some(PACKING));
    // This transport takes the leader's new connections, and passes single writes and reads on. Raft keeps its open streams.
    let mut config = TransportConfig::new(member_of(&1), ClusterId(7));
    config.has_groups = true;
    let old = Transport::<Message>::new(config).unwrap();
    old.start(Arc::new(GroupRouter::new()), &Handle::current()).unwrap();
    for name in ["raftwire.write", "raftwire.read"] {
        let leader = nodes[0].host.transport().clone();
        old.answer_calls(name, move |call| {
            let leader = leader.clone();
            async move { Ok(leader.call(member_of(&1), name, call.request, MINUTE).await?) }
        });
    }
    links.plug(1, &old);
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
    for node in &nodes[..2] {
        nodes[0].forwarder.set_packing(Some(Packing::new(Command::Many, |_, _| panic!("planted"))));
        let error = together(node, repeat_n(put("a", "1"), 3)).await.remove(2).unwrap_err();
        assert!(error.may_have_run() && error.to_string().contains("panicked"), "{error}");
        assert_eq!(error.kind(), ErrorKind::Failed);
        nodes[0].forwarder.set_packing(Some(PACKING));
        assert_eq!(count_up(node, 10, 8).await, 2);
    }
}
