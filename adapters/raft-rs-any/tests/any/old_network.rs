//! The choice between raftwire and the old network. `adapters/switch-tests` switches whole processes.

use crate::cluster::Host;
use crate::{Build, message};
use raft::eraftpb::Message;
use raft::eraftpb::MessageType::{
    MsgAppendResponse, MsgHeartbeat, MsgHeartbeatResponse, MsgPropose, MsgRequestVote,
    MsgRequestVoteResponse, MsgSnapshot,
};
use raftwire::transport::{Secret, TransportConfig};
use raftwire_raft_rs_any::{Input, MemberId};
use raftwire_testkit::authority::Authority;
use raftwire_testkit::until;
use std::net::TcpListener;
use std::sync::mpsc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::{JoinHandle, JoinSet};

/// Returns host 1, the messages of its old network, and the listener of its peer 2.
fn start(
    change: impl FnOnce(&mut TransportConfig),
) -> (Host, mpsc::Receiver<Message>, TcpListener) {
    let (mut host, (sender, old)) = (Host::start(1, change), mpsc::channel());
    host.network = host.network.with_old(move |message| drop(sender.send(message)));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    host.network.set_peer(2, listener.local_addr().unwrap()).unwrap();
    (host, old, listener)
}

pub(crate) fn old_server(listener: &TcpListener) -> JoinHandle<()> {
    http_server(listener, b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")
}

pub(crate) fn http_server(listener: &TcpListener, response: &'static [u8]) -> JoinHandle<()> {
    listener.set_nonblocking(true).unwrap();
    let listener = tokio::net::TcpListener::from_std(listener.try_clone().unwrap()).unwrap();
    tokio::spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((mut socket, _)) = listener.accept().await {
            connections.spawn(async move {
                while let Ok(1..) = socket.read(&mut [0; 4096]).await {
                    let _ = socket.write_all(response).await;
                }
            });
        }
    })
}

#[tokio::test]
async fn follows_a_peer_to_raftwire_and_back() {
    let (host, old, listener) = start(|_| ());
    let server = old_server(&listener);
    // These wait for the first dial.
    let kinds = [MsgRequestVote, MsgHeartbeat, MsgSnapshot];
    host.network.send(kinds.map(|kind| message(kind, 1, 2)));
    for kind in kinds {
        assert_eq!(until(|| old.try_recv().ok()).await.msg_type, kind);
    }
    assert!(host.inputs.try_recv().is_err());

    server.abort();
    let peer = Host::<Build>::on(listener.try_clone().unwrap(), 2, |_| ());
    peer.network.set_peer(1, &host.url).unwrap();
    let beat = || host.network.send([message(MsgHeartbeat, 1, 2)]);
    until(|| peer.inputs.try_recv().inspect_err(|_| beat()).ok()).await;
    old.try_iter().for_each(drop);
    beat();
    assert!(old.try_recv().is_err());

    peer.network.transport().stop().await;
    let _server = old_server(&listener);
    until(|| old.try_recv().inspect_err(|_| beat()).ok()).await;
}

#[tokio::test]
async fn a_leader_on_the_old_network_learns_of_a_term_that_has_come_by_raftwire() {
    let (host, old, listener) = start(|_| ());
    let _server = old_server(&listener);
    let candidate = Host::<Build>::start(3, |_| ());
    host.network.set_peer(3, &candidate.url).unwrap();
    let is_old = |peer| host.network.transport().is_old_peer(MemberId(peer));
    until(|| ([2, 3].map(is_old) == [Some(true), Some(false)]).then_some(())).await;
    let refusal = |term| Message { term, reject: true, ..message(MsgRequestVoteResponse, 1, 3) };
    host.network.send([message(MsgHeartbeatResponse, 1, 2)]);
    host.network.send([refusal(1), refusal(2), refusal(3)]);
    let sent: Vec<_> = old.try_iter().map(|it| (it.msg_type, it.to, it.term)).collect();
    assert_eq!(sent, [(MsgHeartbeatResponse, 2, 1), (MsgAppendResponse, 2, 2)]);
}

