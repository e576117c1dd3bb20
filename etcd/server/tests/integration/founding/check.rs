//! `raftwire-etcd check` tells what a start would do, and changes nothing.

use super::{command, hashes, host, serve};
use raftwire_memberkit::{Site, run_check};
use raftwire_testkit::authority::Authority;
use std::fs::{self, File};

/// Returns whether the check has passed, and its lines.
fn run(host: &Site, flags: &[&str]) -> (bool, String) {
    run_check(&mut command(host, &[&["check"], flags].concat()))
}

#[track_caller]
fn assert_says(host: &Site, flags: &[&str], passes: bool, text: &str) {
    let before = hashes(&host.path(""));
    let (has_passed, lines) = run(host, flags);
    assert!(has_passed == passes && lines.contains(text) && !lines.contains("in use"), "{lines}");
    assert_eq!(hashes(&host.path("")), before);
}

#[test]
fn checks_the_settings_of_a_new_member() {
    let host = host();
    assert_says(&host, &["--auto-tls", "--wal-dir=wal"], true, "would found a new cluster");
    assert_says(&host, &["--cert-file=lost.crt", "--key-file=lost.key"], false, "lost.crt");
    assert_says(&host, &["--initial-cluster=other=http://127.0.0.1:9"], false, "has no member");
    assert_says(&host, &["--discovery-token=t"], false, "must be set");
}

#[test]
fn warns_of_an_entry_of_the_ca_file_that_cannot_issue() {
    let (host, authority) = (host(), Authority::new());
    authority.issue("app", &["127.0.0.1"]);
    let entries = ["ca.crt", "app.crt"].map(|file| fs::read(authority.path(file)).unwrap());
    fs::write(authority.path("both"), entries.concat()).unwrap();
    for prefix in ["", "peer-"] {
        let flags = [("cert", "app.crt"), ("key", "app.key"), ("trusted-ca", "both")].map(
            |(flag, file)| format!("--{prefix}{flag}-file={}", authority.path(file).display()),
        );
        let warning = "both cannot issue certificates: \"app\" is no CA";
        assert_says(&host, &flags.each_ref().map(String::as_str), true, warning);
    }
}

#[test]
fn checks_a_directory_beside_its_member_and_after_it() {
    let host = host();
    let member = serve(&host, &[]);
    host.put("key", "value");
    let (_, lines) = run(&host, &[]);
    assert!(lines.contains("in use: another process"), "{lines}");
    member.stop();
    assert!(!run(&host, &[]).1.contains("checked"));

    let path = host.path("data/member/snap/db");
    let lock = raftwire_bolt::open_file(&path).unwrap();
    // The check does not wait for the lock of the database, and expects that its owner has the ports too.
    let port = std::net::TcpListener::bind(&host.client_address).unwrap();
    let (has_passed, lines) = run(&host, &[]);
    for text in [
        "in use: another",
        "not checked: the checksums",
        "the replay of the log",
        "as far as it was checked",
    ] {
        assert!(has_passed && lines.contains(text), "{lines}");
    }
    drop((lock, port));
    assert_says(&host, &[], true, "etcd 3.7 can take the directory back");
    assert_says(&host, &["--wal-dir=wal"], false, "but the log is in");
    File::options().write(true).open(&path).unwrap().set_len(9000).unwrap();
    assert_says(&host, &[], false, "restore a backup");
    fs::remove_dir_all(host.path("data")).unwrap();
    assert_says(&host, &[], true, "has no member yet");
}
