//! Snapshots whose data does not have the trait `SnapshotData`.

use super::payloads::{Store, Types, blue, host, start};
use super::scripted::{log_id, within};
use bytes::Bytes;
use openraft::network::RaftNetworkV2;
use openraft::{BasicNode, RaftNetworkFactory, Snapshot, SnapshotMeta, Vote};
use raftwire::transport::SnapshotBody;
use raftwire_openraft_010::{ClusterId, GroupId, Host, HostConfig, Network, Serde, SnapshotData};
use raftwire_testkit::links::Links;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use std::{fs, io};
use tokio::runtime::Handle;

async fn serve(network: Network<Types, Bytes>) -> Store {
    let store = Store::default();
    start(2, network, store.clone()).await;
    store
}

async fn send<D: Send + 'static>(
    mut network: Network<Types, D>,
    to: &Host,
    snapshot: D,
) -> Result<(), String> {
    let mut client = network.new_client(2, &BasicNode::new(to.url())).await;
    let meta = SnapshotMeta { last_log_id: Some(log_id(5)), ..Default::default() };
    let (vote, snapshot) = (Vote::new_committed(3, 1), Snapshot { meta, snapshot });
    let sent = client.full_snapshot(vote, snapshot, pending(), within(60_000)).await;
    sent.map(drop).map_err(|error| error.to_string())
}

#[tokio::test]
async fn a_file_is_received_into_the_directory_of_the_application() {
    let ([leader, follower], folder) = ([1, 2].map(host), tempfile::tempdir().unwrap());
    let (source, directory) = (folder.path().join("source"), folder.path().join("incoming"));
    fs::write(&source, blue()).unwrap();
    let path = directory.join("snapshot");
    let receiver = follower.network(GroupId(0)).with_snapshots(
        async |data: Bytes| data.into_body(),
        move |reader| {
            let mut file = fs::File::create(&path).map_err(|_| io::Error::other("no directory"))?;
            io::copy(reader, &mut file)?;
            Ok(Handle::current().block_on(tokio::fs::read(&path))?.into())
        },
    );
    let store = serve(receiver).await;
    let sender = leader.network(GroupId(0)).with_snapshots(
        async |file: tokio::fs::File| Ok(SnapshotBody::until_end(file.into_std().await)),
        |_| Err(io::Error::other("this node only sends")),
    );
    let send = || send(sender.clone(), &follower, fs::File::open(&source).unwrap().into());
    let error = send().await.unwrap_err();
    assert!(error.contains("no directory"), "{error}");

    fs::create_dir(&directory).unwrap();
    send().await.unwrap();
    assert_eq!(fs::read(directory.join("snapshot")).unwrap(), blue());
    assert_eq!(store.0.lock().unwrap().pairs["color"], "blue");
}

#[tokio::test]
async fn data_with_a_format_arrives_unchanged_or_is_refused() {
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(untagged)]
    enum Data {
        Lines(Bytes),
        Flag(bool),
        Lossy {
            #[serde(skip_deserializing)]
            count: u8,
        },
    }

    let [leader, follower] = [1, 2].map(host);
    let store = serve(follower.network(GroupId(0)).with_snapshot_format(Serde)).await;
    let sender = leader.network(GroupId(0)).with_snapshot_format(Serde);
    for (data, step) in [(Data::Lossy { count: 1 }, "encode"), (Data::Flag(true), "decode")] {
        let error = send(sender.clone(), &follower, data).await.unwrap_err();
        assert!(error.contains(&format!("cannot {step} the snapshot")), "{error}");
    }
    send(sender, &follower, Data::Lines(blue())).await.unwrap();
    assert_eq!(store.0.lock().unwrap().pairs["color"], "blue");
}

#[tokio::test(start_paused = true)]
async fn a_body_is_built_only_for_a_node_that_can_take_it() {
    let links = Links::new(100, Duration::from_millis(1));
    let [leader, follower] = [1, 2].map(|id| {
        let settings = HostConfig::new(&id, ClusterId(7)).transport(|it| {
            links.configure(it);
            (it.snapshot_limits.uses_threads, it.snapshot_limits.receiving_max) = (false, 1);
        });
        Host::unbound(settings).unwrap()
    });
    links.plug(1, leader.transport());
    let built = Arc::new(AtomicU32::new(0));
    let count = built.clone();
    let build = move |data: Bytes| {
        count.fetch_add(1, Relaxed);
        async {
            tokio::time::sleep(Duration::from_secs(100)).await;
            data.into_body()
        }
    };
    let sender = leader.network(GroupId(0)).with_snapshots(build, Bytes::receive);
    let send = || send(sender.clone(), &follower, blue());
    let refused = async |reason, count| {
        let error = send().await.unwrap_err();
        assert!(error.contains(reason), "{error}");
        assert_eq!(built.load(Relaxed), count, "{error}");
    };
    refused("refused", 0).await;
    links.plug(2, follower.transport());
    refused("no group 0", 0).await;
    let network = follower.network(GroupId(0));
    refused("Network::serve", 0).await;

    let store = serve(network).await;
    let second = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        refused("too many snapshots", 1).await;
    };
    tokio::join!(send(), second).0.unwrap();
    assert_eq!(store.0.lock().unwrap().pairs["color"], "blue");
}