#[tokio::test]
async fn follows_a_remote_to_raftwire() {
    let (host, old, _silent) = start(|_| ());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
    host.network.transport().add_remote(MemberId(3), &[url]).unwrap();
    let (server, beat) =
        (old_server(&listener), || host.network.send([message(MsgHeartbeat, 1, 3)]));
    until(|| old.try_recv().inspect_err(|_| beat()).ok()).await;
    server.abort();
    let peer = Host::<Build>::on(listener, 3, |_| ());
    let later = || host.network.send([message(MsgRequestVote, 1, 3)]);
    until(|| peer.inputs.try_recv().inspect_err(|_| later()).ok()).await;
}

#[tokio::test]
async fn leaves_an_unknown_host_to_the_old_network() {
    let (host, old, _silent) = start(|_| ());
    host.network.send([message(MsgHeartbeat, 1, 3)]);
    assert_eq!(old.try_recv().unwrap().to, 3);
}

#[tokio::test]
async fn a_proposal_does_not_wait_for_a_server_that_ignores_the_first_dial() {
    let (host, old, _silent) = start(|_| ());
    host.network.send([MsgHeartbeatResponse, MsgPropose].map(|kind| message(kind, 1, 2)));
    assert_eq!(Vec::from_iter(old.try_iter().map(|it| it.msg_type)), [MsgPropose]);
}

#[tokio::test]
async fn a_follower_does_not_pass_on_a_proposal_from_the_old_network() {
    let (host, old, _silent) = start(|_| ());
    host.network.send([message(MsgHeartbeatResponse, 1, 2)]);
    host.network.send([3, 1].map(|from| message(MsgPropose, from, 2)));
    assert_eq!(Vec::from_iter(old.try_iter().map(|it| it.from)), [1]);
}

#[tokio::test]
async fn the_old_network_may_own_state_that_is_not_sync() {
    let ((sender, counts), mut count) = (mpsc::channel(), std::cell::Cell::new(0));
    let network = Host::<Build>::start(1, |_| ()).network.with_old(move |_| {
        *count.get_mut() += 1;
        sender.send(count.get()).unwrap();
    });
    network.send([3, 4].map(|to| message(MsgHeartbeat, 1, to)));
    assert_eq!(Vec::from_iter(counts.try_iter()), [1, 2]);
}

#[tokio::test]
async fn limits_the_messages_that_wait_for_the_first_dial() {
    let (host, old, listener) = start(|_| ());
    let peer = Host::<Build>::on(listener, 2, |_| ());
    let large = Message { context: vec![7; 1 << 20].into(), ..message(MsgHeartbeat, 1, 2) };
    host.network.send(vec![large.clone(); 5]);
    assert_eq!(host.inputs.try_iter().filter(|it| matches!(it, Input::Unreachable(2))).count(), 2);
    for _ in 0..3 {
        assert!(peer.message().await == large);
    }
    assert!(old.try_recv().is_err());
}

#[tokio::test]
async fn a_wrong_secret_causes_no_fallback() {
    never_falls_back(|it| {
        it.secret = Some(Secret::new(format!("the long secret of the node number {}", it.id)))
    })
    .await;
}

#[tokio::test]
async fn a_wrong_certificate_causes_no_fallback() {
    let authorities = [Authority::new(), Authority::new()];
    never_falls_back(|it| {
        it.urls.clear();
        it.tls = Some(authorities[usize::from(it.id.0 == 1)].member());
    })
    .await;
}

async fn never_falls_back(change: impl Fn(&mut TransportConfig)) {
    let (host, old, listener) = start(&change);
    let peer = Host::<Build>::on(listener, 2, change);
    for kind in [MsgHeartbeat, MsgSnapshot, MsgHeartbeat] {
        host.network.send([message(kind, 1, 2)]);
        match (kind, host.input().await) {
            (MsgHeartbeat, Input::Unreachable(2))
            | (MsgSnapshot, Input::Snapshot(2, raft::SnapshotStatus::Failure)) => {}
            other => panic!("{other:?}"),
        }
        // A peer that only closes its connections would count as old after this time.
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    }
    assert!(old.try_recv().is_err() && peer.inputs.try_recv().is_err());
}
