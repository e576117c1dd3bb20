//! Derives from the settings how this member identifies itself, and how another member differs from it.

use crate::transport::protocol::identity::Identity;
use crate::transport::protocol::reported_identity::ReportedIdentity;
#[cfg(feature = "secret")]
use crate::transport::protocol::secret::Keyring;
use crate::transport::{ConnectionError, TransportConfig};
use crate::{ClusterId, MemberId};
use std::hash::{BuildHasher, RandomState};

impl Identity {
    pub(crate) fn of(config: &TransportConfig) -> Self {
        let mut urls: Vec<_> = config.urls.iter().map(ToString::to_string).collect();
        urls.sort();
        let dialect = config.dialect_name();
        Self {
            id_text: config.id.to_string(),
            cluster_text: config.cluster.to_string(),
            version: config.version.clone(),
            version_text: config.version.to_string(),
            version_min: config.version_min.clone(),
            dialect,
            process_text: dialect.map(|_| format!("{:016x}", RandomState::new().hash_one(()))),
            has_groups: config.has_groups,
            is_duplex: config.is_duplex,
            compresses: config.has_compression(),
            urls_text: urls.join(","),
            #[cfg(feature = "secret")]
            keyring: config.secret.as_ref().map(|secret| Keyring::new(secret, config.cluster)),
        }
    }
}

impl ReportedIdentity {
    /// If `error` reports a mismatch, returns a text with the other member's value and ours. `expected` is the member that was dialed.
    pub(crate) fn difference(
        &self,
        error: &ConnectionError,
        expected: Option<MemberId>,
        config: &TransportConfig,
    ) -> Option<String> {
        let names = &config.names;
        let (what, theirs, ours) = match error {
            ConnectionError::ClusterMismatch => {
                // Show the id as the operator has configured it: in decimal for an application, and in hex for etcd.
                let text =
                    |id: ClusterId| if names.are_own() { id.0.to_string() } else { id.to_string() };
                ("cluster id", text(self.cluster?), text(config.cluster))
            }
            ConnectionError::MemberMismatch => {
                let (found, expected) = (names.of(self.member?), names.of(expected?));
                return (found != expected).then(|| format!("its id is {found}, not {expected}"));
            }
            ConnectionError::IncompatibleVersion => {
                ("version", self.version.as_ref()?.to_string(), config.version.to_string())
            }
            ConnectionError::DialectMismatch => {
                let text = |dialect: Option<&str>| format!("{:?}", dialect.unwrap_or("etcd"));
                ("dialect", text(Some(self.dialect.as_deref()?)), text(config.dialect_name()))
            }
            _ => return None,
        };
        (theirs != ours).then(|| format!("its {what} is {theirs}, and ours is {ours}"))
    }
}
