//! The methods that return the state and the counters of peers.

use crate::MemberId;
use crate::transport::report::stats::PeerStats;
use crate::transport::{PeerStatus, QueueLevel, StreamKind, Transport, TransportMessage};

impl<M: TransportMessage> Transport<M> {
    /// Returns whether a peer is reachable, and how much waits for it. It suits a readiness probe and back-pressure.
    ///
    /// This takes a few short locks, and does not use the network. If the member is not a peer, all fields are empty.
    #[must_use]
    pub fn status(&self, peer: MemberId) -> PeerStatus {
        self.peers.find(peer).map(|peer| peer.status()).unwrap_or_default()
    }

    /// Returns the number and the size of the messages that are queued for all peers.
    ///
    /// Use this for back-pressure: pause your writers while the result is above a limit.
    ///
    /// A message leaves the queue when it is written to the socket, whose buffer holds several MiB.
    /// Peers that are unreachable and read no stream do not count, so a dead one cannot hold up the writers.
    #[must_use]
    pub fn waiting(&self) -> QueueLevel {
        let levels = self.peers.all().into_iter().filter_map(|peer| {
            let (status, reads) = (peer.status(), peer.queue(StreamKind::MsgApp).is_open());
            let is_alive = status.is_reachable != Some(false) || (reads && !peer.is_cut());
            is_alive.then_some(status.waiting)
        });
        levels.fold(QueueLevel::default(), |sum, level| sum + level)
    }

    /// Returns the state of a peer's streams and queues, and its counters.
    #[must_use]
    pub fn peer(&self, peer: MemberId) -> Option<PeerStats> {
        self.peers.find(peer).map(|peer| peer.stats())
    }

    /// Returns the same as [`peer`](Self::peer) for all peers.
    #[must_use]
    pub fn stats(&self) -> Vec<PeerStats> {
        self.peers.all().iter().map(|peer| peer.stats()).collect()
    }

    /// Returns the metrics of this transport. Register them with a Prometheus registry, once.
    #[cfg(feature = "prometheus")]
    #[must_use]
    pub fn metrics(&self) -> crate::transport::Metrics {
        crate::transport::Metrics::new(&self.config, self.peers.clone())
    }

    /// Returns statistics of the followers, while this member is the leader.
    #[cfg(feature = "serde")]
    #[must_use]
    pub fn leader_stats(&self) -> crate::transport::LeaderStats {
        use crate::transport::MessageClass;
        let peers = self.peers.all();
        let follower = |peer: &std::sync::Arc<crate::transport::peer::Peer>| {
            let drops = peer.drops.iter().filter(|(class, ..)| *class == MessageClass::Append);
            (peer.stats(), peer.probes.latency(), drops.map(|(.., count)| count).sum())
        };
        crate::transport::LeaderStats::new(self.config.id, peers.iter().map(follower))
    }

    /// Returns statistics of this member.
    #[cfg(feature = "serde")]
    #[must_use]
    pub fn self_stats(
        &self,
        state: &crate::transport::MemberState<'_>,
    ) -> crate::transport::SelfStats {
        crate::transport::SelfStats::new(self.config.id, state, &self.stats())
    }
}
