//! Responses that do not open a stream.

use super::support::*;

fn refusal(status: &str, version: &str, body: &str) -> Endpoint {
    responds(response(status, &format!("{version}X-Etcd-Cluster-Id: 7\r\n"), body))
}

#[tokio::test(start_paused = true)]
async fn reports_a_repeated_refusal_once() {
    let server = "X-Server-Version: 3.6.0\r\n";
    let precondition = "412 Precondition Failed";
    for (status, version, body, error) in [
        ("404 Not Found", server, "error sender not found\n", "UnknownMember"),
        ("410 Gone", server, "removed member\n", "Removed"),
        (precondition, server, "incompatible version\n", "IncompatibleVersion"),
        (precondition, server, "cluster ID mismatch\n", "ClusterMismatch"),
        (precondition, server, "to field mismatch\n", "MemberMismatch"),
        (precondition, server, "to field mismatch", "MemberMismatch"),
        (precondition, server, "something else\n", r#"Status(412, "something else")"#),
        (precondition, server, "", r#"Status(412, "")"#),
        ("500 Internal Server Error", server, "oh\n", r#"Status(500, "oh")"#),
        ("101 Switching Protocols", server, "", r#"Status(101, "")"#),
        ("204 No Content", server, "", r#"Status(204, "")"#),
        ("200 OK", "", "", "Unsupported(KIND)"),
        ("404 Not Found", "", "404 page not found\n", "Unsupported(KIND)"),
        ("200 OK", "X-Server-Version: 2.0.9\r\n", "", "Unsupported(KIND)"),
        ("200 OK", "X-Server-Version: \r\n", "", "Unsupported(KIND)"),
        ("200 OK", "X-Server-Version: 3.x\r\n", "", "Version"),
        ("200 OK", "X-Server-Version: \u{fc}\r\n", "", "Version"),
        ("410 Gone", "X-Server-Version: 99999999999999999999.0.0\r\n", "", "Version"),
    ] {
        let (network, member) = dialing(refusal(status, version, body));
        sleep(Duration::from_secs(20)).await;
        let failed = member.recorder.sorted_events("failed");
        let expected = [("message", "Message"), ("msgapp", "MsgApp")].map(|(kind, variant)| {
            format!("{kind} from 2 failed: {}", error.replace("KIND", variant))
        });
        assert_eq!(failed, expected, "{status} {version} {body}");
        assert!(network.requests().len() > 40, "it stopped dialing");
    }
}

#[tokio::test(start_paused = true)]
async fn rejects_a_response_that_is_not_http() {
    for (answer, error) in [
        (&b"HTTP/2.0 200 OK\r\n\r\n"[..], "Head("),
        (b"SSH-2.0-OpenSSH\r\n\r\n", "Head("),
        (b"\x15\x03\x03\0\x02\x02\x46", "NeedsTls"),
        (b"HTTP/1.1 200 OK\r\nX-Server-Version: 3.6.0\r\nTransfer-Encoding: gzip\r\n\r\n", "Head("),
    ] {
        let (_network, member) = dialing(Endpoint::Responds(answer.to_vec(), None));
        sleep(Duration::from_secs(4)).await;
        let failed = member.recorder.events("failed");
        assert_eq!(failed.len(), 2, "{failed:?}");
        assert!(failed[0].contains(error), "{failed:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn reports_a_removal_again_after_another_event() {
    let gone = || refusal("410 Gone", "X-Server-Version: 3.6.0\r\n", "removed member\n");
    let (network, member) = dialing(gone());
    sleep(Duration::from_secs(10)).await;
    assert_eq!(member.recorder.events("failed: Removed").len(), 2, "once for each stream");
    network.set(&url("two"), Endpoint::Responds(STREAM_HEAD.into(), Some(ms(100))));
    sleep(Duration::from_secs(3)).await;
    network.set(&url("two"), gone());
    sleep(Duration::from_secs(10)).await;
    assert_eq!(member.recorder.events("failed: Removed").len(), 4);
}

#[tokio::test(start_paused = true)]
async fn refuses_peers_below_the_minimum_version_in_both_directions() {
    for (version_min, is_accepted) in [((3, 5), true), ((3, 6), true), ((3, 7), false)] {
        // The peer has version 3.6.0 and accepts 3.0.0.
        let (_network, one) = dialing_with(responds(STREAM_HEAD), |config| {
            config.version = Version::new(3, 8, 0);
            config.version_min = Version::new(version_min.0, version_min.1, 9);
        });
        settle().await;
        let failed = one.recorder.events("failed: IncompatibleVersion").len();
        assert_eq!(failed, if is_accepted { 0 } else { 2 }, "dialed, {version_min:?}");
        let (line, _) = one.connect().exchange(stream_request("message", 2, 1)).await;
        let expected = if is_accepted { "200 OK" } else { "412 Precondition Failed" };
        assert_eq!(line, format!("HTTP/1.1 {expected}"), "{version_min:?}");
    }
    // The request names the minimum version.
    let (socket, mut far) = tokio::io::duplex(64 << 10);
    let config = config_with(1, |config| config.version_min = Version::new(3, 5, 0));
    let one = Member::on_sockets(config, vec![Box::new(socket)]);
    one.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    let request = read_head(&mut far).await;
    assert!(request.contains("X-Min-Cluster-Version: 3.5.0\r\n"), "{request}");
}

/// Members with different dialects would misread each other without an error.
#[tokio::test(start_paused = true)]
async fn refuses_streams_between_different_dialects() {
    let raft_rs = |config: &mut TransportConfig| config.codec.dialect = Dialect::RaftRs;
    let network = Network::default();
    let members = [Member::with(1, &network, raft_rs), Member::start(2, &network)];
    introduce(&network, &members);
    // etcd ignores the dialect header and opens the stream.
    network.set(&url("etcd"), responds(STREAM_HEAD));
    members[0].transport.add_peer(MemberId(3), &[url("etcd")]).unwrap();
    settle().await;
    for (member, streams) in members.iter().zip([4, 2]) {
        assert_eq!(member.recorder.events("failed: DialectMismatch").len(), streams);
        assert_eq!(member.recorder.events("opened"), [""; 0]);
    }
    pair_with(&Network::default(), raft_rs).await;
}
