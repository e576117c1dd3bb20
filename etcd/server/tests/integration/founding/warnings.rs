//! What a member says and publishes at its start.

use super::{command, host, serve};
use raftwire_etcd::messages::MemberAddResponse;
use raftwire_etcd::program::member_id;
use raftwire_memberkit::{Process, Site, initial_cluster, learner_request, until, until_true};
use serde_json::Value;
use std::time::{Duration, Instant};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Starts a founder, and does not wait for it.
fn founder(hosts: &[Site], at: usize, flags: &[&str]) -> Process {
    let mut command = command(&hosts[at], &["--name", NAMES[at], &initial_cluster(hosts)]);
    Process::new(command.args(flags))
}

fn warnings(member: &Process) -> Vec<Value> {
    let log = member.log();
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines.filter(|line| line["level"] != "info").collect()
}

/// Waits until `count` warnings have this message about the member `name`. Returns the last one.
#[track_caller]
fn warned(member: &Process, count: usize, message: &str, name: &str) -> Value {
    let fits = |line: &Value| {
        line["msg"].as_str().unwrap().contains(message)
            && (line["member-name"] == name || line["peer-name"] == name)
    };
    until(message, || warnings(member).into_iter().filter(fits).nth(count - 1))
}

/// Waits until a founder says why `b` belongs to another cluster.
fn difference(founder: &Process) -> String {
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
    let hosts = NAMES.map(Site::new);
    let a = founder(&hosts, 0, &["--log-level=warn"]);
    for (name, host) in NAMES.iter().zip(&hosts).skip(1) {
        let line = warned(&a, 2, "waiting for a founder", name);
        assert_eq!(line["member-urls"], host.peer_url());
        assert_has(line["error"].as_str().unwrap(), &[&host.peer_url(), "refused"]);
    }
    founder(&hosts, 1, &[]).ready().stop();
    drop(a);
    let a = founder(&hosts, 0, &["--log-level=warn"]);
    let line = warned(&a, 2, "there is no leader", "b");
    assert_has(line["error"].as_str().unwrap(), &[&hosts[1].peer_url(), "refused"]);
}

#[test]
fn a_joiner_names_the_silent_members_or_those_of_the_cluster() {
    let hosts = NAMES.map(Site::new);
    let join = || founder(&hosts, 2, &["--initial-cluster-state=existing"]);
    let log = join().fails("no member of --initial-cluster answers");
    let end = log.lines().last().unwrap();
    assert_has(end, &[&hosts[0].peer_url(), &hosts[1].peer_url(), "refused", r#"\"b\" at"#]);
    let _alone = serve(&hosts[0], &[]);
    let log = join().fails(&format!("member add NAME --peer-urls={}", hosts[2].peer_url()));
    assert_has(&log, &[&format!("Its members have {}.", hosts[0].peer_url())]);
}

#[test]
fn a_founder_with_another_token_says_so_and_writes_no_log() {
    let hosts = NAMES.map(Site::new);
    let a = founder(&hosts, 0, &["--initial-cluster-token=typo"]);
    a.wait_for_log("waiting until most members");
    let [b, _c] = [1, 2].map(|at| founder(&hosts, at, &[])).map(Process::ready);
    assert_has(&difference(&a), &[r#"--initial-cluster-token is "typo""#]);
    // This warning is one of the transport, which knows only ids.
    let line = warned(&b, 1, "cannot open a stream", "a");
    assert_eq!(line["peer-urls"], hosts[0].peer_url());
    until_true("advice", || warnings(&b).iter().any(|it| it["advice"].is_string()));
    drop(a);

    let fewer = initial_cluster(&hosts[..2]);
    let a = founder(&hosts, 0, &[&fewer]);
    assert_has(&difference(&a), &[&hosts[2].peer_url(), "same --initial-cluster"]);
    drop(a);
    let _a = founder(&hosts, 0, &[]).ready();
}

#[test]
fn a_member_that_is_not_in_the_list_says_what_to_write() {
    let host = host();
    let url = host.peer_url();
    for (list, parts) in [
        (format!("a={url},b=http://127.0.0.1:9"), [r#"no member \"c\""#, r#"are \"a\", \"b\""#]),
        ("c=http://127.0.0.1:9".to_owned(), ["lists http://127.0.0.1:9 for", &url]),
        (format!("a={url},c={url}"), [r#"\"a\" and \"c\""#, &url]),
    ] {
        let mut command = command(&host, &["--name=c", "--initial-cluster", &list]);
        assert_has(&Process::new(&mut command).fails("the member ends"), &parts);
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a warning is right after a real time")]
fn three_equal_members_start_without_a_warning() {
    let (hosts, begin) = (NAMES.map(Site::new), Instant::now());
    let start = |at| founder(&hosts, at, &["--heartbeat-interval=100", "--election-timeout=1000"]);
    let (a, b) = (start(0), start(1).ready());
    let members = [a, b, start(2)].map(Process::ready);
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
    let (host, second) = (host(), "http://127.0.0.1:1");
    let typed = format!("{}/ , {second}", host.peer_url().to_uppercase());
    let mut command =
        command(&host, &["--advertise-client-urls=http://b:1/, HTTP://B:1,http://b:1"]);
    let _member = Process::new(command.args(["--initial-advertise-peer-urls", &typed])).ready();
    let (member, urls) = (host.members(true).remove(0), [second.to_owned(), host.peer_url()]);
    assert_eq!(member.client_urls, ["http://B:1", "http://b:1"]);
    assert_eq!(member.peer_urls, urls);
    assert_eq!(member.id, member_id(&urls.map(|url| url.parse().unwrap()), "etcd-cluster").0);
    let learner = Site::new("learner");
    let add = learner_request(format!(" {} ", learner.peer_url().to_uppercase()));
    let added: MemberAddResponse = host.call("Cluster/MemberAdd", add).unwrap();
    assert_eq!(added.member.unwrap().peer_urls, [learner.peer_url()]);
}

#[test]
fn no_line_of_a_start_has_the_password_of_a_url() {
    let host = host();
    let with_password = |url: &str| url.replace("://", "://user:SECRET@");
    let mut first = command(&host, &["--log-level=debug", "--name", &with_password("http://a")]);
    first.args(["--listen-peer-urls", &with_password(&host.peer_url())]);
    first.args(["--advertise-client-urls", &with_password("http://a:1")]);
    let log = Process::new(&mut first).ready().log();
    assert!(!log.contains("SECRET"), "{log}");
    let mut command =
        command(&host, &["--discovery-token=SECRET", "--discovery-endpoints=u:SECRET@a:1"]);
    let log = Process::new(&mut command).fails("a user as --discovery-user");
    assert!(!log.contains("SECRET"), "{log}");
}
