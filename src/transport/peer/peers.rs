//! The members that this one knows, and those that are banned.
//!
//! `contact` has the states of a member. The embedder decides the membership, and `tasks` starts the tasks.

use super::contact::{KindChange, MemberKind, Membership, Usage};
use super::detection::OldPeerDetection;
use super::rest::PeerWaker;
use super::{Cut, Peer};
use crate::MemberId;
use crate::raftpb::RaftMessage;
use crate::transport::report::drops::UnknownReceivers;
use crate::transport::report::snapshot_counters::SnapshotCounters;
use crate::transport::report::stats::StreamCounters;
use crate::transport::send::{Close, Sending};
use crate::transport::{MessageClass, PeerUrl, SendError, StreamKind, TransportConfig};
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::{Arc, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::time::Instant;

/// All peers and remotes, and the members that were removed from the cluster.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    members: RwLock<MemberTable>,
    /// Counts the requests with messages from senders that are not peers.
    pub(crate) unknown_requests: StreamCounters,
    /// Counts the snapshots from senders that are not peers.
    pub(crate) unknown_snapshots: Arc<SnapshotCounters>,
    pub(crate) unknown_receivers: UnknownReceivers,
    pub(crate) detection: Arc<OldPeerDetection>,
    pub(crate) waker: OnceLock<PeerWaker>,
}

#[derive(Debug, Default)]
struct MemberTable {
    /// The peers come first, so that strangers cannot slow down the search for one.
    known: Vec<Known>,
    /// The members that were removed, with their last addresses.
    banned: HashMap<MemberId, Vec<PeerUrl>>,
    /// The members to which a test has cut the link. The cut also holds if they become known later.
    cut: HashSet<MemberId>,
}

#[derive(Debug)]
struct Known {
    peer: Arc<Peer>,
    kind: MemberKind,
    usage: Usage,
    /// Tracks whether the member still sends messages.
    talking: Usage,
}

/// How many remotes are learned from requests.
///
/// Each holds three tasks and three queues, and its streams. A cluster seldom adds more than one member at a time.
const LEARNED_MAX: usize = 32;

impl Peers {
    pub(crate) fn new(config: &TransportConfig) -> Self {
        Self { unknown_receivers: UnknownReceivers::new(config.names.clone()), ..Self::default() }
    }

    fn read(&self) -> RwLockReadGuard<'_, MemberTable> {
        self.members.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, MemberTable> {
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
        let Some(Known { peer, .. }) = members.find(to) else {
            drop(members);
            return Err(self.unknown_receivers.refuse(to));
        };
        let class = MessageClass::of(message.head().message_type);
        let Err(error) = peer.send(&mut None, message, class, sending) else { return Ok(()) };
        let peer = peer.clone();
        drop(members);
        self.send_again(&peer, error, message, sending)
            .inspect_err(|error| peer.drops.refused(to, class, *error))
    }

    /// Repeats a `send` that has found no way, because the peer may have been resting. Another thread may have woken it since.
    ///
    /// The caller holds no lock of the transport.
    #[cold]
    pub(super) fn send_again<M: RaftMessage>(
        &self,
        peer: &Arc<Peer>,
        error: SendError,
        message: &M,
        sending: Sending,
    ) -> Result<(), SendError> {
        if error != SendError::NoStream {
            return Err(error);
        }
        self.wake(peer);
        peer.send(&mut None, message, MessageClass::of(message.head().message_type), sending)
    }

    /// Starts the tasks of the peer, if it rests.
    pub(crate) fn wake(&self, peer: &Arc<Peer>) {
        if let Some(PeerWaker(wake)) = self.waker.get().filter(|_| peer.is_resting()) {
            wake.0(peer);
        }
    }

    /// Wakes the writers of all streams that have messages.
    pub(crate) fn wake_writers(&self) {
        for Known { peer, .. } in &self.read().known {
            StreamKind::ALL.into_iter().for_each(|kind| peer.queue(kind).wake_writer());
            peer.answers.wake_writer();
        }
    }

    fn select(&self, matches: impl Fn(MemberKind) -> bool) -> Vec<Arc<Peer>> {
        self.read().known.iter().filter(|it| matches(it.kind)).map(|it| it.peer.clone()).collect()
    }

    /// Returns all peers, without the remotes.
    pub(crate) fn all(&self) -> Vec<Arc<Peer>> {
        self.select(MemberKind::is_peer)
    }

    /// Returns all peers and remotes.
    pub(crate) fn receivers(&self) -> Vec<Arc<Peer>> {
        self.select(|_| true)
    }

