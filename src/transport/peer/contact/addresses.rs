//! The addresses that a peer has, and those that it has left.
//!
//! Source of the order of dials: etcd 3.7.4, `rafthttp/urlpick.go:24-57`.

use crate::transport::PeerUrl;
use std::net::{IpAddr, SocketAddr};

/// How many former URLs are remembered.
const FORMER_MAX: usize = 16;

/// How many IP addresses are remembered, besides those in URLs.
const REACHED_MAX: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Addresses {
    /// The valid URLs, sorted.
    urls: Vec<PeerUrl>,
    /// The position of the URL to dial.
    current: usize,
    /// The URLs from which the peer has moved, newest first.
    former: Vec<PeerUrl>,
    /// The URLs that the process at a current address has named as its own.
    announced: Vec<PeerUrl>,
    /// The IP addresses of the last connections, newest first. They are needed for URLs with a host name.
    reached: Vec<Reached>,
}

#[derive(Debug)]
struct Reached {
    url: PeerUrl,
    address: IpAddr,
    /// Whether the name in `url` still has this address.
    is_current: bool,
}

fn valid(urls: &[PeerUrl]) -> Vec<PeerUrl> {
    let mut urls: Vec<_> = urls.iter().filter(|url| url.is_valid()).cloned().collect();
    urls.sort();
    urls.dedup();
    urls
}

impl Addresses {
    pub(super) fn new(urls: &[PeerUrl]) -> Self {
        Self { urls: valid(urls), ..Self::default() }
    }

    pub(super) fn are(&self, urls: &[PeerUrl]) -> bool {
        self.urls == valid(urls)
    }

    /// Returns whether the URLs have changed.
    pub(super) fn set(&mut self, urls: &[PeerUrl]) -> bool {
        let has_changed = !self.are(urls);
        if has_changed {
            (self.urls, self.current) = (valid(urls), 0);
            self.reached.retain(|it| urls.contains(&it.url));
        }
        has_changed
    }

    pub(super) fn contains(&self, url: &PeerUrl) -> bool {
        self.urls.contains(url)
    }

    pub(super) fn in_dial_order(&self) -> impl Iterator<Item = &PeerUrl> {
        self.urls.iter().cycle().skip(self.current).take(self.urls.len())
    }

    /// Switches to the next URL if `url` is the current one. So two streams that fail at the same URL switch only once.
    pub(super) fn skip(&mut self, url: &PeerUrl) {
        if self.urls.get(self.current) == Some(url) {
            self.current = (self.current + 1) % self.urls.len();
        }
    }

    pub(super) fn add_former(&mut self, urls: Vec<PeerUrl>) {
        self.former.splice(..0, urls);
        self.former.truncate(FORMER_MAX);
    }

    pub(super) fn announced(&mut self, urls: Vec<PeerUrl>) {
        self.former.retain(|former| !urls.contains(former));
        self.announced = urls;
    }

    /// Whether a process with these URLs is one from which the peer has moved.
    pub(super) fn has_left(&self, urls: &[PeerUrl]) -> bool {
        urls.iter().any(|url| self.former.contains(url)) && !urls.iter().any(|it| self.contains(it))
    }

    /// Whether the peer has left `urls`, and the process at its address has named other ones.
    pub(super) fn announces_other_than(&self, urls: &[PeerUrl]) -> bool {
        !self.announced.is_empty() && self.has_left(urls)
    }

    /// Returns whether the name has lost an address at which the peer was reached. `all` is empty if it is not known.
    pub(super) fn resolved(
        &mut self,
        url: &PeerUrl,
        all: &[SocketAddr],
        reached: Option<IpAddr>,
    ) -> bool {
        if let Some(address) = reached.map(|it| it.to_canonical()).filter(|_| self.contains(url)) {
            self.reached.retain(|known| known.address != address);
            self.reached.truncate(REACHED_MAX - 1);
            self.reached.insert(0, Reached { url: url.clone(), address, is_current: true });
        }
        let mut has_lost = false;
        for known in self.reached.iter_mut().filter(|it| it.url == *url && !all.is_empty()) {
            let is_current = all.iter().any(|it| it.ip().to_canonical() == known.address);
            has_lost |= std::mem::replace(&mut known.is_current, is_current) && !is_current;
        }
        has_lost
    }

    pub(super) fn has_address(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        let names = |url: &PeerUrl| url.host().parse().is_ok_and(|host: IpAddr| host == address);
        self.reached.iter().any(|it| it.is_current && it.address == address)
            || self.urls.iter().filter(|url| !url.is_unix()).any(names)
    }

    /// Whether the peer was reached at `address`, which its name no longer has.
    pub(super) fn has_lost(&self, address: IpAddr) -> bool {
        let was_reached = self.reached.iter().any(|it| it.address == address.to_canonical());
        was_reached && !self.has_address(address)
    }
}
