//! Describes the state of a peer and its failures, for the embedder and the operator.

use super::Peer;
use crate::transport::send::SendQueue;
use crate::transport::{ConnectionError, PeerStatus, QueueLevel, TransportConfig, lock};
use std::ops::Add;
use tokio::time::Instant;

impl Peer {
    pub(crate) fn status(&self) -> PeerStatus {
        let waiting = self.queues().map(SendQueue::level).fold(QueueLevel::default(), Add::add);
        let (carried, contact) = (self.accepted(), self.contact());
        let is_reachable = match () {
            () if self.is_cut() => Some(false),
            () if self.is_resting() && !contact.has_dialed_stream() => None,
            () => contact.is_reachable(Instant::now()),
        };
        let (fault, reason) = match contact.failure() {
            _ if self.is_cut() => (None, Some(ConnectionError::Cut.to_string())),
            Some((fault, text)) if is_reachable == Some(false) => (*fault, Some(text.clone())),
            _ => (None, None),
        };
        let is_old = contact.is_old() == Some(true);
        PeerStatus { is_reachable, is_old, waiting, carried, fault, reason }
    }

    /// If `error` reports a mismatch and the peer has sent its value, returns a text with the peer's value and ours.
    pub(crate) fn difference(
        &self,
        error: &ConnectionError,
        config: &TransportConfig,
    ) -> Option<String> {
        let reported = lock(&self.reported).clone();
        reported.difference(error, Some(self.id), config)
    }
}
