//! The settings for passwords and tokens.

use clap::Args;

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct AuthConfig {}
