//! The program `raftwire-etcd`, which takes the place of `etcd`.

mod flags;

pub use crate::config::{ClusterState, ListenUrl, Settings, TlsFlags};
pub use crate::state::{cluster_id, member_id};
pub use flags::Flags;

use std::process::ExitCode;

/// Runs a member until it ends or gets a signal. [`Settings`] has more of etcd's flags.
#[must_use]
pub fn run(flags: &Flags) -> ExitCode {
    Settings::from(flags.clone()).run()
}
