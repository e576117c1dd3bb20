//! Turns the URLs of the flags into sockets that do not get in each other's way.

use super::PortsError;
use crate::client::Serves;
use crate::config::{Config, ListenUrl};
use std::io;
use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};

/// An address to listen on, and what it is for.
#[derive(Debug)]
pub(super) struct Plan<'a> {
    flag: &'static str,
    pub(super) url: &'a ListenUrl,
    pub(super) address: Address,
    /// The IPv6 address of `localhost`, because clients may try only that one. The member also starts without it.
    pub(super) second: Option<SocketAddr>,
    /// What the port serves to clients. It is `None` for a port that accepts other members.
    pub(super) serves: Option<Serves>,
    /// Whether the flag lists this address twice, once with TLS and once without.
    pub(super) has_both: bool,
}

/// An address in one spelling.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Address {
    /// `[::]` stands for all addresses of both families.
    Tcp(SocketAddr),
    Unix(PathBuf),
}

/// Returns the addresses of `HOST:PORT`, as the system knows them.
pub(super) fn resolve(authority: &str) -> io::Result<Vec<SocketAddr>> {
    Ok(authority.to_socket_addrs()?.collect())
}

/// Returns each address once.
pub(super) fn plan(
    config: &Config,
    resolve: fn(&str) -> io::Result<Vec<SocketAddr>>,
) -> Result<Vec<Plan<'_>>, PortsError> {
    let main = if config.listen_client_http_urls.is_empty() { Serves::All } else { Serves::Grpc };
    let mut plans: Vec<Plan<'_>> = Vec::new();
    for (flag, urls, serves) in [
        ("listen-peer-urls", &config.listen_peer_urls, None),
        ("listen-client-urls", &config.listen_client_urls, Some(main)),
        ("listen-client-http-urls", &config.listen_client_http_urls, Some(Serves::Http)),
        ("listen-metrics-urls", &config.ports.listen_metrics_urls, Some(Serves::Metrics)),
    ] {
        for url in urls {
            let (address, second) = addresses(url, resolve).map_err(PortsError::at(url))?;
            let new = Plan { flag, url, address, second, serves, has_both: false };
            match plans.iter_mut().find(|it| it.has_socket_of(&new)) {
                Some(same) => same.merge(&new)?,
                None => plans.push(new),
            }
        }
    }
    for at in 0..plans.len() {
        let Plan { flag, url, ref address, second, .. } = plans[at];
        // With `SO_REUSEPORT`, the system accepts both sockets, and prefers the one with the single address.
        if let Address::Tcp(own) = address
            && !config.ports.socket_reuse_port
            && let Some(all) = plans.iter().find(|it| it.address != *address && it.covers(*own))
        {
            return Err(PortsError::Covered(flag, url.clone(), all.flag, all.url.clone()));
        }
        // A URL that names the second address decides what it serves, and with which scheme.
        plans[at].second = second.filter(|second| !plans.iter().any(|it| it.covers(*second)));
    }
    Ok(plans)
}

impl Plan<'_> {
    fn has_socket_of(&self, other: &Self) -> bool {
        if !other.url.has_any_port() {
            return self.address == other.address;
        }
        // With port 0, each flag gets a port of its own. So does each URL for members.
        self.flag == other.flag && self.serves.is_some() && self.url.has_address_of(other.url)
    }

    /// Lets this socket serve another URL with the same address.
    fn merge(&mut self, other: &Self) -> Result<(), PortsError> {
        self.has_both |= self.url.is_tls != other.url.is_tls;
        if self.flag != other.flag || self.has_both && self.serves.is_none() {
            return Err(PortsError::Twice(self.flag, other.flag, other.url.clone()));
        }
        if self.second != other.second {
            // The second address must not get a scheme that no URL has asked for there.
            self.second = self.second.or(other.second).filter(|_| !self.has_both);
        }
        Ok(())
    }

    /// Returns whether this socket takes the connections to `address`.
    fn covers(&self, address: SocketAddr) -> bool {
        let Address::Tcp(own) = self.address else { return false };
        let has_port = own.port() == address.port() && own.port() != 0;
        has_port && (own.ip().is_unspecified() || own == address)
    }
}

