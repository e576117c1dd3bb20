//! The log. A peer that is starting gets no warning, and each lasting cause gets one.

use super::support::*;
use raftwire::GroupId;
use tracing::subscriber::{DefaultGuard, NoSubscriber, set_default};
use tracing::{Dispatch, Level};

/// The log of this thread.
struct Log {
    file: tempfile::NamedTempFile,
    _subscribers: (DefaultGuard, Dispatch),
}

impl Log {
    fn start(level: Level) -> Self {
        // With a single subscriber, a thread without one could turn a line off for all threads.
        let second = Dispatch::new(NoSubscriber::new());
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = tracing_subscriber::fmt().with_max_level(level).with_ansi(false);
        let guard = set_default(log.with_writer(file.reopen().unwrap()).finish());
        Self { file, _subscribers: (guard, second) }
    }

    fn text(&self) -> String {
        std::fs::read_to_string(&self.file).unwrap()
    }

    #[track_caller]
    fn assert_count(&self, part: &str, expected: usize) {
        assert_eq!(self.text().matches(part).count(), expected, "{part}: {}", self.text());
    }
}

#[tokio::test(start_paused = true)]
async fn warns_at_once_only_about_what_does_not_go_away() {
    let answer = |status, version, body| responds(response(status, version, body));
    let version = "X-Server-Version: 3.6.0\r\n";
    for (endpoint, early, error) in [
        (Endpoint::Refuses, 0, "cannot connect"),
        (answer("503 Service Unavailable", "", "starting"), 0, "status 503: starting"),
        (answer("404 Not Found", version, ""), 0, "does not know this member"),
        (answer("412 Precondition Failed", version, "cluster ID mismatch"), 1, "another cluster"),
    ] {
        let log = Log::start(Level::WARN);
        let warnings = || log.text();
        let (_network, member) = dialing_with(endpoint, |it| it.timeouts.probe = Duration::ZERO);
        sleep(Duration::from_secs(9)).await;
        assert_eq!(warnings().lines().count(), early, "{}", warnings());
        sleep(Duration::from_secs(20)).await;
        assert_eq!(warnings().matches(error).count(), 1, "{}", warnings());
        assert_eq!(member.recorder.events("failed").len(), 2);
    }
}

/// A sidecar without a backend accepts, and then resets or closes.
#[tokio::test(start_paused = true)]
async fn warns_once_although_the_failures_alternate_and_all_tasks_see_them() {
    let log = Log::start(Level::WARN);
    let (network, member) = dialing(Endpoint::Refuses);
    let endpoints = [Endpoint::Refuses, Endpoint::Responds(Vec::new(), Some(ms(0)))];
    for endpoint in endpoints.iter().cycle().take(100) {
        network.set(&url("two"), endpoint.clone());
        member.send_errors(&[heartbeat(1), append(1, &[1])]);
        sleep(ms(400)).await;
    }
    let warnings = log.text();
    assert_eq!(warnings.lines().count(), 1, "{warnings}");
    assert_eq!(member.recorder.events("from 2 failed").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn each_side_warns_once_about_a_wrong_secret() {
    let log = Log::start(Level::WARN);
    let network = Network::default();
    let [one, two] = [1, 2].map(|id| {
        let secret = raftwire::transport::Secret::new(format!("the secret of member {id}"));
        Member::with(id, &network, |it| it.secret = Some(secret))
    });
    network.set(&url("two"), Endpoint::Member(two.transport.clone()));
    one.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    sleep(ms(60_000)).await;
    let warnings = log.text();
    assert_eq!(warnings.lines().count(), 2, "{warnings}");
}

#[tokio::test(start_paused = true)]
async fn warns_once_about_messages_to_a_member_that_was_never_added() {
    let log = Log::start(Level::WARN);
    let member = Member::with_peer();
    let transport = &member.transport;
    transport.forget_peer(MemberId(2));
    transport.remove_peer(MemberId(3));
    let to = |id| message(MessageType::HEARTBEAT, 1, id);
    for _ in 0..3 {
        assert_eq!(member.send_errors(&[to(2), to(3), to(4)]), [SendError::UnknownPeer; 3]);
        transport.burst().send_all(MemberId(5), &[(GroupId(0), to(5))]).unwrap_err();
    }
    log.assert_count("never added", 2);
    log.assert_count("call set_peer or add_peer peer=4", 1);
    log.assert_count("call set_peer or add_peer peer=5", 1);

    member.send_errors(&Vec::from_iter((6..1000).map(to)));
    log.assert_count("never added", 16);
}

#[tokio::test(start_paused = true)]
async fn logs_that_probes_succeed_again_only_if_the_peer_is_back() {
    for (cluster, lines) in [(7, 1), (8, 0)] {
        let log = Log::start(Level::INFO);
        let (network, one) = dialing(Endpoint::Refuses);
        sleep(ms(13_000)).await;
        let two = Member::with(2, &network, |it| it.cluster = ClusterId(cluster));
        two.add_undialed_peer(1);
        network.set(&url("two"), Endpoint::Member(two.transport.clone()));
        sleep(ms(20_000)).await;
        assert_eq!(one.recorder.events("2 is healthy").len(), 1);
        log.assert_count("a probe succeeded again", lines);
    }
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_refusals_does_not_hide_another_cause() {
    let log = Log::start(Level::INFO);
    let member = Member::with_peer();
    for _ in 0..100 {
        member.ask(UNKNOWN_REQUEST).await.head().await;
    }
    member.ask("GET /raft HTTP/1.1\r\nHost: a\r\n\r\n").await.head().await;
    log.assert_count("status=404", 50);
    log.assert_count("status=405", 1);
}

#[tokio::test(start_paused = true)]
async fn each_cause_of_an_outage_gets_a_warning() {
    let log = Log::start(Level::WARN);
    let version = "X-Server-Version: 3.6.0\r\n";
    let (network, _member) =
        dialing_with(Endpoint::Refuses, |it| it.timeouts.probe = Duration::ZERO);
    for status in ["400 Bad Request", "401 Unauthorized", "400 Bad Request"] {
        network.set(&url("two"), responds(response(status, version, "no")));
        sleep(ms(20_000)).await;
    }
    log.assert_count("status 400", 1);
    log.assert_count("status 401", 1);
}

#[tokio::test(start_paused = true)]
async fn each_fault_of_tls_gets_a_warning() {
    struct Failing(Instant);

    impl Dial for Failing {
        fn dial(&self, _: &PeerUrl) -> DialFuture {
            let text = match self.0.elapsed().as_secs() {
                ..20 => "unknown issuer".to_owned(),
                seconds => format!("expired {seconds} seconds ago"),
            };
            Box::pin(async { Err(std::io::Error::new(ErrorKind::InvalidData, text)) })
        }
    }

    let log = Log::start(Level::WARN);
    let member = Member::dialing(default_config(1), Arc::new(Failing(Instant::now())));
    member.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    sleep(ms(60_000)).await;
    log.assert_count("unknown issuer", 1);
    log.assert_count("expired", 1);
}

#[tokio::test(start_paused = true)]
async fn each_cause_of_a_refused_message_gets_a_warning() {
    let log = Log::start(Level::WARN);
    let member = Member::with_peer();
    // Repeats are logged only when their count is a power of two, which 6 is not.
    member.send_errors(&vec![snapshot(1, 1); 5]);
    member.transport.send_in(GroupId(1), MemberId(2), &snapshot(1, 1)).unwrap_err();
    log.assert_count("use send_snapshot", 3);
    log.assert_count("has_groups", 1);
}
