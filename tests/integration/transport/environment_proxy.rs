//! Members with `HTTP_PROXY`.

use super::calls::{body, call, echo};
use super::support::*;
use raftwire::transport::{Proxies, SnapshotBody};
use raftwire_testkit::http_proxy::{HttpProxy, LOGIN, Mode};

/// The direct network, and the one behind the proxy at `proxy:2380`.
struct Site {
    direct: Network,
    behind: Network,
    proxy: HttpProxy,
    scheme: &'static str,
    compresses: bool,
}

impl Site {
    fn new(mode: Mode) -> Self {
        let (direct, behind) = (Network::default(), Network::default());
        let proxy = HttpProxy::new(behind.clone(), mode);
        direct.set(&url("proxy"), Endpoint::Proxy(proxy.clone()));
        Self { direct, behind, proxy, scheme: "http", compresses: false }
    }

    /// Starts member 1 or 2, which the proxy reaches. `direct` says where a direct dial leads, if not to the member.
    fn start(&self, id: u64, direct: Option<Endpoint>) -> Member {
        let value = format!("{}://{LOGIN}@proxy:2380", self.scheme);
        let proxies = Proxies::from_variables(|it| (it == "http_proxy").then(|| value.clone()));
        let member = Member::with(id, &self.direct, |config| {
            (config.proxies, config.is_duplex) = (Some(proxies), true);
            config.compresses = self.compresses;
            config.snapshot_limits.uses_threads = false;
        });
        let (own, endpoint) = (url(&format!("m{id}")), Endpoint::Member(member.transport.clone()));
        self.behind.set(&own, endpoint.clone());
        self.direct.set(&own, direct.unwrap_or(endpoint));
        member.transport.add_peer(MemberId(3 - id), &[url(&format!("m{}", 3 - id))]).unwrap();
        member
    }

    async fn pair(&self, direct: Option<Endpoint>) -> [Member; 2] {
        let members = [1, 2].map(|id| self.start(id, direct.clone()));
        sleep(ms(3000)).await;
        assert_open(&members[0], &members[1]);
        members
    }
}

