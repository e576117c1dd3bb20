//! A command arrives as it left, or is refused.

use super::cluster::{MINUTE, Node, group, host, put};
use super::lines::Lines;
use super::simulated::{MS, cluster};
use crate::adapter::{BoxError, ErrorKind, Format, GroupId, Serde, member_of};
use crate::store::{Command, Odd, Value};
use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use raftwire_openraft_core::RoundTrip;
use raftwire_testkit::links::Links;
use std::cell::Cell;
use tokio::time::{sleep, timeout};

async fn assert_all_show(nodes: &[Node], odd: &Odd) {
    for node in nodes {
        assert_eq!(node.get("shown").await, Some(format!("{odd:?}")), "node {}", node.id);
    }
}

#[tokio::test(start_paused = true)]
async fn all_nodes_apply_the_command_that_was_written() {
    let nodes = cluster(&Links::new(1000, MS), 3, Serde).await;
    let odds = [Odd::Set { value: Value::Blob("abc".into()) }, Odd::Patch { ttl: Some(None) }];
    for odd in &odds {
        nodes[0].raft.client_write(Command::Show(odd.clone())).await.unwrap();
        assert_all_show(&nodes, odd).await;
    }
    for node in &nodes[..2] {
        for odd in &odds {
            node.forwarder.write(Command::Show(odd.clone())).await.unwrap();
            assert_all_show(&nodes, odd).await;
        }
    }
}

#[tokio::test]
async fn a_command_that_would_change_enters_no_log() {
    let nodes = group(&[0, 1].map(host), 0, 0).await;
    let index = nodes[0].put("color", "red").await;
    for (odd, reason) in [
        (Odd::Set { value: Value::Large(1) }, "would arrive as another value"),
        (Odd::Wide { number: 1 }, "cannot read it again: u128 is not supported"),
    ] {
        let command = Command::Show(odd);
        for node in &nodes {
            let written = node.forwarder.write(command.clone()).await.unwrap_err();
            for error in [written, node.network.check(command.clone()).unwrap_err()] {
                assert!(error.to_string().contains(reason) && !error.may_have_run(), "{error}");
                assert_eq!(error.kind(), ErrorKind::Invalid);
            }
        }
    }
    // An old node checks nothing before it sends a command.
    let bytes = Serde::encode(&Command::Show(Odd::Wide { number: 1 })).unwrap();
    let transport = nodes[1].host.transport();
    let answer = transport.call_in(GroupId(0), member_of(&0), "raftwire.write", bytes, MINUTE);
    assert!(String::from_utf8_lossy(&answer.await.unwrap()).contains("u128 is not supported"));
    assert_eq!(nodes[0].put("color", "blue").await, index + 1);
}

#[tokio::test(start_paused = true)]
async fn the_leader_applies_a_checked_command_as_its_followers_do() {
    let nodes = cluster(&Links::new(1000, MS), 2, Serde).await;
    let command = nodes[0].network.check(Command::Show(Odd::Local { is_marked: true })).unwrap();
    nodes[0].raft.client_write(command).await.unwrap();
    assert_all_show(&nodes, &Odd::Local { is_marked: false }).await;
    nodes[0].forwarder.write(Command::Show(Odd::Local { is_marked: true })).await.unwrap();
    assert_all_show(&nodes, &Odd::Local { is_marked: false }).await;
}

