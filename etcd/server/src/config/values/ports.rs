//! More addresses to listen on, and the options of all sockets.

use clap::Args;

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct PortsConfig {}
