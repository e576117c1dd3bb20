//! Addresses, replicas and reports.

use crate::cluster::{Host, join_and_catch_up};
use crate::{Build, message, raw_node};
use raft::SnapshotStatus::{Failure, Finish};
use raft::eraftpb::MessageType::{
    MsgHeartbeat, MsgPropose, MsgReadIndex, MsgRequestVote, MsgSnapshot, MsgTransferLeader,
};
use raft::storage::MemStorage;
use raftwire::transport::{GroupRouter, SnapshotBody, Transport};
use raftwire_raft_rs_any::{ClusterId, GroupId, Input, MemberId, Network, RaftCrate, config};
use raftwire_testkit::lan::Lan;
use raftwire_testkit::links::Links;
use raftwire_testkit::port::ReservedPort;
use std::assert_matches;
use std::net::TcpListener;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::runtime::Handle;

/// Returns the hosts 1 and 2. The first one knows the second.
fn pair() -> [Host; 2] {
    let hosts = [1, 2].map(|id| Host::start(id, |it| it.has_groups = true));
    hosts[0].network.set_peer(2, &hosts[1].url).unwrap();
    hosts
}

#[tokio::test]
async fn a_node_learns_its_id_when_it_joins() {
    join_and_catch_up(|host| host).await;
}

#[tokio::test]
async fn a_new_replica_answers_its_leader() {
    join_and_catch_up(|host| host + 100).await;
    // Each replica has the id of the other one's host.
    join_and_catch_up(|host| 3 - host).await;
}

#[tokio::test]
async fn takes_addresses_as_applications_store_them() {
    let [Host { network, .. }, peer] = pair();
    let address = peer.url.authority();
    network.set_peer(1, address).unwrap();
    for address in [address.to_owned(), format!("http://{address}/")] {
        network.transport().remove_all_peers();
        network.set_peer(2, address).unwrap();
        network.send([message(MsgHeartbeat, 1, 2)]);
        assert_eq!(peer.message().await.to, 2);
    }
    let error = network.set_peer(3, "portless").unwrap_err().to_string();
    assert!(error.starts_with("invalid address \"portless\" of node 3"), "{error}");
}

#[tokio::test]
async fn refuses_a_replica_with_its_own_id_without_groups() {
    let network = Host::<Build>::start(1, |_| ()).network;
    network.set_replica(2, MemberId(2)).unwrap();
    assert!(network.set_replica(20, MemberId(2)).unwrap_err().to_string().contains("has_groups"));
}

#[tokio::test]
async fn reports_losses_to_the_replicas_of_that_host() {
    let ([host, _peer], closed) = (pair(), ReservedPort::new());
    host.network.set_replica(30, MemberId(3)).unwrap();
    host.network.set_replica(3, MemberId(2)).unwrap();
    // The transport first refuses the messages at once. With an address it loses them later.
    for _ in 0..2 {
        host.network.send([message(MsgHeartbeat, 10, 30)]);
        assert_matches!(host.input().await, Input::Unreachable(30));
        host.network.send([message(MsgSnapshot, 10, 30)]);
        assert_matches!(host.input().await, Input::Snapshot(30, Failure));
        host.network.set_peer(3, closed.address()).unwrap();
    }
}

#[tokio::test]
async fn a_successor_gets_neither_the_snapshot_of_a_replica_nor_its_outcome() {
    let [host, peer] = pair();
    host.network.set_replica(20, MemberId(2)).unwrap();
    host.network.send([message(MsgSnapshot, 10, 20)]);
    host.network.remove_replica(20);
    host.network.set_replica(21, MemberId(2)).unwrap();
    assert_matches!(host.input().await, Input::Snapshot(20, Finish));
    let mut successor = raw_node(21, MemStorage::new());
    assert_eq!(peer.input().await.apply(&mut successor), Err(raft::Error::StepPeerNotFound));
    assert_eq!(successor.raft.term, 0);
    host.network.send([message(MsgHeartbeat, 10, 20)]);
    assert_matches!(host.input().await, Input::Unreachable(20));
}

