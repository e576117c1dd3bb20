//! Remotes, which are members that are not peers, and the calls that simulate a broken network.

use super::rafthttp::posting;
use super::support::*;

/// Starts members 1 and 2, which name their addresses in requests but do not know each other.
fn strangers(network: &Network) -> [Member; 2] {
    [(1, "one"), (2, "two")].map(|(id, name)| {
        let member = Member::with(id, network, |config| config.urls = vec![url(name)]);
        network.set(&url(name), Endpoint::Member(member.transport.clone()));
        member
    })
}

fn heartbeat_of(from: u64, to: u64) -> Message {
    control(MessageType::HEARTBEAT, from, to, 0)
}

/// Sends the request of member `from` for a stream, with these addresses. Returns the status.
async fn request_stream(member: &Member, from: u64, urls: &str) -> String {
    member.connect().exchange(announcing(from, urls)).await.0
}

#[tokio::test(start_paused = true)]
async fn answers_a_member_that_it_does_not_know() {
    let network = Network::default();
    let [one, two] = strangers(&network);
    assert_eq!(two.transport.send(&heartbeat_of(2, 1)), Err(SendError::UnknownPeer));
    one.transport.add_remote(MemberId(2), &[url("two")]).unwrap();
    settle().await;
    one.send_and_settle(&[heartbeat(0)]).await;
    assert_eq!(two.recorder.messages(), [heartbeat(0)]);
    two.send_and_settle(&[heartbeat_of(2, 1)]).await;
    assert_eq!(one.recorder.messages(), [heartbeat_of(2, 1)]);
    assert!(network.requests().is_empty(), "a remote gets no streams");
}

#[tokio::test(start_paused = true)]
async fn accepts_messages_as_soon_as_a_member_is_added() {
    for add in [Transport::add_peer, Transport::add_remote] {
        let [one, two] = strangers(&Network::default());
        // No task of the transport runs before `stop`.
        add(&one.transport, MemberId(2), &[url("two")]).unwrap();
        one.send_all(&[heartbeat(0)]);
        one.transport.stop().await;
        assert_eq!(two.recorder.messages(), [heartbeat(0)]);
    }
}

