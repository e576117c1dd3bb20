//! Tests of slow requests, batches and elections in a running member.

use super::apply_thread::BATCH_ENTRIES_MIN;
use super::mailbox::Input;
use super::{Node, ProposeOptions};
use crate::config::{Founder, NodeConfig};
use crate::node_core::{ProposeError, Status};
use crate::state_machine::tests::{Tally, request};
use raftwire::raftpb::{Message, MessageType};
use raftwire::{ClusterId, MemberId};
use raftwire_raft::Role;
use raftwire_storage::disk::OsDisk;
use std::net::TcpListener;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::Instant;

/// Starts the only member of a cluster, and waits until it leads.
async fn start() -> (Node<Tally>, tempfile::TempDir) {
    start_with(None).await
}

async fn start_with(clients: Option<Handle>) -> (Node<Tally>, tempfile::TempDir) {
    let (node, dir) = found(|config| config.clients = clients);
    let elected = node.wait_for(|status| status.role == Role::Leader);
    let elected = tokio::time::timeout(Duration::from_secs(60), elected).await;
    assert!(elected.is_ok(), "the only voter waits for an election timeout");
    (node, dir)
}

fn found(adjust: impl FnOnce(&mut NodeConfig)) -> (Node<Tally>, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut config = NodeConfig::new(MemberId(1), ClusterId(1), dir.path());
    let urls = vec![format!("http://{}", listener.local_addr().unwrap()).parse().unwrap()];
    config.members = vec![Founder { id: config.id, urls, is_learner: false }];
    config.wal.segment_bytes = 64 << 10;
    config.election_ticks = 100_000;
    config.request_timeout = Duration::from_secs(60);
    adjust(&mut config);
    (Node::start(config, Tally::open, listener, Arc::new(OsDisk::new())).unwrap(), dir)
}

async fn propose(node: &Node<Tally>, text: &str) -> Result<u64, ProposeError> {
    node.propose(0, |id, out| out.extend_from_slice(&request(id, text))).await
}

#[tokio::test]
async fn a_decision_of_an_earlier_term_is_dropped() {
    let (node, _dir) = start().await;
    let decide = |term| {
        let options = ProposeOptions { term: Some(term), ..ProposeOptions::default() };
        node.propose_with(options, 0, |id, out| out.extend(request(id, "")))
    };
    let term = node.status().term;
    assert_eq!(decide(term - 1).await, Err(ProposeError::Dropped));
    assert_eq!(decide(term).await, Ok(1));
}

#[tokio::test]
async fn the_client_of_a_slow_request_gets_its_answer_at_once() {
    let (node, _dir) = start().await;
    assert_eq!(propose(&node, "fast").await, Ok(1));
    assert_eq!(propose(&node, "slow").await, Ok(2));
    let status = node.status();
    assert_eq!(status.applied, status.commit);
    node.stop().await;
    assert!(node.ended().await.is_none());
}

/// Blocks until the status of the member meets a condition.
fn until(node: &Node<Tally>, holds: impl Fn(&Status) -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !node.with_status(&holds) {
        assert!(Instant::now() < deadline, "the status stays {:?}", node.status());
        std::thread::yield_now();
    }
}

#[tokio::test]
async fn the_commit_index_covers_an_entry_before_it_is_applied() {
    let (node, _dir) = start().await;
    assert_eq!(propose(&node, "first").await, Ok(1));
    until(&node, |status| status.applied == status.last_index);
    let before = node.status().commit;
    let answer = {
        // The member's thread waits for this lock while it applies the request.
        let _lock = node.machine().last_thread.lock().unwrap();
        let answer = node
            .mailbox()
            .propose(ProposeOptions::default(), |id, out| out.extend(request(id, "")));
        until(&node, |status| status.commit == before + 1);
        answer
    };
    assert_eq!(answer.await, Ok(Ok(2)));
    node.stop().await;
}

#[tokio::test]
async fn another_thread_applies_a_batch_if_the_clients_have_their_own_runtime() {
    assert_eq!(last_thread_of_a_batch(Some(Handle::current())).await, "apply");
    assert_eq!(last_thread_of_a_batch(None).await, "member");
}

/// Proposes a batch, checks its answers, and returns the name of the thread that has applied it.
async fn last_thread_of_a_batch(clients: Option<Handle>) -> String {
    let (node, _dir) = start_with(clients).await;
    until(&node, |status| status.applied == status.last_index);
    let (mailbox, count) = (node.mailbox(), 3 * BATCH_ENTRIES_MIN);
    let propose =
        |text| mailbox.propose(ProposeOptions::default(), |id, out| out.extend(request(id, text)));
    // The others become a batch while the first request waits for the gate.
    let answers = {
        let _gate = node.machine().gate.lock().unwrap();
        let texts = (0..count).map(|at| if at == 0 { "slow" } else { "" });
        let answers: Vec<_> = texts.map(propose).collect();
        until(&node, |status| status.commit >= status.applied + count);
        answers
    };
    for (expected, answer) in (1..).zip(answers) {
        assert_eq!(answer.await, Ok(Ok(expected)));
    }
    node.stop().await;
    assert!(node.ended().await.is_none());
    node.machine().last_thread.lock().unwrap().clone()
}

#[tokio::test]
async fn a_panic_of_the_state_machine_ends_the_member() {
    let (node, _dir) = start().await;
    let poison = catch_unwind(AssertUnwindSafe(|| {
        let _gate = node.machine().gate.lock();
        panic!("expected: poisons the gate");
    }));
    assert!(poison.is_err());
    assert_eq!(propose(&node, "slow").await, Err(ProposeError::Stopped));
    assert!(node.ended().await.is_some());
}

#[tokio::test]
async fn a_member_expects_a_leader_only_early_in_an_election_with_pre_vote() {
    for (pre_vote, election_ticks, expects) in
        [(true, 100_000, true), (false, 100_000, false), (true, 3, false)]
    {
        let (from, to) = (MemberId(2), MemberId(1));
        let (node, _dir) = found(|config| {
            config.members.push(Founder { id: from, urls: Vec::new(), is_learner: false });
            (config.pre_vote, config.election_ticks) = (pre_vote, election_ticks);
        });
        assert!(!node.expects_leader());
        let message =
            Message { message_type: MessageType::VOTE, from, to, term: 5, ..Message::default() };
        node.mailbox().add_input(Input::Message { message, received_ns: 0 });
        node.mailbox().wake();
        until(&node, |status| status.term == 5);
        let began = node.ticks();
        until(&node, |_| node.ticks() >= began + 3);
        assert_eq!(node.expects_leader(), expects, "{pre_vote}, {election_ticks}");
        node.stop().await;
    }
}
