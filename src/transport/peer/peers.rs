//! The peers and remotes of this member, and the members that were removed from the cluster.
//!
//! `peer.rs` has the state of each one. The embedder decides the membership, and `api.rs` starts the tasks.

use super::Peer;
use super::old_peers::Detection;
use crate::MemberId;
use crate::raftpb::RaftMessage;
use crate::transport::report::snapshot_counters::SnapshotCounters;
use crate::transport::report::stats::StreamCounters;
use crate::transport::send::{Close, Sending};
use crate::transport::{MessageClass, PeerUrl, SendError, StreamKind, TransportConfig};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// All peers and remotes, and the members that were removed from the cluster.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    members: RwLock<Members>,
    /// Counts the requests with messages from senders that are not peers.
    pub(crate) unknown_requests: StreamCounters,
    /// Counts the snapshots from senders that are not peers.
    pub(crate) unknown_snapshots: Arc<SnapshotCounters>,
    pub(crate) detection: Detection,
}

#[derive(Debug, Default)]
struct Members {
    peers: Vec<Arc<Peer>>,
    remotes: Vec<Remote>,
    /// The members that were removed, with their last addresses.
    removed: HashMap<MemberId, Vec<PeerUrl>>,
}

/// A member that is not a peer yet. It receives requests, but no streams.
#[derive(Debug)]
struct Remote {
    peer: Arc<Peer>,
    /// The remote was learned from its requests. The embedder has not added it.
    is_learned: bool,
    /// How many messages the remote had accepted at the last check. `None` before the first one.
    accepted: Option<u64>,
    /// Whether the remote had accepted messages between the last two checks.
    was_used: bool,
}

/// How many remotes are learned from requests.
///
/// Each holds three tasks and three queues. A cluster seldom adds more than one member at a time.
const LEARNED_MAX: usize = 32;

/// What this member knows about another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Membership {
    Peer,
    /// A peer whose streams are open to its own address, while the request comes from an unknown one.
    ConnectedElsewhere,
    /// A peer that has moved, while the request comes from a process at its old address.
    Moved,
    Removed,
    Unknown,
}

