//! A member ends at an entry or a snapshot that it cannot honour.

use super::UNKNOWN;
use crate::support::servers::start_all;
use bytes::BytesMut;
use raftwire::MemberId;
use raftwire_consensus::{Founder, MemberChange, NodeConfig, NodeError, ProposeError, Role};
use raftwire_etcd::Server;
use raftwire_storage::disk::OsDisk;
use raftwire_testkit::until;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

fn start(dirs: &[TempDir]) -> Vec<Server> {
    let dirs: Vec<_> = dirs.iter().map(TempDir::path).collect();
    let configure = |config: &mut NodeConfig| {
        (config.catch_up_entries, config.wal.segment_bytes) = (0, 1 << 20);
        config.request_timeout = Duration::from_secs(30);
    };
    start_all(&dirs, configure, |_| Arc::new(OsDisk::new()))
}

/// Waits for the end of a member, which must be a refusal with this reason.
async fn assert_refuses(server: &Server, reason: &str) {
    let ended = tokio::time::timeout(Duration::from_secs(60), server.node.ended()).await;
    let error = ended.expect("the member ends").expect("the member has an error");
    let is_refusal = matches!(&*error, NodeError::State(it) if it.kind() == ErrorKind::Unsupported);
    assert!(is_refusal && error.to_string().contains(reason), "{error}");
}

#[tokio::test]
async fn ends_before_an_entry_with_an_unknown_operation() {
    let dirs = [tempfile::tempdir().unwrap()];
    let server = start(&dirs).remove(0);
    server.node.campaign();
    until(|| server.node.status().leader).await;
    let last = server.put("a".into(), "b".into()).await.unwrap().index;
    let unknown = |_, out: &mut BytesMut| out.extend_from_slice(UNKNOWN);
    assert_eq!(server.node.propose(5, unknown).await.unwrap_err(), ProposeError::Stopped);
    assert_refuses(&server, &format!("refused entry {}: its operation is unknown", last + 1)).await;
    assert!(server.node.status().applied <= last);
    assert_eq!(server.node.machine().digest().unwrap().applied, last);
}

#[tokio::test]
async fn ends_at_a_snapshot_of_a_newer_release() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let mut servers = start(&dirs);
    let late = servers.remove(2);
    late.node.stop().await;
    let config = late.node.config().clone();
    drop(late);
    for server in &servers {
        let store = server.node.machine().store();
        store.set_value("cluster", "clusterVersion".into(), Some("3.8.0".into()));
    }
    let leader = || servers.iter().find(|server| server.node.status().role == Role::Leader);
    // The leader drops the entry at once, so the third member needs a snapshot.
    while until(leader).await.put("a".into(), "b".into()).await.is_err() {}

    // Another test may have taken the old port.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let urls = vec![format!("http://{}", listener.local_addr().unwrap()).parse().unwrap()];
    let moved = MemberChange::Update { id: config.id, urls };
    while until(leader).await.node.change(moved.clone()).await.is_err() {}
    let late = Server::start(config, listener, Arc::new(OsDisk::new())).unwrap();
    assert_refuses(&late, "3.8.0").await;
    assert_eq!(late.node.machine().value("a".into()).unwrap(), None);
}

#[tokio::test]
async fn a_new_member_gets_a_snapshot_instead_of_entries_that_only_etcd_could_apply() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let server = start(&dirs[..1]).remove(0);
    server.node.campaign();
    until(|| server.node.status().leader).await;
    let last = server.put("a".into(), "b".into()).await.unwrap().index;
    let unknown = |_, out: &mut BytesMut| out.extend_from_slice(UNKNOWN);
    server.node.propose(5, unknown).await.unwrap_err();
    assert_refuses(&server, "its operation is unknown").await;
    // Another program applies the entry.
    let store = server.node.machine().store();
    drop(store.begin_entry(last + 1, server.node.status().term));
    store.commit().unwrap();
    let mut config = server.node.config().clone();
    drop(server);

    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let urls = |at: usize| {
        vec![format!("http://{}", listeners[at].local_addr().unwrap()).parse().unwrap()]
    };
    let (own, new) = (urls(0), Founder { id: MemberId(2), urls: urls(1), is_learner: true });
    (config.members[0].urls, config.catch_up_entries) = (own, 5000);
    let [first, second] = listeners;
    let leader = Server::start(config.clone(), first, Arc::new(OsDisk::new())).unwrap();
    let add = MemberChange::AddLearner { id: new.id, urls: new.urls.clone() };
    until(|| leader.node.status().leader).await;
    leader.read().await.unwrap();
    leader.node.change(add).await.unwrap();
    (config.id, config.dir, config.join) = (new.id, dirs[1].path().into(), true);
    config.members.push(new);
    let joined = Server::start(config, second, Arc::new(OsDisk::new())).unwrap();
    until(|| (joined.node.status().applied > last + 1).then_some(())).await;
    assert_eq!(joined.node.machine().value("a".into()).unwrap().unwrap().value, "b");
}