#[tokio::test]
async fn learns_few_hosts_and_none_from_forwarded_messages() {
    let [Host { network, inputs, .. }, _peer] = pair();
    let hear = |kind, from| {
        network.handler().message(MemberId(2), Build::to_wire(message(kind, from, 10)));
        inputs.try_recv().unwrap();
    };
    let reaches = |replica| {
        network.send([message(MsgHeartbeat, 10, replica)]);
        inputs.try_recv().is_err()
    };
    for kind in [MsgPropose, MsgReadIndex, MsgTransferLeader] {
        hear(kind, 30);
        assert!(!reaches(30), "{kind:?}");
    }
    network.set_replica(30, MemberId(3)).unwrap();
    (100..165).chain([30]).for_each(|replica| hear(MsgRequestVote, replica));
    assert_eq!([30, 100, 101, 164].map(reaches), [false, false, true, true]);
}

#[tokio::test]
async fn learns_no_host_without_groups() {
    let [host, peer] = [1, 2].map(|id| Host::<Build>::start(id, |_| ()));
    host.network.set_peer(2, &peer.url).unwrap();
    host.network.handler().message(MemberId(3), Build::to_wire(message(MsgHeartbeat, 2, 1)));
    host.network.send([message(MsgHeartbeat, 1, 2)]);
    assert_eq!(peer.message().await.to, 2);
}

#[tokio::test]
async fn drops_a_proposal_or_a_read_without_an_entry() {
    let host = Host::<Build>::start(1, |_| ());
    for mut message in [MsgPropose, MsgReadIndex].map(|kind| message(kind, 2, 1)) {
        message.entries.clear();
        host.network.handler().message(MemberId(2), Build::to_wire(message));
    }
    assert!(host.inputs.try_recv().is_err());
}

#[tokio::test]
async fn reports_a_canceled_or_refused_snapshot() {
    let [host, _peer] = pair();
    let send = |to| host.network.send_snapshot(message(MsgSnapshot, 10, to), SnapshotBody::empty());
    host.network.set_replica(20, MemberId(2)).unwrap();
    send(20).unwrap().cancel();
    assert_matches!(host.input().await, Input::Snapshot(20, Failure));
    send(30).unwrap_err();
    assert_matches!(host.input().await, Input::Snapshot(30, Failure));
}

#[tokio::test]
async fn groups_share_a_transport() {
    let [first, second] = [1, 2].map(|id| {
        let mut config = config(MemberId(id), ClusterId(7));
        config.has_groups = true;
        let (transport, router) = (Transport::new(config).unwrap(), Arc::new(GroupRouter::new()));
        let (listener, runtime) = (TcpListener::bind("127.0.0.1:0").unwrap(), Handle::current());
        let url = format!("http://{}", listener.local_addr().unwrap());
        transport.start(router.clone(), &runtime).unwrap();
        transport.serve(listener).unwrap();
        [5, 6].map(GroupId).map(|group| {
            let (sender, inputs) = mpsc::channel();
            let network =
                Network::new(&transport, group, &runtime, move |it| drop(sender.send(it)));
            router.insert(group, network.handler());
            Host::<Build> { network, inputs, url: url.parse().unwrap() }
        })
    });
    first[0].network.set_peer(2, &second[0].url).unwrap();
    for ((leader, follower), replica) in first.iter().zip(&second).zip([52, 62]) {
        leader.network.set_replica(replica, MemberId(2)).unwrap();
        for kind in [MsgHeartbeat, MsgSnapshot] {
            let (network, messages) =
                (leader.network.clone(), [message(kind, replica - 1, replica)]);
            // This thread has neither a node nor a runtime.
            std::thread::spawn(move || network.send_in(&network.transport().burst(), messages));
            assert_eq!(follower.message().await.to, replica);
        }
        assert_matches!(leader.input().await, Input::Snapshot(it, Finish) if it == replica);
    }
}

#[tokio::test(start_paused = true)]
async fn a_far_follower_forwards_many_large_proposals_in_one_round_trip() {
    let lan = Lan::new();
    let [follower, leader] = [1, 2].map(|id| {
        let host = Host::<Build>::start(id, |it| {
            lan.configure(id, it);
            it.urls.clear();
        });
        host.network.set_peer(3 - id, Links::address(3 - id)).unwrap();
        lan.plug(id, host.network.transport());
        lan.delay(id, 10_000);
        host
    });
    tokio::time::sleep(Duration::from_secs(1)).await;
    let mut proposal = message(MsgPropose, 1, 2);
    proposal.entries[0].data = vec![0; 70_000].into();
    follower.network.send(vec![proposal; 8]);
    tokio::time::sleep(Duration::from_millis(70)).await;
    assert_eq!(leader.inputs.try_iter().filter(|it| matches!(it, Input::Message(_))).count(), 8);
}
