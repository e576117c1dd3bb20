//! The directory and the addresses of a member, at which raftwire or any release of etcd can run.
//!
//! The programs of etcd come from the folder `RAFTWIRE_PEERS`. `RAFTWIRE_SERVER` selects another build of raftwire.

use super::process::wait;
use super::until;
use prost::Message;
use raftwire_etcd::messages::{MoveLeaderRequest, StatusRequest, StatusResponse};
use raftwire_memberkit::client::Client;
use raftwire_testkit::port::ReservedPort;
use raftwire_testkit::process;
use rustix::process::Signal;
use serde_json::Value;
use std::borrow::Borrow;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus, Stdio};
use std::time::Duration;
use std::{env, thread};
use tempfile::TempDir;
use tokio::time::timeout;
use tonic::Status;

/// How long a client waits for an answer.
const ANSWER: Duration = Duration::from_secs(20);
/// How many log lines of each member a failed test prints.
const LOG_LINES_SHOWN: usize = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Program {
    /// A release such as `3.5`.
    Etcd(&'static str),
    Raftwire,
}

impl Program {
    fn words(self) -> Vec<OsString> {
        let Self::Etcd(release) = self else {
            let built = || env!("CARGO_BIN_EXE_raftwire-etcd").into();
            return vec![env::var_os("RAFTWIRE_SERVER").unwrap_or_else(built)];
        };
        let folder = env::var_os("RAFTWIRE_PEERS")
            .expect("set RAFTWIRE_PEERS to the output folder of perf/peers/go/build.sh");
        vec![Path::new(&folder).join(format!("member-{release}")).into(), "etcd".into()]
    }
}

/// Dropping it kills the process. A test that fails gets the end of the log.
pub(crate) struct Site {
    pub(crate) name: String,
    pub(crate) peer_address: String,
    pub(crate) client_address: String,
    /// More flags for either program. The last value of a flag counts.
    pub(crate) flags: Vec<String>,
    /// A command that runs the program, such as `env NAME=VALUE`.
    pub(crate) wrapper: Vec<OsString>,
    /// The token that new clients send.
    pub(crate) token: Option<String>,
    running: Option<(Program, Child)>,
    _ports: [ReservedPort; 2],
    dir: TempDir,
}

impl Site {
    /// Returns a site on loopback, with fast elections.
    pub(crate) fn new(name: &str) -> Self {
        let ports = [ReservedPort::new(), ReservedPort::new()];
        let [peer_address, client_address] = ports.each_ref().map(|it| it.address().to_string());
        Self {
            name: name.to_owned(),
            peer_address,
            client_address,
            flags: vec!["--heartbeat-interval=50".into(), "--election-timeout=500".into()],
            wrapper: Vec::new(),
            token: None,
            running: None,
            _ports: ports,
            dir: tempfile::tempdir().unwrap(),
        }
    }

    /// Returns the founders of a cluster, with more flags. None of them runs yet.
    pub(crate) fn founders<const N: usize>(names: [&str; N], flags: &[&str]) -> [Self; N] {
        let mut sites = names.map(Self::new);
        let founders = initial_cluster(&sites);
        for site in &mut sites {
            site.flags.extend(flags.iter().chain([&&*founders]).map(ToString::to_string));
        }
        sites
    }

    pub(crate) fn peer_url(&self) -> String {
        format!("http://{}", self.peer_address)
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Returns the member's `.snap` files, with the newest one last. There are none before its first start.
    pub(crate) fn snapshot_files(&self) -> Vec<PathBuf> {
        let files = fs::read_dir(self.data_dir().join("member/snap")).into_iter().flatten();
        let paths = files.flatten().map(|file| file.path());
        let mut paths: Vec<_> =
            paths.filter(|it| it.extension() == Some("snap".as_ref())).collect();
        paths.sort();
        paths
    }

    /// Returns the program that was started and not ended.
    pub(crate) fn program(&self) -> Option<Program> {
        self.running.as_ref().map(|(program, _)| *program)
    }

    /// Returns a file of the running process in `/proc`, such as `status`.
    pub(crate) fn proc_file(&self, name: &str) -> String {
        let (_, child) = self.running.as_ref().expect("the member runs");
        fs::read_to_string(format!("/proc/{}/{name}", child.id())).unwrap()
    }

    /// Starts a program, and does not wait for it.
    pub(crate) fn start(&mut self, program: Program) {
        assert_eq!(self.program(), None);
        let words = [self.wrapper.clone(), program.words()].concat();
        let log = File::options().create(true).append(true).open(self.dir.path().join("log"));
        let child = process::command(&words[0])
            .args(&words[1..])
            .arg(format!("--name={}", self.name))
            .arg(format!("--data-dir={}", self.data_dir().display()))
            .arg(format!("--listen-peer-urls={}", self.peer_url()))
            .arg(format!("--initial-advertise-peer-urls={}", self.peer_url()))
            .arg(format!("--listen-client-urls=http://{}", self.client_address))
            .arg(format!("--advertise-client-urls=http://{}", self.client_address))
            .args(&self.flags)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log.unwrap())
            .spawn();
        self.running = Some((program, child.unwrap()));
    }

    /// Returns the status of the process, if it has ended by itself.
    pub(crate) fn exit_status(&mut self) -> Option<ExitStatus> {
        let status = self.running.as_mut()?.1.try_wait().unwrap()?;
        self.running = None;
        Some(status)
    }

    /// Sends a signal to the process, and does not wait.
    pub(crate) fn signal(&self, signal: Signal) {
        let (_, child) = self.running.as_ref().expect("the member runs");
        super::process::send_signal(child, signal);
    }

    /// Ends the process with a signal, and returns its program. It must not have ended by itself.
    #[track_caller]
    pub(crate) fn end(&mut self, signal: Signal) -> Program {
        assert_eq!(self.exit_status(), None, "{} has ended", self.name);
        let program = self.program().expect("the member runs");
        self.signal(signal);
        until("a member ends", || self.exit_status());
        program
    }

    /// Returns what all programs have logged here.
    pub(crate) fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.dir.path().join("log")).unwrap_or_default()).into()
    }

    /// Returns a client with a connection of its own.
    pub(crate) fn client(&self) -> Client {
        let mut client = wait(async { Client::new(&self.client_address) });
        if let Some(token) = &self.token {
            client.metadata.insert("token", token.parse().unwrap());
        }
        client
    }

    /// Calls a method such as `KV/Put` once, on a new connection.
    pub(crate) fn call<A: Message + Default + 'static>(
        &self,
        method: &str,
        request: impl Message + 'static,
    ) -> Result<A, Status> {
        call(&self.client(), method, request)
    }

    /// Calls a method until it succeeds. A write may then take effect twice.
    #[track_caller]
    pub(crate) fn ask<A: Message + Default + 'static>(
        &self,
        method: &str,
        request: &(impl Message + Clone + 'static),
    ) -> A {
        until(&format!("{} answers {method}", self.name), || {
            self.call(method, request.clone()).ok()
        })
    }

    #[track_caller]
    pub(crate) fn status(&self) -> StatusResponse {
        self.ask("Maintenance/Status", &StatusRequest {})
    }

    #[track_caller]
    pub(crate) fn id(&self) -> u64 {
        self.status().header.unwrap().member_id
    }

    /// Returns the answer to `GET /version`, if the member serves clients.
    pub(crate) fn versions(&self) -> Option<Value> {
        let (mut socket, mut response) =
            (TcpStream::connect(&self.client_address).ok()?, String::new());
        socket.set_read_timeout(Some(ANSWER)).ok()?;
        socket.write_all(b"GET /version HTTP/1.0\r\nHost: localhost\r\n\r\n").ok()?;
        socket.read_to_string(&mut response).ok()?;
        serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()
    }

    /// Waits until the member serves clients, and its cluster has the version of this release.
    #[track_caller]
    pub(crate) fn wait_for_version(&self, release: &str) {
        until(&format!("{} has the version {release}", self.name), || {
            (self.versions()?["etcdcluster"] == format!("{release}.0")).then_some(())
        });
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if let Some((_, child)) = &mut self.running {
            // The process may have ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
        if thread::panicking() {
            let log = self.log();
            for line in log.lines().skip(log.lines().count().saturating_sub(LOG_LINES_SHOWN)) {
                eprintln!("{} ({:?}): {line:.600}", self.name, self.program());
            }
        }
    }
}

