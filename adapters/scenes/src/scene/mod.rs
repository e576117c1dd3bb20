//! What a scene is: a service, the conditions that last, and events that follow each other.

mod draw;
mod fixed;

use crate::net::Link;

/// This often the next node gets one write for each group.
pub(crate) const WRITE_INTERVAL_MS: u64 = 200;

/// This many small writes come before, between and after those with a large answer, and again a moment later.
pub(crate) const WRITES_BESIDE: u32 = 10;

/// How long a client waits in all, unless the scene has large loads. It is the default of the `Forwarder`.
pub(crate) const PATIENCE_MS: u64 = 10_000;

#[derive(Clone, Debug)]
pub(crate) struct Scene {
    pub(crate) raft: Raft,
    pub(crate) nodes: u64,
    pub(crate) groups: u64,
    pub(crate) has_tls: bool,
    pub(crate) has_secret: bool,
    /// With raftwire, these nodes begin on tonic, and all others have both networks on one port.
    pub(crate) old_nodes: Vec<u64>,
    /// The size of a snapshot.
    pub(crate) state_bytes: usize,
    /// How long a state machine takes to install a snapshot.
    pub(crate) install_ms: u64,
    /// How long the reader of a snapshot takes for its first byte, with openraft 0.10.
    pub(crate) read_ms: u64,
    /// How long a sync of the log takes after the warm-up, on each node.
    pub(crate) sync_ms: u64,
    pub(crate) habit: Habit,
    pub(crate) conditions: Vec<Condition>,
    pub(crate) events: Vec<Event>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::enum_variant_names, reason = "these are the names of the crates")]
pub(crate) enum Raft {
    Openraft09,
    Openraft010,
    RaftRs,
}

/// What the steady clients do if a write has not succeeded after some time.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Habit {
    Waits,
    /// The client gives the write up, and sends it again to the same node.
    Repeats {
        after_ms: u64,
    },
    /// The client gives the write up, and writes a newer value at the next node.
    MovesOn {
        after_ms: u64,
    },
}

/// Holds from the end of the warm-up to the end of the scene.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Condition {
    SlowNames {
        lookup_ms: u64,
    },
    /// The links of the last of the first nodes, or all links.
    SlowLink {
        link: Link,
        is_everywhere: bool,
    },
    /// The name of the last of the first nodes has another address before the right one.
    TwoAddresses(Decoy),
    /// All nodes have dropped the start of their log, so a node that joins needs a snapshot.
    Compacted,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Decoy {
    Refuses,
    Silent,
    OtherNode,
}

/// The next event begins after all nodes have caught up.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// After a power loss, the peers get no packet that tells them of the end.
    Restart {
        who: Who,
        times: u32,
        down_ms: u64,
        loses_power: bool,
    },
    Freeze {
        who: Who,
        ms: u64,
    },
    /// The node starts at another IP address, with its data. Its name follows `late_ms` later.
    Move {
        who: Who,
        loses_power: bool,
        late_ms: u64,
    },
    /// A follower freezes and moves. Then the old process wakes up, and runs for a while.
    MoveAndWake {
        frozen_ms: u64,
        awake_ms: u64,
    },
    /// The name of the new node resolves only after `late_ms`.
    Join {
        votes: bool,
        late_ms: u64,
    },
    Leave,
    /// A follower leaves, and joins again with the same id and without data.
    Return {
        away_ms: u64,
    },
    /// Learners join and leave, one after the other.
    Visits {
        count: u32,
    },
    /// No packet passes.
    Cut {
        who: Who,
        way: Way,
        ms: u64,
    },
    /// A firewall resets the connections that were dialed in this direction, and drops new dials.
    Firewall {
        who: Who,
        way: Way,
        ms: u64,
    },
    /// The node's sidecar accepts connections and ends them.
    Sidecar {
        who: Who,
        ms: u64,
        resets_open: bool,
    },
    /// The node's sidecar is down. It ends all connections from and to the node.
    SidecarDown {
        who: Who,
        ms: u64,
    },
    /// The node can neither dial nor accept.
    NoFiles {
        who: Who,
        ms: u64,
        resets_open: bool,
    },
    LargeEntries {
        at: Who,
        count: u32,
        bytes: usize,
    },
    /// One client writes without waiting for answers. The two sizes alternate. One sync of the leader takes `stall_ms`.
    Burst {
        at: Who,
        count: u32,
        sizes: [usize; 2],
        gap_ms: u64,
        stall_ms: u64,
    },
    /// Writes with a large response, among small writes. Only openraft forwards responses.
    LargeAnswers {
        at: Who,
        count: u32,
        bytes: usize,
    },
    /// Each sync of the node's logs takes `sync_ms`.
    SlowDisk {
        who: Who,
        sync_ms: u64,
        ms: u64,
    },
    /// A follower is down while entries are written. After a compaction it needs a snapshot.
    Backlog {
        count: u32,
        bytes: usize,
        compacts: bool,
    },
    /// The node restarts on the other network.
    Switch {
        who: Who,
    },
}

