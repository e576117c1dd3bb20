//! The settings for metrics and for warnings about slow requests.

use super::parsers::duration_or;
use clap::Args;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct ObservingConfig {
    /// Which metrics to collect: basic, or extensive for a histogram of the time of each method
    #[arg(long, value_name = "LEVEL", default_value = "basic")]
    pub(crate) metrics: String,
    /// Warn if applying a request or reading a range takes longer. 0 is the default
    #[arg(long, alias = "experimental-warning-apply-duration", value_name = "DURATION")]
    #[arg(default_value = "100ms", value_parser = |text: &str| duration_or(text, 100))]
    pub(crate) warning_apply_duration: Duration,
    /// Warn if a request with one response takes longer. 0 is the default
    #[arg(long, alias = "experimental-warning-unary-request-duration", value_name = "DURATION")]
    #[arg(default_value = "300ms", value_parser = |text: &str| duration_or(text, 300))]
    pub(crate) warning_unary_request_duration: Duration,
}
