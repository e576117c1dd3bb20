//! Members that prove themselves with a shared secret.

use super::calls::{body, call, echo};
use super::secure::exchange_and_stop;
use super::support::*;
use super::tcp::pair_over_tcp;
use raftwire::transport::{Secret, SnapshotBody, call_address};
use raftwire_testkit::authority::Authority;

fn with_secret(config: &mut TransportConfig) {
    config.secret = Some(Secret::new("hunter2"));
}

async fn pair_of(secrets: [Option<Secret>; 2]) -> [Member; 2] {
    let network = Network::default();
    let set =
        |config: &mut TransportConfig| config.secret = secrets[config.id.0 as usize - 1].clone();
    let members = [1, 2].map(|id| Member::with(id, &network, set));
    introduce(&network, &members);
    sleep(ms(200)).await;
    members
}

#[tokio::test]
async fn members_with_a_secret_exchange_everything() {
    let authority = Authority::new();
    for is_plain in [true, false] {
        let (members, _) = pair_over_tcp(|config| {
            with_secret(config);
            config.timeouts.probe = ms(50);
            config.snapshot_limits.set_sends_parts(!is_plain);
            (config.compresses, config.is_duplex) = (!is_plain, !is_plain);
            config.tls = (!is_plain).then(|| authority.member());
        })
        .await;
        exchange_and_stop(members).await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_route_refuses_a_request_without_the_secret() {
    let member = Member::with_peer_and(with_secret);
    member.transport.remove_peer(MemberId(3));
    let post = post_head("Content-Length: 0");
    let posted = ["/raft", "/raft/snapshot", "/raftwire/snapshot/open", "http://a/raft?b"];
    let mut requests = posted.map(|path| post.replacen("/raft", path, 1)).to_vec();
    requests.extend([stream_request(MSGAPP, 2, 1), stream_request(MESSAGE, 3, 1)]);
    requests.push(announcing(4, "http://four:2380"));
    for path in ["/raftwire/calls", "/raft/probing"] {
        requests.push(stream_request(MSGAPP, 2, 1).replace("/raft/stream/msgapp/2", path));
    }
    for request in requests {
        let (head, text) = member.connect().exchange(&request).await;
        assert!(head.starts_with("HTTP/1.1 401") && text.contains("secret"), "{request}{head}");
    }
    let to_stranger = member.transport.send(&control(MessageType::VOTE, 1, 4, 7));
    assert_eq!(to_stranger, Err(SendError::UnknownPeer));
    assert!(member.connect().exchange(UNKNOWN_REQUEST).await.0.starts_with("HTTP/1.1 404"));
}

#[tokio::test(start_paused = true)]
async fn both_sides_report_a_wrong_or_missing_secret_and_nothing_passes() {
    let (right, wrong) = (Secret::new("hunter2"), Secret::new("hunter3"));
    for (own, error) in [
        (Some(wrong.clone()), "the peer has another secret"),
        (Some(wrong.optional()), "the peer has another secret"),
        (None, "lacks the cluster's secret"),
    ] {
        let [one, two] = pair_of([own, Some(right.clone())]).await;
        echo(&two);
        one.send_all(&[heartbeat(1), append(1, &[5])]);
        one.transport.send_snapshot(&snapshot(9, 10), SnapshotBody::empty()).unwrap();
        two.send_all(&[control(MessageType::VOTE, 2, 1, 7)]);
        let failed = call(&one, "echo", body(1)).await.unwrap().unwrap_err();
        assert!(failed.to_string().contains(error) && !failed.may_have_run, "{failed}");
        wait_until("the snapshot's end", || one.recorder.snapshots() == ["lost"]).await;
        assert!(!two.recorder.events("refused Some(401)").is_empty());
        for member in [one, two] {
            assert_eq!(member.recorder.messages(), []);
            let failures = member.recorder.events("failed");
            let names_it = |text: &String| text.to_lowercase().contains("secret");
            assert!(!failures.is_empty() && failures.iter().all(names_it), "{failures:#?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn members_connect_at_each_step_from_no_secret_to_a_second_one() {
    let [old, new] = ["old", "new"].map(Secret::new);
    let steps = [old.clone().optional(), old.clone(), old.clone().or("new"), new.clone().or("old")];
    let steps: Vec<_> =
        [None].into_iter().chain(steps.map(Some)).chain([Some(new.clone())]).collect();
    for step in steps.windows(2) {
        let [one, two] = pair_of([step[0].clone(), step[1].clone()]).await;
        assert_open(&one, &two);
        assert_eq!([one, two].map(|it| it.recorder.events("401").len()), [0, 0]);
    }
    let [one, two] = pair_of([Some(new.or("old")), Some(old)]).await;
    assert_open(&one, &two);
}

#[tokio::test(start_paused = true)]
async fn a_server_without_the_secret_can_neither_open_a_stream_nor_remove_the_member() {
    let ours = "X-Etcd-Cluster-Id: 7\r\nX-Server-Version: 3.6.0\r\n";
    let answers = ["403 Forbidden", "410 Gone", "204 No Content"].map(|it| response(it, ours, ""));
    for answer in answers.into_iter().chain([STREAM_HEAD.to_owned()]) {
        let (network, member) = dialing_with(responds(answer.repeat(3)), with_secret);
        member.send_all(&[heartbeat(1)]);
        sleep(ms(20_000)).await;
        assert!(!member.recorder.events("failed").is_empty());
        assert_eq!(
            [member.recorder.events("opened"), member.recorder.events("Removed")],
            [[""; 0]; 2]
        );
        assert!(network.requests().iter().all(|(_, line)| line.starts_with("GET /raft/probing")));
    }
}

#[test]
fn settings_hide_the_secret_and_refuse_an_empty_one() {
    let text = format!("{:?}", Transport::<Message>::new(config_with(1, with_secret)).unwrap());
    assert!(text.contains("Secret") && !text.contains("hunter") && !text.contains("104, 117"));
    for empty in [Secret::new(""), Secret::new("a").or("")] {
        let error = Transport::<Message>::new(config_with(1, |it| it.secret = Some(empty)));
        assert_eq!(error.unwrap_err().to_string(), "invalid configuration: a secret is empty");
    }
}

#[tokio::test]
async fn a_node_without_an_id_calls_an_address_if_it_has_the_secret_and_the_cluster() {
    let (member, url) = Member::listening(config_with(2, with_secret));
    echo(&member);
    let ask = async |secret: &str, cluster| {
        let mut config = TransportConfig::new(MemberId(0), ClusterId(cluster));
        config.secret = Some(Secret::new(secret));
        let answer = call_address(config, &url, "echo", body(5), Duration::MAX).await;
        answer.map_err(|error| format!("{:?}", error.kind))
    };
    assert_eq!(ask("hunter2", 7).await, Ok(body(5)));
    assert_eq!(ask("hunter3", 7).await.unwrap_err(), "Connection(SecretMismatch)");
    assert_eq!(ask("hunter2", 8).await.unwrap_err(), "Connection(ClusterMismatch)");
}

#[tokio::test]
async fn the_clones_of_a_secret_derive_its_keys_once() {
    let new = || (0..4_u8).fold(Secret::new("hunter2"), |secret, other| secret.or([other]));
    let time_to_start = |secret| {
        let began = Instant::now();
        let _member = Member::of(config_with(1, |config| config.secret = Some(secret)));
        began.elapsed()
    };
    let with_new = (0..3).map(|_| time_to_start(new())).min().unwrap();
    let with_clone = std::iter::repeat_n(new(), 20).map(time_to_start).min().unwrap();
    assert!(with_clone * 4 < with_new, "{with_clone:?} against {with_new:?}");
}

#[tokio::test(start_paused = true)]
async fn a_secret_has_other_keys_in_each_cluster() {
    let used = Secret::new("hunter2");
    let elsewhere =
        config_with(1, |it| (it.cluster, it.secret) = (ClusterId(99), Some(used.clone())));
    Transport::<Message>::new(elsewhere).unwrap();
    let [one, _two] = pair_of([Some(used), Some(Secret::new("hunter2"))]).await;
    assert!(all_open(&one.peer(2)));
}
