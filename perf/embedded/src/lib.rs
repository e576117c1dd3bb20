//! What the command `raftwire` shares with the program `raftwire-embedded`: the requests, and tonic's settings.
//!
//! Nothing here is for other programs, and all of it may change.

#![doc(hidden)]

pub mod tuned;

use std::iter::Sum;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A hash of the sources and the profile. The command compares its own with that of the program.
pub const BUILD: &str = env!("RAFTWIRE_BUILD");

/// The versions of the libraries under the rival networks.
pub const HYPER: &str = env!("RAFTWIRE_HYPER");
pub const TOKIO: &str = env!("RAFTWIRE_TOKIO");
pub const TONIC: &str = env!("RAFTWIRE_TONIC");

/// The id of the node that leads.
pub const LEADER: u64 = 1;

/// How many entries a node of raft-rs applies between two compactions of its log.
pub const COMPACT_ENTRIES: u64 = 4096;

pub const WORKERS: usize = 2;

pub const VALUE_BYTES_MAX: u32 = 65_536;

/// How long a node may take to answer, beyond the time of its load.
pub const ANSWER_TIME_MAX: Duration = Duration::from_secs(60);

/// What the program tells about itself.
#[derive(Debug, Serialize, Deserialize)]
pub struct Built {
    pub build: String,
    pub allocator: String,
    /// The versions of the raft libraries.
    pub libraries: String,
    /// The version and the description of each other network.
    pub networks: Vec<(Network, String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Network {
    Raftwire,
    /// raftwire with pipelined notices. Only for openraft 0.9.
    Pipelined,
    /// raftwire with commands in the format `Postcard`. Only for openraft 0.9.
    Postcard,
    /// raftwire with `Commands`, which keep their encoding. Only for openraft 0.9.
    Encoded,
    Tonic,
    UnaryTonic,
    Json,
    PlainSocket,
    BareSocket,
    /// All nodes are in this process, and call each other.
    None,
}

impl Network {
    /// Returns whether the network makes one call for each request, instead of keeping a stream open.
    pub const fn is_unary(self) -> bool {
        matches!(self, Self::Json | Self::UnaryTonic)
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Kind {
    Openraft(Network, Commands),
    Openraft09(Network, Commands),
    RaftRs(Network),
    /// raft-rs with this many groups. The first node leads all of them.
    ManyGroups(Network, u32),
    /// The same for openraft 0.10.
    OpenraftGroups(Network, u32),
    Openraft09Groups(Network, u32),
    /// No raft, only its messages, in this many groups. With 0 the transport has no groups.
    Groups(u32),
}

/// The commands of an application on openraft.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Commands {
    /// The length of a value. It decides how many entries the log keeps.
    pub value_bytes: u32,
    /// Whether a value of openraft 0.9 is a `Vec<u8>`, and not a `String`.
    pub has_vector: bool,
    /// Whether commands that wait together share an entry.
    pub are_packed: bool,
    /// Whether the loads run at a follower.
    pub are_forwarded: bool,
    /// Whether the load is that of a service. Its logs are short, so that they fill soon although each entry is synced.
    pub is_service: bool,
}

impl Commands {
    /// Returns how many applied entries a node keeps.
    pub fn kept_entries(self) -> u64 {
        let entries_max = match (self.is_service, self.are_packed) {
            (true, _) => 4000,
            (false, true) => 1000,
            (false, false) => 20_000,
        };
        ((256 << 20) / u64::from(self.value_bytes.max(1))).min(entries_max)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Start {
    pub id: u64,
    pub kind: Kind,
    /// The URL that the other nodes must dial, if a relay is in front of this node.
    pub advertised: Option<String>,
    pub setup: Setup,
}

/// How a node runs. The default is one thread, a log in memory, and no TLS.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Setup {
    /// With a folder, the node syncs its log there.
    pub folder: Option<PathBuf>,
    /// TLS needs the folder, for its certificate.
    pub has_tls: bool,
    /// Whether the node has [`WORKERS`] threads of tokio.
    pub has_workers: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Url {
    pub url: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Connect {
    pub id: u64,
    /// The addresses of all nodes, in the order of their ids.
    pub urls: Vec<String>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Load {
    /// How many values are on their way at a time. With 0, many groups are idle, and send only heartbeats.
    pub window: usize,
    pub bytes: u32,
    pub time: Duration,
    /// The mean of the random pause before each write. Without a pause, the writers move in step.
    pub pause: Option<Duration>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Done {
    pub operations: u64,
    pub seconds: f64,
}

/// Starts or stops the ticks of many groups. A cluster that ticks would take CPU time from the other contenders.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Ticks {
    pub are_on: bool,
}

/// Asks a node what it has applied, once it has reached the entry `index`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Await {
    pub id: u64,
    pub index: u64,
}

/// The values that a node has applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// The index of the last one.
    pub index: u64,
    pub count: u64,
    /// Depends on the index, key and length of each value, and on their order. Hashing all bytes would take longer than sending them.
    pub checksum: u64,
}

impl Applied {
    #[inline]
    pub fn add(&mut self, index: u64, key: u64, value: &[u8]) {
        let checksum = mix(self.checksum, [index, key, value.len() as u64]);
        *self = Self { index, count: self.count + 1, checksum };
    }

    /// Adds a value of one of many groups. The groups have no order among each other, so `index` only counts the values.
    #[inline]
    pub fn add_in_group(&mut self, group: u64, index: u64, value: &[u8]) {
        let checksum = self.checksum.wrapping_add(mix(0, [group, index, value.len() as u64]));
        *self = Self { index: self.index + 1, count: self.count + 1, checksum };
    }
}

/// This is FNV-1a on whole numbers.
#[inline]
fn mix(start: u64, numbers: [u64; 3]) -> u64 {
    numbers.into_iter().fold(start, |sum, number| u64::wrapping_mul(sum ^ number, 0x100_0000_01b3))
}

/// The successful writes to sockets.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Writes {
    pub calls: u64,
    pub bytes: u64,
}

impl Writes {
    pub const fn since(self, before: Self) -> Self {
        Self { calls: self.calls - before.calls, bytes: self.bytes - before.bytes }
    }
}

impl Sum for Writes {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        let add = |a: Self, b: Self| Self { calls: a.calls + b.calls, bytes: a.bytes + b.bytes };
        all.fold(Self::default(), add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_depends_on_the_order() {
        let [mut first, mut second] = [Applied::default(); 2];
        [1, 2, 3].into_iter().for_each(|index| first.add(index, 0, b"v"));
        [2, 1, 3].into_iter().for_each(|index| second.add(index, 0, b"v"));
        assert_ne!(first, second);
    }
}
