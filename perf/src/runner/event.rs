//! What can happen to a cluster.

use std::time::Duration;

/// One entry in a list of events.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Event {
    /// The time from the start of the list.
    pub(crate) at: Duration,
    /// The index of the member.
    pub(crate) member: usize,
    pub(crate) kind: Kind,
    pub(crate) length: Duration,
}

impl Event {
    /// Returns whether this event may restart a member. `member` is its index.
    pub(crate) fn restarts(self, member: usize) -> bool {
        match self.kind {
            Kind::Restart { .. } | Kind::Damage { while_stopped: true, .. } => {
                self.member == member
            }
            Kind::Replace { members, .. } => self.member == member || members > 1,
            _ => false,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The member becomes the leader.
    Lead,
    /// No sync of these files returns.
    Stall(Files),
    /// One in `every` syncs of each thread is slow.
    Slow {
        files: Files,
        sync_ms: u64,
        every: u8,
    },
    FullDisk {
        free_bytes: u64,
    },
    /// One bit of a value in `db` flips. A compaction follows.
    Damage {
        is_superseded: bool,
        while_stopped: bool,
    },
    Cut(Cut),
    Pause,
    /// The member gets a signal that ends it, and stays down. Nothing waits for its exit.
    End {
        is_killed: bool,
    },
    /// The member is down until the event ends.
    Restart {
        is_killed: bool,
    },
    Burst {
        puts: u64,
        bytes: u64,
    },
    /// A client runs a job. `pause` is how long a paused watch or backup waits.
    Job {
        job: Job,
        pause: Duration,
    },
    Join {
        is_learner: bool,
    },
    /// Replaces the program of `members` members, one by one. Without `with_etcd`, they get the program under test.
    Replace {
        members: usize,
        with_etcd: bool,
    },
}

/// A client's job that raftwire handles differently from etcd. `jobs.go` defines the sizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Job {
    /// Transactions of many values, after compactions have left small gaps in `db`.
    LargeTransactions,
    /// Transactions with conditions on many keys, which take long to apply.
    SlowTransactions,
    /// A watcher reads nothing during large puts and a compaction.
    PausedWatch,
    Defragmentation,
    PausedBackup,
    DefragmentationDuringBackup,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Files {
    Log,
    Database,
    All,
}

/// Which packets between a member and its peers are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    All,
    Incoming,
    Outgoing,
    /// Only those between the leader and one follower.
    OneLink,
}
