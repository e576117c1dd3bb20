//! etcdctl 3.4 prints the same for etcd and for raftwire.

use super::{index, must};
use raftwire_memberkit::{Program, Site, peer_program, until_true};
use raftwire_testkit::process;
use rustix::process::Signal;
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

const COMMANDS: &str = "
    set /a one
    get /a
    -o extended get /a
    -o json get /a
    get /missing
    set /timed v --ttl 1000
    -o extended get /timed
    set /a two --swap-with-value wrong
    set /a two --swap-with-value one
    set /a three --swap-with-index 1
    mk /a again
    mk /b new
    mk --in-order /queue first
    mk --in-order /queue second
    update /b changed
    update /missing v
    rm /b --with-value wrong
    rm /b --with-value changed
    mkdir /dir
    mkdir /dir
    updatedir /dir --ttl 1000
    set /dir/sub/key v
    set /dir/_hidden v
    ls --recursive --sort
    ls --sort -p
    rmdir /dir
    rm /dir
    rm --recursive /dir
    mkdir /empty
    rmdir /empty
    cluster-health
    member list
    user add root:secret
    role add reader
    role grant reader --path /a --read
    user add ann:word
    user grant ann --roles reader
    auth enable
    -u root:secret role revoke guest --path /* --readwrite
    -u root:secret user list
    -u root:secret role get reader
    -u ann:word get /a
    -u ann:word set /a four
    get /a
    -u root:secret auth disable
";

fn etcdctl(site: &Site, words: &str) -> Command {
    let mut command = process::command(peer_program("etcdctl-3.4"));
    command.env_clear().env("ETCDCTL_API", "2");
    command.arg(format!("--endpoints=http://{}", site.client_address));
    // A busy machine may take longer than the default of a second.
    command.args(["--timeout=30s", "--total-timeout=30s"]);
    command.args(words.split_whitespace());
    command
}

/// Returns the first `count` lines of a command that watches the keys under `/w`, while they change.
fn watch(site: &Site, mut command: Command, count: usize) -> Vec<String> {
    let watchers = || must(site, "GET /v2/stats/store", "")["watchers"].as_u64();
    until_true("no watcher", || watchers() == Some(0));
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    until_true("etcdctl watches", || watchers() == Some(1));
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut all = Vec::new();
    for change in ["PUT /v2/keys/w/a?value=1", "PUT /v2/keys/w/a?value=2", "DELETE /v2/keys/w/a"] {
        must(site, change, "");
        all.extend(lines.by_ref().take(count).map(Result::unwrap));
    }
    child.kill().and_then(|()| child.wait()).unwrap();
    all
}

fn run(site: &Site, program: Program) -> Vec<String> {
    site.serve(program);
    site.wait_for_version("3.5");
    assert_eq!(index(site), 3);
    let mut outputs = Vec::new();
    for words in COMMANDS.trim().lines() {
        let output = etcdctl(site, words).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        // A slow machine may take more than a second between two commands.
        let timeless = |line: &str| match line.strip_prefix("TTL: ") {
            Some(ttl) => format!("TTL: {}", ttl.parse::<u64>().unwrap().div_ceil(100)),
            None => line.to_owned(),
        };
        let lines: Vec<_> = text.lines().map(timeless).collect();
        outputs.push(format!("{words}: {}: {lines:?}", output.status));
    }
    outputs.extend(watch(site, etcdctl(site, "watch --forever --recursive /w"), 2));
    let mut exec = etcdctl(site, "exec-watch --recursive /w -- /bin/sh -c");
    exec.arg(
        "echo $ETCD_WATCH_ACTION $ETCD_WATCH_KEY $ETCD_WATCH_VALUE $ETCD_WATCH_MODIFIED_INDEX",
    );
    outputs.extend(watch(site, exec, 1));
    site.end(Signal::TERM);
    fs::remove_dir_all(site.data_dir()).unwrap();
    outputs
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn prints_the_same_for_both_servers() {
    let [site] = Site::founders(["a"], &["--enable-v2"]);
    let [theirs, ours] = [Program::Etcd("3.5"), Program::Raftwire].map(|it| run(&site, it));
    theirs.iter().zip(&ours).for_each(|(theirs, ours)| assert_eq!(ours, theirs));
    assert_eq!(ours.len(), theirs.len());
    assert!(ours.iter().any(|output| output.contains("cluster is healthy")), "{ours:?}");
    assert!(ours.last().unwrap().starts_with("delete /w/a"), "{ours:?}");
}