/// The role that a node has in the first group when the event begins.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Who {
    Leader,
    /// The followers count from the highest id.
    Follower(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    In,
    Out,
    Both,
}

impl Scene {
    /// Returns the scene of a seed, or the fixed scene with this name.
    ///
    /// `faults-17` has only the faults of seed 17, with patient clients and fast disks.
    pub(crate) fn named(name: &str) -> Option<Self> {
        match name.strip_prefix("faults-") {
            Some(seed) => seed.parse().ok().map(draw::faults),
            None => name.parse().ok().map(draw::draw).or_else(|| fixed::fixed(name)),
        }
    }

    fn plain(raft: Raft) -> Self {
        Self {
            raft,
            nodes: 3,
            groups: 1,
            has_tls: false,
            has_secret: false,
            old_nodes: Vec::new(),
            state_bytes: 0,
            install_ms: 0,
            read_ms: 0,
            sync_ms: 0,
            habit: Habit::Waits,
            conditions: Vec::new(),
            events: Vec::new(),
        }
    }

    pub(crate) fn slowest_link(&self) -> Link {
        let slow = self.conditions.iter().find_map(|condition| match condition {
            Condition::SlowLink { link, .. } => Some(*link),
            _ => None,
        });
        slow.unwrap_or(Link::LAN)
    }

    pub(crate) fn lookup_ms(&self) -> u64 {
        let slow = self.conditions.iter().find_map(|condition| match condition {
            Condition::SlowNames { lookup_ms } => Some(*lookup_ms),
            _ => None,
        });
        slow.unwrap_or(0)
    }

    pub(crate) fn restarts(&self) -> u64 {
        let restarts = self.events.iter().map(|event| match *event {
            Event::Restart { times, .. } => u64::from(times),
            _ => 0,
        });
        restarts.sum()
    }

    /// Returns the number of times that a node starts with an empty log in this scene.
    pub(crate) fn joins(&self) -> u64 {
        let joins = self.events.iter().map(|event| match *event {
            Event::Join { .. } | Event::Return { .. } => 1,
            Event::Visits { count } => u64::from(count),
            _ => 0,
        });
        joins.sum()
    }

    pub(crate) fn patience_ms(&self) -> u64 {
        PATIENCE_MS + 4 * self.transfer_ms()
    }

    /// Returns how long the largest load of an event takes on the slowest link.
    pub(crate) fn transfer_ms(&self) -> u64 {
        let bytes = self.events.iter().map(|event| match *event {
            Event::LargeEntries { count, bytes, .. }
            | Event::LargeAnswers { count, bytes, .. }
            | Event::Backlog { count, bytes, .. } => u64::from(count) * bytes as u64,
            Event::Burst { count, sizes, .. } => {
                u64::from(count) * (sizes[0] + sizes[1]) as u64 / 2
            }
            _ => 0,
        });
        let bytes = bytes.sum::<u64>() + self.groups * self.state_bytes as u64;
        bytes * 1000 / self.slowest_link().bytes_per_second
    }
}
