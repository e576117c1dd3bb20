//! Chooses the name servers that are asked for SRV records.

use raftwire::tls::Resolver;
use std::io;
use std::net::{IpAddr, SocketAddr};

/// The variable with name servers that replace `/etc/resolv.conf`.
const SERVERS: &str = "RAFTWIRE_DNS_SERVERS";

pub(super) fn resolver() -> io::Result<Resolver> {
    let listed = std::env::var(SERVERS).unwrap_or_default();
    let listed = listed.split(',').map(str::trim).filter(|text| !text.is_empty());
    let parse = |text: &str| {
        text.parse().or_else(|_| text.parse::<IpAddr>().map(|ip| (ip, Resolver::PORT).into()))
    };
    let servers: Vec<SocketAddr> = listed.map(parse).collect::<Result<_, _>>().map_err(|_| {
        io::Error::other(format!("{SERVERS} must list IP addresses, with or without a port"))
    })?;
    if !servers.is_empty() {
        return Ok(Resolver::new(servers));
    }
    Ok(Resolver::from_file(&std::fs::read("/etc/resolv.conf").unwrap_or_default()))
}
