//! How a member finds its cluster and its files.

#![cfg(target_os = "linux")]

mod agreement;
mod check;
mod discovery;
mod files;
mod warnings;

use raftwire_etcd::program::member_id;
use raftwire_memberkit::{Process, Site, our_program, voter_request};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Returns a site that is never started. A test uses its folder and its ports in a command line of its own.
fn host() -> Site {
    Site::new("host")
}

fn port(address: &str) -> u16 {
    address.rsplit_once(':').unwrap().1.parse().unwrap()
}

/// Returns the program in the folder of a host, with `flags` before those of the host.
fn command(host: &Site, flags: &[&str]) -> Command {
    let (mut command, url) = (our_program(), host.peer_url());
    command.env_clear().current_dir(host.path("")).args(flags);
    command.args(["--data-dir=data", "--heartbeat-interval=10", "--election-timeout=100"]);
    command.args(["--listen-peer-urls", &url, "--initial-advertise-peer-urls", &url]);
    command.arg(format!("--listen-client-urls=http://{}", host.client_address));
    command
}

/// Starts a member, and waits until it serves.
fn serve(host: &Site, flags: &[&str]) -> Process {
    Process::new(&mut command(host, flags)).ready()
}

/// Returns a hash of each file and folder.
fn hashes(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = fs::read_dir(path).into_iter().flatten();
    let mut all: BTreeMap<_, _> = entries.flat_map(|it| hashes(&it.unwrap().path())).collect();
    // The rest of a new log is zeros. A write there changes the file's modification time.
    let (file, mut begin) = (File::open(path).unwrap(), Vec::new());
    let time = file.metadata().unwrap().modified().unwrap();
    let _ = file.take(128 << 10).read_to_end(&mut begin);
    begin.extend(format!("{time:?}").bytes());
    all.insert(path.to_owned(), Sha256::digest(begin).to_vec());
    all
}

#[test]
fn tells_systemd_when_it_serves_and_when_it_stops() {
    let host = host();
    let (path, name) = (host.path("notify"), host.peer_url());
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
        let member = Process::new(command(&host, &[]).env("NOTIFY_SOCKET", variable));
        assert_eq!(next(), b"READY=1");
        assert!(!host.pairs().contains_key("key"));
        member.stop();
        assert_eq!(next(), b"STOPPING=1");
    }
}

#[test]
fn founds_and_joins_by_the_name_of_its_host_and_goes_on_alone() {
    let (a, b) = (host(), host());
    let [a_named, b_named] = [&a, &b].map(|host| host.peer_url().replace("127.0.0.1", "localhost"));
    let first = serve(&a, &["--name=a", &format!("--initial-cluster=a={a_named}")]);
    assert_eq!(a.members(true)[0].id, member_id(&[a_named.parse().unwrap()], "etcd-cluster").0);
    a.call::<()>("Cluster/MemberAdd", voter_request(b_named)).unwrap();
    let cluster = format!("--initial-cluster=a={a_named},b={}", b.peer_url());
    let second = serve(&b, &["--name=b", &cluster, "--initial-cluster-state=existing"]);
    b.put("key", "value");
    drop(first);
    second.stop();

    for flags in [&["--force-new-cluster"][..], &["--force-new-cluster"], &[]] {
        let _survivor = serve(&b, flags);
        assert!(b.pairs().contains_key("key"));
        assert_eq!(b.members(true).len(), 1);
    }
}
