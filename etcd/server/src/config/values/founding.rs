//! The settings for where the log is, and for how a cluster is founded.

use clap::Args;

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct FoundingConfig {}
