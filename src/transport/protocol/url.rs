//! The addresses of a peer, and the choice of the next one to dial.
//!
//! `socket.rs` resolves host names and connects.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// The address of a peer: `http://HOST:PORT`, `https://HOST:PORT`, `unix://FILE` or `unixs://FILE`.
///
/// etcd can only dial a file of the form `NAME:NUMBER` in its working directory.
///
/// `https` and `unixs` need [`TransportConfig`](crate::transport::TransportConfig)`::tls`, or a [`Dial`](crate::transport::Dial) that adds TLS itself.
///
/// ```
/// use raftwire::transport::{PeerUrl, UrlError};
///
/// let url: PeerUrl = "http://10.0.0.7:2380".parse()?;
/// assert_eq!(url.authority(), "10.0.0.7:2380");
/// assert_eq!("10.0.0.7:2380".parse::<PeerUrl>(), Err(UrlError::Scheme));
/// # Ok::<(), UrlError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerUrl {
    text: Box<str>,
}

/// Why a peer URL is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UrlError {
    /// The URL does not begin with `http://`, `https://`, `unix://` or `unixs://`.
    Scheme,
    /// The URL names a unix socket (`unix`, `unixs`), which this system does not have.
    Unsupported,
    /// Something follows the port.
    Path,
    /// The host is missing or has invalid characters.
    Host,
    /// The port is missing or not between 1 and 65535.
    Port,
}

impl fmt::Display for UrlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Scheme => {
                "invalid peer URL: it must begin with http://, https://, unix:// or unixs://"
            }
            Self::Unsupported => {
                "invalid peer URL: unix and unixs are not supported on this system"
            }
            Self::Path => "invalid peer URL: nothing may follow the port",
            Self::Host => "invalid peer URL: the host is missing or invalid",
            Self::Port => "invalid peer URL: it needs a port from 1 to 65535",
        })
    }
}

impl std::error::Error for UrlError {}

impl PeerUrl {
    /// Keeps an address that another member has accepted, even if it is not valid here.
    ///
    /// etcd accepts more addresses, such as `http://a:0`. A list of members must keep them as they
    /// are. The transport never dials an address that is not valid.
    #[must_use]
    pub fn verbatim(text: &str) -> Self {
        Self { text: text.into() }
    }

    fn parts(&self) -> (&str, &str) {
        self.text.split_once("://").unwrap_or_default()
    }

    /// Whether the scheme is `https` or `unixs`.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        matches!(self.parts().0, "https" | "unixs")
    }

    /// Whether the scheme is `unix` or `unixs`.
    #[must_use]
    pub fn is_unix(&self) -> bool {
        matches!(self.parts().0, "unix" | "unixs")
    }

    /// Returns `HOST:PORT`, or the file of a Unix socket.
    #[must_use]
    pub fn authority(&self) -> &str {
        self.parts().1
    }

    /// Returns the host name or address. An IPv6 address has no brackets.
    ///
    /// The host of a Unix socket is the name in its certificate: `NAME` for `NAME:NUMBER`, and else `localhost`.
    #[must_use]
    pub fn host(&self) -> &str {
        if self.is_unix() && (self.port() == 0 || self.authority().contains('/')) {
            return "localhost";
        }
        let (host, _) = self.authority().rsplit_once(':').unwrap_or_default();
        let inner = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        inner.unwrap_or(host)
    }

    /// Returns the port, or 0 for a Unix socket without one.
    #[must_use]
    pub fn port(&self) -> u16 {
        let (_, port) = self.authority().rsplit_once(':').unwrap_or_default();
        // `from_str` has checked the port.
        port.parse().unwrap_or_default()
    }
}

impl fmt::Display for PeerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for PeerUrl {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<Self, UrlError> {
        let Some((scheme, authority)) = text.split_once("://") else {
            return Err(UrlError::Scheme);
        };
        match scheme {
            "http" | "https" => {}
            "unix" | "unixs" if cfg!(unix) => {
                // The others have a meaning in a URL or in a list of URLs.
                let allowed = |byte: u8| byte.is_ascii_graphic() && !b"?#%@,".contains(&byte);
                let is_file = !authority.is_empty() && authority.bytes().all(allowed);
                return is_file.then(|| Self::verbatim(text)).ok_or(UrlError::Host);
            }
            "unix" | "unixs" => return Err(UrlError::Unsupported),
            _ => return Err(UrlError::Scheme),
        }
        if authority.contains(['/', '?', '#']) {
            return Err(UrlError::Path);
        }
        let (host, port) = authority.rsplit_once(':').ok_or(UrlError::Port)?;
        let is_address = match host.strip_prefix('[') {
            Some(rest) => {
                let address = rest.strip_suffix(']').ok_or(UrlError::Host)?;
                address.parse::<std::net::Ipv6Addr>().is_ok()
            }
            None => {
                let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
                !host.is_empty() && host.bytes().all(allowed)
            }
        };
        if !is_address {
            return Err(UrlError::Host);
        }
        // `parse` would accept a plus sign.
        let is_port = port.bytes().all(|byte| byte.is_ascii_digit())
            && port.parse::<u16>().is_ok_and(|port| port > 0);
        if !is_port {
            return Err(UrlError::Port);
        }
        Ok(Self { text: text.into() })
    }
}

/// Chooses the address at which a peer is dialed. Both streams from the peer use the same picker.
///
/// Source: etcd 3.7.4, `rafthttp/urlpick.go:24-57`.
#[derive(Debug)]
pub(crate) struct UrlPicker {
    urls: Vec<PeerUrl>,
    current: usize,
    /// The IP addresses of the last connections, newest first. They are needed for URLs with a host name.
    reached: Vec<IpAddr>,
}

