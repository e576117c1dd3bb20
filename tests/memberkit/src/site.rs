//! The directory and the addresses of a member, at which raftwire or any release of etcd can run.

use crate::client::Client;
use crate::{
    Cluster, Log, Member, Process, Program, View, call, connect, decode_pair, http_send,
    memory_bytes, put_request, range_request, until, until_true,
};
use prost::Message;
use raftwire_etcd::messages::*;
use raftwire_etcd::program::member_id;
use raftwire_launcher::flags::{self, JOINS, member_flags};
use raftwire_launcher::log::SERVING;
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{PutResponse, RangeResponse};
use raftwire_testkit::authority::Authority;
use raftwire_testkit::port::ReservedPort;
use raftwire_testkit::process;
use rustix::process::Signal;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex};
use tempfile::TempDir;
use tonic::{Code, Status};

/// The flags with etcd's default times. A site is faster without them.
pub const ETCD_TIMING: [&str; 2] = ["--heartbeat-interval=100", "--election-timeout=1000"];

/// Dropping it kills the process. A test that fails gets the end of the log.
pub struct Site {
    pub name: String,
    pub peer_address: String,
    pub client_address: String,
    /// More flags for either program. The last value of a flag counts.
    pub flags: Vec<String>,
    /// A command that runs the program, such as `env NAME=VALUE`.
    pub wrapper: Vec<OsString>,
    /// The token that new clients send.
    pub token: Option<String>,
    // This field comes before the directory, so that the member stops before its files are removed.
    running: Mutex<Option<(Program, Arc<Process>)>>,
    log: Arc<Log>,
    _ports: [ReservedPort; 2],
    dir: TempDir,
}

impl Site {
    /// Returns a site on loopback, with fast elections.
    pub fn new(name: &str) -> Self {
        let ports = [ReservedPort::new(), ReservedPort::new()];
        let [peer_address, client_address] = ports.each_ref().map(|it| it.address().to_string());
        Self {
            name: name.to_owned(),
            peer_address,
            client_address,
            flags: vec!["--heartbeat-interval=50".into(), "--election-timeout=500".into()],
            wrapper: Vec::new(),
            token: None,
            running: Mutex::default(),
            log: Log::new(name),
            _ports: ports,
            dir: tempfile::tempdir().unwrap(),
        }
    }

    /// Returns the founders of a cluster, with more flags. None of them runs yet.
    pub fn founders<const N: usize>(names: [&str; N], flags: &[&str]) -> [Self; N] {
        Cluster::founders(names.map(Self::new), flags).members.try_into().ok().unwrap()
    }

    /// Starts raftwire as the only member of a cluster, and waits until it serves clients.
    pub fn alone(flags: &[&str]) -> Self {
        Self::alone_with(flags, |_| {})
    }

    /// Does what [`alone`](Self::alone) does, after `change` has adapted the site.
    pub fn alone_with(flags: &[&str], change: impl FnOnce(&mut Self)) -> Self {
        let [mut site] = Self::founders(["a"], flags);
        change(&mut site);
        site.serve(Program::Raftwire);
        site
    }

