//! A member of a cluster, as a process that `cluster`, `replace` and `bench client` start.

use crate::allocator::{self, Allocator};
use crate::ports;
use raftwire_etcd::program::{self, Flags};
use rustix::process::{Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::thread;

/// The name of the hidden subcommand.
pub(crate) const COMMAND: &str = "member";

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
    peer_scheme: &str,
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
            format!("--listen-peer-urls={peer_scheme}://{peer}"),
            format!("--initial-advertise-peer-urls={peer_scheme}://{peer}"),
            format!("--listen-client-urls=http://{clients}"),
            format!("--advertise-client-urls=http://{clients}"),
        ]
    };
    all.map(flags).collect()
}

/// Runs a member with the allocator of `raftwire-etcd`.
///
/// It stops when its standard input is closed. This also happens when the process that started it ends for
/// any reason.
pub(crate) fn run(flags: &Flags) -> ExitCode {
    if let Err(error) = allocator::ensure(Allocator::Mimalloc) {
        eprintln!("cannot restart with mimalloc: {error}");
        return ExitCode::FAILURE;
    }
    thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        let _ = kill_process(getpid(), Signal::TERM);
    });
    program::run(flags)
}
