//! Asks name servers for SRV records. The resolver of the system returns only addresses.

use raftwire::tls::DnsQuery;
use simple_dns::TYPE;
use simple_dns::rdata::RData;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::time::timeout;

/// The variable with name servers that replace `/etc/resolv.conf`.
const SERVERS: &str = "RAFTWIRE_DNS_SERVERS";
const PORT: u16 = 53;

#[derive(Debug)]
pub(super) struct Resolver {
    servers: Vec<SocketAddr>,
    system: resolv_conf::Config,
}

impl Resolver {
    pub(super) fn new() -> io::Result<Self> {
        let listed = std::env::var(SERVERS).unwrap_or_default();
        let listed = listed.split(',').map(str::trim).filter(|text| !text.is_empty());
        let parse = |text: &str| {
            text.parse().or_else(|_| text.parse::<IpAddr>().map(|ip| (ip, PORT).into()))
        };
        let servers: Vec<SocketAddr> =
            listed.map(parse).collect::<Result<_, _>>().map_err(|_| {
                io::Error::other(format!(
                    "{SERVERS} must list IP addresses, with or without a port"
                ))
            })?;
        if !servers.is_empty() {
            return Ok(Self { servers, system: resolv_conf::Config::new() });
        }
        // Without the file, the name server is on this host.
        Ok(Self::from_file(&std::fs::read("/etc/resolv.conf").unwrap_or_default()))
    }

    fn from_file(text: &[u8]) -> Self {
        let (system, _) = resolv_conf::Config::parse_with_errors(text);
        let servers = system.get_nameservers_or_local().into_iter();
        Self { servers: servers.map(|ip| (IpAddr::from(ip), PORT).into()).collect(), system }
    }

    /// Returns the full names that `name` may stand for, in the order of resolv.conf(5).
    fn names(&self, name: &str) -> Vec<String> {
        if let Some(rooted) = name.strip_suffix('.') {
            return vec![rooted.to_owned()];
        }
        let domains = self.system.get_last_search_or_domain().map(|it| it.trim_end_matches('.'));
        let domains = domains.filter(|domain| !domain.is_empty());
        let mut names: Vec<_> = domains.map(|domain| format!("{name}.{domain}")).collect();
        let is_full = name.matches('.').count() >= self.system.ndots as usize;
        names.insert(if is_full { 0 } else { names.len() }, name.to_owned());
        names
    }

    /// Returns the hosts and ports of a service. Returns none if there is no such name.
    pub(super) async fn srv(&self, name: &str) -> io::Result<Vec<(String, u16)>> {
        let mut result = Ok(Vec::new());
        for name in self.names(name) {
            match self.ask_all(&name).await {
                Ok(records) if records.is_empty() => {}
                Ok(records) => return Ok(records),
                Err(error) => result = Err(error),
            }
        }
        result
    }

    async fn ask_all(&self, name: &str) -> io::Result<Vec<(String, u16)>> {
        let mut id = [0; 2];
        getrandom::fill(&mut id).map_err(io::Error::other)?;
        let query = DnsQuery::new(id, name, TYPE::SRV)?;
        let time_max = Duration::from_secs(self.system.timeout.clamp(1, 30).into());
        let mut last = io::Error::other("there is no name server");
        for server in (0..self.system.attempts.clamp(1, 5)).flat_map(|_| &self.servers) {
            let records = query.ask(*server, self.system.use_vc, |record| match record {
                RData::SRV(srv) => Some((srv.target.to_string(), srv.port)),
                _ => None,
            });
            let answer = timeout(time_max, records).await;
            match answer.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())) {
                Ok(records) => return Ok(records),
                Err(error) => last = io::Error::other(format!("name server {server}: {error}")),
            }
        }
        Err(last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follows_the_servers_and_the_search_list_of_the_system() {
        let text = b"nameserver 192.0.2.1\nnonsense\nsearch a.test b.test.\noptions ndots:3\n";
        let resolver = Resolver::from_file(text);
        assert_eq!(resolver.servers, ["192.0.2.1:53".parse().unwrap()]);
        assert_eq!(resolver.names("s.t.etcd"), ["s.t.etcd.a.test", "s.t.etcd.b.test", "s.t.etcd"]);
        assert_eq!(resolver.names("s.t.etcd.test")[0], "s.t.etcd.test");
        assert_eq!(resolver.names("s.t.etcd."), ["s.t.etcd"]);
        assert!(Resolver::from_file(b"").servers[0].ip().is_loopback());
    }
}
