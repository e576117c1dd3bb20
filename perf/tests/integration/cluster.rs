//! Tests `raftwire cluster`: its commands, killed members, signals and invalid directories.

#![cfg(unix)]

mod released;

use crate::support::command;
use raftwire::transport::Driver;
use raftwire_memberkit::client::Client;
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tokio::net::TcpSocket;

/// How long a test waits for the next line of output.
const LINE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long members may run after the command was killed.
const END_TIMEOUT: Duration = Duration::from_secs(20);

/// A running `raftwire cluster`. If the test fails, dropping this kills the command and so its members.
struct Cluster {
    child: Child,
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
        let mut child = command()
            .args(["cluster", "--dir"])
            .arg(dir)
            .args(options)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut stderr = child.stderr.take().unwrap();
        let log = thread::spawn(move || {
            let mut log = String::new();
            stderr.read_to_string(&mut log).unwrap();
            log
        });
        let mut cluster = Self {
            stdin: child.stdin.take(),
            stdout: lines(child.stdout.take().unwrap()),
            child,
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

    /// Puts a value through a member.
    fn put(&self, member: usize, value: &'static str) {
        self.clients.handle().block_on(async {
            let client = Client::new(&self.endpoints[member - 1]);
            let put = PutRequest { key: "color".into(), value: value.into(), ..Default::default() };
            client.call::<_, PutResponse>("/etcdserverpb.KV/Put", put).await.unwrap();
        });
    }

    /// Reads the value and its version through a member.
    fn get(&self, member: usize) -> (String, i64) {
        self.clients.handle().block_on(async {
            let client = Client::new(&self.endpoints[member - 1]);
            let range = RangeRequest { key: "color".into(), ..Default::default() };
            let found: RangeResponse = client.call("/etcdserverpb.KV/Range", range).await.unwrap();
            let pair = <KeyValue as prost::Message>::decode(found.kvs[0].clone()).unwrap();
            (String::from_utf8(pair.value.to_vec()).unwrap(), pair.version)
        })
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

    fn signal(&self, signal: &str) {
        kill(signal, &self.child.id().to_string());
    }

    /// Waits until the command ends. Checks that it succeeded and that no member is left. Returns the log.
    fn ended(mut self) -> String {
        let rest: Vec<String> = self.stdout.iter().collect();
        let status = self.child.wait().unwrap();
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
        // The command still runs only if the test failed.
        let _ = self.child.kill();
        let _ = self.child.wait();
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

fn kill(signal: &str, process: &str) {
    assert!(Command::new("kill").args([signal, process]).status().unwrap().success());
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
        let starts = log.matches("serving client traffic").count();
        assert_eq!(starts, if number == leader { 2 } else { 1 }, "{log}");
    }
}

#[test]
fn uses_the_given_ports_and_names_a_taken_one() {
    let dir = tempfile::tempdir().unwrap();
    let run = |port: u16| {
        let mut command = command();
        command
            .args(["cluster", "--members=1", &format!("--port={port}"), "--dir"])
            .arg(dir.path());
        let output = command.output().unwrap();
        assert_eq!(output.status.code(), Some(2));
        String::from_utf8(output.stderr).unwrap()
    };
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let error = run(taken.local_addr().unwrap().port());
    assert!(
        error.contains(&format!("cannot listen on {}", taken.local_addr().unwrap())),
        "{error}"
    );

    let ports = two_ports_in_a_row();
    let port = ports[0].local_addr().unwrap().port();
    let cluster =
        Cluster::start(dir.path(), &["--members=1", &format!("--port={port}"), "--verbose"]);
    assert_eq!(cluster.endpoints, [format!("127.0.0.1:{port}")]);
    cluster.put(1, "blue");
    cluster.signal("-INT");
    // The log has no colours, because standard error is not a terminal.
    let log = cluster.ended();
    assert!(log.starts_with("1 | ") && !log.contains('\x1b'), "{log}");
    let error = run(port + 1);
    assert!(error.contains(&format!("on port {port}; leave out --port")), "{error}");

    // The member cannot start, and the command shows why.
    let _taken = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let error = run(port);
    assert!(error.contains("member-1.log ends with: ") && error.contains("in use"), "{error}");
}

#[test]
fn stops_at_a_signal_and_continues_with_the_same_data() {
    let dir = tempfile::tempdir().unwrap();
    for (turn, signal) in [(1, "-INT"), (2, "-TERM")] {
        let mut cluster = Cluster::start(dir.path(), &["--peer-auto-tls"]);
        cluster.put(1, "blue");
        assert_eq!(cluster.get(2), ("blue".to_owned(), turn));
        // The input is not a terminal, so its end does not stop the cluster.
        drop(cluster.stdin.take());
        cluster.signal(signal);
        cluster.ended();
    }
}

#[test]
fn reports_the_death_of_a_member() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(dir.path(), &[]);
    let follower = cluster.leader() % 3 + 1;
    kill("-KILL", &cluster.members[&follower].clone());
    let line = cluster.until(&format!("member {follower} died"));
    assert!(line.contains("signal: 9") && line.contains(&format!("start {follower}")), "{line}");
    cluster.type_in(&format!("start {follower}"));
    cluster.until(&format!("member {follower} serves clients"));
    cluster.signal("-INT");
    cluster.ended();
}

#[test]
fn members_stop_if_the_command_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(dir.path(), &[]);
    cluster.signal("-KILL");
    cluster.child.wait().unwrap();
    let begin = Instant::now();
    while cluster.members.values().any(|process| is_running(process)) {
        assert!(begin.elapsed() < END_TIMEOUT, "members still run");
        thread::sleep(Duration::from_millis(10));
    }
    // The cluster can be started again.
    let cluster = Cluster::start(dir.path(), &[]);
    cluster.signal("-INT");
    cluster.ended();
}

#[test]
fn refuses_unusable_directories() {
    let refused = |dir: &Path, options: &[&str]| {
        let output = command().args(["cluster", "--dir"]).arg(dir).args(options).output().unwrap();
        assert_eq!(output.status.code(), Some(2));
        assert!(output.stdout.is_empty());
        String::from_utf8(output.stderr).unwrap()
    };
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(dir.path(), &["--members", "1"]);
    let error = refused(dir.path(), &[]);
    assert!(error.contains("is in use by another raftwire cluster"), "{error}");
    cluster.signal("-INT");
    cluster.ended();
    let error = refused(dir.path(), &["--members", "3"]);
    assert!(error.contains("holds a cluster of 1 members"), "{error}");

    let other = tempfile::tempdir().unwrap();
    std::fs::write(other.path().join("file"), "").unwrap();
    let error = refused(other.path(), &[]);
    assert!(error.contains("holds other files and no cluster"), "{error}");
    let error = refused(&other.path().join("file"), &[]);
    assert!(error.contains("is a file; name a directory"), "{error}");
}