    /// Returns the peer or remote with this id.
    pub(crate) fn receiver(&self, id: MemberId) -> Option<Arc<Peer>> {
        self.read().find(id).map(|it| it.peer.clone())
    }

    /// Returns the peer or remote that a message is for.
    pub(crate) fn destination(&self, id: MemberId) -> Result<Arc<Peer>, SendError> {
        self.receiver(id).ok_or_else(|| self.unknown_receivers.refuse(id))
    }

    /// Returns the peer with this id.
    pub(crate) fn find(&self, id: MemberId) -> Option<Arc<Peer>> {
        self.read().find(id).filter(|it| it.kind.is_peer()).map(|it| it.peer.clone())
    }

    pub(crate) fn kind(&self, id: MemberId) -> Option<MemberKind> {
        self.read().find(id).map(|it| it.kind)
    }

    /// Adds a peer or a remote, and lifts its ban. Returns the member and whether it has just become a peer.
    ///
    /// A remote gets the new addresses, and keeps its queued messages. A peer keeps its addresses.
    pub(crate) fn add(
        &self,
        id: MemberId,
        change: KindChange,
        urls: &[PeerUrl],
        config: &TransportConfig,
    ) -> (Arc<Peer>, bool) {
        // Raft may still send to the member after the embedder has removed it again.
        self.unknown_receivers.silence(id);
        let mut members = self.write();
        let former_urls = members.banned.remove(&id).filter(|_| !urls.is_empty());
        let (peer, was_peer) = match members.find(id) {
            Some(known) => (known.peer.clone(), known.kind.is_peer()),
            None => (members.insert(Peer::new(id, urls, config, self.detection.clone())), false),
        };
        let is_peer = members.change_kind(id, change).is_some_and(MemberKind::is_peer);
        if !was_peer {
            let mut contact = peer.contact();
            // A removed process may still run, and read the streams of the id that is added again.
            if contact.has_streams() {
                contact.move_to(urls);
            }
            contact.set_urls(urls);
            contact.add_former_urls(former_urls.unwrap_or_default());
        }
        (peer, is_peer && !was_peer)
    }

    /// Changes the kind of a known member.
    pub(crate) fn change_kind(&self, id: MemberId, change: KindChange) {
        self.write().change_kind(id, change);
    }

    /// Returns the peer with this id, which now counts as named by the embedder.
    pub(crate) fn confirm_peer(&self, id: MemberId) -> Option<Arc<Peer>> {
        let mut members = self.write();
        let peer = members.find(id).filter(|it| it.kind.is_peer())?.peer.clone();
        members.change_kind(id, KindChange::Peer);
        Some(peer)
    }

    /// Adds the sender of a request as a remote, unless this member knows it.
    ///
    /// If there are too many, the new remote replaces one that is not used. If all are used, it is ignored. So
    /// strangers cannot displace a member that has accepted messages.
    ///
    /// An evicted member with open streams dials again. So evict it only if it is silent and the new member `has_message`.
    /// That dial evicts no member that waits for an answer. Otherwise the members would evict each other without end.
    pub(crate) fn learn_remote(
        &self,
        id: MemberId,
        urls: &[PeerUrl],
        has_message: bool,
        config: &TransportConfig,
    ) {
        let mut members = self.write();
        if members.find(id).is_some() || members.banned.contains_key(&id) {
            return;
        }
        let learned = || members.known.iter().filter(|it| it.kind == MemberKind::Learned);
        let mut unused = None;
        if learned().count() >= LEARNED_MAX {
            let unused_ones = || learned().filter(|it| !it.usage.is_recent(it.peer.accepted()));
            let is_silent = |it: &&Known| !it.talking.is_recent(it.peer.received());
            let lacks_streams = |it: &&Known| !it.peer.contact().has_streams();
            let displaced = match has_message {
                true => unused_ones().find(lacks_streams).or_else(|| unused_ones().find(is_silent)),
                false => unused_ones().filter(lacks_streams).find(is_silent),
            };
            let Some(id) = displaced.map(|it| it.peer.id) else { return };
            unused = members.remove(id);
        }
        members.insert(Peer::new(id, urls, config, self.detection.clone()));
        drop(members);
        self.unknown_receivers.silence(id);
        unused.inspect(|unused| unused.close(Close::AtOnce));
    }

