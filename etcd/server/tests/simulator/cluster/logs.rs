//! What the members say about themselves.

use crate::machine::Shared;
use crate::timeline::count;
use std::collections::BTreeSet;
use tokio::sync::Notify;

/// The hosts whose files a fault has damaged or replaced.
pub(crate) static HARMED: Shared<BTreeSet<u8>> = Shared::new(BTreeSet::new());
/// The host of the member that has won the last election.
pub(crate) static LEADER: Shared<u8> = Shared::new(0);
pub(crate) static ELECTED: Notify = Notify::const_new();

pub(crate) fn is_harmed(host: u8) -> bool {
    HARMED.with(|hosts| hosts.contains(&host))
}

pub(crate) fn read_line(host: u8, line: &str) {
    if line.contains("this member is the leader") {
        count("elections");
        LEADER.with(|leader| *leader = host);
        ELECTED.notify_waiters();
    } else if line.contains("installed a snapshot") {
        count("snapshots from a leader");
    } else if line.contains("this member is damaged") {
        count("members that found their damage");
        assert!(is_harmed(host), "the healthy member m{host} calls itself damaged");
    } else if line.contains("data inconsistency") {
        assert!(HARMED.with(|hosts| !hosts.is_empty()), "healthy members differ");
    }
}
