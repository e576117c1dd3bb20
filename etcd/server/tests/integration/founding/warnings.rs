//! What a member says and publishes at its start.

use super::{Host, Launched};
use crate::support::site::call;
use crate::support::until;
use raftwire_etcd::messages::{MemberAddRequest, MemberAddResponse};
use raftwire_etcd::program::member_id;
use serde_json::Value;
use std::time::{Duration, Instant};

const NAMES: [&str; 3] = ["a", "b", "c"];

fn initial_cluster(hosts: &[Host]) -> String {
    let members = NAMES.iter().zip(hosts).map(|(name, host)| format!("{name}={}", host.url()));
    format!("--initial-cluster={}", members.collect::<Vec<_>>().join(","))
}

/// Starts a founder, and does not wait for it.
fn founder(hosts: &[Host], at: usize, flags: &[&str]) -> Launched {
    let mut command = hosts[at].command(&["--name", NAMES[at], &initial_cluster(hosts)]);
    Launched::new(command.args(flags))
}

fn warnings(member: &Launched) -> Vec<Value> {
    let log = member.log();
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines.filter(|line| line["level"] != "info").collect()
}

/// Waits until `count` warnings have this message about the member `name`. Returns the last one.
#[track_caller]
fn warned(member: &Launched, count: usize, message: &str, name: &str) -> Value {
    let fits = |line: &Value| {
        line["msg"].as_str().unwrap().contains(message)
            && (line["member-name"] == name || line["peer-name"] == name)
    };
    until(message, || warnings(member).into_iter().filter(fits).nth(count - 1))
}

/// Waits until a founder says why `b` belongs to another cluster.
fn difference(founder: &Launched) -> String {
    let lines = (1..).map(|count| warned(founder, count, "belongs to another cluster", "b"));
    let mut errors = lines.map(|line| line["error"].as_str().unwrap().to_owned());
    errors.find(|error| !error.contains("does not list all its members yet")).unwrap()
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?}: {text}");
}

#[test]
fn a_member_that_waits_names_the_silent_ones_again_and_again() {
    let hosts = NAMES.map(|_| Host::new());
    let a = founder(&hosts, 0, &["--log-level=warn"]);
    for (name, host) in NAMES.iter().zip(&hosts).skip(1) {
        let line = warned(&a, 2, "waiting for a founder", name);
        assert_eq!(line["member-urls"], host.url());
        assert_has(line["error"].as_str().unwrap(), &[&host.url(), "refused"]);
    }
    founder(&hosts, 1, &[]).ready().stop();
    drop(a);
    let a = founder(&hosts, 0, &["--log-level=warn"]);
    let line = warned(&a, 2, "there is no leader", "b");
    assert_has(line["error"].as_str().unwrap(), &[&hosts[1].url(), "refused"]);
}