    /// Removes the members whose time is over, and returns them. `checks_use` must be true once a minute.
    pub(crate) fn expire(&self, checks_use: bool) -> Vec<Arc<Peer>> {
        let has_expired = |Known { peer, kind, usage, talking }: &mut Known| {
            if checks_use {
                talking.check(peer.received());
            }
            let is_unused = checks_use && usage.check(peer.accepted()) && !peer.is_busy();
            // A resting peer has no streams, so it looks silent even while it answers a call.
            let is_needed = peer.is_resting() && peer.is_busy();
            !is_needed && kind.has_expired(peer.contact().silent_for(Instant::now()), is_unused)
        };
        self.write().known.extract_if(.., has_expired).map(|it| it.peer).collect()
    }

    /// Removes a member, and sets or lifts its ban. Returns the member if it was a peer or a remote.
    pub(crate) fn remove(&self, id: MemberId, bans: bool) -> Option<Arc<Peer>> {
        self.unknown_receivers.silence(id);
        let mut members = self.write();
        let removed = members.remove(id);
        if bans {
            let urls = removed.iter().flat_map(|peer| peer.contact().urls());
            members.banned.entry(id).or_default().extend(urls);
        } else {
            members.banned.remove(&id);
        }
        removed
    }

    /// Cuts or mends the link to a member.
    pub(crate) fn set_cut(&self, id: MemberId, cut: Cut) {
        let mut members = self.write();
        match cut {
            Cut::None => _ = members.cut.remove(&id),
            Cut::Outgoing => _ = members.cut.insert(id),
            Cut::Both => {}
        }
        let peer = members.find(id).map(|it| it.peer.clone());
        drop(members);
        peer.inspect(|peer| peer.set_cut(cut));
    }

    pub(crate) fn lift_ban(&self, id: MemberId) {
        self.write().banned.remove(&id);
    }

    /// Removes all peers and remotes. They do not count as removed from the cluster.
    pub(crate) fn remove_all(&self) -> Vec<Arc<Peer>> {
        self.write().known.drain(..).map(|it| it.peer).collect()
    }

    /// Returns the members that were removed from the cluster.
    #[cfg(feature = "prometheus")]
    pub(crate) fn removed(&self) -> Vec<MemberId> {
        self.read().banned.keys().copied().collect()
    }

    pub(crate) fn membership(&self, id: MemberId) -> Membership {
        let members = self.read();
        match members.find(id) {
            Some(known) if known.kind.is_peer() => Membership::Peer,
            None if members.banned.contains_key(&id) => Membership::Removed,
            _ => Membership::Unknown,
        }
    }

    /// Returns the counters for a snapshot whose sender claims to be `id`.
    ///
    /// All senders that are not peers share their counters, so that strangers cannot create any.
    pub(crate) fn snapshots_from(&self, id: Option<MemberId>) -> Arc<SnapshotCounters> {
        let peer = id.and_then(|id| self.find(id));
        peer.map_or_else(|| self.unknown_snapshots.clone(), |peer| peer.snapshots_received.clone())
    }

    /// Whether a stream to any peer is read at this address.
    pub(crate) fn have_reader_at(&self, address: IpAddr) -> bool {
        let members = self.read();
        let mut peers = members.known.iter().filter(|it| it.kind.is_peer());
        peers.any(|it| it.peer.contact().has_reader(|reader| reader == address))
    }

    /// Whether this address belongs to a peer, or to a remote that the embedder has added.
    pub(crate) fn have_address(&self, address: IpAddr) -> bool {
        let members = self.read();
        let mut named = members.known.iter().filter(|it| it.kind != MemberKind::Learned);
        named.any(|it| it.peer.contact().has_address(address))
    }
}

impl MemberTable {
    #[inline]
    fn find(&self, id: MemberId) -> Option<&Known> {
        self.known.iter().find(|it| it.peer.id == id)
    }

    fn insert(&mut self, peer: Peer) -> Arc<Peer> {
        if self.cut.contains(&peer.id) {
            peer.set_cut(Cut::Outgoing);
        }
        let (peer, kind, usage) = (Arc::new(peer), MemberKind::Learned, Usage::default());
        self.known.push(Known { peer: peer.clone(), kind, usage, talking: usage });
        peer
    }

    /// Returns the new kind.
    fn change_kind(&mut self, id: MemberId, change: KindChange) -> Option<MemberKind> {
        let known = self.known.iter_mut().find(|it| it.peer.id == id)?;
        let kind = known.kind.after(change);
        if std::mem::replace(&mut known.kind, kind) != kind {
            known.usage = Usage::default();
            self.known.sort_by_key(|it| !it.kind.is_peer());
        }
        Some(kind)
    }

    fn remove(&mut self, id: MemberId) -> Option<Arc<Peer>> {
        let at = self.known.iter().position(|it| it.peer.id == id)?;
        Some(self.known.remove(at).peer)
    }
}
