//! Finds all host names of an address, as Go does. The resolver of the system returns only the first.
//!
//! A line of the hosts file may have several names. In Kubernetes, DNS has a name for each service that selects a pod.
//!
//! `dns.rs` sends the queries, and `address.rs` compares the names with a certificate.

use super::{Resolver, files};
use std::net::{IpAddr, Ipv4Addr};
use tokio::task::spawn_blocking;

/// Go and the system ignore further name servers.
const SERVERS_MAX: usize = 3;
/// How long a name server gets at most. All of them then fit into the time of a handshake.
const ANSWER_SECONDS_MAX: u32 = 3;

/// When the hosts file is consulted.
#[derive(Debug, PartialEq)]
enum HostsFile {
    BeforeDns,
    AfterDns,
    Never,
}

/// Returns whether `is_wanted` accepts a name of the address. A lookup that fails finds no name.
pub(super) async fn has_name(address: IpAddr, is_wanted: impl Fn(&str) -> bool) -> bool {
    // On Windows, any user may create `\etc\hosts` or listen on port 53.
    if !cfg!(unix) {
        return first_name(address).await.is_some_and(|first| is_wanted(&first));
    }
    let order = hosts_file_order(&String::from_utf8_lossy(&read("/etc/nsswitch.conf").await));
    let listed = match order {
        HostsFile::Never => Vec::new(),
        _ => listed_names(&String::from_utf8_lossy(&read("/etc/hosts").await), address),
    };
    if order == HostsFile::BeforeDns && !listed.is_empty() {
        return listed.iter().any(|name| is_wanted(name));
    }
    // The system knows whether it uses DNS at all.
    let Some(first) = first_name(address).await else { return false };
    if is_wanted(&first) {
        return true;
    }
    let resolver = Resolver::from_file(&read("/etc/resolv.conf").await);
    let resolver = resolver.limited(SERVERS_MAX, ANSWER_SECONDS_MAX);
    let Ok(records) = resolver.ptr(&reverse_name(address)).await else { return false };
    let names = if records.is_empty() { listed } else { records };
    names.iter().any(|name| is_wanted(name))
}

/// Returns the name that the resolver of the system has for an address.
async fn first_name(address: IpAddr) -> Option<String> {
    let name = spawn_blocking(move || dns_lookup::lookup_addr(&address)).await.ok()?.ok()?;
    name.parse::<IpAddr>().is_err().then_some(name)
}

/// Reads the order of the sources from `nsswitch.conf`.
fn hosts_file_order(nsswitch: &str) -> HostsFile {
    let line = nsswitch.lines().find_map(|it| it.split('#').next()?.trim().strip_prefix("hosts:"));
    let sources: Vec<_> = line.unwrap_or("").split_ascii_whitespace().collect();
    let place = |name: &str| sources.iter().position(|it| *it == name);
    match (place("files"), place("dns")) {
        (Some(files), Some(dns)) if dns < files => HostsFile::AfterDns,
        // Without `dns` in the line, Go takes any other source for DNS.
        (Some(1..), None) => HostsFile::AfterDns,
        (None, _) if !sources.is_empty() => HostsFile::Never,
        _ => HostsFile::BeforeDns,
    }
}

/// Reads a file of the system. One that is missing counts as empty.
async fn read(path: &'static str) -> Vec<u8> {
    let contents = spawn_blocking(move || files::read(path.as_ref())).await;
    contents.ok().and_then(Result::ok).unwrap_or_default()
}

/// Returns the names that a hosts file has for an address.
fn listed_names(hosts: &str, address: IpAddr) -> Vec<String> {
    let lines = hosts.lines().filter_map(|line| {
        let mut words = line.split('#').next()?.split_ascii_whitespace();
        (words.next()?.parse::<IpAddr>().ok()?.to_canonical() == address).then_some(words)
    });
    lines.flatten().map(str::to_owned).collect()
}

/// Returns the name under which DNS has the PTR records of an address.
fn reverse_name(address: IpAddr) -> String {
    match address {
        IpAddr::V4(it) => {
            format!("{}.in-addr.arpa", Ipv4Addr::from_bits(it.to_bits().swap_bytes()))
        }
        IpAddr::V6(it) => {
            let digits = format!("{:032x}", it.to_bits());
            digits.chars().rev().flat_map(|digit| [digit, '.']).chain("ip6.arpa".chars()).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_each_name_of_each_line_of_the_hosts_file() {
        let hosts =
            "# 10.0.0.1 no\n10.0.0.1\ta a.test#no\r\n10.0.0.11 no\nnonsense\n\n ::ffff:10.0.0.1 b";
        assert_eq!(listed_names(hosts, [10, 0, 0, 1].into()), ["a", "a.test", "b"]);
    }

    #[test]
    fn reads_the_order_of_the_sources() {
        for (text, order) in [
            ("", HostsFile::BeforeDns),
            ("#hosts: dns\nhosts:\tfiles", HostsFile::BeforeDns),
            ("hosts: resolve [!UNAVAIL=return] files myhostname dns", HostsFile::BeforeDns),
            ("hosts: dns files", HostsFile::AfterDns),
            ("hosts: resolve files", HostsFile::AfterDns),
            ("passwd: files\nhosts: dns # files", HostsFile::Never),
        ] {
            assert_eq!(hosts_file_order(text), order, "{text}");
        }
    }
}
