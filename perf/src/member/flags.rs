//! The addresses of a new cluster's members, and etcd's flags for them.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::ports;

/// The addresses of a member.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Addresses {
    pub(crate) peer: SocketAddr,
    pub(crate) clients: SocketAddr,
}

impl Addresses {
    /// Chooses free addresses on this machine for `members` members.
    pub(crate) fn find(members: u64) -> io::Result<Vec<Self>> {
        let ports = ports::find(2 * members)?;
        Ok(ports.as_chunks().0.iter().map(|&[peer, clients]| Self { peer, clients }).collect())
    }
}

/// Returns etcd's flags for each founder of a cluster. The founders have the numbers 1, 2, and so on.
pub(crate) fn founder_flags(
    founders: &[Addresses],
    [peer_scheme, client_scheme]: [&str; 2],
    token: &str,
    data_dir: impl Fn(u64) -> PathBuf,
) -> Vec<Vec<String>> {
    let all = (1..).zip(founders);
    let cluster = all.clone().map(|(number, at)| format!("{number}={peer_scheme}://{}", at.peer));
    let cluster = cluster.collect::<Vec<_>>().join(",");
    let flags = |(number, Addresses { peer, clients }): (u64, &Addresses)| {
        vec![
            format!("--name={number}"),
            format!("--data-dir={}", data_dir(number).display()),
            format!("--initial-cluster={cluster}"),
            format!("--initial-cluster-token={token}"),
            format!("--listen-peer-urls={peer_scheme}://{peer}"),
            format!("--initial-advertise-peer-urls={peer_scheme}://{peer}"),
            format!("--listen-client-urls={client_scheme}://{clients}"),
            format!("--advertise-client-urls={client_scheme}://{clients}"),
        ]
    };
    all.map(flags).collect()
}
