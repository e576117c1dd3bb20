//! The short answer to "how is this peer?". `stats.rs` has the counters behind it.

use super::stats::QueueLevel;
use crate::error::Fault;

/// Whether a peer is reachable, and how much waits for it. [`Transport::status`](crate::transport::Transport::status) returns it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerStatus {
    /// Whether this member reaches the peer. An ended process usually shows at once, and a silent one after about 5 s.
    ///
    /// A peer that this member cannot dial is unreachable, even if it has opened streams. Snapshots and calls need a dial.
    ///
    /// `None` means unknown: the member is no peer, its first dial has not ended, or it [rests](crate::transport::Transport::add_peer).
    ///
    /// A peer on the old network is reachable while its server answers on the shared port. A dial cannot tell if raftwire has a
    /// separate port, or if the old server gives no answer. The value is then `None`, or `Some(false)` if the peer has had
    /// streams with this transport. So a peer that has gone back to such an old network looks unreachable.
    pub is_reachable: Option<bool>,
    /// Whether the peer's messages take [the old network](crate::transport::Transport::is_old_peer).
    pub is_old: bool,
    /// The messages that wait in raftwire's queues for the peer. The old network's queues are not included.
    pub waiting: QueueLevel,
    /// How many messages and calls raftwire has carried to the peer.
    pub carried: u64,
    /// Where the cause is, while the peer is unreachable.
    pub fault: Option<Fault>,
    /// The last error and the dialed address, while the peer is unreachable.
    pub reason: Option<String>,
}