/// Calls a method of the package `etcdserverpb`, such as `KV/Put`, once.
pub(crate) fn call<A: Message + Default + 'static>(
    client: &Client,
    method: &str,
    request: impl Message + 'static,
) -> Result<A, Status> {
    let path = format!("/etcdserverpb.{method}").leak();
    let answer = wait(async { timeout(ANSWER, client.call(path, request)).await });
    answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")))
}

/// Returns the flag `--initial-cluster` with these members.
pub(crate) fn initial_cluster<'a>(sites: impl IntoIterator<Item = &'a Site>) -> String {
    let members: Vec<_> =
        sites.into_iter().map(|it| format!("{}={}", it.name, it.peer_url())).collect();
    format!("--initial-cluster={}", members.join(","))
}

/// Makes `sites[at]` the leader, and waits until all running members know it. Returns its term.
#[track_caller]
pub(crate) fn lead(sites: &[impl Borrow<Site>], at: usize) -> u64 {
    let sites: Vec<&Site> = sites.iter().map(Borrow::borrow).collect();
    let target_id = sites[at].id();
    let running: Vec<_> = sites.iter().filter(|site| site.program().is_some()).collect();
    until("the leader moves", || {
        let statuses: Vec<_> = running.iter().map(|site| site.status()).collect();
        if statuses.iter().all(|status| status.leader == target_id) {
            return statuses.iter().map(|status| status.raft_term).max();
        }
        let leader = running[statuses.iter().position(StatusResponse::is_leader)?];
        // The next round sees whether that has worked.
        let _ = leader.call::<()>("Maintenance/MoveLeader", MoveLeaderRequest { target_id });
        None
    })
}
