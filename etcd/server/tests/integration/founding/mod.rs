//! How a member finds its cluster and its files.

#![cfg(target_os = "linux")]

mod agreement;
mod check;
mod discovery;
mod files;
mod warnings;

use crate::support::launched::Launched;
use crate::support::process::wait;
use crate::support::until;
use raftwire_etcd::messages::{
    ClusterMember, MemberAddRequest, MemberListRequest, MembersResponse,
};
use raftwire_etcd::program::member_id;
use raftwire_memberkit::client::Client;
use raftwire_mvcc::messages::PutRequest;
use raftwire_testkit::port::ReservedPort;
use raftwire_testkit::process;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// The folder and the ports of a member.
struct Host {
    root: TempDir,
    peer: ReservedPort,
    client: ReservedPort,
}

impl Host {
    fn new() -> Self {
        Self {
            root: TempDir::new().unwrap(),
            peer: ReservedPort::new(),
            client: ReservedPort::new(),
        }
    }

    fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(path)
    }

    fn url(&self) -> String {
        format!("http://{}", self.peer.address())
    }

    /// Returns the program in the folder of this host, with `flags` before those of the host.
    fn command(&self, flags: &[&str]) -> Command {
        let mut command = process::command(env!("CARGO_BIN_EXE_raftwire-etcd"));
        command.env_clear().current_dir(&self.root).args(flags);
        command.args(["--data-dir=data", "--heartbeat-interval=10", "--election-timeout=100"]);
        command.args([
            "--listen-peer-urls",
            &self.url(),
            "--initial-advertise-peer-urls",
            &self.url(),
        ]);
        command.arg(format!("--listen-client-urls=http://{}", self.client.address()));
        command
    }

    /// Starts a member, and waits until it serves.
    fn start(&self, flags: &[&str]) -> Launched {
        Launched::new(&mut self.command(flags)).ready()
    }

    /// Starts the member, and asserts that it exits, logs `reason`, and changes no file. Returns the log.
    #[track_caller]
    fn refuses(&self, flags: &[&str], reason: &str) -> String {
        let before = self.hashes();
        let log = Launched::new(&mut self.command(flags)).fails(reason);
        assert_eq!(self.hashes(), before);
        log
    }

    fn client(&self) -> Client {
        wait(async { Client::new(&self.client.address().to_string()) })
    }

    fn put(&self, key: &str, value: impl Into<Vec<u8>>) -> i64 {
        let (key, value) = (key.to_owned().into(), value.into().into());
        let (put, client) = (PutRequest { key, value, ..Default::default() }, self.client());
        until("a put succeeds", || wait(client.put(put.clone())).ok()).header.unwrap().revision
    }

    fn has(&self, key: &'static str) -> bool {
        let client = self.client();
        until("a read succeeds", || wait(client.range(key, false)).ok()).count == 1
    }

    fn members(&self) -> Vec<ClusterMember> {
        let (client, request) = (self.client(), MemberListRequest { linearizable: true });
        let list =
            || client.call::<_, MembersResponse>("/etcdserverpb.Cluster/MemberList", request);
        until("the members are listed", || wait(list()).ok()).members
    }

    /// Returns a hash of each file and folder.
    fn hashes(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        fn add(path: &Path, all: &mut BTreeMap<PathBuf, Vec<u8>>) {
            fs::read_dir(path).into_iter().flatten().for_each(|it| add(&it.unwrap().path(), all));
            // The rest of a new log is zeros. The time shows a write there.
            let mut begin = Vec::new();
            let file = File::open(path).unwrap();
            let time = file.metadata().unwrap().modified().unwrap();
            let _ =
                std::io::Read::read_to_end(&mut std::io::Read::take(file, 128 << 10), &mut begin);
            begin.extend(format!("{time:?}").bytes());
            all.insert(path.to_owned(), Sha256::digest(begin).to_vec());
        }
        let mut all = BTreeMap::new();
        add(self.root.path(), &mut all);
        all
    }
}

#[test]
fn tells_systemd_when_it_serves_and_when_it_stops() {
    let host = Host::new();
    let (path, name) = (host.path("notify"), host.url());
    for (variable, address) in [
        (path.display().to_string(), SocketAddr::from_pathname(&path)),
        (format!("@{name}"), SocketAddr::from_abstract_name(&name)),
    ] {
        let socket = UnixDatagram::bind_addr(&address.unwrap()).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let next = || {
            let mut text = [0; 64];
            let length = socket.recv(&mut text).unwrap();
            text[..length].to_vec()
        };
        let member = Launched::new(host.command(&[]).env("NOTIFY_SOCKET", variable));
        assert_eq!(next(), b"READY=1");
        assert!(!host.has("key"));
        member.stop();
        assert_eq!(next(), b"STOPPING=1");
    }
}

#[test]
fn founds_and_joins_by_the_name_of_its_host_and_goes_on_alone() {
    let (a, b) = (Host::new(), Host::new());
    let [a_named, b_named] = [&a, &b].map(|host| host.url().replace("127.0.0.1", "localhost"));
    let first = a.start(&["--name=a", &format!("--initial-cluster=a={a_named}")]);
    assert_eq!(a.members()[0].id, member_id(&[a_named.parse().unwrap()], "etcd-cluster").0);
    let add = MemberAddRequest { peer_urls: vec![b_named], ..Default::default() };
    wait(a.client().call::<_, raftwire_etcd::messages::MemberAddResponse>(
        "/etcdserverpb.Cluster/MemberAdd",
        add,
    ))
    .unwrap();
    let cluster = format!("--initial-cluster=a={a_named},b={}", b.url());
    let second = b.start(&["--name=b", &cluster, "--initial-cluster-state=existing"]);
    b.put("key", "value");
    drop(first);
    second.stop();

    for flags in [&["--force-new-cluster"][..], &["--force-new-cluster"], &[]] {
        let _survivor = b.start(flags);
        assert!(b.has("key"));
        assert_eq!(b.members().len(), 1);
    }
}