    /// Adds the flags with which this site joins the cluster of `members`.
    pub fn prepare_join<'a>(&mut self, members: impl IntoIterator<Item = &'a Self>) {
        let all = format!("{},{}={}", initial_cluster(members), self.name, self.peer_url());
        self.flags.extend([all, JOINS.into()]);
    }

    /// Sets `RAFTWIRE_CLUSTER_VERSION` for the next starts.
    pub fn choose_version(&mut self, release: &str) {
        self.wrapper = vec!["env".into(), format!("RAFTWIRE_CLUSTER_VERSION={release}").into()];
    }

    pub fn peer_url(&self) -> String {
        format!("http://{}", self.peer_address)
    }

    /// Returns a path in the folder of the site.
    pub fn path(&self, path: &str) -> PathBuf {
        self.dir.path().join(path)
    }

    pub fn data_dir(&self) -> PathBuf {
        self.path("data")
    }

    /// Returns the member's `.snap` files, with the newest one last. There are none before its first start.
    pub fn snapshot_files(&self) -> Vec<PathBuf> {
        let files = fs::read_dir(self.data_dir().join("member/snap")).into_iter().flatten();
        let paths = files.flatten().map(|file| file.path());
        let mut paths: Vec<_> =
            paths.filter(|it| it.extension() == Some("snap".as_ref())).collect();
        paths.sort();
        paths
    }

    /// Returns the program that was started and not ended.
    pub fn program(&self) -> Option<Program> {
        self.running.lock().unwrap().as_ref().map(|(program, _)| *program)
    }

    pub fn process(&self) -> Option<Arc<Process>> {
        self.running.lock().unwrap().as_ref().map(|(_, process)| process.clone())
    }

    #[track_caller]
    fn running(&self) -> Arc<Process> {
        self.process().expect("the member runs")
    }

    /// Returns how much memory the process uses, without the files that it has mapped.
    pub fn anonymous_bytes(&self) -> usize {
        memory_bytes(self.running().id(), "RssAnon")
    }

    /// Starts a program, and does not wait for it.
    pub fn start(&self, program: Program) {
        assert_eq!(self.program(), None);
        let words = [self.wrapper.clone(), program.words()].concat();
        let client_url = format!("http://{}", self.client_address);
        let own = member_flags(&self.name, &self.data_dir(), &self.peer_url(), &client_url);
        let mut command = process::command(&words[0]);
        command.args(&words[1..]).args(own).args(&self.flags).stdout(Stdio::null());
        let process = Process::with_log(&mut command, self.log.clone());
        *self.running.lock().unwrap() = Some((program, Arc::new(process)));
    }

    /// Waits until the member serves clients.
    #[track_caller]
    pub fn ready(&self) -> &Self {
        match self.program() {
            Some(Program::Raftwire) => self.running().wait_for_log(SERVING),
            _ => drop(until("the member serves clients", || self.versions())),
        }
        self
    }

    /// Starts a program, and waits until it serves clients.
    #[track_caller]
    pub fn serve(&self, program: Program) {
        self.start(program);
        self.ready();
    }

    /// Returns the status of the process, if it has ended by itself.
    pub fn exit_status(&self) -> Option<ExitStatus> {
        let status = self.process()?.status()?;
        *self.running.lock().unwrap() = None;
        Some(status)
    }

    pub fn signal(&self, signal: Signal) {
        self.running().signal(signal);
    }

    /// Ends the process with a signal, and returns its program. It must not have ended by itself.
    #[track_caller]
    pub fn end(&self, signal: Signal) -> Program {
        assert_eq!(self.exit_status(), None, "{} has ended", self.name);
        let (program, process) = self.running.lock().unwrap().take().expect("the member runs");
        process.signal(signal);
        until("a member ends", || process.status());
        program
    }

    /// Does what [`Process::stop`] does.
    #[track_caller]
    pub fn stop(&self) {
        self.running().stop();
        self.exit_status();
    }

    /// Does what [`Process::fails`] does.
    #[track_caller]
    pub fn fails(&self, reason: &str) -> String {
        let log = self.running().fails(reason);
        self.exit_status();
        log
    }

    /// Returns what all programs have logged here.
    pub fn log(&self) -> String {
        self.log.read_from(0)
    }

    #[track_caller]
    pub fn wait_for_log(&self, text: &str) {
        until(text, || self.log().find(text));
    }

    /// Returns a client with a connection of its own.
    pub fn client(&self) -> Client {
        let client = connect(&self.client_address);
        self.token.as_ref().map(|token| client.with("token", token)).unwrap_or(client)
    }

    /// Calls a method such as `KV/Put` once, on a new connection.
    pub fn call<A: Message + Default + 'static>(
        &self,
        method: &'static str,
        request: impl Message + 'static,
    ) -> Result<A, Status> {
        call(&self.client(), method, request)
    }

    /// Calls a method until it succeeds. A write may then take effect twice.
    #[track_caller]
    pub fn ask<A: Message + Default + 'static>(
        &self,
        method: &'static str,
        request: &(impl Message + Clone + 'static),
    ) -> A {
        until(&format!("{} answers {method}", self.name), || {
            self.call(method, request.clone()).ok()
        })
    }

    /// Calls a method until it succeeds or is refused. An election or an earlier change of members is no refusal.
    #[track_caller]
    pub fn answer<A: Message + Default + 'static>(
        &self,
        method: &'static str,
        request: &(impl Message + Clone + 'static),
    ) -> Result<A, Status> {
        let is_open = |it: &Status| matches!(it.code(), Code::Unavailable | Code::DeadlineExceeded);
        until(method, || {
            Some(self.call(method, request.clone())).filter(|it| !it.as_ref().is_err_and(is_open))
        })
    }

    /// Repeats a call until its change has taken effect. During an election, a successful call may get no answer.
    #[track_caller]
    pub fn change(&self, method: &'static str, request: impl Message + Clone + 'static) {
        let is_done = |it: Status| {
            ["already exists", "compacted"].iter().any(|text| it.message().contains(text))
        };
        until_true(method, || self.call::<()>(method, request.clone()).err().is_none_or(is_done));
    }

    #[track_caller]
    pub fn put(&self, key: &str, value: impl Into<Vec<u8>>) {
        self.ask::<PutResponse>("KV/Put", &put_request(key.to_owned(), value.into()));
    }

    /// Waits until the member has applied each acknowledged write, and reads all keys.
    #[track_caller]
    pub fn pairs(&self) -> BTreeMap<String, KeyValue> {
        let found: RangeResponse = self.ask("KV/Range", &range_request("\0", "\0"));
        let pairs = found.kvs.iter().map(decode_pair);
        pairs.map(|pair| (String::from_utf8(pair.key.to_vec()).unwrap(), pair)).collect()
    }

    /// Waits until a leader of etcd accepts another change of members.
    ///
    /// A change may get its answer before the leader's raft counts it as applied. Until then raft drops the next
    /// change, whose client gets no answer. A linearizable read needs a later `Ready` of raft, so it ends after that.
    #[track_caller]
    pub fn wait_for_last_change(&self) {
        self.ask::<RangeResponse>("KV/Range", &range_request("a", ""));
    }

    #[track_caller]
    pub fn members(&self, linearizable: bool) -> Vec<ClusterMember> {
        self.ask::<MembersResponse>("Cluster/MemberList", &MemberListRequest { linearizable })
            .members
    }

    #[track_caller]
    pub fn status(&self) -> StatusResponse {
        self.ask("Maintenance/Status", &StatusRequest {})
    }

    #[track_caller]
    pub fn id(&self) -> u64 {
        self.status().header.unwrap().member_id
    }

    /// Returns the answer to `GET /version`, if the member serves clients.
    pub fn versions(&self) -> Option<Value> {
        serde_json::from_slice(&http_send(&self.client_address, "GET /version", "", b"")?.1).ok()
    }

    /// Waits until the member serves clients, and its cluster has the version of this release.
    #[track_caller]
    pub fn wait_for_version(&self, release: &str) {
        until(&format!("{} has the version {release}", self.name), || {
            (self.versions()?["etcdcluster"] == format!("{release}.0")).then_some(())
        });
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{} runs {:?}", self.name, self.program());
        }
    }
}