#[test]
fn start_opens_the_lanes_unless_the_runtime_has_ended() {
    for (has_ended, expected) in [(false, Ok(())), (true, Err(SendError::Stopped))] {
        // This runtime never runs a task.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let handle = runtime.handle().clone();
        if has_ended {
            drop(runtime);
        }
        let transport = Transport::<Message>::new(default_config(1)).unwrap();
        transport.add_remote(MemberId(2), &[url("two")]).unwrap();
        transport.start(Arc::new(|_, _: Message| {}), &handle).unwrap();
        assert_eq!(transport.send(&heartbeat(0)), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn reports_a_message_that_is_lost_before_its_writer_runs() {
    let (one, _network) = with_remote(Endpoint::Refuses, default_config(1));
    one.send_all(&[heartbeat(0)]);
    one.transport.remove_peer(MemberId(2));
    settle().await;
    assert_eq!(one.recorder.losses(), [(MessageClass::Heartbeat, 1)]);
}

#[tokio::test(start_paused = true)]
async fn learns_an_unknown_member_from_its_stream_request() {
    let [one, two] = strangers(&Network::default());
    one.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    settle().await;
    assert_eq!(one.recorder.events("failed: UnknownMember").len(), 2);
    two.send_and_settle(&[heartbeat_of(2, 1)]).await;
    assert_eq!(one.recorder.messages(), [heartbeat_of(2, 1)]);
}

#[tokio::test(start_paused = true)]
async fn does_not_learn_invalid_or_removed_members() {
    let one = Member::start(1, &Network::default());
    one.transport.remove_peer(MemberId(5));
    for (from, urls, status) in [
        (3, "", "404"),
        (3, "http://a:1,b", "404"),
        (3, "unix:///a", "404"),
        (1, "http://a:1", "404"),
        (0, "http://a:1", "404"),
        (5, "http://a:1", "410"),
    ] {
        let line = request_stream(&one, from, urls).await;
        assert!(line.contains(status), "{from} {urls}: {line}");
        settle().await;
        let sent = one.transport.send(&heartbeat_of(1, from));
        assert_eq!(sent, Err(SendError::UnknownPeer), "{from} {urls}");
    }
}

/// etcd keeps any number of remotes forever.
#[tokio::test(start_paused = true)]
async fn strangers_cannot_displace_a_remote_that_is_used() {
    let [one, _two] = strangers(&Network::default());
    assert!(request_stream(&one, 2, "http://two:2380").await.contains("404"));
    settle().await;
    one.send_and_settle(&[heartbeat(0)]).await;
    let is_known =
        |id: u64| one.transport.send(&heartbeat_of(1, id)) != Err(SendError::UnknownPeer);
    for stranger in 100..200 {
        request_stream(&one, stranger, "http://stranger:2380").await;
    }
    settle().await;
    assert!(is_known(2));
    assert_eq!((100..200).filter(|&id| is_known(id)).count(), 31);
    // A remote that is not used is forgotten.
    sleep(Duration::from_secs(70)).await;
    assert!(is_known(2));
    sleep(Duration::from_secs(60)).await;
    assert_eq!((100..200).filter(|&id| is_known(id)).count(), 0);
    assert!(is_known(2));
    sleep(Duration::from_secs(130)).await;
    assert!(!is_known(2));
}

/// The remotes are checked every minute.
#[tokio::test(start_paused = true)]
async fn strangers_cannot_displace_a_remote_after_a_check() {
    let [one, _two] = strangers(&Network::default());
    assert!(request_stream(&one, 2, "http://two:2380").await.contains("404"));
    settle().await;
    one.send_all(&[heartbeat(0)]);
    sleep(Duration::from_secs(61)).await;
    for stranger in 100..200 {
        request_stream(&one, stranger, "http://stranger:2380").await;
    }
    assert_ne!(one.transport.send(&heartbeat(0)), Err(SendError::UnknownPeer));
}

#[tokio::test(start_paused = true)]
async fn a_remote_becomes_a_peer_and_keeps_its_messages() {
    let [one, two] = strangers(&Network::default());
    two.transport.add_peer(MemberId(1), &[url("one")]).unwrap();
    one.transport.add_remote(MemberId(2), &[url("elsewhere")]).unwrap();
    one.transport.add_remote(MemberId(2), &[url("two")]).unwrap();
    settle().await;
    let sent: Vec<_> = (0..9).map(|index| control(MessageType::VOTE, 1, 2, index)).collect();
    one.send_all(&sent[..5]);
    one.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    one.send_all(&sent[5..]);
    sleep(Duration::from_secs(2)).await;
    assert_eq!(two.recorder.messages(), sent);
    assert!(all_open(&one.peer(2)));
    // A peer does not become a remote again.
    one.transport.add_remote(MemberId(2), &[url("elsewhere")]).unwrap();
    settle().await;
    assert!(all_open(&one.peer(2)));
}

#[tokio::test(start_paused = true)]
async fn a_removed_remote_loses_its_messages_at_once() {
    let (one, _network) = posting(Endpoint::Silent, |_| {}).await;
    one.send_and_settle(&[heartbeat(0)]).await;
    one.send_all(&[heartbeat(0)]);
    one.transport.remove_peer(MemberId(2));
    settle().await;
    assert_eq!(one.recorder.losses(), [(MessageClass::Heartbeat, 2)]);
    assert_eq!(one.transport.send(&heartbeat(0)), Err(SendError::UnknownPeer));
}

#[tokio::test(start_paused = true)]
async fn removing_all_peers_does_not_remove_them_from_the_cluster() {
    let [one, two] = pair(&Network::default()).await;
    one.transport.remove_all_peers();
    settle().await;
    assert_eq!(one.transport.send(&heartbeat(0)), Err(SendError::UnknownPeer));
    assert_eq!(one.recorder.events("ended").len(), 4);
    sleep(Duration::from_secs(3)).await;
    assert_eq!(two.recorder.events("failed: UnknownMember").len(), 2);
    one.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    sleep(Duration::from_secs(3)).await;
    assert!(all_open(&one.peer(2)));
}

/// etcd still accepts requests from a peer that was cut.
#[tokio::test(start_paused = true)]
async fn transport_cut_mend() {
    let [one, two] = pair(&Network::default()).await;
    two.transport.add_remote(MemberId(3), &[]).unwrap();
    let exchange = async || {
        one.send_all(&[heartbeat(0), append(1, &[5]), proposal(100_000)]);
        two.send_and_settle(&[heartbeat_of(2, 1)]).await;
        (two.recorder.messages().len(), one.recorder.messages().len())
    };
    assert_eq!(exchange().await, (3, 1));
    for (member, peer) in [(&one, MemberId(2)), (&two, MemberId(1))] {
        member.transport.cut_peer(peer);
        assert_eq!(exchange().await, (0, 0));
        sleep(Duration::from_secs(20)).await;
        member.transport.mend_peer(peer);
        assert_eq!(exchange().await, (3, 1));
    }
    assert_eq!(one.recorder.losses(), []);
    assert!(one.recorder.events("ended").is_empty(), "the streams stay open");
}
