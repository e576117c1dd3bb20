//! Checks the log lines of the members, and detects elections and snapshots in them.

use crate::machine::{Shared, ms};
use crate::timeline::count;
use std::collections::BTreeSet;
use tokio::sync::Notify;
use tokio::time::sleep;

/// All lines so far, each with its host.
pub(super) static LINES: Shared<Vec<(u8, String)>> = Shared::new(Vec::new());
/// The hosts whose files a fault has damaged or replaced.
pub(crate) static HARMED: Shared<BTreeSet<u8>> = Shared::new(BTreeSet::new());
/// The hosts whose member has removed old files since its start. A crash may leave some until the next snapshot.
pub(crate) static PURGED: Shared<BTreeSet<u8>> = Shared::new(BTreeSet::new());
/// The host of the member that has won the last election.
pub(crate) static LEADER: Shared<u8> = Shared::new(0);
pub(crate) static ELECTED: Notify = Notify::const_new();
/// A leader has begun to send a snapshot.
pub(crate) static SENDING: Notify = Notify::const_new();

/// The maximum number of attempts to send a follower a snapshot. A leader with correct backoff stays below it.
const ATTEMPTS_MAX: u32 = 25;

pub(crate) fn is_harmed(host: u8) -> bool {
    HARMED.with(|hosts| hosts.contains(&host))
}

/// Waits until a member has logged a text or has ended with it, at any time in this run.
pub(crate) async fn await_line(host: u8, text: &str) {
    while !LINES.with(|lines| lines.iter().any(|it| it.0 == host && it.1.contains(text))) {
        sleep(ms(100)).await;
    }
}

pub(crate) fn read_line(host: u8, line: &str) {
    LINES.with(|lines| lines.push((host, line.into())));
    if line.contains("this member is the leader") {
        count("elections");
        LEADER.with(|leader| *leader = host);
        ELECTED.notify_waiters();
    } else if line.starts_with("the leader seems to be gone") {
        count("suspected leaders");
    } else if line.starts_with("starting a member") {
        PURGED.with(|hosts| hosts.remove(&host));
    } else if line.starts_with("saved snapshot") {
        PURGED.with(|hosts| hosts.insert(host));
    } else if line.starts_with("sending a snapshot") {
        SENDING.notify_waiters();
    } else if let Some((_, attempts)) = line.split_once(" attempts=") {
        let attempts: u32 = attempts.split(' ').next().unwrap().parse().unwrap();
        assert!(attempts <= ATTEMPTS_MAX, "m{host} repeats a snapshot without pauses");
    } else if line.contains("installed a snapshot") {
        count("snapshots from a leader");
    } else if line.contains("this member is damaged") {
        count("members that found their damage");
        assert!(is_harmed(host), "the healthy member m{host} calls itself damaged");
    } else if line.contains("data inconsistency") {
        assert!(HARMED.with(|hosts| !hosts.is_empty()), "healthy members differ");
    }
}
