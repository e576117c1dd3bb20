//! etcd and raftwire get the same requests on copies of one directory. `RAFTWIRE_SEED` repeats a run.

use super::{FORM, JSON, basic, dump, index, restart, timeless};
use crate::gateway::web::{Fields, Lines, Web};
use fastrand::Rng;
use hyper::Response;
use raftwire_memberkit::faults::number;
use raftwire_memberkit::{Program, Site, copy_dir, tests_with_etcd};
use rustix::process::Signal;
use serde_json::Value;
use std::fs;

const REQUESTS_PER_ROUND: usize = 150;
/// From this round on keys have TTLs. The leader then proposes its time, so the indexes of the log vary.
const FIRST_ROUND_WITH_TTLS: usize = 4;

const NAMES: [&str; 7] = ["/a", "/a", "/b", "/b", "/ab", "/_h", "/%C3%A9%20%3C+"];
const VALUES: [&str; 6] = ["x", "x", "y", "", "a+b%26%22%5C%0A%01%08", "%E2%80%A8%F0%9F%A6%80"];

/// Fixed requests, each with its user and its body. `SELF` and `PEER` are placeholders for the member under test.
const SCRIPT: &str = r#"
    GET /v2/members
    GET /v2/members/leader
    GET /v2/members/other
    HEAD /v2/members
    DELETE /v2/members
    DELETE /v2/members/xyz
    DELETE /v2/members/1234
    PUT /v2/members/1234 - {"peerURLs":["http://127.0.0.1:1"]}
    PUT /v2/members/SELF - {"peerurls":["PEER"]}
    POST /v2/members - {"peerURLs":["PEER"]}
    POST /v2/members - {"peerURLs":[]}
    POST /v2/members - {"peerURLs":["ftp://a:1"]}
    POST /v2/members - {"peerURLs":["http://a"]}
    POST /v2/members - {"peerURLs":["http://a:1/b"]}
    POST /v2/members -
    GET /v2/machines
    PUT /v2/machines
    GET /v2/stats/leader
    PUT /v2/stats/self
    GET /v2/stats
    PUT /v2/other
    GET /v2/keysx
    PATCH /v2/keys/a
    OPTIONS /v2/keys/a
    GET /v2/keys/a?x=%zz
    GET /v2/keys/a?a;b
    GET /v2/keys//a/../b/?sorted=true&a
    PUT /v2/keys/./a
    GET /v2/auth/enable
    DELETE /v2/auth/enable
    PUT /v2/auth/enable
    GET /v2/auth/users
    GET /v2/auth/roles/
    POST /v2/auth/users
    GET /v2/auth/users/a/b
    GET /v2/auth/users/ann
    PUT /v2/auth/users/ann - {
    PUT /v2/auth/users/ann - {"user":"bob"}
    PUT /v2/auth/users/ann - {"user":"ann"}
    PUT /v2/auth/users/ann - {"user":"ann","grant":["r"]}
    PUT /v2/auth/users/ann - {"User":"ann","password":"old","roles":null}
    PUT /v2/auth/users/ann - {"user":"ann","password":"a:<"}
    PUT /v2/auth/users/ann - {"user":"ann"}
    PUT /v2/auth/users/ann - {"user":"ann","grant":["r","gone"]}
    PUT /v2/auth/users/ann - {"user":"ann","grant":["r"]}
    PUT /v2/auth/users/ann - {"user":"ann","revoke":["s"]}
    PUT /v2/auth/users/ann - {"user":"ann","roles":["r"],"revoke":["r"]}
    PUT /v2/auth/users/ann - {"user":"ann","password":"p","roles":["r"]}
    PUT /v2/auth/users/bob - {"user":"bob","password":"p","roles":["root"]}
    PUT /v2/auth/roles/r - {"role":"s"}
    PUT /v2/auth/roles/r - {"role":"r","grant":{"kv":{"read":["/x"]}}}
    PUT /v2/auth/roles/r - {"role":"r","permissions":{"kv":{"read":["/p/*","/one"]}},"grant":{}}
    PUT /v2/auth/roles/r - {"role":"r"}
    PUT /v2/auth/roles/r - {"role":"r","grant":{"kv":{"write":["/p/w*","/&"]}},"revoke":{"kv":{"write":["/&"]}}}
    PUT /v2/auth/roles/r - {"role":"r","grant":{"kv":{"read":["/one"]}}}
    PUT /v2/auth/roles/r - {"role":"r","revoke":{"kv":{"read":["/none"]}}}
    PUT /v2/auth/roles/r - {"role":"r","permissions":{"kv":{"read":["/a"]}},"revoke":{"kv":{"read":["/a"]}}}
    PUT /v2/auth/roles/root - {"role":"root"}
    DELETE /v2/auth/roles/root
    DELETE /v2/auth/roles/gone
    GET /v2/auth/users/ann
    PUT /v2/auth/users/root - {"user":"root","password":"r"}
    PUT /v2/auth/enable
    GET /v2/auth/enable
    PUT /v2/auth/enable root:r
    GET /v2/auth/users
    GET /v2/auth/users ann:a:<
    GET /v2/auth/users root:wrong
    GET /v2/auth/users bob:p
    GET /v2/auth/users/root root:r
    GET /v2/auth/roles root:r
    DELETE /v2/auth/users/root root:r
    DELETE /v2/members/1234
    GET /v2/members
    PUT /v2/keys/p/open?value=1
    GET /v2/keys
    PUT /v2/auth/roles/guest root:r {"role":"guest","revoke":{"kv":{"read":["/*"],"write":["/*"]}}}
    GET /v2/keys/p/open
    GET /v2/keys/p/open?wait=true
    GET /v2/keys/p/open nobody:p
    GET /v2/keys/p/open ann:old
    GET /v2/keys/p/open ann:a:<
    GET /v2/keys/p ann:a:<
    GET /v2/keys/p/?recursive=true ann:a:<
    GET /v2/keys/one ann:a:<
    GET /v2/keys/one?recursive=true ann:a:<
    PUT /v2/keys/p/open?value=2 ann:a:<
    PUT /v2/keys/p/write?value=2 ann:a:<
    DELETE /v2/auth/enable ann:a:<
    DELETE /v2/auth/enable root:r
    DELETE /v2/auth/users/bob
    DELETE /v2/auth/users/bob
    DELETE /v2/auth/roles/r
    GET /v2/auth/users
"#;

/// Sends requests to one program, and notes all responses.
struct Run {
    web: Web,
    random: Rng,
    notes: Vec<String>,
    /// The index of the store in the last response.
    index: u64,
    /// The key and the index of the last node in a response.
    last_node: (String, u64),
    /// The first index and term of the log in a response. The notes count from them.
    first_in_log: [Option<u64>; 2],
    has_ttls: bool,
}

impl Run {
    fn ask(&mut self, line: &str, fields: Fields<'_>, body: &str) -> Response<String> {
        let response = self.web.ask(line, fields, body);
        self.note(&format!("{line} {body}"), &response, response.body());
        response
    }

    fn note<B>(&mut self, request: &str, response: &Response<B>, body: &str) {
        let mut fields = Vec::new();
        for (name, value) in response.headers() {
            let value = value.to_str().unwrap();
            let mut since_first = |at: usize| {
                let number: u64 = value.parse().unwrap();
                (number - *self.first_in_log[at].get_or_insert(number)).to_string()
            };
            let value = match name.as_str() {
                // The length of a time varies, and Go sends long bodies in chunks.
                "date" | "content-length" | "transfer-encoding" => continue,
                "x-raft-index" if self.has_ttls => String::new(),
                "x-raft-index" => since_first(0),
                "x-raft-term" => since_first(1),
                _ => value.to_owned(),
            };
            if name == "x-etcd-index" {
                self.index = self.index.max(value.parse().unwrap());
            }
            fields.push(format!("{name}: {value}"));
        }
        fields.sort();
        self.notes.push(format!("{request}\n{} {fields:?}\n{}", response.status(), timeless(body)));
    }

    fn pick(&mut self, words: &[&str]) -> String {
        words[self.random.usize(..words.len())].to_owned()
    }

    fn key(&mut self, levels_min: usize) -> String {
        (0..self.random.usize(levels_min..4).max(self.random.usize(..2)))
            .map(|_| self.pick(&NAMES))
            .collect()
    }

    fn random_request(&mut self) {
        let method = self
            .pick(&["PUT", "PUT", "PUT", "PUT", "PUT", "POST", "DELETE", "DELETE", "GET", "HEAD"]);
        let (last_key, last_index) = self.last_node.clone();
        let key = if self.random.u8(..3) == 0 {
            last_key
        } else {
            self.key(0) + &self.pick(&["", "", "/"])
        };
        let (on, last_index) = (["true", "true", "1", "T", "false"], last_index.to_string());
        let ttls: &[&str] = if self.has_ttls { &["1000", "2000", ""] } else { &[""] };
        // Without this option, the order of etcd's lists is random.
        let mut options = vec!["sorted=true".to_owned()];
        for (name, percent, values) in [
            ("value", 70, &VALUES[..]),
            ("value", 3, &VALUES),
            ("dir", 15, &on),
            ("recursive", 30, &on),
            ("quorum", 20, &on),
            ("noValueOnSuccess", 10, &on),
            ("ttl", 25, ttls),
            ("refresh", 6, &on),
            ("prevExist", 20, &["true", "true", "false"]),
            ("prevValue", 10, &VALUES),
            ("prevIndex", 10, &[&last_index, &last_index, "0", "7"]),
            ("wait", if method == "GET" { 0 } else { 1 }, &on),
        ] {
            if self.random.u8(..100) < percent {
                let is_invalid = self.random.u8(..40) == 0;
                let value = self.pick(if is_invalid { &["yes", "-1", "%2B1", ""] } else { values });
                options.push(format!("{name}={value}"));
            }
        }
        let (query, body) = options.split_at(self.random.usize(1..=options.len()));
        let (query, body) = match method.starts_with('P') {
            true => (query.join("&"), body.join("&")),
            false => (options.join("&"), String::new()),
        };
        let response = self.ask(&format!("{method} /v2/keys{key}?{query}"), &[FORM], &body);
        let node = &response.body().parse::<Value>().unwrap_or_default()["node"];
        if let (Some(key), Some(index)) = (node["key"].as_str(), node["modifiedIndex"].as_u64()) {
            self.last_node = (key.replace("é <", "%C3%A9%20%3C"), index);
        }
    }

    /// Starts a watcher. Returns it with its key, and whether it is a stream.
    fn random_watcher(&mut self) -> (String, bool, Lines) {
        let (key, is_recursive, is_stream) = (self.key(1), self.random.bool(), self.random.bool());
        let back = [0, 3, 5, 50, 1003, 1100][self.random.usize(..6)];
        let since = if is_stream || back == 0 { 0 } else { (self.index + 4).saturating_sub(back) };
        let target = format!(
            "/v2/keys{key}?wait=true&recursive={is_recursive}&stream={is_stream}&waitIndex={since}"
        );
        let watcher = self.web.watch(&target);
        self.note(&target, &watcher.response, "");
        (key, is_stream, watcher)
    }

    fn round(&mut self) {
        let mut watchers = Vec::new();
        for request in 0..REQUESTS_PER_ROUND {
            watchers.extend((request % 30 == 0).then(|| self.random_watcher()));
            self.random_request();
        }
        self.ask("GET /v2/keys?recursive=true&sorted=true", &[], "");
        for (key, is_stream, watcher) in watchers {
            // Each watcher gets an event by which the test knows that it has read all.
            let (put, top) =
                (format!("PUT /v2/keys{key}?value=end"), key.split('/').nth(1).unwrap());
            if !self.ask(&put, &[], "").status().is_success() {
                self.ask(&format!("DELETE /v2/keys/{top}?recursive=true"), &[], "");
            }
            self.ask(&put, &[], "");
            let lines = watcher.take_while(|line| !(is_stream && line.contains(r#""end""#)));
            self.notes
                .push(format!("the watcher of {key}\n{}", timeless(&lines.collect::<String>())));
        }
    }

    /// Returns how often the store has counted each kind of request.
    fn counters(&self) -> Vec<(String, u64)> {
        let stats: Value = self.web.ask("GET /v2/stats/store", &[], "").body().parse().unwrap();
        let counters = stats.as_object().unwrap().iter().filter(|(name, _)| *name != "watchers");
        counters.map(|(name, count)| (name.clone(), count.as_u64().unwrap())).collect()
    }

    fn script(&mut self, site: &Site) {
        let script =
            SCRIPT.replace("SELF", &format!("{:x}", site.id())).replace("PEER", &site.peer_url());
        for line in script.trim().lines() {
            let mut words = line.trim().splitn(4, ' ').chain(["-", ""]);
            let [method, target, user, body] = [(); 4].map(|()| words.next().unwrap());
            if target.starts_with("/v2/members") {
                site.wait_for_last_change();
            }
            let authorization = basic(user);
            let fields = [JSON, ("authorization", &authorization)];
            let fields = &fields[..if user == "-" { 1 } else { 2 }];
            self.ask(&format!("{method} {target}"), fields, body.trim_start_matches('-'));
        }
        self.ask("POST /v2/members", &[FORM], "{}");
        for kind in ["", ";", "/a", "a", "a b", "a/", "a/b/c", "a/b; c=d"] {
            self.ask("PUT /v2/keys/typed", &[("content-type", kind)], "value=v");
        }
        let stats: Value = self.web.ask("GET /v2/stats/self", &[], "").body().parse().unwrap();
        let names = |json: &Value| Vec::from_iter(json.as_object().unwrap().keys().cloned());
        let known = ["name", "id", "state"].map(|name| &stats[name]);
        let leader = &stats["leaderInfo"];
        let (own_names, leader_names) = (names(&stats), names(leader));
        self.notes.push(format!("{known:?} {own_names:?} {leader_names:?} {}", leader["leader"]));
    }
}

/// Returns the notes of a run. The last one is the store in a snapshot.
fn run(site: &mut Site, program: Program, release: &str, seed: u64) -> Vec<String> {
    site.serve(program);
    let mut run = Run {
        web: Web::of(site),
        random: Rng::with_seed(seed),
        notes: Vec::new(),
        index: index(site),
        last_node: ("/a".to_owned(), 1),
        first_in_log: [None; 2],
        has_ttls: false,
    };
    // etcd 3.4 has older texts, and an older Go.
    if release == "3.5" {
        run.script(site);
    }
    let before = run.counters();
    // The history overflows after 1000 events. One release is enough for that.
    let last_index = if release == "3.5" { 1200 } else { 500 };
    for round in 0.. {
        if run.index > last_index {
            break;
        }
        run.has_ttls = round >= FIRST_ROUND_WITH_TTLS;
        run.round();
    }
    run.ask("PUT /v2/keys/short?dir=true&ttl=1", &[], "");
    let expired = run.web.watch(&format!("/v2/keys/short?wait=true&waitIndex={}", run.index + 1));
    run.notes.extend(expired.map(|line| timeless(&line)));
    let counted = run.counters().into_iter().zip(before);
    run.notes
        .extend(counted.map(|((name, after), (_, before))| format!("{name} {}", after - before)));

    site.flags.push("--snapshot-count=1".to_owned());
    restart(site, Signal::KILL, program);
    run.notes.push(timeless(&dump(site)));
    site.end(Signal::TERM);
    site.flags.pop();
    run.notes
}

fn compare(release: &'static str) {
    let seed = number("RAFTWIRE_SEED").unwrap_or_else(|| fastrand::u64(..));
    let [mut site] = Site::founders(["a"], &["--enable-v2"]);
    site.serve(Program::Etcd(release));
    site.wait_for_version(release);
    site.end(Signal::TERM);
    let (dir, copy) = (site.data_dir(), site.data_dir().with_extension("copy"));
    copy_dir(&dir, &copy);

    let theirs = run(&mut site, Program::Etcd(release), release, seed);
    fs::remove_dir_all(&dir).and_then(|()| fs::rename(copy, dir)).unwrap();
    let ours = run(&mut site, Program::Raftwire, release, seed);
    for (theirs, ours) in theirs.iter().zip(&ours).filter(|(theirs, ours)| theirs != ours) {
        // A dump is too long to print.
        let same = theirs.chars().zip(ours.chars()).take_while(|(a, b)| a == b).count();
        let [theirs, ours] = [theirs, ours]
            .map(|it| String::from_iter(it.chars().skip(same.saturating_sub(800)).take(1600)));
        assert!(theirs == ours, "RAFTWIRE_SEED={seed}\netcd:\n{theirs}\nraftwire:\n{ours}");
    }
    assert_eq!(theirs.len(), ours.len());
}

tests_with_etcd! {
    the_responses_and_the_store_equal_those_of_3_5: compare("3.5");
    the_keys_and_the_store_equal_those_of_3_4: compare("3.4");
}
