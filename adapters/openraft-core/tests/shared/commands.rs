//! A command arrives as it left, or is refused.

use super::cluster::{MINUTE, Node, group, host};
use crate::adapter::{ErrorKind, Format, GroupId, Serde, member_of};
use crate::store::{Command, Odd, Value};

async fn assert_all_show(nodes: &[Node], odd: &Odd) {
    for node in nodes {
        assert_eq!(node.get("shown").await, Some(format!("{odd:?}")), "node {}", node.id);
    }
}

#[tokio::test]
async fn all_nodes_apply_the_command_that_was_written() {
    let nodes = group(&[0, 1, 2].map(host), 0, 0).await;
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

#[tokio::test]
async fn the_leader_applies_a_checked_command_as_its_followers_do() {
    let nodes = group(&[0, 1].map(host), 0, 0).await;
    let command = nodes[0].network.check(Command::Show(Odd::Local { is_marked: true })).unwrap();
    nodes[0].raft.client_write(command).await.unwrap();
    assert_all_show(&nodes, &Odd::Local { is_marked: false }).await;
    nodes[0].forwarder.write(Command::Show(Odd::Local { is_marked: true })).await.unwrap();
    assert_all_show(&nodes, &Odd::Local { is_marked: false }).await;
}
