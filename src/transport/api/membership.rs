//! The methods with which the embedder says who the other members are.
//!
//! `peer/contact` has the states that they change.

use crate::MemberId;
use crate::transport::peer::contact::{KindChange, MemberKind};
use crate::transport::send::Close;
use crate::transport::tasks::Phase;
use crate::transport::{PeerUrl, Transport, TransportError, TransportMessage};

impl<M: TransportMessage> Transport<M> {
    /// Adds a peer: the transport dials it and accepts its streams.
    ///
    /// If the transport runs and `urls` is not empty, [`send`](Self::send) accepts messages for a new peer at once.
    ///
    /// With groups or a dialect that etcd cannot read, a transport with more than six peers connects only to those that it sends to.
    /// The others *rest*: they cost no task and no socket, and their [`status`](Self::status) is unknown. A message wakes a peer.
    /// The peer rests again after 5 to 10 s without one.
    ///
    /// A member that was removed can be added again. Adding an existing peer changes nothing. Use
    /// [`update_peer`](Self::update_peer) to change its addresses.
    ///
    /// # Errors
    ///
    /// Fails if `peer` is this member or 0, if a URL is [refused](crate::transport::Cleartext), or if the transport was stopped.
    pub fn add_peer(&self, peer: MemberId, urls: &[PeerUrl]) -> Result<(), TransportError> {
        self.add(peer, KindChange::Peer, urls)
    }

    /// Adds a remote: a member that is not a peer yet. The transport dials no streams from it, and sends it
    /// messages as requests of their own. With groups or a dialect that etcd cannot read, the remote may open streams to receive them.
    ///
    /// Use this while this member joins a cluster, for the members that it has not learned of from its log. A
    /// remote becomes a peer with [`add_peer`](Self::add_peer), and ends with
    /// [`remove_peer`](Self::remove_peer). Adding a peer as a remote changes nothing.
    ///
    /// The transport also adds the senders of requests that it does not know, so that raft can answer them. It
    /// removes these again if they are not used for a minute or two.
    ///
    /// # Errors
    ///
    /// Fails if `remote` is this member or 0, if a URL is [refused](crate::transport::Cleartext), or if the transport was stopped.
    pub fn add_remote(&self, remote: MemberId, urls: &[PeerUrl]) -> Result<(), TransportError> {
        self.add(remote, KindChange::Remote, urls)
    }

    /// Makes a peer of a member that the transport knows only from its requests, with the addresses in them.
    ///
    /// Use this for a member that raft has accepted as its leader before it knows the cluster. Nothing changes if the
    /// member is a peer. Unless you name it later, it is forgotten after 5 s of silence, or a minute or two without a message for it.
    ///
    /// # Errors
    ///
    /// Fails if there is no such peer or remote, or if the transport was stopped.
    pub fn adopt_remote(&self, remote: MemberId) -> Result<(), TransportError> {
        let kind = self.peers.kind(remote).ok_or(TransportError::UnknownPeer)?;
        if kind.is_peer() {
            return Ok(());
        }
        let urls = self.peers.receiver(remote).ok_or(TransportError::UnknownPeer)?.contact().urls();
        if urls.is_empty() && kind == MemberKind::Learned {
            return Err(TransportError::UnknownPeer);
        }
        self.add(remote, KindChange::Adopted, &urls)
    }

    fn add(
        &self,
        id: MemberId,
        change: KindChange,
        urls: &[PeerUrl],
    ) -> Result<(), TransportError> {
        self.config.check_urls(id, urls)?;
        if id == self.config.id || id.0 == 0 {
            return Err(TransportError::InvalidPeer);
        }
        let mut state = self.tasks.state();
        let is_started = match state.phase {
            Phase::New => false,
            Phase::Started { .. } => true,
            Phase::Stopped => return Err(TransportError::Stopped),
        };
        match self.peers.add(id, change, urls, &self.config) {
            _ if !is_started => Ok(()),
            (_, true) => state.start_peers(),
            (peer, false) if peer.is_resting() => Ok(()),
            (peer, false) => state.spawn_pipeline(&peer),
        }
    }

    /// Changes the addresses of a peer. Open streams stay open, as in etcd, where a member moves after the change.
    ///
    /// The connection that carries calls also stays open, unless `urls` is empty. If the transfer of a posted message or
    /// a snapshot has begun, it continues at the old address. Everything else goes to the new addresses at once.
    ///
    /// # Errors
    ///
    /// Fails if there is no such peer, or if a URL is [refused](crate::transport::Cleartext).
    pub fn update_peer(&self, peer: MemberId, urls: &[PeerUrl]) -> Result<(), TransportError> {
        self.config.check_urls(peer, urls)?;
        self.peers
            .confirm_peer(peer)
            .ok_or(TransportError::UnknownPeer)?
            .contact()
            .update_urls(urls);
        Ok(())
    }

    /// Adds a peer, or moves it if its addresses differ.
    ///
    /// Unlike [`update_peer`](Self::update_peer), this also ends the streams and calls at the old address. If a process
    /// still runs there and [announces](crate::transport::TransportConfig::urls) that address, it gets no new stream while another
    /// one answers at the new address.
    ///
    /// # Errors
    ///
    /// As [`add_peer`](Self::add_peer).
    pub fn set_peer(&self, peer: MemberId, urls: &[PeerUrl]) -> Result<(), TransportError> {
        self.config.check_urls(peer, urls)?;
        let Some(known) = self.peers.confirm_peer(peer) else { return self.add_peer(peer, urls) };
        known.contact().move_to(urls);
        Ok(())
    }

    /// Adds a peer at `HOST:PORT` or at a URL, or moves it there, as [`set_peer`](Self::set_peer) does.
    ///
    /// `HOST:PORT` means `https` if this member uses TLS.
    ///
    /// # Errors
    ///
    /// The address is invalid. Otherwise as [`add_peer`](Self::add_peer).
    pub fn set_peer_address(&self, peer: MemberId, address: &str) -> Result<(), TransportError> {
        let url =
            PeerUrl::from_address(address, self.config.has_tls() || self.config.has_tls_url());
        self.set_peer(peer, &[url.map_err(|error| TransportError::Address(error.to_string()))?])
    }

    /// Ends all streams with `member`, and forgets it. Unlike [`remove_peer`](Self::remove_peer), this is no ban, and lifts one.
    ///
    /// Use this if the member may be added again. Until then the transport treats it like any member that it does not know.
    /// The messages that are queued for it are still sent, so it can learn of its removal.
    pub fn forget_peer(&self, member: MemberId) {
        self.tasks.end_peers(|| self.peers.remove(member, false), Close::WhenWritten);
    }

    /// Ends all streams with `member`, and bans it, because it was removed from the cluster for good.
    ///
    /// When the member dials again, it receives `410 Gone` and so learns that it was removed. `member` need not
    /// be a peer: after a restart, call this for all members that were removed earlier.
    pub fn remove_peer(&self, member: MemberId) {
        self.tasks.end_peers(|| self.peers.remove(member, true), Close::AtOnce);
    }

    /// Ends all streams with all peers and remotes, and forgets them.
    ///
    /// Use this before you add the members of a snapshot. The members do not count as removed from the cluster:
    /// in etcd's dialects they get `404 Not Found` until you add them again.
    pub fn remove_all_peers(&self) {
        self.tasks.end_peers(|| self.peers.remove_all(), Close::AtOnce);
    }
}
