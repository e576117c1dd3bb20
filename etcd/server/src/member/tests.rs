use super::{Applier, Member, leases, propose, start_node, start_node_with};
use crate::config::values::upkeep::gates::Gates;
use crate::config::{Resources, ServiceConfig, Values};
use crate::member::leadership::ask_quorum;
use crate::messages::{
    LeaseCheckpoint, LeaseCheckpointRequest, LeaseGrantRequest, LeaseTimeToLiveRequest,
};
use crate::state::{ClusterVersionSetRequest, Operation};
use clap::{Args, Command, FromArgMatches};
use futures_util::FutureExt;
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::{Founder, Node, NodeConfig, StartOptions};
use raftwire_storage::disk::{Disk, OsDisk};
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::{self, timeout};

/// Returns the settings of the only member of a cluster.
pub(crate) fn only_voter(dir: &Path) -> NodeConfig {
    let mut config = NodeConfig::new(MemberId(1), ClusterId(1), dir);
    config.members = vec![Founder { id: config.id, urls: Vec::new(), is_learner: false }];
    config
}

/// Starts a member that listens for its peers on a free port.
pub(crate) fn listen(config: NodeConfig) -> Node<Applier> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    start_node(config, listener, Arc::new(OsDisk::new())).unwrap()
}

fn start(dir: &Path, service: &ServiceConfig) -> Node<Applier> {
    let mut config = only_voter(dir);
    config.request_timeout = Duration::from_secs(3600);
    // On a busy machine, a renewal still finds a quorum within the election timeout.
    config.election_ticks = 300;
    let disk: Arc<dyn Disk> = Arc::new(OsDisk::new());
    start_node_with(&config, &StartOptions::default(), service, &disk, |_, _| {}, |_| {}).unwrap()
}

/// Returns a leader with its directory and its term. It counts the time of the lease 7, which has 60 s.
async fn lead() -> (TempDir, Member, u64) {
    let dir = tempfile::tempdir().unwrap();
    let service = Values::default().service;
    let member = Member::new(start(dir.path(), &service), service, &Resources::detect());
    let grant = Operation::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 60 });
    propose(&member, None, grant).await.unwrap();
    member.node.wait_for(|status| status.leader.is_some()).await;
    let term = member.status().term;
    member.store().start_leases(term, || member.node.machine().now(), Duration::ZERO);
    (dir, member, term)
}

fn checkpoint() -> Vec<LeaseCheckpoint> {
    vec![LeaseCheckpoint { id: 7, remaining_ttl: 30 }]
}

#[tokio::test]
async fn the_settings_hold_for_the_entries_that_a_restart_applies() {
    let (dir, member, _) = lead().await;
    let version = ClusterVersionSetRequest { version: "3.5.0".into() };
    propose(&member, None, Operation::ClusterVersion(version)).await.unwrap();
    let before = member.store().freeze();
    let mut file = Vec::new();
    std::io::copy(&mut before.reader("test").unwrap().0, &mut file).unwrap();
    let request = LeaseCheckpointRequest { checkpoints: checkpoint() };
    propose(&member, None, Operation::LeaseCheckpoint(request)).await.unwrap();
    let row =
        |node: &Node<Applier>| node.machine().store().values("lease").unwrap().into_values().next();
    let (plain, path) = (row(&member.node).unwrap(), member.state().file.clone());
    member.node.stop().await;
    drop((member, before));
    // As after a crash, only the log has the checkpoint.
    fs::write(path, file).unwrap();

    let mut service = Values::default().service;
    let flags = ["", "--feature-gates=LeaseCheckpoint=true,LeaseCheckpointPersist=true"];
    let matches = Gates::augment_args(Command::new("")).get_matches_from(flags);
    service.upkeep.gates = Gates::from_arg_matches(&matches).unwrap();
    let node = start(dir.path(), &service);
    node.read().await.unwrap();
    assert_eq!(row(&node).unwrap(), [&plain[..], b"\x18\x1e"].concat());
    node.stop().await;
}

#[tokio::test]
async fn a_trusted_leader_answers_about_leases_without_the_thread_of_raft() {
    let (_dir, member, term) = lead().await;
    let node = member.node.clone();
    node.until_trusted(term).await;
    let ((stalled, has_stalled), (go_on, may_go_on)) = (mpsc::channel(), mpsc::channel::<()>());
    node.handle().spawn(async move { stalled.send(()).map(|()| may_go_on.recv()) });
    has_stalled.recv().unwrap();
    assert_eq!(leases::renew(&member, &[7, 8]).now_or_never(), Some(Ok(vec![60, 0])));
    let time = leases::time_to_live(&member, LeaseTimeToLiveRequest { id: 7, keys: false });
    assert_eq!(time.now_or_never().unwrap().unwrap().unwrap().granted_ttl, 60);
    drop(go_on);
    node.stop().await;
}

#[tokio::test]
async fn a_lease_does_not_expire_while_its_renewal_waits_for_the_quorum() {
    let (_dir, member, term) = lead().await;
    let ((stalled, has_stalled), (go_on, may_go_on)) = (mpsc::channel(), mpsc::channel::<()>());
    member.node.handle().spawn(async move { stalled.send(()).map(|()| may_go_on.recv()) });
    has_stalled.recv().unwrap();
    time::pause();
    time::advance(Duration::from_secs(40)).await;
    // The only voter needs no quorum, so the test calls the wait itself.
    let mut renewal = pin!(leases::renew_during(&member, term, &[7], ask_quorum(&member, term)));
    timeout(Duration::from_secs(90), &mut renewal).await.unwrap_err();
    let expired = member.store().expired_leases(member.node.machine().now(), 1);
    time::resume();
    drop(go_on);
    assert_eq!((expired, renewal.await), (Vec::new(), Ok(vec![60])));
    member.node.stop().await;
}

#[tokio::test]
async fn a_renewal_removes_a_checkpoint_that_was_on_its_way() {
    let (_dir, member, term) = lead().await;
    let grant = Operation::LeaseGrant(LeaseGrantRequest { id: 8, ttl: 600 });
    propose(&member, None, grant).await.unwrap();
    member.is_checkpointing.send_replace(true);
    assert_eq!(
        leases::renew(&member, &[7]).await,
        Ok(vec![60]),
        "it is too short for a checkpoint"
    );
    let mut renewal = pin!(leases::renew(&member, &[8]));
    assert_eq!((&mut renewal).now_or_never(), None);
    let checkpoint = LeaseCheckpoint { id: 8, remaining_ttl: 30 };
    leases::checkpoint(&member, term, vec![checkpoint]).await.unwrap();
    member.is_checkpointing.send_replace(false);
    assert_eq!(renewal.await, Ok(vec![600]));
    assert_eq!(member.store().checkpointed_leases(&[8]), [0; 0]);
    member.node.stop().await;
}

#[tokio::test]
async fn the_thread_of_raft_has_its_mark() {
    let (_dir, member, _) = lead().await;
    let node = &member.node;
    assert!(node.handle().spawn(async { raftwire_mvcc::is_raft_thread() }).await.unwrap());
    node.stop().await;
}
