//! A founder that has lost its directory does not start again, also just after the founding.

use raftwire::raftpb::HardState;
use raftwire_memberkit::{Program, Site, until, until_true};
use raftwire_storage::disk::OsDisk;
use raftwire_storage::wal::{Wal, WalOptions};
use rustix::process::Signal;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::Arc;

/// Leaves what a member has if it is killed before its first commit of the database, and before
/// a later entry takes the commit index to the disk.
fn forget_commits(site: &Site, founders: u64) {
    let (disk, dir) = (Arc::new(OsDisk::new()), site.data_dir().join("member/wal"));
    let options = WalOptions { segment_bytes: 64 << 10, ..WalOptions::default() };
    let (_, log) = Wal::open(disk.clone(), &dir, &Default::default(), options, &mut Err).unwrap();
    fs::remove_dir_all(&dir).unwrap();
    fs::remove_file(site.data_dir().join("member/snap/db")).unwrap();
    let state = HardState { commit: founders, ..log.hard_state };
    Wal::create(disk, &dir, log.metadata, options, &log.entries, state).unwrap();
}

#[test]
fn a_killed_member_remembers_who_has_started() {
    let [a, b, c] = Site::founders(["a", "b", "c"], &[]);
    [&a, &b, &c].into_iter().for_each(|site| site.start(Program::Raftwire));
    // b applies its put after the start of c.
    c.put("key", "");
    b.put("key", "");
    for site in [&b, &a, &c] {
        site.end(Signal::KILL);
    }
    forget_commits(&b, 3);
    fs::remove_dir_all(c.data_dir()).unwrap();
    [&c, &b].into_iter().for_each(|site| site.start(Program::Raftwire));
    let status = until("c ends", || {
        assert!(!c.data_dir().join("member/wal").exists(), "c has founded the cluster again");
        c.exit_status()
    });
    assert!(status.code() == Some(1) && c.log().contains("has already been bootstrapped"));
}

#[test]
fn a_new_member_asks_whether_the_others_know_of_its_start() {
    let [a, b, c] = Site::founders(["a", "b", "c"], &[]);
    let slow = TcpListener::bind(&b.peer_address).unwrap();
    slow.set_nonblocking(true).unwrap();
    [&a, &c].into_iter().for_each(|site| site.start(Program::Raftwire));
    until_true("a member with a log asks b", || {
        let has_logs = [&a, &c].iter().all(|site| site.data_dir().join("member/wal").exists());
        let mut connections = slow.incoming().map_while(Result::ok);
        let is_asked = connections.any(|socket| {
            let first = BufReader::new(&socket).lines().next().and_then(Result::ok);
            let _ = (&socket).write_all(b"HTTP/1.1 503 Starting\r\nContent-Length: 0\r\n\r\n");
            first.is_some_and(|line| line.starts_with("GET /members "))
        });
        has_logs && is_asked
    });
    // The others do not wait for ever.
    c.put("key", "");
}
