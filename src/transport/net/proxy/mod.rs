//! Reaches peers through the proxy of the environment.
//!
//! | file | job |
//! |---|---|
//! | `server.rs` | reads the URL of a proxy |
//! | `exceptions.rs` | reads `NO_PROXY` |
//! | `dialer.rs` | makes a connection within a time limit |
//! | `via.rs` | describes the proxy of one connection |
//! | `tunnel.rs` | opens a connection through a proxy |
//!
//! Source of the rules: Go 1.26, `golang.org/x/net/http/httpproxy`, which etcd uses for its peers.

mod dialer;
mod exceptions;
mod server;
mod tunnel;
mod via;

pub use dialer::Dialer;
pub use via::{Purpose, Via};

use crate::transport::PeerUrl;
use exceptions::Exceptions;
use server::Server;
use std::fmt;
use std::sync::Arc;

/// The proxies in `HTTP_PROXY` and `HTTPS_PROXY`, with the exceptions in `NO_PROXY`.
///
/// The variables mean what they mean to Go and etcd: a peer that has a proxy is never dialed directly.
/// `localhost`, loopback addresses and Unix sockets never get a proxy.
/// The URL of a proxy begins with `http`, `https`, `socks5` or `socks5h`, and may have a user and a password.
/// The transport connects to an `https` proxy with its TLS settings for peers.
/// Those settings must trust the proxy's certificate, and must not offer `h2` through ALPN.
///
/// An HTTP proxy reads the requests to a peer with `http`. Then there is no [duplex](crate::transport::TransportConfig::is_duplex), and
/// a snapshot is one request. Peers with `https` need `CONNECT`, and so do [calls](crate::transport::Transport::call).
///
/// ```
/// use raftwire::transport::{Proxies, TransportConfig};
/// use raftwire::{ClusterId, MemberId};
///
/// let proxies = Proxies::from_env();
/// proxies.warnings().for_each(|warning| eprintln!("{warning}"));
/// let mut config = TransportConfig::new(MemberId(1), ClusterId(7));
/// config.proxies = Some(proxies);
/// ```
#[derive(Clone)]
pub struct Proxies(Arc<Shared>);

struct Shared {
    http: Option<Arc<Server>>,
    https: Option<Arc<Server>>,
    exceptions: Exceptions,
    warnings: Vec<String>,
}

impl Proxies {
    /// Reads the variables of this process. A name in upper case wins over the same name in lower case.
    #[must_use]
    pub fn from_env() -> Self {
        Self::from_variables(|name| Some(std::env::var_os(name)?.to_string_lossy().into_owned()))
    }

    /// Does what [`from_env`](Self::from_env) does, with the values that `variable` returns for each name.
    #[must_use]
    pub fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Self {
        let read = |name: &str| {
            let value = |name: String| Some((variable(&name).filter(|it| !it.is_empty())?, name));
            value(name.to_owned()).or_else(|| value(name.to_lowercase()))
        };
        // A web server sets `HTTP_PROXY` from a header of its client when it runs a CGI program.
        let is_cgi = variable("REQUEST_METHOD").is_some_and(|it| !it.is_empty());
        let mut warnings = Vec::new();
        let [http, https] =
            [("HTTP_PROXY", is_cgi), ("HTTPS_PROXY", false)].map(|(name, is_cgi)| {
                let (value, name) = read(name)?;
                let server = match is_cgi {
                    true => Err("REQUEST_METHOD is set, as in a CGI program. Unset it".to_owned()),
                    false => Server::parse(&value),
                };
                server
                    .map_err(|why| warnings.push(format!("ignored {name}: {why}")))
                    .ok()
                    .map(Arc::new)
            });
        let exceptions = Exceptions::parse(&read("NO_PROXY").unwrap_or_default().0);
        Self(Arc::new(Shared { http, https, exceptions, warnings }))
    }

    /// Returns a line for each variable that is ignored, with the reason. No line has a password.
    pub fn warnings(&self) -> impl Iterator<Item = &str> {
        self.0.warnings.iter().map(String::as_str)
    }

    /// Returns the proxy for a connection to `url`, if it has one.
    #[doc(hidden)]
    #[must_use]
    pub fn via(&self, url: &PeerUrl, purpose: Purpose) -> Option<Via> {
        self.server_for(url).map(|server| Via::new(server, url, purpose))
    }

    fn server_for(&self, url: &PeerUrl) -> Option<&Arc<Server>> {
        let server = if url.is_tls() { &self.0.https } else { &self.0.http };
        server.as_ref().filter(|_| !url.is_unix() && !self.0.exceptions.contain(url))
    }
}

impl fmt::Debug for Proxies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Shared { http, https, .. } = &*self.0;
        f.debug_struct("Proxies").field("http", http).field("https", https).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    const CHOICES: &str = include_str!("../../../../testdata/vectors/proxy-choices.jsonl");

    #[test]
    fn chooses_the_same_proxy_as_go() {
        let mut counts = [0; 2];
        for line in CHOICES.lines() {
            let case: Value = serde_json::from_str(line).unwrap();
            let proxies = Proxies::from_variables(|name| Some(case["env"][name].as_str()?.into()));
            for (url, expected) in case["proxies"].as_object().unwrap() {
                let chosen = proxies.server_for(&url.parse().unwrap()).map(|server| {
                    let login = server.login.as_ref().map(|it| it.join(&b' '));
                    let login = String::from_utf8(login.unwrap_or_default()).unwrap();
                    format!("{server} {login}").trim_end().to_owned()
                });
                counts[usize::from(chosen.is_some())] += 1;
                assert_eq!(chosen.unwrap_or_default(), *expected, "{url} with {}", case["env"]);
            }
        }
        assert!(counts.iter().all(|count| *count > 300), "{counts:?}");
    }

    #[test]
    fn names_an_unusable_proxy_without_its_password() {
        for (value, why) in [
            ("socks4://ann:secret@a", "a proxy with socks4:// is not supported"),
            ("http://ann:secret@a:b", "it is no URL"),
            ("http://ann:1/secret@a", "it is no URL"),
            ("ann:secret://@a", "it is no URL"),
            ("http://ann:secret%@a", "it is no URL"),
        ] {
            let proxies = Proxies::from_variables(|it| (it == "http_proxy").then(|| value.into()));
            let warnings: String = proxies.warnings().collect();
            assert!(warnings.starts_with(&format!("ignored http_proxy: {why}")), "{warnings}");
            assert!(!warnings.contains("secret"));
            assert!(proxies.server_for(&"http://b:1".parse().unwrap()).is_none());
        }
        let proxies =
            Proxies::from_variables(|it| (it == "HTTP_PROXY").then(|| "a:secret@b".into()));
        assert_eq!(format!("{proxies:?}"), "Proxies { http: Some(http://b:80), https: None, .. }");
        assert!(proxies.server_for(&PeerUrl::verbatim("unix://a:1")).is_none());
    }
}
