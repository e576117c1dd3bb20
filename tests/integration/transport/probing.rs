//! The prober, and the status of a peer.

use super::support::*;
use raftwire::transport::ProbeStats;

/// The body of the response of a peer whose clock shows the year 2001.
const OLD_TIME: &str = "{\"OK\":true,\"Now\":\"2001-11-21T02:36:44Z\"}\n";

fn probes(network: &Network) -> usize {
    network.requests().iter().filter(|(_, line)| line.contains("/raft/probing")).count()
}

#[tokio::test(start_paused = true)]
async fn measures_the_round_trip_on_one_connection() {
    let (network, [one, two]) = network_and_pair().await;
    let dials = network.dials().len();
    assert_eq!(one.peer(2).probes, ProbeStats::default());
    sleep(ms(4000)).await;
    for (member, peer) in [(&one, 2), (&two, 1)] {
        let stats = member.peer(peer).probes;
        assert!(stats.round_trip.is_some() && !stats.is_failing, "{stats:?}");
        assert!(stats.clock_ahead_us.abs() < 1_000_000, "{stats:?}");
    }
    assert_eq!(network.dials().len(), dials + 2);
    assert_eq!(one.recorder.events("healthy"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn reports_an_unhealthy_peer_and_a_different_clock_once() {
    let (network, member) = dialing(Endpoint::Refuses);
    let respond = |body| Endpoint::Responds(response("200 OK", "", body).into(), Some(ms(1)));
    sleep(ms(20_000)).await;
    network.set(&url("two"), respond("{\"OK\":false}"));
    sleep(ms(20_000)).await;
    let refused = "2 is unhealthy: Dial(Kind(ConnectionRefused))";
    assert_eq!(member.recorder.events("healthy"), [refused]);
    assert!(member.peer(2).probes.is_failing);
    network.set(&url("two"), respond(OLD_TIME));
    sleep(ms(20_000)).await;
    assert_eq!(member.recorder.events("healthy"), [refused, "2 is healthy"]);
    assert_eq!(member.recorder.events("clock of 2 is -").len(), 1);
    assert!(member.peer(2).probes.clock_ahead_us < -1_000_000_000);
}

#[tokio::test(start_paused = true)]
async fn a_failed_probe_moves_to_the_next_address() {
    let (network, [one, two]) = network_and_pair().await;
    network.set(&url("two"), Endpoint::Silent);
    network.set(&url("xtwo"), Endpoint::Member(two.transport.clone()));
    one.transport.update_peer(MemberId(2), &[url("two"), url("xtwo")]).unwrap();
    let start = Instant::now();
    sleep(ms(20_000)).await;
    let events = one.recorder.timed_events("healthy");
    let texts: Vec<_> = events.iter().map(|(_, text)| text.as_str()).collect();
    assert_eq!(texts, ["2 is unhealthy: DialTimeout(5s)", "2 is healthy"]);
    assert!(events[0].0 - start < ms(9_000), "the probe has a deadline");
    assert!(all_open(&one.peer(2)));
}

#[tokio::test(start_paused = true)]
async fn no_probe_is_sent_if_the_period_is_zero() {
    let peer = responds(response("200 OK", "", OLD_TIME));
    let (network, member) = dialing_with(peer, |config| config.timeouts.probe = Duration::ZERO);
    sleep(ms(60_000)).await;
    assert_eq!(probes(&network), 0);
    assert_eq!(member.peer(2).probes, ProbeStats::default());
}

#[tokio::test(start_paused = true)]
async fn a_peer_stays_active_while_any_stream_is_open() {
    let member = Member::with_peer();
    assert_eq!(member.peer(2).active_since, None);
    let message = member.open(MESSAGE).await;
    let since = member.peer(2).active_since;
    assert!(since.is_some());
    for _ in 0..3 {
        drop(member.open(MSGAPP).await);
        sleep(ms(2000)).await;
        assert_eq!(member.peer(2).active_since, since);
    }
    drop(message);
    sleep(ms(2000)).await;
    let stats = member.peer(2);
    assert_eq!((stats.active_since, stats.disconnections), (None, 1));
}

#[tokio::test(start_paused = true)]
async fn a_silent_peer_becomes_inactive_within_the_read_timeout() {
    let (network, [one, _two]) = network_and_pair().await;
    assert!(one.peer(2).is_active());
    network.blackhole();
    for name in ["one", "two"] {
        network.set(&url(name), Endpoint::NeverConnects);
    }
    sleep(ms(6300)).await;
    assert!(!one.peer(2).is_active(), "{:?}", one.peer(2));
}

/// It still answers probes.
#[tokio::test(start_paused = true)]
async fn a_peer_that_has_removed_this_member_stays_inactive() {
    let [one, two] = pair(&Network::default()).await;
    two.transport.remove_peer(MemberId(1));
    sleep(ms(60_000)).await;
    let stats = one.peer(2);
    assert!(stats.probes.round_trip.is_some() && !stats.probes.is_failing, "{stats:?}");
    assert_eq!((stats.active_since, stats.disconnections), (None, 1));
}
