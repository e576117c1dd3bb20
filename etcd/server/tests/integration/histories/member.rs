//! A member: its site, its program, and its clients.

use crate::support::site::{self, Site};
use raftwire_memberkit::client::Client;
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::fmt;

/// The limit for a request. It is small, so that the databases stay small.
pub(super) const REQUEST_BYTES_MAX: usize = 8 << 10;
/// A member takes a snapshot after so many entries.
pub(super) const SNAPSHOT_ENTRIES: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    Etcd,
    Raftwire,
}

impl Program {
    pub(super) const fn other(self) -> Self {
        match self {
            Self::Etcd => Self::Raftwire,
            Self::Raftwire => Self::Etcd,
        }
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Etcd { "etcd" } else { "raftwire" })
    }
}

pub(super) struct Member {
    pub(super) site: Site,
    /// The program that runs, or that starts next.
    pub(super) program: Program,
    /// The client of each user who has logged in. The empty name has no token.
    pub(super) clients: BTreeMap<&'static str, Client>,
}

impl Member {
    pub(super) fn new(number: u64, program: Program) -> Self {
        Self { site: Site::new(&format!("m{number}")), program, clients: BTreeMap::new() }
    }

    /// Starts the program with the flags that name the cluster. Both programs get the same flags.
    pub(super) fn start(&mut self, release: &'static str, cluster_flags: &str) {
        let checkpoints = match release {
            "3.4" | "3.5" => "--experimental-enable-lease-checkpoint",
            _ => "--feature-gates=LeaseCheckpoint=true",
        };
        let flags = format!(
            "{cluster_flags} {checkpoints} --logger=zap --heartbeat-interval=50 --election-timeout=700 \
            --pre-vote=true --strict-reconfig-check=false --bcrypt-cost=4 \
            --max-request-bytes={REQUEST_BYTES_MAX} --snapshot-count={SNAPSHOT_ENTRIES}"
        );
        self.site.flags = flags.split(' ').map(str::to_owned).collect();
        self.site.start(match self.program {
            Program::Etcd => site::Program::Etcd(release),
            Program::Raftwire => site::Program::Raftwire,
        });
        self.clients.insert("", self.site.client());
    }

    pub(super) fn end(&mut self, signal: Signal) {
        self.clients.clear();
        self.site.end(signal);
    }

    pub(super) fn assert_alive(&mut self) {
        assert_eq!(
            self.site.exit_status(),
            None,
            "{} ({}) has ended",
            self.site.name,
            self.program
        );
    }

    /// Returns how many snapshots of a leader either program has installed here.
    pub(super) fn received_snapshots(&self) -> usize {
        let log = self.site.log();
        log.matches("applied snapshot").chain(log.matches("installed a snapshot")).count()
    }
}
