//! Remembers the results of the last dials to a peer. They tell whether the peer is alive, and why a dial has failed.

use crate::error::Fault;
use crate::transport::{ConnectionError, PeerUrl};
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Reachability {
    /// The fault and the text of the last failure. A dialed stream clears it.
    pub(super) failure: Option<(Option<Fault>, String)>,
    /// For each dialed address, whether a server of the old network has answered. `None` if the dial could not tell.
    old_servers: Vec<(PeerUrl, Option<bool>)>,
    /// Whether the peer has had a stream, and no old server has answered since.
    had_stream: bool,
    /// Whether this member has dialed a stream, and no attempt has failed since.
    pub(super) has_dialed: bool,
    /// When the peer has last accepted a request.
    pub(super) responded: Option<Instant>,
    /// The addresses at which a dial has failed since the last one that has succeeded.
    pub(super) failed_urls: Vec<PeerUrl>,
}

impl Reachability {
    pub(super) fn stream_opened(&mut self) {
        self.had_stream = true;
        self.old_servers.clear();
    }

    /// Records an error at `url`. If a setting of the two members differs, `difference` names both values.
    pub(super) fn failed(
        &mut self,
        url: Option<&PeerUrl>,
        error: &ConnectionError,
        difference: Option<&str>,
    ) {
        let fault = match error {
            // This peer has dialed this member before, so the missing address is no wrong setting.
            ConnectionError::NoUrl if self.had_stream => Some(Fault::Network),
            _ => error.fault(),
        };
        let urls = url.map(std::slice::from_ref).unwrap_or_default();
        self.failure = Some((fault, format!("{error}{}", dial_details(urls, difference))));
    }

    /// Records whether an old server has answered at `url`. It forgets each address for which `is_current` is false.
    pub(super) fn dialed_old(
        &mut self,
        url: &PeerUrl,
        has_answered: Option<bool>,
        is_current: impl Fn(&PeerUrl) -> bool,
    ) {
        self.had_stream &= has_answered != Some(true);
        self.old_servers.retain(|(known, _)| known != url && is_current(known));
        self.old_servers.push((url.clone(), has_answered));
    }

    /// Whether a peer that counts as old is alive.
    ///
    /// A dead or frozen raftwire member looks like an old server that never answers. So a peer that has had a stream
    /// counts as alive only once an old server answers at its address.
    pub(super) fn is_old_alive(&self) -> Option<bool> {
        let has = |answer| self.old_servers.iter().any(|it| it.1 == answer);
        let is_unknown = !has(Some(true)) && has(None) && !self.had_stream;
        (!is_unknown).then(|| has(Some(true)))
    }
}

/// Returns a suffix for the text of an error, such as ` (dialed http://a:1: its cluster id is 2, and ours is 1)`.
pub(crate) fn dial_details(urls: &[PeerUrl], difference: Option<&str>) -> String {
    let dialed = Vec::from_iter(urls.iter().map(ToString::to_string)).join(" or ");
    match difference {
        _ if urls.is_empty() => String::new(),
        Some(difference) => format!(" (dialed {dialed}: {difference})"),
        None => format!(" (dialed {dialed})"),
    }
}
