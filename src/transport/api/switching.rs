//! Tells the embedder which peers still run its old network, while a cluster switches to raftwire.

use crate::MemberId;
use crate::transport::Transport;

impl<M> Transport<M> {
    /// Begins to find out which peers do not run raftwire. Call this before you add peers.
    ///
    /// Each connection then begins with a request for `/raft/probing`. So no message reaches a server that is not raftwire.
    /// A server of a raw protocol may read `GET ` as a length of 0.5 or 1.2 GB, and must refuse that.
    /// The adapters call this when they get an old network.
    pub fn detect_old_peers(&self) {
        self.peers.detection.turn_on();
    }

    /// Returns whether to reach `peer` on your old network. It needs [`detect_old_peers`](Self::detect_old_peers).
    ///
    /// While any stream with the peer is open, the result is `Some(false)`. It is also `Some(false)` if the peer sends a request
    /// before the first dial has ended. Otherwise:
    ///
    /// | the last dial found | result |
    /// |---|---|
    /// | raftwire, or a refused secret, certificate or cluster id | `Some(false)` |
    /// | another server, or one without TLS that stays silent or keeps closing connections | `Some(true)` |
    /// | a silent server, within 30 s after the peer's streams have fallen silent | `Some(false)`, because the peer is probably frozen |
    /// | a closed port, and this transport has [a port of its own](Self::serve) | `Some(true)`, because an old member lacks that port |
    /// | any other failure | the same as before, and at first `Some(false)` |
    ///
    /// Returns `None` if the member is unknown, or until there is a first result. The transport keeps dialing a peer, but it dials a
    /// [remote](Self::add_remote) only to send to it.
    #[must_use]
    pub fn is_old_peer(&self, peer: MemberId) -> Option<bool> {
        self.peers.receiver(peer).filter(|_| self.peers.detection.is_on())?.contact().is_old()
    }
}
