//! A proxy, as its URL describes it.
//!
//! `tunnel.rs` connects through it.

use crate::transport::PeerUrl;
use base64::prelude::{BASE64_STANDARD, Engine};
use percent_encoding::percent_decode_str;
use std::fmt;

/// A proxy. Neither `Display` nor `Debug` shows its user or its password.
pub(super) struct Server {
    /// Where the proxy listens. The scheme is `https` for a proxy with TLS, and `http` for plain TCP, also with SOCKS.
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
        let (scheme, default_port, is_socks) = match &*scheme.to_lowercase() {
            "http" => ("http", "80", false),
            "https" => ("https", "443", false),
            // Go lets the proxy resolve the name with both.
            "socks5" | "socks5h" => ("http", "1080", true),
            other => {
                let advice = "Peers are dialed directly. Use http://, https:// or socks5://";
                return Err(format!("a proxy with {other:.16}:// is not supported. {advice}"));
            }
        };
        let server = Self::parse_authority(rest, scheme, default_port);
        server.map(|it| Self { is_socks, ..it }).ok_or_else(|| {
            "it is no URL of a proxy. Write http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, and \
            escape special characters with %"
                .to_owned()
        })
    }

    fn parse_authority(text: &str, scheme: &str, default_port: &str) -> Option<Self> {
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
        let port = if port.is_empty() { default_port } else { port };
        let address = format!("{scheme}://{host}:{port}").parse().ok()?;
        Some(Self { address, is_socks: false, login })
    }

    /// Returns the value of the header `Proxy-Authorization`.
    pub(super) fn authorization(&self) -> Option<String> {
        Some(format!("Basic {}", BASE64_STANDARD.encode(self.login.as_ref()?.join(&b':'))))
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.is_socks {
            true => write!(f, "socks5://{}", self.address.authority()),
            false => write!(f, "{}", self.address),
        }
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Replaces each `%XX` with its byte. Refuses any other `%`, as Go does.
fn unescape(text: &str) -> Option<Vec<u8>> {
    let bytes: Vec<u8> = percent_decode_str(text).collect();
    // `percent_decode_str` leaves an invalid escape unchanged. Each valid escape makes the result two bytes shorter.
    (bytes.len() + 2 * text.matches('%').count() == text.len()).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_scheme_has_its_own_default_port() {
        for (text, shown) in [
            ("a", "http://a:80"),
            ("HTTPS://ann:secret@a", "https://a:443"),
            ("https://a:3128/", "https://a:3128"),
            ("socks5h://a", "socks5://a:1080"),
        ] {
            assert_eq!(Server::parse(text).unwrap().to_string(), shown);
        }
    }

    #[test]
    fn a_percent_sign_needs_two_hex_digits() {
        assert_eq!(unescape("a+%40%fF%2541").unwrap(), b"a+@\xff%41");
        for text in ["%", "%4", "%4g", "%+4", "%%41", "%41%", "%ä"] {
            assert_eq!(unescape(text), None, "{text}");
        }
    }
}