impl Member for Site {
    fn peer_address(&self) -> String {
        self.peer_address.clone()
    }

    fn is_running(&self) -> bool {
        self.program().is_some()
    }

    fn view(&self) -> Option<View> {
        self.call::<StatusResponse>("Maintenance/Status", StatusRequest {})
            .ok()
            .as_ref()
            .map(view_of)
    }

    fn hand_over(&self, target_id: u64) {
        let _ = self.call::<()>("Maintenance/MoveLeader", MoveLeaderRequest { target_id });
    }
}

/// Returns what a member's status says about the leader.
pub fn view_of(status: &StatusResponse) -> View {
    View { id: status.header.unwrap().member_id, term: status.raft_term, leader: status.leader }
}

impl Cluster<Site> {
    /// Makes the sites the founders of a cluster, with more flags. None of them runs yet.
    pub fn founders(sites: impl IntoIterator<Item = Site>, flags: &[&str]) -> Self {
        let mut cluster = Self::of(sites);
        let founders = initial_cluster(&cluster.members);
        for site in &mut cluster.members {
            site.flags.extend(flags.iter().chain([&&*founders]).map(ToString::to_string));
        }
        cluster
    }

    /// Returns founders with the names `m1`, `m2`, and so on.
    pub fn new(count: usize, flags: &[&str]) -> Self {
        Self::founders((1..=count).map(|number| Site::new(&format!("m{number}"))), flags)
    }