#[tokio::test(start_paused = true)]
async fn an_unchecked_command_that_would_change_does_not_commit_and_the_group_goes_on() {
    for count in [3, 5] {
        for odd in [Odd::Set { value: Value::Large(1) }, Odd::Wide { number: 1 }] {
            Lines::collect();
            let nodes = cluster(&Links::new(1000, MS), count, Serde).await;
            let written = timeout(MINUTE, nodes[0].raft.client_write(Command::Show(odd))).await;
            written.expect("another leader replaces the entry").unwrap_err();
            assert!(Lines::count("cannot replicate to a node", "cannot encode entry") > 0);
            for node in &nodes {
                node.put("color", "blue").await;
                assert_eq!(node.get("shown").await, None, "node {}", node.id);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_commands_before_an_unchecked_one_that_would_change_commit_at_once() {
    for count in [2, 3, 5] {
        let nodes = cluster(&Links::new(1000, MS), count, Serde).await;
        let good = ["a", "b", "c"].map(|key| put(key, "1"));
        let all = good.into_iter().chain([Command::Show(Odd::Wide { number: 1 })]);
        let written = join_all(all.map(|it| timeout(100 * MS, nodes[0].raft.client_write(it))));
        let written = Vec::from_iter(written.await.iter().map(|it| matches!(it, Ok(Ok(_)))));
        assert_eq!(written, [true, true, true, false], "{count} nodes");
        if count > 2 {
            sleep(5000 * MS).await;
            assert!(nodes.iter().all(|node| node.pairs().keys().eq(["a", "b", "c"])));
        }
    }
}

/// An application's own format, which cannot decode the `Clear` that it writes.
#[derive(Clone, Copy)]
pub(super) struct WithoutClear;

impl Format<Command> for WithoutClear {
    fn encode(command: &Command) -> Result<Bytes, BoxError> {
        Serde::encode(command)
    }

    fn decode(bytes: Bytes) -> Result<Command, BoxError> {
        match Serde::decode(bytes)? {
            Command::Clear => Err("not this one".into()),
            command => Ok(command),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_group_goes_on_after_an_unchecked_command_that_an_own_format_cannot_decode() {
    let nodes = cluster(&Links::new(1000, MS), 3, WithoutClear).await;
    let written = timeout(MINUTE, nodes[0].raft.client_write(Command::Clear)).await;
    written.expect("another leader replaces the entry").unwrap_err();
    for node in &nodes {
        node.put("color", "blue").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_learner_gets_no_command_that_would_change() {
    let links = Links::new(1000, MS);
    let leader = cluster(&links, 1, Serde).await.remove(0);
    leader.raft.client_write(Command::Show(Odd::Set { value: Value::Large(1) })).await.unwrap();
    let learner = super::simulated::start(&links, 2, openraft::Config::default()).await;
    leader.add_learner(2).await;
    sleep(5000 * MS).await;
    leader.put("color", "blue").await;
    assert_eq!(learner.pairs().get("shown"), None);
}

thread_local! {
    static CHECKS: Cell<u64> = const { Cell::new(0) };
}

/// `Serde`, which counts its checks.
#[derive(Clone, Copy)]
struct Counted;

impl Format<Command> for Counted {
    const WRITE: Option<Write> = <Serde as Format<Command>>::WRITE;
    const CHECK: Option<Check> = Some(|command, out| {
        CHECKS.set(CHECKS.get() + 1);
        <Serde as Format<Command>>::CHECK.unwrap()(command, out)
    });

    fn encode(command: &Command) -> Result<Bytes, BoxError> {
        Serde::encode(command)
    }

    fn decode(bytes: Bytes) -> Result<Command, BoxError> {
        Serde::decode(bytes)
    }
}

type Write = fn(&Command, &mut BytesMut) -> Result<(), BoxError>;
type Check = fn(&Command, &mut BytesMut) -> Result<RoundTrip<Command>, BoxError>;

#[tokio::test(start_paused = true)]
async fn the_leader_checks_a_command_once_for_all_followers() {
    let nodes = cluster(&Links::new(1000, MS), 5, Counted).await;
    for writers in [1, 20] {
        CHECKS.set(0);
        nodes[0].write_time(writers, 50).await;
        sleep(1000 * MS).await;
        let (checks, writes) = (CHECKS.get(), 50 * writers as u64);
        println!("{checks} checks for {writes} writes");
        assert!((writes..=writes + writes / 10).contains(&checks), "{checks} for {writes} writes");
    }
}