/// How many IP addresses are remembered, besides those in URLs.
const REACHED_MAX: usize = 4;

impl UrlPicker {
    pub(crate) fn new(urls: &[PeerUrl]) -> Self {
        let mut urls = urls.to_vec();
        urls.retain(|url| url.text.parse::<PeerUrl>().is_ok());
        urls.sort();
        urls.dedup();
        Self { urls, current: 0, reached: Vec::new() }
    }

    /// Returns the address to dial, or `None` if the peer has none.
    pub(crate) fn current(&self) -> Option<PeerUrl> {
        self.urls.get(self.current).cloned()
    }

    pub(crate) fn all(&self) -> Vec<PeerUrl> {
        self.urls.clone()
    }

    /// Returns all addresses, beginning with the current one.
    pub(crate) fn in_dial_order(&self) -> Vec<PeerUrl> {
        let mut urls = self.all();
        urls.rotate_left(self.current);
        urls
    }

    pub(crate) fn contains(&self, url: &PeerUrl) -> bool {
        self.urls.contains(url)
    }

    /// Switches to the next address if `url` is the current one.
    ///
    /// If both streams fail at the same address, the second call changes nothing. So no address is skipped.
    pub(crate) fn failed(&mut self, url: &PeerUrl) {
        if self.urls.get(self.current) == Some(url) {
            self.current = (self.current + 1) % self.urls.len();
        }
    }

    /// Records that the peer was reached at `address`.
    pub(crate) fn reached(&mut self, address: IpAddr) {
        let address = address.to_canonical();
        self.reached.retain(|known| *known != address);
        self.reached.truncate(REACHED_MAX - 1);
        self.reached.insert(0, address);
    }

    /// Whether a URL contains this address, or the peer was reached there.
    pub(crate) fn has_address(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        let names = |url: &PeerUrl| url.host().parse().is_ok_and(|host: IpAddr| host == address);
        self.reached.contains(&address) || self.urls.iter().filter(|url| !url.is_unix()).any(names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn never_dials_an_address_that_is_not_valid() {
        let [invalid, valid] = ["http://a:0", "http://b:2"].map(PeerUrl::verbatim);
        assert_eq!(invalid.to_string(), "http://a:0");
        assert_eq!(UrlPicker::new(std::slice::from_ref(&invalid)).current(), None);
        let mut picker = UrlPicker::new(&[invalid, valid.clone()]);
        picker.failed(&valid);
        assert_eq!(picker.current(), Some(valid));
    }

    #[test]
    fn parses_hosts_and_ports() {
        for (text, host, port) in [
            ("http://127.0.0.1:2380", "127.0.0.1", 2380),
            ("http://infra-0.etcd_peers.svc.:1", "infra-0.etcd_peers.svc.", 1),
            ("http://[::1]:65535", "::1", 65535),
            ("https://a:2380", "a", 2380),
        ] {
            let url: PeerUrl = text.parse().unwrap();
            assert_eq!((url.host(), url.port()), (host, port), "{text}");
            assert_eq!(url.is_tls(), text.starts_with("https"), "{text}");
        }
    }

    #[test]
    #[cfg(unix)]
    fn parses_unix_sockets() {
        for (text, file, host) in [
            ("unix://a:1", "a:1", "a"),
            ("unixs://a.sock", "a.sock", "localhost"),
            ("unixs:///run/a:1", "/run/a:1", "localhost"),
        ] {
            let url: PeerUrl = text.parse().unwrap();
            assert_eq!((url.is_unix(), url.authority(), url.host()), (true, file, host));
            assert_eq!(url.is_tls(), text.starts_with("unixs"), "{text}");
        }
        for text in ["unix://", "unix://a\r\nb", "unix://a,b", "unix://a?b"] {
            assert_eq!(text.parse::<PeerUrl>(), Err(UrlError::Host), "{text}");
        }
    }

    #[test]
    fn explains_invalid_urls() {
        for (text, error) in [
            ("", UrlError::Scheme),
            ("a:1", UrlError::Scheme),
            ("ftp://a:1", UrlError::Scheme),
            ("http://a:1/", UrlError::Path),
            ("http://a:1?b", UrlError::Path),
            ("http://a", UrlError::Port),
            ("http://a:", UrlError::Port),
            ("http://a:0", UrlError::Port),
            ("http://a:+1", UrlError::Port),
            ("http://a:65536", UrlError::Port),
            ("http://:1", UrlError::Host),
            ("http://a b:1", UrlError::Host),
            ("http://a\r\nb:1", UrlError::Host),
            ("http://user@a:1", UrlError::Host),
            ("http://::1:1", UrlError::Host),
            ("http://[::1:1", UrlError::Host),
            ("http://[a]:1", UrlError::Host),
        ] {
            assert_eq!(text.parse::<PeerUrl>(), Err(error), "{text}");
        }
    }

    fn urls(ports: &[u16]) -> Vec<PeerUrl> {
        ports.iter().map(|port| format!("http://a:{port}").parse().unwrap()).collect()
    }

    #[test]
    fn cycles_through_the_sorted_addresses() {
        let sorted = urls(&[1, 2, 3]);
        let mut picker = UrlPicker::new(&urls(&[3, 1, 2, 1]));
        for url in sorted.iter().chain(&sorted) {
            assert_eq!(picker.current().as_ref(), Some(url));
            assert_eq!(picker.current().as_ref(), Some(url));
            picker.failed(url);
            // The other stream fails at the same address.
            picker.failed(url);
        }
    }

    #[test]
    fn a_peer_may_have_no_address() {
        let mut picker = UrlPicker::new(&[]);
        assert_eq!(picker.current(), None);
        picker.failed(&urls(&[1])[0]);
    }
}
