//! The v2 API in a cluster that has only raftwire.

use super::{FORM, JSON, ask, basic, dump, index, insist, must, restart};
use crate::gateway::errors::add_root;
use crate::gateway::web::Web;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use raftwire::tls::Tls;
use raftwire_memberkit::Program::Raftwire;
use raftwire_memberkit::{
    Cluster, Site, check_dir, http_status, soon, tls_flags, until, until_true,
};
use raftwire_storage::disk::OsDisk;
use raftwire_storage::snap;
use raftwire_testkit::authority::Authority;
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

const ALL: &str = "GET /v2/keys/?recursive=true&quorum=true";

fn alone(flags: &[&str]) -> Site {
    let site = Site::alone(&[&["--enable-v2", "--bcrypt-cost=4"], flags].concat());
    site.wait_for_version("3.5");
    site
}

fn remove_flag(site: &mut Site) {
    site.flags.retain(|flag| flag != "--enable-v2");
}

#[test]
fn keys_history_and_ttls_survive_a_kill_with_and_without_a_snapshot() {
    for count in ["--snapshot-count=7", "--snapshot-count=10000"] {
        let site = alone(&[count]);
        (0..20).for_each(|key| drop(must(&site, &format!("PUT /v2/keys/dir/{key}"), "value=%FF<")));
        must(&site, "DELETE /v2/keys/dir/3?prevValue=%FF%3C", "");
        let (keys, before) = (must(&site, ALL, ""), index(&site));
        must(&site, "PUT /v2/keys/short", "ttl=2");
        restart(&site, Signal::KILL, Raftwire);
        let mut history = Web::of(&site).watch("/v2/keys/dir/3?wait=true&waitIndex=8");
        assert!(history.next().unwrap().contains("compareAndDelete"));
        until_true("the key expires", || must(&site, ALL, "") == keys);
        // The put, the attributes of the member, and the expiry. The last two come in any order.
        let after = until("all is applied", || Some(index(&site)).filter(|it| *it >= before + 3));
        assert_eq!(after, before + 3);
    }
}

#[test]
fn a_snapshot_brings_the_keys_to_a_follower_that_does_not_serve_them() {
    let flags = ["--enable-v2", "--snapshot-count=5", "--snapshot-catchup-entries=1"];
    let mut cluster = Cluster::new(3, &flags);
    remove_flag(&mut cluster[3]);
    cluster = cluster.run([Raftwire; 3]);
    cluster.wait_for_version("3.5");
    cluster.lead(1);
    assert_eq!(ask(&cluster[2], "GET /v2/stats/leader", "").status(), 403);
    let stats = must(&cluster[1], "GET /v2/stats/leader", "");
    assert_eq!(stats["followers"].as_object().unwrap().len(), 2);
    cluster[3].end(Signal::TERM);
    (0..30).for_each(|_| drop(insist(&cluster[2], "POST /v2/keys/queue", "value=v")));
    // Change the leader. The old one still has the entries for the stopped follower, and would send no snapshot.
    cluster.lead(2);
    cluster[3].serve(Raftwire);
    cluster[3].wait_for_log("installed a snapshot");
    (0..30).for_each(|_| drop(insist(&cluster[2], "POST /v2/keys/queue", "value=v")));
    for line in ["GET /v2/keys/queue", "PUT /v2/keys/a", "GET /v2/members"] {
        let response = ask(&cluster[3], line, "");
        assert_eq!((response.status().as_u16(), &**response.body()), (404, "404 page not found\n"));
    }
    cluster[3].flags.push("--enable-v2".to_owned());
    restart(&cluster[3], Signal::TERM, Raftwire);
    assert_eq!(index(&cluster[3]), index(&cluster[1]));
    assert_eq!(insist(&cluster[3], ALL, ""), insist(&cluster[1], ALL, ""));
}

