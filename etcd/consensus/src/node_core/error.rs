//! The errors of a member.

use crate::conf_change::ChangeError;
use crate::membership::ChangeRefused;
use raftwire::MemberId;
use raftwire::transport::TransportError;
use raftwire_raft::StartError;
use raftwire_storage::snap::SnapError;
use raftwire_storage::wal::WalError;
use std::io;
use std::path::PathBuf;
use thiserror::Error;

/// Why a member did not start, or why it ended. A member acknowledges nothing after an error.
///
/// If the data is lost or damaged, remove the member from the cluster, and add a new one with an empty
/// data directory. If the cluster has no quorum without the member, restore a backup instead.
#[derive(Debug, Error)]
pub enum NodeError {
    /// A setting is invalid.
    #[error("invalid configuration: {0}")]
    Config(&'static str),
    /// The data directory belongs to another member or another cluster.
    #[error(
        "{} has the data of member {} of cluster {cluster:x}",
        dir.display(),
        MemberId(*member)
    )]
    OtherMember {
        /// The data directory.
        dir: PathBuf,
        /// The member that it belongs to.
        member: u64,
        /// The cluster of that member.
        cluster: u64,
    },
    /// The log cannot be read or written, for example because the disk is full.
    #[error("write-ahead log: {0}")]
    Wal(#[from] WalError),
    /// A snapshot file cannot be read or written.
    #[error("snapshot: {0}")]
    Snap(#[from] SnapError),
    /// The log begins after an entry that no usable snapshot contains.
    #[error(
        "entries are missing between the newest usable snapshot and the first entry of the log"
    )]
    NoSnapshot,
    /// The state machine cannot open its files, or they are older than the newest snapshot.
    #[error("cannot open the state: {0}")]
    OpenState(#[source] io::Error),
    /// The state machine cannot read or write its files, or cannot apply an entry or a snapshot.
    #[error("state: {0}")]
    State(#[source] io::Error),
    /// A committed entry is missing in memory.
    #[error("the committed entry {index} is missing")]
    Gap {
        /// The index of the entry.
        index: u64,
    },
    /// The log lost committed entries.
    #[error("the log lost the committed entries {first} to {last}")]
    EntriesLost {
        /// The first lost entry.
        first: u64,
        /// The last entry that is known to be committed.
        last: u64,
    },
    /// The leader has another entry in the place of a committed one.
    #[error("the committed entry {index} is not that of the leader")]
    Conflict {
        /// The index of the entry.
        index: u64,
    },
    /// A committed membership change cannot be read, or a founding member cannot be written as one.
    #[error("invalid membership change: {error} (entry {index})")]
    Change {
        /// The index of the entry.
        index: u64,
        /// The reason.
        #[source]
        error: ChangeError,
    },
    /// Raft cannot start with the data on disk.
    #[error("raft: {0}")]
    Raft(#[from] StartError),
    /// The state machine panicked. This is a bug.
    #[error("the member panicked: {0}")]
    Panicked(String),
    /// The transport did not start.
    #[error("transport: {0}")]
    Transport(#[source] TransportError),
    /// The system cannot start a thread for the member.
    #[error("cannot start the member's thread: {0}")]
    Thread(#[source] io::Error),
    /// The cluster removed this member.
    #[error("member {0} was removed from the cluster")]
    Removed(MemberId),
}

/// Why a request has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// There is no leader. The request has not left this member. Try again after an election.
    #[error("not proposed: there is no leader")]
    Dropped,
    /// The request was lost with its leader. It has no effect.
    #[error("lost with its leader: the request has no effect")]
    Lost(Loss),
    /// Waiting requests take too much memory. The request has no effect. Try again later.
    #[error("not proposed: too many requests are waiting; try again later")]
    TooManyRequests,
    /// The membership change was refused. It has no effect.
    #[error("refused: {0}")]
    Refused(ChangeRefused),
    /// The request is too large. It has no effect.
    #[error("not proposed: the request has {bytes} bytes, and {limit} are allowed")]
    TooLarge {
        /// The size of the request.
        bytes: usize,
        /// The maximum size.
        limit: usize,
    },
    /// No result came in time. The request may take effect or not.
    ///
    /// A membership change also times out if another change reached the leader first.
    #[error("timed out: the request may take effect or not")]
    Timeout,
    /// The member ended. The request may take effect or not.
    #[error("the member ended: the request may take effect or not")]
    Stopped,
}

/// How a request was lost with its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Another member was the leader, and has handed over.
    Handover,
    /// Another member was the leader, and has fallen silent. This member sent the request at most two election timeouts ago.
    Recent,
    /// The request is older, or this member was replaced as the leader or was cut off with its leader.
    Failure,
}

/// Why a read has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ReadError {
    /// No leader confirmed the read in time, or earlier requests are not applied yet.
    #[error("timed out: no leader confirmed the read, or earlier requests are not applied yet")]
    Timeout,
    /// The member ended.
    #[error("the member ended")]
    Stopped,
}
