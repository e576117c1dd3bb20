//! The settings for metrics and for warnings about slow requests.

use clap::Args;

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct ObservingConfig {}