#[test]
fn the_version_rises_only_without_keys_and_without_the_flag() {
    let mut site = alone(&[]);
    must(&site, "PUT /v2/keys/_hidden", "value=v");
    remove_flag(&mut site);
    site.choose_version("3.7");
    restart(&site, Signal::TERM, Raftwire);
    site.wait_for_log("stays below the version 3.6, because it has keys or users of the v2 API");
    let (_, report) = check_dir(&site.data_dir(), &[]);
    assert!(report.contains("etcd 3.5 can take"), "{report}");

    site.flags.push("--enable-v2".to_owned());
    restart(&site, Signal::TERM, Raftwire);
    assert_eq!(must(&site, "DELETE /v2/keys/_hidden", "")["prevNode"]["value"], "v");
    site.wait_for_version("3.5");
    remove_flag(&mut site);
    restart(&site, Signal::TERM, Raftwire);
    site.wait_for_version("3.7");

    site.flags.push("--enable-v2".to_owned());
    restart(&site, Signal::TERM, Raftwire);
    site.wait_for_log("ignored --enable-v2");
    let refused = ask(&site, "PUT /v2/keys/a", "");
    assert!(refused.status() == 404 && refused.body().contains("3.4 or 3.5"), "{refused:?}");
}

#[test]
fn with_a_made_up_index_only_a_member_alone_takes_writes_that_depend_on_it() {
    let site = alone(&["--snapshot-count=1"]);
    dump(&site);
    site.end(Signal::TERM);
    // Mark the snapshots as if the member had once started from a snapshot of raftwire 0.1.0.
    for path in site.snapshot_files() {
        let mut snapshot = snap::read(&OsDisk::new(), &path).unwrap();
        let json = snapshot.data.take().unwrap();
        snapshot.data = Some([br#"{"RaftwireMadeUpIndex":true,"#, &json[1..]].concat().into());
        snap::save(&OsDisk::new(), path.parent().unwrap(), &snapshot).unwrap();
    }
    site.serve(Raftwire);
    must(&site, "POST /v2/keys/queue", "value=v");

    let learner = r#"{"peerURLs":["http://127.0.0.1:1"],"isLearner":true}"#;
    assert_eq!(Web::of(&site).post("cluster/member/add", learner).0, 200);
    let before = index(&site);
    for line in
        ["POST /v2/keys/queue", "PUT /v2/keys/a?prevIndex=1", "DELETE /v2/keys/a?prevIndex=1"]
    {
        let refused = ask(&site, line, "");
        assert!(refused.status() == 400 && refused.body().contains("prevValue"), "{refused:?}");
    }
    assert_eq!(index(&site), before);
    must(&site, "PUT /v2/keys/a", "value=v");
    must(&site, "PUT /v2/keys/a?prevValue=v", "value=w");
}

#[test]
fn the_users_of_v3_protect_the_members_but_not_the_keys() {
    let site = alone(&[]);
    add_root(&Web::of(&site), "p");
    assert!(!site.log().contains("the v2 API is open"));
    restart(&site, Signal::TERM, Raftwire);
    site.wait_for_log("the v2 API is open");
    must(&site, "PUT /v2/keys/a", "value=v");
    let added =
        Web::of(&site).ask("POST /v2/members", &[JSON], r#"{"peerURLs":["http://127.0.0.1:1"]}"#);
    assert_eq!(added.status(), 500);
    assert_eq!(must(&site, "GET /v2/members", "")["members"].as_array().unwrap().len(), 1);
}

#[test]
fn a_list_of_users_is_limited_although_it_repeats_their_roles() {
    let site = alone(&[]);
    let put = |path: &str, json: Value| {
        let response =
            Web::of(&site).ask(&format!("PUT /v2/auth/{path}"), &[JSON], &json.to_string());
        assert!(response.status().is_success(), "{response:?}");
    };
    let read = ["k".repeat(200_000)];
    put("roles/r", json!({"role": "r", "permissions": {"kv": {"read": read}}}));
    put("users/few", json!({"user": "few", "password": "p", "roles": ["r", "gone", "r"]}));
    let listed = must(&site, "GET /v2/auth/users", "");
    assert_eq!(listed["users"][0]["roles"][1]["permissions"]["kv"]["read"], json!(read));

    // The list of this user would have 10 GB.
    put("users/many", json!({"user": "many", "password": "p", "roles": vec!["r"; 50_000]}));
    for line in ["GET /v2/auth/users", "GET /v2/auth/users/many"] {
        let refused = ask(&site, line, "");
        assert!(refused.status() == 400 && refused.body().contains("8 MiB"), "{refused:?}");
    }
    must(&site, "DELETE /v2/auth/users/many", "");
    assert_eq!(must(&site, "GET /v2/auth/users", ""), listed);
}

#[test]
fn no_path_and_no_name_leaves_its_directory() {
    let site = alone(&[]);
    must(&site, "PUT /v2/auth/users/root", r#"{"user":"root","password":"p"}"#);
    must(&site, "PUT /v2/auth/enable", "");
    for line in ["GET /v2/keys/%2e%2e/2/users/root", "GET /v2/keys/..%2F2%2Fenabled"] {
        assert_eq!(ask(&site, line, "").status(), 404, "{line}");
    }
    // A guest writes a key that looks like a user.
    let hash = bcrypt::hash("q", 4).unwrap();
    must(&site, "PUT /v2/keys/fake", &format!(r#"value={{"user":"root","password":"{hash}"}}"#));
    for (user, status) in [("../../1/fake:q", 401), (":q", 401), ("root:q", 401), ("root:p", 200)] {
        let response =
            Web::of(&site).ask("GET /v2/auth/users", &[("authorization", &basic(user))], "");
        assert_eq!(response.status(), status, "{user}");
    }
    assert_eq!(ask(&site, "PUT /v2/keys/0/members/1f/attributes", "value={}").status(), 400);
}

#[test]
fn a_watcher_ends_with_its_right() {
    let site = alone(&[]);
    let (web, root) = (Web::of(&site), basic("root:p"));
    let as_root = |line: &str, (kind, body): ((&str, &str), &str)| {
        let response = web.ask(line, &[kind, ("authorization", &root)], body);
        assert!(response.status().is_success(), "{line}: {response:?}");
    };
    let change = |path: &str, json: Value| {
        as_root(&format!("PUT /v2/auth/{path}"), (JSON, &json.to_string()));
    };
    let watch = |fields: &[(&str, &str)]| {
        let line = "GET /v2/keys/a?wait=true&stream=true";
        let response = soon(web.send(line, fields, tonic::body::Body::empty()));
        assert_eq!(response.status(), 200);
        response.into_body()
    };
    // Writes the key, and returns which watchers get the event.
    let write = |watchers: &mut [Incoming]| {
        as_root("PUT /v2/keys/a", (FORM, "value=v"));
        watchers.iter_mut().map(|body| soon(body.frame()).is_some()).collect::<Vec<_>>()
    };
    let (all, none) = (json!({"kv": {"read": ["/*"]}}), json!({"kv": {"read": []}}));
    change("users/root", json!({"user": "root", "password": "p"}));
    change("roles/guest", json!({"role": "guest", "permissions": none}));
    let names = ["ann", "bob", "cat", "dan"];
    for name in names {
        change(&format!("roles/{name}"), json!({"role": name, "permissions": all}));
        change(&format!("users/{name}"), json!({"user": name, "password": "p", "roles": [name]}));
    }
    let mut guest = [watch(&[])];
    as_root("PUT /v2/auth/enable", (JSON, ""));
    let mut users = names.map(|name| watch(&[("authorization", &basic(&format!("{name}:p")))]));
    as_root("DELETE /v2/auth/users/ann", (JSON, ""));
    change("users/bob", json!({"user": "bob", "revoke": ["bob"]}));
    change("roles/cat", json!({"role": "cat", "revoke": all}));
    change("users/dan", json!({"user": "dan", "password": "new"}));
    assert_eq!(write(&mut users), [false, false, false, true]);
    assert_eq!(write(&mut guest), [false]);
}

#[test]
fn a_certificate_names_its_user_unless_the_request_has_a_password() {
    let (mut site, authority) = (alone(&[]), Authority::new());
    must(&site, "PUT /v2/auth/users/root", r#"{"user":"root","password":"p"}"#);
    must(&site, "PUT /v2/auth/enable", "");
    authority.member();
    let address = site.client_address.clone();
    site.flags.push(format!("--listen-client-urls=http://{address},https://{address}"));
    site.flags.extend(tls_flags(&authority, "", "member"));
    let status = |name: &str, field: &str| {
        let mut config = authority.issue(name, &["a"]);
        config.handshake_timeout *= 10;
        let (url, tls) = (format!("https://{address}"), Tls::new(config).unwrap());
        http_status(&url, Some(&tls), "/v2/auth/users", field).unwrap()
    };
    restart(&site, Signal::TERM, Raftwire);
    assert_eq!(status("root", ""), 401);
    site.flags.push("--client-cert-auth".to_owned());
    restart(&site, Signal::TERM, Raftwire);
    let wrong = format!("Authorization: {}\r\n", basic("root:q"));
    assert_eq!([status("root", ""), status("ann", ""), status("root", &wrong)], [200, 401, 401]);
}

#[test]
fn limits_have_clear_errors_and_long_responses_arrive_whole() {
    let site = alone(&["--host-whitelist=127.0.0.1,localhost", "--cors=http://page"]);
    let value = |bytes| format!("value={}", "v".repeat(bytes));
    for (key, form, cause) in [
        ("/d".repeat(1001), value(1), "more than 1000 levels"),
        ("/a".to_owned(), value(2 << 20), "request is too large"),
        ("/a".to_owned(), value(7 << 20), "POST too large"),
    ] {
        let response = ask(&site, &format!("PUT /v2/keys{key}"), &form);
        assert!(response.status() == 400 && response.body().contains(cause), "{response:?}");
    }
    for web in [Web::of(&site), Web { is_http2: true, ..Web::of(&site) }] {
        let mut watcher = web.watch("/v2/keys/long?wait=true&recursive=true");
        let put =
            web.ask("POST /v2/keys/long", &[FORM, ("origin", "http://page")], &value(1 << 20));
        assert_eq!(put.headers()["access-control-allow-origin"], "http://page");
        assert_eq!((watcher.next().as_ref(), watcher.next()), (Some(put.body()), None));
        let [list, head] =
            ["GET", "HEAD"].map(|it| web.ask(&format!("{it} /v2/keys/long"), &[], ""));
        assert!(
            list.body().len() > 1 << 20 && list.body().ends_with("}}\n") && head.body().is_empty()
        );
        assert_eq!(head.headers()["content-length"], list.body().len().to_string());
        assert_eq!(web.ask("GET /v2/keys/", &[("host", "other")], "").status(), 421);
    }
}

#[test]
fn ten_thousand_watchers_take_bounded_memory_and_a_slow_one_delays_nobody() {
    const WATCHERS: usize = 10_000;
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let site = alone(&[]);
    let kib = || site.anonymous_bytes() >> 10;
    let wait_for_watchers = |count: usize| {
        until_true("the watchers", || must(&site, "GET /v2/stats/store", "")["watchers"] == count);
    };
    let watch = |target: &str| {
        let mut socket = TcpStream::connect(&site.client_address).unwrap();
        let request = format!("GET /v2/keys{target} HTTP/1.1\r\nHost: a\r\n\r\n");
        socket.write_all(request.as_bytes()).unwrap();
        // The head says that the member has accepted the connection, so its backlog cannot overflow.
        socket.peek(&mut [0]).unwrap();
        socket
    };
    let before = kib();
    let waiting: Vec<_> = (0..WATCHERS).map(|_| watch("/all?wait=true")).collect();
    wait_for_watchers(WATCHERS);
    let each = (kib() - before).div_ceil(WATCHERS);
    println!("{each} KiB for each watcher");
    assert!(each <= 32, "{each}");

    // The first stream is never read. It ends when it has fallen behind.
    let _slow = watch("/busy?wait=true&stream=true");
    let mut fast = Web::of(&site).watch("/v2/keys/busy?wait=true&stream=true");
    for _ in 0..40 {
        let put = ask(&site, "PUT /v2/keys/busy", &format!("value={}", "v".repeat(1 << 20)));
        assert!(fast.next().as_ref() == Some(put.body()));
    }
    drop(fast);
    wait_for_watchers(WATCHERS);

    must(&site, "PUT /v2/keys/all", "value=awake");
    for socket in waiting {
        assert!(BufReader::new(socket).lines().any(|line| line.unwrap().contains("awake")));
    }
    wait_for_watchers(0);
}
