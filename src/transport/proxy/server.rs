//! A proxy, as its URL describes it.
//!
//! `tunnel.rs` connects through it.

use crate::transport::PeerUrl;
use std::fmt;

/// A proxy. Neither `Display` nor `Debug` shows its user or its password.
pub(super) struct Server {
    /// Where the proxy listens. The scheme is always `http`, which means TCP to a dialer.
    pub(super) address: PeerUrl,
    pub(super) is_socks: bool,
    /// The user and the password.
    pub(super) login: Option<[Vec<u8>; 2]>,
}

impl Server {
    /// Reads `[SCHEME://][USER[:PASSWORD]@]HOST[:PORT][/PATH]`. The error never repeats the text.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let is_scheme = |it: &str| it.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let (scheme, rest) =
            text.split_once("://").filter(|it| is_scheme(it.0)).unwrap_or(("http", text));
        let is_socks = match &*scheme.to_lowercase() {
            "http" => false,
            // Go lets the proxy resolve the name with both.
            "socks5" | "socks5h" => true,
            other => {
                let advice = "Peers are dialed directly. Use http:// or socks5://";
                return Err(format!("a proxy with {other:.16}:// is not supported. {advice}"));
            }
        };
        Self::parse_authority(rest, is_socks).ok_or_else(|| {
            "it is no URL of a proxy. Write http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, and \
            escape special characters with %"
                .to_owned()
        })
    }

    fn parse_authority(text: &str, is_socks: bool) -> Option<Self> {
        let (authority, path) = text.split_once(['/', '?', '#']).unwrap_or((text, ""));
        // The password has one of these characters. Its first part must not be logged as a port.
        if path.contains('@') || authority.is_empty() {
            return None;
        }
        let (login, address) = match authority.rsplit_once('@') {
            Some((login, address)) => {
                let (user, password) = login.split_once(':').unwrap_or((login, ""));
                (Some([unescape(user)?, unescape(password)?]), address)
            }
            None => (None, authority),
        };
        let (host, port) =
            address.rsplit_once(':').filter(|_| !address.ends_with(']')).unwrap_or((address, ""));
        let host = if host.is_empty() { "localhost" } else { host };
        let port = match port {
            "" if is_socks => "1080",
            "" => "80",
            port => port,
        };
        Some(Self { address: format!("http://{host}:{port}").parse().ok()?, is_socks, login })
    }

    /// Returns the value of the header `Proxy-Authorization`.
    pub(super) fn authorization(&self) -> Option<String> {
        Some(format!("Basic {}", base64(&self.login.as_ref()?.join(&b':'))))
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_socks { "socks5" } else { "http" };
        write!(f, "{scheme}://{}", self.address.authority())
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Replaces each `%XX` with its byte.
fn unescape(text: &str) -> Option<Vec<u8>> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2).filter(|_| !part.starts_with('+'))?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    Some(bytes)
}

/// This is the library's only use of the encoding, which is not worth a dependency for all embedders.
fn base64(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for group in bytes.chunks(3) {
        let bits = (0..3).fold(0, |bits, at| bits << 8 | usize::from(*group.get(at).unwrap_or(&0)));
        #[allow(clippy::indexing_slicing, reason = "six bits select one of 64 digits")]
        let digit = |at: usize| char::from(DIGITS[bits >> (18 - 6 * at) & 63]);
        text.extend((0..4).map(|at| if at <= group.len() { digit(at) } else { '=' }));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodes_base64_as_pem_does() {
        let mut random = fastrand::Rng::with_seed(1);
        for len in 1..=48 {
            let bytes: Vec<_> = (0..len).map(|_| random.u8(..)).collect();
            let pem = pem::encode(&pem::Pem::new("A", &*bytes));
            assert_eq!(Some(&*base64(&bytes)), pem.lines().nth(1));
        }
    }
}
