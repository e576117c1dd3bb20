//! Tests `raftwire cluster`: its commands, killed members, signals and invalid directories.

#![cfg(unix)]

mod released;

use crate::support::{assert_exit, command, kill, spawn, stderr};
use raftwire::transport::Driver;
use raftwire_memberkit::client::Client;
use raftwire_mvcc::messages::PutRequest;
use raftwire_testkit::block_within;
use raftwire_testkit::process::Killed;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{ChildStdin, ChildStdout, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::net::TcpSocket;

/// How long a test waits for the next line of output.
const LINE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long members may run after the command was killed.
const END_TIMEOUT: Duration = Duration::from_secs(20);

/// A running `raftwire cluster`. If the test fails, dropping this kills the command and so its members.
struct Cluster {
    child: Killed,
    stdin: Option<ChildStdin>,
    stdout: Receiver<String>,
    log: Option<JoinHandle<String>>,
    /// The output so far.
    printed: Vec<String>,
    /// The process id of each member, by its number.
    members: BTreeMap<u64, String>,
    /// The addresses for clients.
    endpoints: Vec<String>,
    clients: Driver,
}

impl Cluster {
    /// Starts the command, and waits until it accepts input.
    fn start(dir: &Path, options: &[&str]) -> Self {
        let mut child = spawn(command().args(["cluster", "--dir"]).arg(dir).args(options));
        let stderr = child.stderr.take().unwrap();
        let log = thread::spawn(move || io::read_to_string(stderr).unwrap());
        let mut cluster = Self {
            stdin: child.stdin.take(),
            stdout: lines(child.stdout.take().unwrap()),
            child: Killed(child),
            log: Some(log),
            printed: Vec::new(),
            members: BTreeMap::new(),
            endpoints: Vec::new(),
            clients: Driver::start().unwrap(),
        };
        let example = cluster.until("try: etcdctl --endpoints=");
        let (_, endpoints) = example.split_once('=').unwrap();
        let endpoints = endpoints.split_whitespace().next().unwrap();
        cluster.endpoints = endpoints.split(',').map(str::to_owned).collect();
        cluster
    }

    fn line(&mut self) -> String {
        let line = self.stdout.recv_timeout(LINE_TIMEOUT).expect("the command prints a line");
        self.printed.push(line.clone());
        // For example: member 1 serves clients, process 2
        if let Some((number, process)) = line
            .strip_prefix("member ")
            .and_then(|rest| rest.split_once(" serves clients, process "))
        {
            self.members.insert(number.parse().unwrap(), process.to_owned());
        }
        line
    }

    /// Reads lines until one begins with `begin`, and returns that line.
    fn until(&mut self, begin: &str) -> String {
        loop {
            let line = self.line();
            if line.starts_with(begin) {
                return line;
            }
        }
    }

    fn type_in(&mut self, line: &str) {
        writeln!(self.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    /// Runs `call` with a client of a member.
    fn ask<T>(&self, member: usize, call: impl AsyncFnOnce(&Client) -> T) -> T {
        let address = &self.endpoints[member - 1];
        self.clients.handle().block_on(async { call(&Client::new(address)).await })
    }

    /// Puts a value through a member.
    fn put(&self, member: usize, value: &'static str) {
        let put = PutRequest { key: "color".into(), value: value.into(), ..Default::default() };
        self.ask(member, async |client| client.put(put).await.unwrap());
    }

    /// Reads the value and its version through a member.
    fn get(&self, member: usize) -> (String, i64) {
        let pair = self.ask(member, async |client| client.get("color").await.unwrap());
        (String::from_utf8(pair.value.to_vec()).unwrap(), pair.version)
    }

    /// Waits for a leader, and returns its number.
    fn leader(&mut self) -> u64 {
        loop {
            let line = self.until("member ");
            if let Some((leader, _)) = line[7..].split_once(" leads ") {
                return leader.parse().unwrap();
            }
        }
    }

    /// Sends `signal` to the command, waits for a clean exit with [`ended`](Self::ended), and returns the log.
    fn stop(self, signal: &str) -> String {
        kill(signal, self.child.0.id());
        self.ended()
    }

    /// Waits until the command ends. Checks that it succeeded and that no member is left. Returns the log.
    fn ended(mut self) -> String {
        let rest: Vec<String> = self.stdout.iter().collect();
        let status = self.child.0.wait().unwrap();
        let log = self.log.take().unwrap().join().unwrap();
        assert!(status.success(), "{status}: {rest:?} {log}");
        for process in self.members.values() {
            assert!(!is_running(process), "process {process} still runs");
        }
        log
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("{}", self.printed.join("\n"));
        }
    }
}

/// Reads lines on another thread, so that a test can wait for a line with a timeout.
fn lines(stdout: ChildStdout) -> Receiver<String> {
    let (line, lines) = channel();
    thread::spawn(move || {
        BufReader::new(stdout).lines().map_while(Result::ok).try_for_each(|read| line.send(read))
    });
    lines
}

/// Runs `raftwire cluster`, and expects exit code 2 with `said` in the standard error.
fn refused(dir: &Path, options: &[&str], said: &str) -> Output {
    let output = command().args(["cluster", "--dir"]).arg(dir).args(options).output().unwrap();
    assert_exit(&output, 2, said);
    output
}

/// Reserves two ports until the sockets are dropped. They do not listen, so a member can.
fn two_ports_in_a_row() -> [TcpSocket; 2] {
    let reserve = |port| {
        let socket = TcpSocket::new_v4().unwrap();
        // The flag comes second, so that this fails if another test has reserved the port.
        socket.bind(([127, 0, 0, 1], port).into()).ok()?;
        socket.set_reuseaddr(true).unwrap();
        Some(socket)
    };
    let pair = |_| {
        let first = reserve(0)?;
        let second = reserve(first.local_addr().unwrap().port().checked_add(1)?)?;
        Some([first, second])
    };
    (0..1000).find_map(pair).expect("two free ports in a row")
}

fn is_running(process: &str) -> bool {
    Command::new("kill").args(["-0", process]).stderr(Stdio::null()).status().unwrap().success()
}

#[test]
fn executes_commands_while_members_stop_and_start() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(dir.path(), &["--members", "3"]);
    assert_eq!((cluster.members.len(), cluster.endpoints.len()), (3, 3));
    let leader = cluster.leader();
    cluster.put(1, "deep blue");

    cluster.type_in(&format!("kill {leader}"));
    cluster.until(&format!("member {leader} was killed"));
    assert!(!is_running(&cluster.members[&leader]));
    let next = cluster.leader();
    assert_eq!(cluster.get(next.try_into().unwrap()).0, "deep blue");
    cluster.type_in("status");
    cluster.until("member  role ");
    let rows: Vec<String> = (0..3).map(|_| cluster.line()).collect();
    assert_eq!(rows.iter().filter(|row| row.contains(" leader ")).count(), 1, "{rows:#?}");
    assert_eq!(rows.iter().filter(|row| row.ends_with("down")).count(), 1, "{rows:#?}");

    cluster.type_in(&format!("start {leader}"));
    cluster.until(&format!("member {leader} serves clients"));
    assert_eq!(cluster.get(leader.try_into().unwrap()).0, "deep blue");
    cluster.type_in("fly");
    cluster.until("unknown command \"fly\"");
    cluster.type_in("kill 4");
    cluster.until("there is no member 4");
    cluster.type_in("quit");
    assert_eq!(cluster.ended(), "", "the logs are in files");
    for number in 1..=3 {
        let log = std::fs::read_to_string(dir.path().join(format!("member-{number}.log"))).unwrap();
        let starts = log.matches(r#""serving client traffic""#).count();
        assert_eq!(starts, if number == leader { 2 } else { 1 }, "{log}");
    }
}

#[test]
fn uses_the_given_ports_and_names_a_taken_one() {
    let dir = tempfile::tempdir().unwrap();
    let refused = |port: u16, said: &str| {
        refused(dir.path(), &["--members=1", &format!("--port={port}")], said)
    };
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    refused(address.port(), &format!("cannot listen on {address}"));

    let ports = two_ports_in_a_row();
    let port = ports[0].local_addr().unwrap().port();
    let cluster =
        Cluster::start(dir.path(), &["--members=1", &format!("--port={port}"), "--verbose"]);
    assert_eq!(cluster.endpoints, [format!("127.0.0.1:{port}")]);
    cluster.put(1, "blue");
    // The log has no colours, because standard error is not a terminal.
    let log = cluster.stop("-INT");
    assert!(log.starts_with("1 | ") && !log.contains('\x1b'), "{log}");
    refused(port + 1, &format!("on port {port}; leave out --port"));

    // The member cannot start, and the command shows why.
    let _taken = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let error = stderr(&refused(port, "member-1.log ends with: "));
    assert!(error.contains("in use"), "{error}");
}

#[test]
fn stops_at_a_signal_and_continues_with_the_same_data() {
    let dir = tempfile::tempdir().unwrap();
    for (version, signal) in [(1, "-INT"), (2, "-TERM")] {
        let mut cluster = Cluster::start(dir.path(), &["--peer-auto-tls"]);
        cluster.put(1, "blue");
        assert_eq!(cluster.get(2), ("blue".to_owned(), version));
        // The input is not a terminal, so its end does not stop the cluster.
        drop(cluster.stdin.take());
        cluster.stop(signal);
    }
}

#[test]
fn reports_the_death_of_a_member() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(dir.path(), &[]);
    let follower = cluster.leader() % 3 + 1;
    kill("-KILL", &cluster.members[&follower]);
    let line = cluster.until(&format!("member {follower} died"));
    assert!(line.contains("signal: 9") && line.contains(&format!("start {follower}")), "{line}");
    cluster.type_in(&format!("start {follower}"));
    cluster.until(&format!("member {follower} serves clients"));
    cluster.stop("-INT");
}

#[test]
fn members_stop_if_the_command_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(dir.path(), &[]);
    kill("-KILL", cluster.child.0.id());
    cluster.child.0.wait().unwrap();
    let have_ended = || !cluster.members.values().any(|process| is_running(process));
    block_within(END_TIMEOUT, "the end of the members", have_ended);
    // The cluster can be started again.
    Cluster::start(dir.path(), &[]).stop("-INT");
}

#[test]
fn refuses_unusable_directories() {
    let refused = |dir: &Path, options: &[&str], said: &str| {
        assert!(refused(dir, options, said).stdout.is_empty(), "{said}");
    };
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(dir.path(), &["--members", "1"]);
    refused(dir.path(), &[], "is in use by another raftwire cluster");
    cluster.stop("-INT");
    refused(dir.path(), &["--members", "3"], "holds a cluster of 1 members");

    let other = tempfile::tempdir().unwrap();
    std::fs::write(other.path().join("file"), "").unwrap();
    refused(other.path(), &[], "holds other files and no cluster");
    refused(&other.path().join("file"), &[], "is a file; name a directory");
}
