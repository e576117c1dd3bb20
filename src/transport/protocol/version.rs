//! The versions that members report to each other, and which of them are compatible.
//!
//! `identity.rs` has the headers. The embedder decides the version of the cluster.
//!
//! Source: etcd 3.7.4, `rafthttp/util.go:169-183` (`checkVersionCompatibility`) and
//! `stream.go:52-65` (`supportedStream`). Only major and minor count.

use std::fmt;
use std::str::FromStr;

/// A member's version, `MAJOR.MINOR.PATCH` with an optional pre-release and build, as in
/// `3.8.0-alpha.0`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version(semver::Version);

/// The text is not a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VersionError;

impl fmt::Display for VersionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not a version of the form MAJOR.MINOR.PATCH")
    }
}

impl std::error::Error for VersionError {}

impl Version {
    /// Creates the version of a release.
    #[must_use]
    pub const fn new(major: u64, minor: u64, patch: u64) -> Self {
        Self(semver::Version::new(major, minor, patch))
    }

    /// The assumed version of a member that reports none.
    pub(crate) const UNREPORTED: Self = Self::new(2, 0, 0);

    fn release(&self) -> (u64, u64) {
        (self.0.major, self.0.minor)
    }

    /// Whether the version is `min` or newer. The patch number is ignored.
    pub(crate) fn is_at_least(&self, min: &Self) -> bool {
        self.release() >= min.release()
    }

    /// Whether a server of this version offers both streams to a client of version `client`.
    ///
    /// This is true for servers since 2.1. It is also assumed if the server is at least as new as the client.
    pub(crate) fn serves_streams(&self, client: &Self) -> bool {
        self.release() >= client.release() || self.release() >= (2, 1)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Version {
    type Err = VersionError;

    fn from_str(text: &str) -> Result<Self, VersionError> {
        semver::Version::parse(text).map(Self).map_err(|_| VersionError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(text: &str) -> Version {
        text.parse().unwrap()
    }

    #[test]
    fn compares_only_major_and_minor() {
        for (of, min, is_at_least) in [
            ("3.4.23", "3.4.0", true),
            ("3.4.0", "3.4.23", true),
            ("3.8.0-alpha.0", "3.8.0", true),
            ("4.0.0", "3.9.0", true),
            ("3.4.23", "3.5.0", false),
            ("2.3.8", "3.0.0", false),
        ] {
            assert_eq!(version(of).is_at_least(&version(min)), is_at_least, "{of}, {min}");
        }
    }

    #[test]
    fn servers_offer_streams_since_2_1() {
        let local = version("3.6.0");
        for (server, serves) in
            [("2.0.0", false), ("2.1.0", true), ("3.4.1", true), ("9.0.0", true)]
        {
            assert_eq!(version(server).serves_streams(&local), serves, "{server}");
        }
    }

    #[test]
    fn rejects_invalid_versions() {
        for text in
            ["", "3", "3.4", "3.4.x", "v3.4.0", "3.4.0.1", "03.4.0", "99999999999999999999.0.0"]
        {
            assert_eq!(text.parse::<Version>(), Err(VersionError), "{text}");
        }
    }
}
