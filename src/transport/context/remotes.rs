//! Remotes: members that send requests to this member before it knows them.
//!
//! A new member may be added to the cluster while this one lags behind. This member must still answer it, to
//! catch up or to elect a leader. So it takes the addresses from the headers of the request.
//!
//! `peer/peers.rs` stores the remotes, and limits their number.
//!
//! Source: etcd 3.7.4, `rafthttp/util.go:199-205` (`addRemoteFromRequest`) and `transport.go:263-294` (`AddRemote`).
//! etcd keeps all remotes until it stops, and panics at an invalid address.

use super::TaskContext;
use crate::MemberId;
use crate::http::Headers;
use crate::transport::PeerUrl;
use crate::transport::peer::Peer;
use crate::transport::peer::contact::{Claim, Membership};
use crate::transport::protocol::identity::{PEER_URLS, Process, SERVER_FROM, parse_header};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::time::Instant;

/// How many addresses a request may announce. A member has one for each network, and each may cost a dial.
const URLS_MAX: usize = 16;

impl<M: 'static> TaskContext<M> {
    /// Adds the sender of a valid request as a remote, unless this member knows it.
    fn learn_sender(&self, from: MemberId, headers: &Headers, has_message: bool) {
        if from.0 == 0 || from == self.config.id || self.peers.receiver(from).is_some() {
            return;
        }
        // In raftwire's dialects, a member without an address gets its answers on the streams that it dials.
        let urls = announced_urls(headers).or_else(|| self.identity.dialect.map(|_| Vec::new()));
        if let Some(urls) = urls.filter(|_| self.identity.has_dialect_of(headers)) {
            self.peers.learn_remote(from, &urls, has_message, &self.config);
            // The handler may answer the request before any other task runs.
            self.peers.receiver(from).into_iter().for_each(&self.spawner.writers);
        }
    }

    /// Records a valid request that opens no stream. Returns false if its sender has lost its address to another process.
    pub(crate) fn hear(&self, from: MemberId, headers: &Headers) -> bool {
        self.learn_sender(from, headers, true);
        let Some(peer) = self.peers.receiver(from) else { return true };
        let process = Process::of(headers);
        peer.contact().asked(process, Instant::now());
        let is_superseded = peer.contact().is_superseded(process);
        // During a switch, accept the replaced process too. Members on the old network get its vote requests anyway.
        // If only those members raised their term, they would ignore the leader.
        !is_superseded
            || self.peers.receivers().iter().any(|it| it.contact().is_old() == Some(true))
    }

    /// Whether a member reads a stream from this address. It need not be a peer: a learner also probes its former leaders.
    pub(crate) fn has_member_at(&self, address: IpAddr) -> bool {
        let reads = |member: &Arc<Peer>| member.contact().has_reader(|reader| reader == address);
        self.identity.dialect.is_some() && self.peers.receivers().iter().any(reads)
    }

    /// Decides whether the member `from` may open a stream.
    pub(crate) fn admit(
        &self,
        from: MemberId,
        headers: &Headers,
        claim: &Claim,
        is_trusted: bool,
    ) -> Membership {
        let membership = self.peers.membership(from);
        if membership == Membership::Unknown {
            self.learn_sender(from, headers, false);
        }
        // etcd refuses a member that it does not know. A member of raftwire may have no other way to get an answer.
        let may_stream = membership == Membership::Peer || self.identity.dialect.is_some();
        let peer = self.peers.receiver(from).filter(|_| may_stream);
        // Only the streams of a peer are reserved for its own address. A stranger could announce any address for a remote.
        let is_trusted = is_trusted || membership != Membership::Peer;
        peer.map_or(membership, |peer| peer.contact().admit(claim, is_trusted, Instant::now()))
    }
}

/// Returns what a request from this address tells about its sender.
pub(crate) fn claim(from: Option<SocketAddr>, headers: &Headers) -> Claim {
    let urls = announced_urls(headers).unwrap_or_default();
    Claim { from: from.map(|from| from.ip()), process: Process::of(headers), urls }
}

/// Returns the id in the header of a request.
pub(crate) fn sender(headers: &Headers) -> Option<MemberId> {
    parse_header(headers, SERVER_FROM)
}

/// Returns the addresses that the sender of a request or a response names as its own.
pub(crate) fn announced_urls(headers: &Headers) -> Option<Vec<PeerUrl>> {
    headers.get(PEER_URLS).and_then(parse_urls)
}

/// Returns the addresses in a header, or `None` if there are none, too many or an invalid one.
fn parse_urls(text: &[u8]) -> Option<Vec<PeerUrl>> {
    let urls = std::str::from_utf8(text).ok()?.split(',').take(URLS_MAX + 1);
    let urls: Vec<PeerUrl> = urls.map(|url| url.trim().parse().ok()).collect::<Option<_>>()?;
    // A stranger must not lead this member to any socket of its machine. etcd dials no path either.
    let has_path = urls.iter().any(|url| url.authority().contains('/'));
    (urls.len() <= URLS_MAX && !has_path).then_some(urls)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignores_invalid_addresses() {
        let parsed = parse_urls(b"http://b:1, http://a:2").unwrap();
        assert_eq!(
            parsed.iter().map(ToString::to_string).collect::<Vec<_>>(),
            ["http://b:1", "http://a:2"]
        );
        for text in ["", ",", "http://a:1,", "http://a", "unix:///a", "http://a:1,b", "\u{fc}"] {
            assert_eq!(parse_urls(text.as_bytes()), None, "{text}");
        }
        let urls = |count| vec!["http://a:1"; count].join(",");
        assert_eq!(parse_urls(urls(URLS_MAX).as_bytes()).unwrap().len(), URLS_MAX);
        assert_eq!(parse_urls(urls(URLS_MAX + 1).as_bytes()), None);
    }
}