impl Peers {
    fn read(&self) -> RwLockReadGuard<'_, Members> {
        self.members.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Members> {
        self.members.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a message for the peer or remote `to`.
    #[inline]
    pub(crate) fn send<M: RaftMessage>(
        &self,
        to: MemberId,
        message: &M,
        sending: Sending,
    ) -> Result<(), SendError> {
        let members = self.read();
        let peer = members.receiver(to).ok_or(SendError::UnknownPeer)?;
        let class = MessageClass::of(message.head().message_type);
        peer.send(message, class, sending)
            .inspect_err(|error| peer.drops.refused(to, class, *error))
    }

    /// Wakes the writers of all streams that have messages.
    pub(crate) fn wake_writers(&self) {
        for peer in &self.read().peers {
            StreamKind::ALL.into_iter().for_each(|kind| peer.queue(kind).wake_writer());
            peer.answers.wake_writer();
        }
    }

    /// Returns all peers, without the remotes.
    pub(crate) fn all(&self) -> Vec<Arc<Peer>> {
        self.read().peers.clone()
    }

    /// Returns all peers and remotes.
    pub(crate) fn receivers(&self) -> Vec<Arc<Peer>> {
        let members = self.read();
        let remotes = members.remotes.iter().map(|remote| &remote.peer);
        members.peers.iter().chain(remotes).cloned().collect()
    }

    pub(crate) fn remotes(&self) -> Vec<Arc<Peer>> {
        self.read().remotes.iter().map(|remote| remote.peer.clone()).collect()
    }

    /// Returns the peer or remote with this id.
    pub(crate) fn receiver(&self, id: MemberId) -> Option<Arc<Peer>> {
        self.read().receiver(id).cloned()
    }

    pub(crate) fn find(&self, id: MemberId) -> Option<Arc<Peer>> {
        self.read().find(id).cloned()
    }

    /// Adds a peer, which may have been removed before. Returns `None` if it already exists.
    ///
    /// A remote becomes a peer, and keeps its queued messages.
    pub(crate) fn add(
        &self,
        id: MemberId,
        urls: &[PeerUrl],
        config: &TransportConfig,
    ) -> Option<Arc<Peer>> {
        let mut members = self.write();
        let former_urls = members.removed.remove(&id).filter(|_| !urls.is_empty());
        if members.find(id).is_some() {
            return None;
        }
        let peer = match members.remove_remote(id) {
            Some(remote) => {
                remote.update_urls(urls);
                remote
            }
            None => Arc::new(Peer::new(id, urls, config)),
        };
        peer.add_former_urls(former_urls.unwrap_or_default());
        members.peers.push(peer.clone());
        Some(peer)
    }

    /// Adds a remote, or changes the addresses of one. Does nothing if the member is a peer.
    pub(crate) fn add_remote(&self, id: MemberId, urls: &[PeerUrl], config: &TransportConfig) {
        let mut members = self.write();
        members.removed.remove(&id);
        if members.find(id).is_some() {
            return;
        }
        match members.remotes.iter_mut().find(|remote| remote.peer.id == id) {
            Some(remote) => {
                remote.is_learned = false;
                remote.peer.update_urls(urls);
            }
            None => members.remotes.push(Remote::new(id, urls, config, false)),
        }
    }

    /// Adds the sender of a request as a remote, unless this member knows it.
    ///
    /// If there are too many, the new remote replaces one that is not used. If all are used, it is ignored. So
    /// strangers cannot displace a member that has accepted messages.
    pub(crate) fn learn_remote(&self, id: MemberId, urls: &[PeerUrl], config: &TransportConfig) {
        let mut members = self.write();
        if members.receiver(id).is_some() || members.removed.contains_key(&id) {
            return;
        }
        let learned = members.remotes.iter().filter(|remote| remote.is_learned).count();
        let unused = match learned {
            LEARNED_MAX.. => {
                let is_unused =
                    |remote: &Remote| remote.is_learned && !remote.is_used() && !remote.was_used;
                let Some(unused) = members.remotes.iter().position(is_unused) else {
                    return;
                };
                Some(members.remotes.remove(unused))
            }
            _ => None,
        };
        members.remotes.push(Remote::new(id, urls, config, true));
        drop(members);
        if let Some(unused) = unused {
            unused.peer.close(Close::AtOnce);
        }
    }

    /// Removes the learned remotes that have accepted no message since the last call.
    pub(crate) fn remove_unused_remotes(&self) {
        let mut members = self.write();
        let is_unused = |remote: &mut Remote| {
            remote.is_learned && remote.accepted.is_some() && !remote.is_used()
        };
        let unused: Vec<_> = members.remotes.extract_if(.., is_unused).collect();
        for remote in &mut members.remotes {
            remote.was_used = remote.is_used();
            remote.accepted = Some(remote.peer.accepted());
        }
        drop(members);
        for remote in unused {
            remote.peer.close(Close::AtOnce);
        }
    }

    /// Records that a member was removed from the cluster. Returns the member if it was a peer or a remote.
    pub(crate) fn remove(&self, id: MemberId) -> Option<Arc<Peer>> {
        let mut members = self.write();
        let urls = members.find(id).map(|peer| peer.urls().all());
        members.removed.entry(id).or_default().extend(urls.into_iter().flatten());
        match members.peers.iter().position(|peer| peer.id == id) {
            Some(at) => Some(members.peers.remove(at)),
            None => members.remove_remote(id),
        }
    }

    /// Removes all peers and remotes. They do not count as removed from the cluster.
    pub(crate) fn remove_all(&self) -> Vec<Arc<Peer>> {
        let mut members = self.write();
        let peers = std::mem::take(&mut members.peers);
        let remotes = std::mem::take(&mut members.remotes);
        peers.into_iter().chain(remotes.into_iter().map(|remote| remote.peer)).collect()
    }

    /// Returns the members that were removed from the cluster.
    #[cfg(feature = "prometheus")]
    pub(crate) fn removed(&self) -> Vec<MemberId> {
        self.read().removed.keys().copied().collect()
    }

    pub(crate) fn membership(&self, id: MemberId) -> Membership {
        let members = self.read();
        if members.removed.contains_key(&id) {
            Membership::Removed
        } else if members.find(id).is_some() {
            Membership::Peer
        } else {
            Membership::Unknown
        }
    }

    /// Returns the counters for a snapshot whose sender claims to be `id`.
    ///
    /// All senders that are not peers share their counters, so that strangers cannot create any.
    pub(crate) fn snapshots_from(&self, id: Option<MemberId>) -> Arc<SnapshotCounters> {
        let peer = id.and_then(|id| self.find(id));
        peer.map_or_else(|| self.unknown_snapshots.clone(), |peer| peer.snapshots_received.clone())
    }

    /// Whether the peer reads a stream from this member at one of its own addresses.
    pub(crate) fn is_connected(&self, id: MemberId) -> bool {
        self.find(id).is_some_and(|peer| peer.is_connected())
    }

    /// Whether a stream to any peer is read at this address.
    pub(crate) fn have_reader_at(&self, address: IpAddr) -> bool {
        self.read().peers.iter().any(|peer| peer.has_reader(|reader| reader == address))
    }

    /// Whether any peer has this address, or any remote that the embedder has added.
    pub(crate) fn have_address(&self, address: IpAddr) -> bool {
        let members = self.read();
        let remotes = members.remotes.iter().filter(|remote| !remote.is_learned);
        let mut known = members.peers.iter().chain(remotes.map(|remote| &remote.peer));
        known.any(|peer| peer.urls().has_address(address))
    }
}

impl Members {
    #[inline]
    fn find(&self, id: MemberId) -> Option<&Arc<Peer>> {
        self.peers.iter().find(|peer| peer.id == id)
    }

    #[inline]
    fn receiver(&self, id: MemberId) -> Option<&Arc<Peer>> {
        self.find(id).or_else(|| {
            let mut remotes = self.remotes.iter().map(|remote| &remote.peer);
            remotes.find(|remote| remote.id == id)
        })
    }

    fn remove_remote(&mut self, id: MemberId) -> Option<Arc<Peer>> {
        let at = self.remotes.iter().position(|remote| remote.peer.id == id)?;
        Some(self.remotes.remove(at).peer)
    }
}

impl Remote {
    fn new(id: MemberId, urls: &[PeerUrl], config: &TransportConfig, is_learned: bool) -> Self {
        Self {
            peer: Arc::new(Peer::new(id, urls, config)),
            is_learned,
            accepted: None,
            was_used: false,
        }
    }

    /// Whether the remote has accepted messages since the last check.
    fn is_used(&self) -> bool {
        self.peer.accepted() > self.accepted.unwrap_or(0)
    }
}