#[tokio::test(start_paused = true)]
async fn messages_are_compressed_through_the_proxy() {
    let kinds = [("http", Mode::Forwards), ("http", Mode::Closes), ("socks5", Mode::Forwards)];
    for (scheme, mode) in kinds {
        let site = Site { scheme, compresses: true, ..Site::new(mode) };
        let [one, two] = site.pair(Some(Endpoint::Refuses)).await;
        let sent = appends(&[10, 500_000]);
        one.send_all(&sent);
        assert!(two.receive(2).await == sent);
        one.send_and_settle(&[proposal(500_000)]).await;
        assert!(two.receive(1).await == [proposal(500_000)]);
        let stats = one.peer(2);
        assert!(
            stats.streams[0].written_bytes + stats.pipeline.written_bytes < 5000,
            "{scheme}, {mode:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn everything_arrives_through_the_proxy() {
    let kinds = [("http", Mode::Forwards), ("http", Mode::Closes), ("socks5", Mode::Forwards)];
    for (scheme, mode) in kinds {
        let closes = Endpoint::Responds(Vec::new(), Some(ms(0)));
        for direct in [Endpoint::Refuses, Endpoint::NeverConnects, closes] {
            let site = Site { scheme, ..Site::new(mode) };
            let [one, two] = site.pair(Some(direct)).await;
            for sent in [append(1, &[100_000]), proposal(3 << 20), proposal(100_000)] {
                one.send_all(std::slice::from_ref(&sent));
                settle().await;
                assert!(two.recorder.messages() == [sent], "{:?}", one.recorder.events(""));
            }
            let database = body(1 << 20);
            let reader = SnapshotBody::new(std::io::Cursor::new(database.clone()), 1 << 20);
            one.transport.send_snapshot(&snapshot(9, 10), reader).unwrap();
            sleep(ms(10_000)).await;
            assert_eq!(one.recorder.snapshots(), ["written"]);
            assert!(two.recorder.databases() == [Ok(database.to_vec())]);
            assert!(one.peer(2).probes.round_trip.is_some());
            assert_eq!(one.recorder.events("ended"), [""; 0]);
            assert!(site.proxy.requests().iter().all(|it| !it.starts_with("CONNECT")));
            echo(&two);
            assert_eq!(call(&one, "echo", body(9)).await.unwrap().unwrap(), body(9));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_has_a_proxy_is_never_dialed_directly() {
    for mode in [Some(Mode::Answers(403)), Some(Mode::Answers(407)), Some(Mode::Hangs), None] {
        let site = Site::new(mode.unwrap_or(Mode::Hangs));
        if mode.is_none() {
            site.direct.set(&url("proxy"), Endpoint::Refuses);
        }
        site.direct.set(&url("m2"), responds(response("200 OK", "", "")));
        let one = site.start(1, None);
        one.send_errors(&[proposal(10)]);
        sleep(ms(20_000)).await;
        assert!(site.direct.requests().is_empty(), "{mode:?}");
        let is_named = !one.recorder.events("add its host to NO_PROXY").is_empty();
        assert!(is_named || mode == Some(Mode::Hangs), "{:#?}", one.recorder.events(""));
    }
}

#[tokio::test(start_paused = true)]
async fn each_stream_opens_once_after_an_outage_of_the_proxy() {
    let site = Site::new(Mode::Forwards);
    let [one, two] = site.pair(None).await;
    site.proxy.set(Mode::Hangs);
    site.behind.cut();
    sleep(ms(7000)).await;
    site.proxy.set(Mode::Forwards);
    sleep(ms(20_000)).await;
    assert_open(&one, &two);
    // The only streams that have ended are the four of each member that the cut has broken.
    for member in [one, two] {
        assert_eq!(member.recorder.events("ended").len(), 4, "{:#?}", member.recorder.events(""));
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_peer_can_say_that_a_member_was_removed() {
    let site = Site::new(Mode::Closes);
    let [one, two] = site.pair(Some(Endpoint::Refuses)).await;
    for status in [403, 404, 410, 502] {
        site.proxy.set(Mode::Answers(status));
        site.behind.cut();
        sleep(ms(1500)).await;
        one.send_all(&[proposal(10)]);
        one.transport.send_snapshot(&snapshot(9, 10), SnapshotBody::new(&b"a"[..], 1)).unwrap();
        settle().await;
        let text =
            format!("through the proxy http://proxy:2380: the proxy answered with status {status}");
        assert!(!one.recorder.events(&text).is_empty(), "{:#?}", one.recorder.events(""));
        site.proxy.set(Mode::Closes);
        sleep(ms(3000)).await;
        assert_open(&one, &two);
    }
    assert_eq!(one.recorder.events("Removed"), [""; 0]);
    two.transport.remove_peer(MemberId(1));
    sleep(ms(100)).await;
    one.send_and_settle(&[proposal(10)]).await;
    assert_eq!(one.recorder.events("failed: Removed").len(), 3, "two streams and a post");
}

#[tokio::test(start_paused = true)]
async fn a_peer_is_not_gone_if_its_proxy_restarts() {
    let site = Site::new(Mode::Forwards);
    let [one, two] = site.pair(Some(Endpoint::Refuses)).await;
    for proxy in [Endpoint::Refuses, Endpoint::Responds(Vec::new(), Some(ms(0)))] {
        site.direct.set(&url("proxy"), proxy);
        site.behind.cut();
        sleep(ms(2000)).await;
        site.direct.set(&url("proxy"), Endpoint::Proxy(site.proxy.clone()));
        sleep(ms(3000)).await;
        assert_open(&one, &two);
    }
    assert_eq!(one.recorder.events("gone"), [""; 0]);
}

/// Returns what a firewall may do with a direct dial.
fn firewalls() -> Vec<Endpoint> {
    let statuses =
        ["200 OK", "302 Found", "403 Forbidden", "404 Not Found", "410 Gone", "503 Busy"];
    let pages = statuses.map(|it| responds(response(it, "X-Server-Version: 9.1.0\r\n", "blocked")));
    let closes = Endpoint::Responds(Vec::new(), Some(ms(0)));
    let banner = Endpoint::Responds(b"SSH-2.0-OpenSSH\r\n\r\n".to_vec(), None);
    [&pages[..], &[Endpoint::Refuses, Endpoint::NeverConnects, Endpoint::Silent, closes, banner]]
        .concat()
}

#[tokio::test(start_paused = true)]
async fn a_firewall_neither_delays_a_member_nor_gets_its_data() {
    for firewall in firewalls() {
        let site = Site::new(Mode::Forwards);
        site.direct.set(&url("m2"), firewall.clone());
        let one = site.start(1, Some(firewall.clone()));
        for _ in 0..2 {
            for _ in 0..50 {
                one.send_errors(&[heartbeat(1)]);
                sleep(ms(100)).await;
            }
            let two = site.start(2, Some(firewall.clone()));
            sleep(ms(1300)).await;
            assert_open(&one, &two);
            two.transport.stop().await;
        }
        assert!(site.direct.requests().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn no_answer_of_a_stranger_removes_a_member() {
    for firewall in firewalls() {
        let (_network, one) = dialing_with(firewall, |it| it.snapshot_limits.uses_threads = false);
        one.send_errors(&[proposal(10)]);
        one.transport.send_snapshot(&snapshot(9, 10), SnapshotBody::new(&b"a"[..], 1)).unwrap();
        let called = call(&one, "echo", body(9)).await.unwrap().unwrap_err();
        sleep(ms(20_000)).await;
        let seen =
            format!("{called:?} {:?} {:?}", one.recorder.events(""), one.recorder.snapshots());
        assert!(!seen.contains("Removed"), "{seen}");
    }
}

#[tokio::test(start_paused = true)]
async fn waits_for_a_slow_proxy() {
    let site = Site::new(Mode::Slow);
    let [one, two] = [1, 2].map(|id| site.start(id, Some(Endpoint::Refuses)));
    sleep(ms(7000)).await;
    assert_open(&one, &two);
}

#[tokio::test(start_paused = true)]
async fn chunked_messages_share_a_limit() {
    let member = Member::with_peer_and(|config| config.pool = pool(16 << 20));
    let head = post_head("Transfer-Encoding: chunked") + "ffffff\r\n";
    let mut clients = Vec::new();
    // Strangers share 1 MiB beyond the first one of each body.
    for refusals in [0, 1] {
        let client = member.ask(head.clone() + &"a".repeat(1600 << 10)).await;
        sleep(ms(1000)).await;
        assert_eq!(member.recorder.events("refused Some(400)").len(), refusals);
        clients.push(client);
    }
    assert_eq!(member.recorder.events("their shared limit of 1048576 bytes").len(), 1);
}
