//! Without certificates, anyone can send a member's id. The cluster must go on despite somebody who asks for its
//! streams.

#![cfg(target_os = "linux")]

use raftwire::tls::{Tls, TlsConfig};
use raftwire::transport::BoxSocket;
use raftwire_consensus::{NodeConfig, Role};
use raftwire_memberkit::{CLUSTER, Cluster, Keys, Member};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::time::{Instant, interval, timeout};

/// The time between two requests. This rate would stop a cluster that gives the streams away.
const PERIOD: Duration = Duration::from_millis(40);

/// How long the puts are counted, without and with the stranger.
const WINDOW: Duration = Duration::from_millis(250);

/// Asks member 1 for a stream of member `from`. Returns the connection and the status.
async fn ask(address: SocketAddr, tls: Option<&Tls>, kind: &str, from: u64) -> (BoxSocket, String) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    let mut socket: BoxSocket = Box::new(socket.connect(address).await.unwrap());
    if let Some(tls) = tls {
        socket = Box::new(tls.connect(socket, "127.0.0.1").await.unwrap());
    }
    let request = format!(
        "GET /raft/stream/{kind}/{from:x} HTTP/1.1\r\nHost: a\r\nX-Etcd-Cluster-Id: {CLUSTER}\r\n\
         X-Min-Cluster-Version: 3.0.0\r\nX-Raft-To: 1\r\nX-Server-From: {from:x}\r\n\
         X-Server-Version: 3.6.0\r\n\r\n"
    );
    socket.write_all(request.as_bytes()).await.unwrap();
    socket.flush().await.unwrap();
    let mut status = [0; 12];
    let _ = timeout(Duration::from_secs(5), socket.read_exact(&mut status)).await;
    (socket, String::from_utf8_lossy(&status).into_owned())
}

/// Asks member 1 for the streams of the others, in turns. Keeps the streams that it gets.
async fn steal(leader: SocketAddr, tls: Option<Tls>, statuses: Arc<Mutex<Vec<String>>>) {
    let mut period = interval(PERIOD);
    let mut held = Vec::new();
    for (kind, from) in
        [("msgapp", 2), ("msgapp", 3), ("message", 2), ("message", 3)].iter().cycle()
    {
        period.tick().await;
        let (socket, status) = ask(leader, tls.as_ref(), kind, *from).await;
        held.push(socket);
        statuses.lock().unwrap().push(status);
    }
}

#[tokio::test]
async fn a_stranger_with_the_ids_of_members_does_not_slow_the_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let generated = TlsConfig::self_signed(folder.path(), &["127.0.0.1"], 1).unwrap();
    for tls in [None, Some(Tls::new(generated).unwrap())] {
        cluster_goes_on(tls).await;
    }
}

async fn cluster_goes_on(tls: Option<Tls>) {
    let configure = |config: &mut NodeConfig| {
        config.tls.clone_from(&tls);
        // The election timeout is 5 s, so that a busy machine causes no election.
        config.election_ticks = 50;
        if tls.is_some() {
            for url in config.members.iter_mut().flat_map(|member| &mut member.urls) {
                *url = format!("https://{}", url.authority()).parse().unwrap();
            }
        }
    };
    let cluster = Cluster::local(3, configure).start_all().elect(1);
    let (node, leader): (_, SocketAddr) =
        (cluster[1].node(), cluster[1].peer_address().parse().unwrap());

    let puts = async || {
        let (start, mut count) = (Instant::now(), 0);
        while start.elapsed() < WINDOW {
            let put = node.put("key".into(), vec![7; 256].into());
            let put = timeout(Duration::from_secs(5), put).await;
            count += u32::from(put.is_ok_and(|put| put.is_ok()));
        }
        f64::from(count) / start.elapsed().as_secs_f64()
    };
    let statuses = Arc::<Mutex<Vec<_>>>::default();
    // A busy machine changes its speed, so quiet and disturbed windows take turns. A stall spoils only its own round.
    let (mut rounds, mut good_rounds) = (0, 0);
    while good_rounds < 8 || good_rounds * 2 < rounds || statuses.lock().unwrap().len() <= 10 {
        assert!(rounds < 120, "only {good_rounds} of {rounds} rounds kept half of the puts");
        let quiet = puts().await;
        let stealing = tokio::spawn(steal(leader, tls.clone(), Arc::clone(&statuses)));
        let disturbed = puts().await;
        stealing.abort();
        let _ = stealing.await;
        rounds += 1;
        good_rounds += u32::from(disturbed > quiet / 2.0);
    }
    let statuses = statuses.lock().unwrap();
    assert!(statuses.iter().all(|status| status == "HTTP/1.1 409"), "{statuses:?}");
    assert_eq!(cluster.status(1).role, Role::Leader);
}
