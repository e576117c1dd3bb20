//! The addresses that never get a proxy: those of this host, and those in `NO_PROXY`.
//!
//! `mod.rs` reads the environment.

use crate::transport::PeerUrl;
use std::net::{IpAddr, Ipv6Addr};

/// The entries of `NO_PROXY`, each with its port. An empty port stands for all ports.
pub(super) struct Exceptions(Vec<(Hosts, String)>);

enum Hosts {
    All,
    /// The addresses that begin with the bits of `prefix`. IPv4 addresses are mapped to IPv6.
    Network {
        prefix: u128,
        mask: u128,
    },
    /// The names that end with `suffix`, which begins with a dot. `has_itself` adds the name without that dot.
    Domain {
        suffix: String,
        has_itself: bool,
    },
}

impl Exceptions {
    /// Reads a list with commas. As in Go, an invalid entry is no error, and matches nothing.
    pub(super) fn parse(list: &str) -> Self {
        Self(list.split(',').filter_map(|text| entry(&text.trim().to_lowercase())).collect())
    }

    pub(super) fn contain(&self, url: &PeerUrl) -> bool {
        let address = url.host().parse::<IpAddr>().ok().map(|it| it.to_canonical());
        if url.host() == "localhost" || address.is_some_and(|it| it.is_loopback()) {
            return true;
        }
        let name = url.host().to_lowercase();
        let (_, port) = url.authority().rsplit_once(':').unwrap_or_default();
        let has_host = |hosts: &Hosts| match (hosts, address) {
            (Hosts::All, _) => true,
            (Hosts::Network { prefix, mask }, Some(address)) => {
                let is_v4 = Ipv6Addr::from_bits(*prefix).to_ipv4_mapped().is_some();
                is_v4 == address.is_ipv4() && bits(address) & mask == *prefix
            }
            (Hosts::Domain { suffix, has_itself }, None) => {
                name.ends_with(suffix) || *has_itself && suffix.strip_prefix('.') == Some(&name)
            }
            _ => false,
        };
        self.0.iter().any(|(hosts, only)| has_host(hosts) && (only.is_empty() || only == port))
    }
}

fn entry(text: &str) -> Option<(Hosts, String)> {
    if let Some(hosts) = (text == "*").then_some(Hosts::All).or_else(|| network(text)) {
        return Some((hosts, String::new()));
    }
    let (host, port) = split_port(text).unwrap_or((text, ""));
    let hosts = match host.parse() {
        Ok(address) => Hosts::Network { prefix: bits(address), mask: u128::MAX },
        Err(_) if host.is_empty() => return None,
        Err(_) => match host.strip_prefix("*.").or_else(|| host.strip_prefix('.')) {
            Some(domain) => Hosts::Domain { suffix: format!(".{domain}"), has_itself: false },
            None => Hosts::Domain { suffix: format!(".{host}"), has_itself: true },
        },
    };
    Some((hosts, port.to_owned()))
}

/// Reads `ADDRESS/BITS`.
fn network(text: &str) -> Option<Hosts> {
    let (address, len) = text.split_once('/').filter(|(_, len)| !len.starts_with('+'))?;
    let address: IpAddr = address.parse().ok()?;
    let width: u32 = if address.is_ipv4() { 32 } else { 128 };
    let mask = u128::MAX.checked_shl(width.checked_sub(len.parse().ok()?)?).unwrap_or(0);
    Some(Hosts::Network { prefix: bits(address) & mask, mask })
}

/// Splits `HOST:PORT` or `[HOST]:PORT`.
fn split_port(text: &str) -> Option<(&str, &str)> {
    let (host, port) = text.rsplit_once(':')?;
    match host.strip_prefix('[') {
        Some(rest) => Some((rest.strip_suffix(']')?, port)),
        None => (!host.contains(':')).then_some((host, port)),
    }
}

const fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
        IpAddr::V6(address) => address.to_bits(),
    }
}
