//! Checks that a client's certificate belongs to the address from which the client has connected.
//!
//! `handshake.rs` calls it after the handshake, and `reverse.rs` finds the host names of an address.

use super::handshake::invalid;
use super::reverse::has_name;
use super::x509::AltNames;
use std::io;
use std::net::IpAddr;
use tokio::net::lookup_host;
use tokio::task::JoinSet;

/// Checks that the certificate contains the address or one of its host names.
///
/// Source: etcd 3.7.4, `client/pkg/transport/listener_tls.go:223-252` (`checkCertSAN`).
pub(super) async fn check_address(names: &AltNames, address: IpAddr) -> io::Result<()> {
    let AltNames { hosts, addresses, .. } = names;
    if (hosts.is_empty() && addresses.is_empty())
        || addresses.iter().any(|it| it.to_canonical() == address)
    {
        return Ok(());
    }
    if !hosts.is_empty() {
        // Many networks do not answer reverse lookups. Waiting for one would use up the time of the handshake.
        let (mut lookups, wanted) = (JoinSet::new(), hosts.clone());
        let is_wanted = move |name: &str| wanted.iter().any(|host| is_host(host, name));
        lookups.spawn(has_name(address, is_wanted));
        lookups.spawn(one_resolves_to(hosts.clone(), address));
        while let Some(is_found) = lookups.join_next().await {
            if is_found? {
                return Ok(());
            }
        }
    }
    let addresses = addresses.iter().map(ToString::to_string);
    let names = hosts.iter().cloned().chain(addresses).collect::<Vec<_>>().join(", ");
    Err(invalid(format!("the certificate is for {names}, and not for {address}")))
}

/// Whether `name` is `host`. `*.a` is each name that ends with `.a`.
fn is_host(host: &str, name: &str) -> bool {
    let name = name.trim_suffix('.');
    let is_match = match host.strip_prefix('*') {
        Some(end) if end.starts_with('.') => name.ends_with(end),
        _ => host == name,
    };
    is_match && is_well_formed(name)
}

/// Returns whether Go keeps this name in the result of a reverse lookup.
///
/// Source: Go `net/dnsclient.go` (`isDomainName`).
fn is_well_formed(name: &str) -> bool {
    let is_label = |it: &str| {
        (1..=63).contains(&it.len())
            && !it.starts_with('-')
            && !it.ends_with('-')
            && it.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let is_numeric = name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    name.len() <= 253 && !is_numeric && name.split('.').all(is_label)
}

async fn one_resolves_to(hosts: Vec<String>, address: IpAddr) -> bool {
    for host in hosts {
        if !host.starts_with("*.")
            && let Ok(mut found) = lookup_host((host, 0)).await
            && found.any(|found| found.ip().to_canonical() == address)
        {
            return true;
        }
    }
    false
}