#[test]
fn a_joiner_names_the_silent_members_or_those_of_the_cluster() {
    let hosts = NAMES.map(|_| Host::new());
    let join = || founder(&hosts, 2, &["--initial-cluster-state=existing"]);
    let log = join().fails("no member of --initial-cluster answers");
    let end = log.lines().last().unwrap();
    assert_has(end, &[&hosts[0].url(), &hosts[1].url(), "refused", r#"\"b\" at"#]);
    let _alone = hosts[0].start(&[]);
    let log = join().fails(&format!("member add NAME --peer-urls={}", hosts[2].url()));
    assert_has(&log, &[&format!("Its members have {}.", hosts[0].url())]);
}

#[test]
fn a_founder_with_another_token_says_so_and_writes_no_log() {
    let hosts = NAMES.map(|_| Host::new());
    let a = founder(&hosts, 0, &["--initial-cluster-token=typo"]);
    let a = a.logs("waiting until most members");
    let [b, _c] = [1, 2].map(|at| founder(&hosts, at, &[])).map(Launched::ready);
    assert_has(&difference(&a), &[r#"--initial-cluster-token is "typo""#]);
    // This warning is one of the transport, which knows only ids.
    let line = warned(&b, 1, "cannot open a stream", "a");
    assert_eq!(line["peer-urls"], hosts[0].url());
    until("advice", || warnings(&b).iter().any(|it| it["advice"].is_string()).then_some(()));
    drop(a);

    let fewer = initial_cluster(&hosts[..2]);
    let a = founder(&hosts, 0, &[&fewer]);
    assert_has(&difference(&a), &[&hosts[2].url(), "same --initial-cluster"]);
    drop(a);
    let _a = founder(&hosts, 0, &[]).ready();
}

#[test]
fn a_member_that_is_not_in_the_list_says_what_to_write() {
    let host = Host::new();
    let url = host.url();
    for (list, parts) in [
        (format!("a={url},b=http://127.0.0.1:9"), [r#"no member \"c\""#, r#"are \"a\", \"b\""#]),
        ("c=http://127.0.0.1:9".to_owned(), ["lists http://127.0.0.1:9 for", &url]),
        (format!("a={url},c={url}"), [r#"\"a\" and \"c\""#, &url]),
    ] {
        let mut command = host.command(&["--name=c", "--initial-cluster", &list]);
        assert_has(&Launched::new(&mut command).fails("the member ends"), &parts);
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a warning is right after a real time")]
fn three_equal_members_start_without_a_warning() {
    let (hosts, begin) = (NAMES.map(|_| Host::new()), Instant::now());
    let start = |at| founder(&hosts, at, &["--heartbeat-interval=100", "--election-timeout=1000"]);
    let (a, b) = (start(0), start(1).ready());
    let members = [a, b, start(2)].map(Launched::ready);
    let warnings: Vec<_> = members.iter().flat_map(warnings).collect();
    // A busy machine may need so long that a warning is right.
    let is_late = begin.elapsed() >= Duration::from_secs(5);
    for line in warnings.iter().map(ToString::to_string) {
        let is_slow = ["slow", "took too long", "stepping down"].iter().any(|it| line.contains(it));
        assert!(!line.contains("too old") && (is_late || is_slow), "{line}");
    }
}

#[test]
fn urls_are_published_and_hashed_in_the_form_of_etcd() {
    let (host, second) = (Host::new(), "http://127.0.0.1:1");
    let typed = format!("{}/ , {second}", host.url().to_uppercase());
    let mut command = host.command(&["--advertise-client-urls=http://b:1/, HTTP://B:1,http://b:1"]);
    let _member = Launched::new(command.args(["--initial-advertise-peer-urls", &typed])).ready();
    let (member, urls) = (host.members().remove(0), [second.to_owned(), host.url()]);
    assert_eq!(member.client_urls, ["http://B:1", "http://b:1"]);
    assert_eq!(member.peer_urls, urls);
    assert_eq!(member.id, member_id(&urls.map(|url| url.parse().unwrap()), "etcd-cluster").0);
    let learner = Host::new();
    let peer_urls = vec![format!(" {} ", learner.url().to_uppercase())];
    let add = MemberAddRequest { peer_urls, is_learner: true };
    let added: MemberAddResponse = call(&host.client(), "Cluster/MemberAdd", add).unwrap();
    assert_eq!(added.member.unwrap().peer_urls, [learner.url()]);
}

#[test]
fn no_line_of_a_start_has_the_password_of_a_url() {
    let host = Host::new();
    let with_password = |url: &str| url.replace("://", "://user:SECRET@");
    let mut command = host.command(&["--log-level=debug", "--name", &with_password("http://a")]);
    command.args(["--listen-peer-urls", &with_password(&host.url())]);
    command.args(["--advertise-client-urls", &with_password("http://a:1")]);
    let log = Launched::new(&mut command).ready().log();
    assert!(!log.contains("SECRET"), "{log}");
    let mut command =
        host.command(&["--discovery-token=SECRET", "--discovery-endpoints=u:SECRET@a:1"]);
    let log = Launched::new(&mut command).fails("a user as --discovery-user");
    assert!(!log.contains("SECRET"), "{log}");
}
