//! etcd's flags for the members of a cluster.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use crate::ports::Addresses;

/// The flag of a member that joins a running cluster.
pub const JOINS: &str = "--initial-cluster-state=existing";

/// Returns the flags that each member needs. The member advertises the URLs at which it listens.
pub fn member_flags(name: &str, data_dir: &Path, peer_url: &str, client_url: &str) -> Vec<String> {
    vec![
        format!("--name={name}"),
        format!("--data-dir={}", data_dir.display()),
        format!("--listen-peer-urls={peer_url}"),
        format!("--initial-advertise-peer-urls={peer_url}"),
        format!("--listen-client-urls={client_url}"),
        format!("--advertise-client-urls={client_url}"),
    ]
}

/// Returns the flag `--initial-cluster`. Each item has the name and the peer URL of a member.
pub fn initial_cluster(members: impl IntoIterator<Item = (impl Display, impl Display)>) -> String {
    let members: Vec<_> = members.into_iter().map(|(name, url)| format!("{name}={url}")).collect();
    format!("--initial-cluster={}", members.join(","))
}

/// Returns all flags of each founder of a cluster. The founders have the names 1, 2, and so on.
pub fn founder_flags(
    founders: &[Addresses],
    [peer_scheme, client_scheme]: [&str; 2],
    token: &str,
    data_dir: impl Fn(u64) -> PathBuf,
) -> Vec<Vec<String>> {
    let peer_url = |at: &Addresses| format!("{peer_scheme}://{}", at.peer);
    let cluster = initial_cluster((1..).zip(founders.iter().map(peer_url)));
    let flags = |(number, at): (u64, &Addresses)| {
        let (name, client_url) = (number.to_string(), format!("{client_scheme}://{}", at.clients));
        let mut flags = member_flags(&name, &data_dir(number), &peer_url(at), &client_url);
        flags.extend([cluster.clone(), format!("--initial-cluster-token={token}")]);
        flags
    };
    (1..).zip(founders).map(flags).collect()
}
