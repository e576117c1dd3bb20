//! Carries out each runbook of `docs/operating.md`, with the commands of the page.

#![cfg(target_os = "linux")]

mod host;

use host::Host;
use raftwire_memberkit::{until, until_true};
use raftwire_testkit::authority::Authority;
use raftwire_testkit::process;
use rustix::process::Signal;
use std::fs;
use std::io::Read;
use std::process::Stdio;

const PAGE: &str = include_str!("../../../../../docs/operating.md");
const OURS: &str = "raftwire-etcd";
/// Puts a value of 500 kB.
const PUT_LARGE: &str = "head -c 500000 /dev/zero | tr '\\0' x | etcdctl put large";

/// Returns the commands below a heading. A test must take all of them.
fn blocks<const N: usize>(heading: &str) -> [&'static str; N] {
    let (_, rest) = PAGE.split_once(&format!("# {heading}\n")).unwrap();
    let section = rest.split("\n##").next().unwrap();
    let blocks = section.split("```sh\n").skip(1).map(|block| block.split_once("```").unwrap().0);
    blocks.collect::<Vec<_>>().try_into().unwrap()
}

/// Returns hosts for a new cluster. All have the same paths for `$BACKUP` and `$JOIN`.
fn hosts<const N: usize>(names: [&'static str; N], scheme: &str) -> [Host; N] {
    let hosts = names.map(|name| Host::new(name, scheme));
    let cluster = hosts.each_ref().map(|host| format!("{}={}", host.name, host.peer_url)).join(",");
    for host in &hosts {
        host.set("ETCD_INITIAL_CLUSTER", &cluster);
        host.set("CLUSTER", &cluster);
        host.set("BACKUP", hosts[0].path("backup.db").display());
        host.set("JOIN", hosts[0].path("join").display());
    }
    hosts
}

/// Starts all members, and waits until each has the key `early`.
fn start(hosts: &mut [Host], unit: &str) {
    hosts.iter_mut().for_each(|host| host.systemctl(&format!("start --no-block {unit}")));
    hosts[0].retry("etcdctl put early value");
    hosts.iter_mut().for_each(|host| assert!(has(host, "early")));
}

fn has(host: &mut Host, key: &str) -> bool {
    host.retry(&format!("etcdctl get --print-value-only {key}")) == "value\n"
}

fn on_each(hosts: &mut [Host], script: &str) {
    for host in hosts {
        host.run(script);
    }
}

#[test]
#[ignore = "needs RAFTWIRE_ETCD_TOOLS, etcd's own programs"]
fn moving_from_etcd_and_back() {
    let [save, forth, back] = blocks("Moving from etcd and back");
    let mut hosts = hosts(["a", "b", "c"], "http");
    hosts[1].set("ETCD_WAL_DIR", hosts[1].path("wal").display());
    start(&mut hosts, "etcd");
    hosts[0].run(save);
    on_each(&mut hosts, forth);
    hosts[0].retry("etcdctl put late value");
    for host in &mut hosts {
        assert!(host.run(back).contains("etcd 3.7 can take the directory back"));
        assert!(has(host, "early") && has(host, "late"));
    }
}

#[test]
#[ignore = "needs RAFTWIRE_ETCD_TOOLS, etcd's own programs"]
fn backup_and_restore() {
    let [save, stop, restore, wait] = blocks("Backup and restore");
    let mut hosts = hosts(["a", "b"], "http");
    hosts.iter().for_each(|host| host.set("TOKEN", "restored"));
    start(&mut hosts, OURS);
    hosts[1].run(save);
    hosts[0].retry("etcdctl put late value");
    on_each(&mut hosts, stop);
    on_each(&mut hosts, restore);
    hosts[0].run(wait);
    hosts.iter_mut().for_each(|host| assert!(has(host, "early") && !has(host, "late")));
}

#[test]
#[ignore = "needs RAFTWIRE_ETCD_TOOLS, etcd's own programs"]
fn replacing_a_member() {
    let [add, join, promote] = blocks("Replacing a member");
    let mut hosts = hosts(["a", "b", "c"], "http");
    start(&mut hosts, OURS);
    let [a, _, c] = &mut hosts;
    c.stop(Signal::KILL);
    fs::remove_dir_all(c.path("data/member/wal")).unwrap();
    a.set("NAME", c.name);
    a.set("PEER_URL", &c.peer_url);
    a.run(add);
    c.run(join);
    a.run(promote);
    assert!(has(c, "early"));
    let members = c.retry("etcdctl member list");
    assert!(members.lines().count() == 3 && !members.contains("true"), "{members}");
}

#[test]
#[ignore = "needs RAFTWIRE_ETCD_TOOLS, etcd's own programs"]
fn recovery_from_one_survivor() {
    let [force] = blocks("Recovery from one survivor");
    let mut hosts = hosts(["a", "b", "c"], "http");
    hosts[0].set("ETCD_WAL_DIR", hosts[0].path("wal").display());
    start(&mut hosts, OURS);
    let [mut survivor, b, c] = hosts;
    drop((b, c));
    assert_eq!(survivor.run(force).lines().count(), 1);
    survivor.retry("etcdctl put late value");
    // etcd takes both folders, although it has written neither.
    survivor.run("systemctl stop raftwire-etcd; systemctl start etcd");
    assert!(has(&mut survivor, "early") && has(&mut survivor, "late"));
    assert_eq!(survivor.retry("etcdctl member list").lines().count(), 1);
}

#[test]
#[ignore = "needs RAFTWIRE_ETCD_TOOLS, etcd's own programs"]
fn a_reached_quota() {
    let [clear] = blocks("The quota is reached");
    let mut hosts = hosts(["a"], "http");
    hosts[0].set("ETCD_QUOTA_BACKEND_BYTES", 3 << 20);
    start(&mut hosts, OURS);
    let [host] = &mut hosts;
    let refusal = until("a put fails", || host.try_run(PUT_LARGE).err());
    assert!(refusal.contains("database space exceeded"), "{refusal}");
    host.retry("etcdctl alarm list | grep NOSPACE");
    host.run(clear);
    host.run(PUT_LARGE);
    assert!(host.run("etcdctl alarm list").is_empty() && has(host, "early"));
}

#[test]
#[ignore = "needs RAFTWIRE_ETCD_TOOLS, etcd's own programs"]
fn a_full_file_system() {
    let [relocate] = blocks("The file system is full");
    let mut hosts = hosts(["a"], "http");
    // The small disk exists in a namespace, until the input of this process is closed.
    let (disk, mut mount) = (hosts[0].path("disk"), process::command("unshare"));
    fs::create_dir(&disk).unwrap();
    mount.args(["-rm", "sh", "-c", "mount -t tmpfs -o size=130m disk \"$0\" && echo && cat"]);
    let mut mount = mount.arg(&disk).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    mount.stdout.take().unwrap().read_exact(&mut [0]).expect("a tmpfs can be mounted");
    let disk = format!("/proc/{}/root{}", mount.id(), disk.display());
    hosts[0].set("ETCD_DATA_DIR", format!("{disk}/data"));
    // Without this port, the member would wait for room only for 16 s.
    hosts[0].set("ETCD_LISTEN_METRICS_URLS", "http://127.0.0.1:0");
    start(&mut hosts, OURS);
    let [host] = &mut hosts;
    let fill = |host: &mut Host, count: usize| {
        host.try_run(&format!("cat /dev/zero >{disk}/other")).unwrap_err();
        until_true("the member waits for room", || {
            let _ = host.try_run(&format!("{PUT_LARGE} --command-timeout=1s"));
            host.log().matches("The disk is full").count() >= count
        });
    };
    fill(host, 1);
    host.run(&format!("rm {disk}/other"));
    host.retry(PUT_LARGE);
    fill(host, 2);
    assert!(!host.has_ended());
    // The target folder may already exist, for example as a mount point.
    fs::create_dir(host.path("larger")).unwrap();
    host.set("LARGER", host.path("larger").display());
    host.run(relocate);
    host.retry(PUT_LARGE);
    assert!(has(host, "early"));
    drop(mount.stdin.take());
    mount.wait().unwrap();
}

#[test]
#[ignore = "needs RAFTWIRE_ETCD_TOOLS, etcd's own programs"]
fn rotating_certificates_and_cas() {
    let [trust, replace, distrust] = blocks("Rotating certificates and CAs");
    let mut hosts = hosts(["a", "b"], "https");
    let authorities = [Authority::new(), Authority::new()];
    for authority in &authorities {
        authority.issue("server", &["127.0.0.1"]);
        authority.issue("peer", &["127.0.0.1"]);
    }
    let [old, new] = authorities.each_ref().map(|it| it.folder.path().display().to_string());
    for host in &hosts {
        host.set("NEW", &new);
        for (variables, file) in [
            ("ETCD_TRUSTED_CA_FILE ETCDCTL_CACERT", "ca.crt"),
            ("ETCD_CERT_FILE ETCDCTL_CERT", "server.crt"),
            ("ETCD_KEY_FILE ETCDCTL_KEY", "server.key"),
            ("ETCD_PEER_TRUSTED_CA_FILE", "ca.crt"),
            ("ETCD_PEER_CERT_FILE", "peer.crt"),
            ("ETCD_PEER_KEY_FILE", "peer.key"),
        ] {
            fs::copy(authorities[0].path(file), host.path(file)).unwrap();
            variables.split(' ').for_each(|name| host.set(name, host.path(file).display()));
        }
    }
    let read_with = |certificates: &str| {
        let client =
            format!("ETCDCTL_CERT={certificates}/peer.crt ETCDCTL_KEY={certificates}/peer.key");
        format!("ETCDCTL_CACERT={new}/ca.crt {client} etcdctl --command-timeout=1s get early")
    };
    start(&mut hosts, OURS);
    on_each(&mut hosts, trust);
    on_each(&mut hosts, replace);
    // Without a restart, each member shows its new certificate, and accepts clients of both CAs.
    for host in &mut hosts {
        host.retry(&read_with(&new));
        host.retry(&read_with(&old));
    }
    on_each(&mut hosts, distrust);
    assert!(has(&mut hosts[1], "early"));
    hosts[0].try_run(&read_with(&old)).unwrap_err();
}
