//! The settings for the version of the cluster.

use super::parsers::duration;
use clap::Args;
use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The variable that raises or pins the version. etcd would refuse a flag for it, but ignores a variable.
pub(crate) const CLUSTER_VERSION: &str = "RAFTWIRE_CLUSTER_VERSION";

/// The releases of etcd 3 with which the member can live.
const MINORS: RangeInclusive<u32> = 4..=7;

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct VersionConfig {
    /// How often a leader looks whether a downgrade is complete. With 0, only `etcdctl downgrade cancel` ends one
    #[arg(long, alias = "experimental-downgrade-check-time")]
    #[arg(value_name = "DURATION", default_value = "5s", value_parser = duration)]
    pub(crate) downgrade_check_time: Duration,
    #[arg(skip = std::env::var_os(CLUSTER_VERSION))]
    variable: Option<OsString>,
}

impl VersionConfig {
    /// Returns the minor version that the variable names: 5 for `3.5`.
    pub(crate) fn minor(&self) -> Option<u32> {
        let text = self.text();
        let names = |minor: &u32| text == format!("3.{minor}") || text == format!("3.{minor}.0");
        MINORS.into_iter().find(names)
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.text().is_empty() || self.minor().is_some()
    }

    pub(crate) fn text(&self) -> String {
        self.variable.as_deref().unwrap_or_default().to_string_lossy().trim().to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variable_names_a_release_or_nothing() {
        let read = |text: &str| {
            let config =
                VersionConfig { downgrade_check_time: Duration::ZERO, variable: Some(text.into()) };
            config.is_valid().then(|| config.minor())
        };
        assert_eq!(["", "3.4", "3.7.0\r"].map(read), [None, Some(4), Some(7)].map(Some));
        assert_eq!(["3.3", "3.8", "3", "3.50", "newest"].map(read), [None; 5]);
    }
}