/// Chooses as Go does: a name means its first IPv4 address, or else its first one. `0.0.0.0` includes IPv6.
fn addresses(
    url: &ListenUrl,
    resolve: fn(&str) -> io::Result<Vec<SocketAddr>>,
) -> io::Result<(Address, Option<SocketAddr>)> {
    if url.is_unix {
        let path = Path::new(&url.authority);
        // The start may still create the folder.
        let folder = path.with_file_name(".").canonicalize().ok();
        let whole = folder.zip(path.file_name()).map(|(folder, name)| folder.join(name));
        return Ok((Address::Unix(whole.unwrap_or_else(|| path.to_owned())), None));
    }
    let mut all = resolve(&url.authority)?;
    all.iter_mut().for_each(|address| address.set_ip(address.ip().to_canonical()));
    let first = all.iter().copied().min_by_key(SocketAddr::is_ipv6);
    let mut main = first.ok_or(io::ErrorKind::AddrNotAvailable)?;
    if main.ip().is_unspecified() {
        main.set_ip(Ipv6Addr::UNSPECIFIED.into());
    }
    let has_second = main.is_ipv4() && url.host() == "localhost";
    Ok((Address::Tcp(main), all.into_iter().find(|it| has_second && it.is_ipv6())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Settings;

    /// Resolves as with a hosts file that gives each name both loopback addresses.
    fn both_families(authority: &str) -> io::Result<Vec<SocketAddr>> {
        let port = authority.rsplit(':').next().unwrap();
        let named = || ["[::1]", "127.0.0.1"].map(|ip| format!("{ip}:{port}").parse().unwrap());
        Ok(authority.parse().map_or_else(|_| named().into(), |address| vec![address]))
    }

    /// Returns the sockets for clients and metrics with their schemes, or the error.
    fn planned(urls: &str) -> String {
        let flags = format!("etcd --listen-client-urls={urls}");
        let settings = Settings::parse(flags.split_whitespace().map(Into::into)).unwrap();
        let config = Config::new(&settings).unwrap();
        let shown = |it: &Plan<'_>| {
            let Address::Tcp(main) = it.address else { return "unix".to_owned() };
            let scheme = if it.url.is_tls { "https" } else { "http" };
            let second = it.second.map(|second| format!("+{second}")).unwrap_or_default();
            format!("{} {main}{second}", if it.has_both { "both" } else { scheme })
        };
        match plan(&config, both_families) {
            Ok(plans) => plans[1..].iter().map(shown).collect::<Vec<_>>().join(", "),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn each_address_gets_one_socket_whatever_its_spelling() {
        for (urls, expected) in [
            ("http://localhost:1", "http 127.0.0.1:1+[::1]:1"),
            ("http://name:1", "http 127.0.0.1:1"),
            ("http://localhost:1,http://[::1]:1", "http 127.0.0.1:1, http [::1]:1"),
            ("https://[::1]:1,http://localhost:1", "https [::1]:1, http 127.0.0.1:1"),
            ("http://localhost:1,http://[::1]:2", "http 127.0.0.1:1+[::1]:1, http [::1]:2"),
            ("http://127.0.0.1:1,http://localhost:1", "http 127.0.0.1:1+[::1]:1"),
            ("http://localhost:1,https://localhost:1", "both 127.0.0.1:1+[::1]:1"),
            ("https://localhost:1,http://127.0.0.1:1", "both 127.0.0.1:1"),
            ("http://127.0.0.1:1,http://[::ffff:127.0.0.1]:1", "http 127.0.0.1:1"),
            ("http://0.0.0.0:1,http://[::]:1", "http [::]:1"),
            ("http://0.0.0.0:0,http://127.0.0.1:0", "http [::]:0, http 127.0.0.1:0"),
            ("unix://socket,unix://./socket", "unix"),
            (
                "http://localhost:1 --listen-metrics-urls=http://[::1]:1",
                "http 127.0.0.1:1, http [::1]:1",
            ),
            (
                "http://0.0.0.0:1,http://localhost:1 --socket-reuse-port",
                "http [::]:1, http 127.0.0.1:1",
            ),
        ] {
            assert_eq!(planned(urls), expected, "{urls}");
        }
    }

    #[test]
    fn a_clash_names_its_flags() {
        for (urls, expected) in [
            ("http://127.0.0.1:2380", "--listen-peer-urls and --listen-client-urls both have"),
            ("unix://a --listen-metrics-urls=unix://./a", "both have the address"),
            ("http://127.0.0.1:1,http://0.0.0.0:1", "is part of http://0.0.0.0:1"),
            ("http://[::]:2380", "http://localhost:2380 in --listen-peer-urls is part of"),
        ] {
            assert!(planned(urls).contains(expected), "{}", planned(urls));
        }
    }
}
