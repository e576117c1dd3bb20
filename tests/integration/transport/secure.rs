//! Two members over TLS, in real time.

use super::calls::{body, call, echo};
use super::support::*;
use super::tcp::pair_over_tcp;
use raftwire::tls::{Tls, TlsConfig};
use raftwire::transport::SnapshotBody;
use raftwire_testkit::authority::Authority;
use std::io::{Seek, Write};

/// Appends of these sizes fit a record, need several, and need several calls.
const SIZES: [usize; 6] = [0, 100, 10_000, 100_000, 3 << 20, 1];

async fn exchange_everything(tls: &Tls) {
    let (members, _) = pair_over_tcp(|config| {
        config.tls = Some(tls.clone());
        config.timeouts.probe = ms(50);
    })
    .await;
    exchange_and_stop(members).await;
}

/// Uses each route from member 1 to member 2. Their streams must be open.
pub(crate) async fn exchange_and_stop(members: [Member; 2]) {
    let [one, two] = &members;
    let sent = appends(&SIZES);
    one.send_all(&sent);
    let (large, vote) = (proposal(200_000), control(MessageType::VOTE, 1, 2, 7));
    one.send_all(&[large.clone(), vote.clone()]);
    let mut received = two.receive(sent.len() + 2).await;
    assert!(received.contains(&large) && received.contains(&vote));
    received.retain(|message| message.message_type == MessageType::APP);
    assert!(received == sent);

    echo(two);
    for len in SIZES {
        assert!(call(one, "echo", body(len)).await.unwrap().unwrap() == body(len));
    }

    let database: Vec<u8> = (0..5 << 20).map(|at: u32| (at / 5) as u8).collect();
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(&database).unwrap();
    file.rewind().unwrap();
    one.transport.send_snapshot(&snapshot(9, 10), SnapshotBody::file(file).unwrap()).unwrap();
    // Check the probe first, because `snapshots()` returns each outcome only once.
    let is_probed = || one.peer(2).probes.round_trip.is_some();
    wait_until("a probe and the snapshot", || is_probed() && !one.recorder.snapshots().is_empty())
        .await;
    assert!(two.recorder.databases() == [Ok(database)]);
    for member in &members {
        assert_eq!(member.recorder.events("ended"), [""; 0]);
    }
    for member in &members {
        member.transport.stop().await;
        assert_eq!(member.recorder.losses(), []);
    }
}

#[tokio::test]
async fn members_with_certificates_exchange_everything() {
    exchange_everything(&Authority::new().member()).await;
}

/// The handshake has a deadline of its own, because a busy member lets strangers wait.
#[tokio::test]
async fn a_handshake_may_take_longer_than_the_connection() {
    let authority = Authority::new();
    let mut config = default_config(1);
    config.tls = Some(authority.member());
    config.timeouts.connect = ms(200);
    let member = Member::of(config);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap()).parse().unwrap();
    member.transport.add_peer(MemberId(2), &[url]).unwrap();
    let (socket, _) = listener.accept().await.unwrap();
    sleep(ms(400)).await;
    let mut socket = authority.member().accept(socket, None).await.unwrap();
    assert!(read_head(&mut socket).await.starts_with("GET /raft/stream/"));
}

#[tokio::test]
async fn members_with_self_signed_certificates_exchange_everything() {
    let folder = tempfile::tempdir().unwrap();
    let config = TlsConfig::self_signed(folder.path(), &["127.0.0.1"], 1).unwrap();
    exchange_everything(&Tls::new(config).unwrap()).await;
}