    /// Returns founders whose links can be cut. `scheme` is that of their peer URLs.
    ///
    /// Their elections are very fast, but not so fast that a busy machine causes some.
    pub fn linked(count: usize, scheme: &str, flags: &[&str]) -> Self {
        let flags = [&["--heartbeat-interval=30", "--election-timeout=300"], flags].concat();
        let mut cluster = Self::new(count, &flags).behind_links();
        let url = |number| cluster.url(number).replacen("http", scheme, 1);
        let urls: Vec<_> = (1..=count as u64).map(url).collect();
        let all = flags::initial_cluster(cluster.members.iter().map(|site| &site.name).zip(&urls));
        for (number, url) in (1..).zip(&urls) {
            cluster.links().name(member_id(&[url.parse().unwrap()], "etcd-cluster").0, number);
            let site = &mut cluster[number];
            site.flags.extend([
                all.clone(),
                format!("--initial-advertise-peer-urls={url}"),
                format!("--listen-peer-urls={scheme}://{}", site.peer_address),
            ]);
        }
        cluster
    }

    /// Starts three linked members of raftwire, and waits for their leader.
    pub fn start(flags: &[&str]) -> Self {
        Self::linked(3, "http", flags).run_ours()
    }

    /// Starts raftwire at each site, and waits for the leader.
    pub fn run_ours(self) -> Self {
        (1..=self.members.len() as u64).for_each(|number| self.start_member(number));
        self.leader();
        self
    }

    /// Starts a program at each site, and does not wait.
    pub fn run(self, programs: impl IntoIterator<Item = Program>) -> Self {
        self.members.iter().zip(programs).for_each(|(site, program)| site.start(program));
        self
    }

    /// Founds a cluster of these programs, and waits until it has the version of this release.
    #[track_caller]
    pub fn mixed(programs: &[Program], release: &str, flags: &[&str]) -> Self {
        let cluster = Self::new(programs.len(), flags).run(programs.iter().copied());
        cluster.wait_for_version(release);
        cluster
    }

    #[track_caller]
    pub fn wait_for_version(&self, release: &str) {
        self.members.iter().for_each(|site| site.wait_for_version(release));
    }

    /// Starts or restarts raftwire, and waits until it accepts peers.
    #[track_caller]
    pub fn start_member(&self, number: u64) {
        self[number].start(Program::Raftwire);
        self[number].running().wait_for_log("accepting members");
    }

    #[track_caller]
    pub fn kill(&self, number: u64) {
        self[number].end(Signal::KILL);
    }

    /// Compares the keys and values of all running members. No client may write meanwhile.
    #[track_caller]
    pub fn assert_equal(&self) {
        let numbers = self.running();
        let pairs = self[numbers[0]].pairs();
        let revision = pairs.values().map(|pair| pair.mod_revision).max().unwrap_or_default();
        let hash = |&number: &u64| {
            assert_eq!(self[number].pairs(), pairs, "members {} and {number}", numbers[0]);
            let hash: HashKvResponse =
                self[number].ask("Maintenance/HashKV", &HashKvRequest { revision });
            (hash.hash, hash.compact_revision)
        };
        let hashes: Vec<_> = numbers.iter().map(hash).collect();
        assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    }
}

/// Returns the flag `--initial-cluster` with these members.
pub fn initial_cluster<'a>(sites: impl IntoIterator<Item = &'a Site>) -> String {
    flags::initial_cluster(sites.into_iter().map(|site| (&site.name, site.peer_url())))
}

/// Returns the flags with the certificate `name`, its key and its CA. `side` is `peer-`, or empty for clients.
pub fn tls_flags(authority: &Authority, side: &str, name: &str) -> [String; 3] {
    [
        ("cert", format!("{name}.crt")),
        ("key", format!("{name}.key")),
        ("trusted-ca", "ca.crt".into()),
    ]
    .map(|(flag, file)| format!("--{side}{flag}-file={}", authority.path(&file).display()))
}
