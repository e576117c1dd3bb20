//! Checks that a client's certificate belongs to the address from which the client has connected.

use super::handshake::invalid;
use super::x509::AltNames;
use std::io;
use std::net::IpAddr;
use tokio::net::lookup_host;
use tokio::task::spawn_blocking;

/// Checks that the certificate contains the address or one of its host names.
///
/// Source: etcd `client/pkg/transport/listener_tls.go` (`checkCertSAN`).
pub(super) async fn check_address(names: &AltNames, address: IpAddr) -> io::Result<()> {
    let AltNames { hosts, addresses, .. } = names;
    if (hosts.is_empty() && addresses.is_empty())
        || addresses.iter().any(|it| it.to_canonical() == address)
    {
        return Ok(());
    }
    if !hosts.is_empty() {
        let found = spawn_blocking(move || dns_lookup::lookup_addr(&address)).await;
        // Without a name, the lookup returns the address as text.
        if let Ok(Ok(found)) = found
            && found.parse::<IpAddr>().is_err()
            && hosts.iter().any(|host| is_host(host, found.trim_end_matches('.')))
        {
            return Ok(());
        }
        for host in hosts.iter().filter(|host| !host.starts_with("*.")) {
            if let Ok(mut found) = lookup_host((host.as_str(), 0)).await
                && found.any(|found| found.ip().to_canonical() == address)
            {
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
    match host.strip_prefix('*') {
        Some(end) if end.starts_with('.') => name.ends_with(end),
        _ => host == name,
    }
}
