//! A peer that is starting gets no warning. One that stays away gets one.

use super::support::*;
use tracing::subscriber::{NoSubscriber, set_default};
use tracing::{Dispatch, Level};

#[tokio::test(start_paused = true)]
async fn warns_at_once_only_about_what_does_not_go_away() {
    let answer = |status, version, body| responds(response(status, version, body));
    // With a single subscriber, a thread without one could turn a line off for all threads.
    let _second = Dispatch::new(NoSubscriber::new());
    let version = "X-Server-Version: 3.6.0\r\n";
    for (endpoint, early, error) in [
        (Endpoint::Refuses, 0, "cannot connect"),
        (answer("503 Service Unavailable", "", "starting"), 0, "status 503: starting"),
        (answer("404 Not Found", version, ""), 0, "does not know this member"),
        (answer("412 Precondition Failed", version, "cluster ID mismatch"), 1, "another cluster"),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = tracing_subscriber::fmt().with_max_level(Level::WARN);
        let _log = set_default(log.with_writer(file.reopen().unwrap()).finish());
        let warnings = || std::fs::read_to_string(&file).unwrap();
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
    let _second = Dispatch::new(NoSubscriber::new());
    let file = tempfile::NamedTempFile::new().unwrap();
    let log = tracing_subscriber::fmt().with_max_level(Level::WARN);
    let _log = set_default(log.with_writer(file.reopen().unwrap()).finish());
    let (network, member) = dialing(Endpoint::Refuses);
    let endpoints = [Endpoint::Refuses, Endpoint::Responds(Vec::new(), Some(ms(0)))];
    for endpoint in endpoints.iter().cycle().take(100) {
        network.set(&url("two"), endpoint.clone());
        member.send_errors(&[heartbeat(1), append(1, &[1])]);
        sleep(ms(400)).await;
    }
    let warnings = std::fs::read_to_string(&file).unwrap();
    assert_eq!(warnings.lines().count(), 1, "{warnings}");
    assert_eq!(member.recorder.events("from 2 failed").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn each_side_warns_once_about_a_wrong_secret() {
    let _second = Dispatch::new(NoSubscriber::new());
    let file = tempfile::NamedTempFile::new().unwrap();
    let log = tracing_subscriber::fmt().with_max_level(Level::WARN);
    let _log = set_default(log.with_writer(file.reopen().unwrap()).finish());
    let network = Network::default();
    let [one, two] = [1, 2].map(|id| {
        let secret = raftwire::transport::Secret::new(format!("the secret of member {id}"));
        Member::with(id, &network, |it| it.secret = Some(secret))
    });
    network.set(&url("two"), Endpoint::Member(two.transport.clone()));
    one.transport.add_peer(MemberId(2), &[url("two")]).unwrap();
    sleep(ms(60_000)).await;
    let warnings = std::fs::read_to_string(&file).unwrap();
    assert_eq!(warnings.lines().count(), 2, "{warnings}");
}
