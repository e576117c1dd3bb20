//! Derives from the settings how this member identifies itself.

use crate::transport::TransportConfig;
use crate::transport::protocol::identity::Identity;
#[cfg(feature = "secret")]
use crate::transport::protocol::secret::Keyring;
use std::hash::{BuildHasher, RandomState};

impl Identity {
    pub(crate) fn of(config: &TransportConfig) -> Self {
        let mut urls: Vec<_> = config.urls.iter().map(ToString::to_string).collect();
        urls.sort();
        let dialect = match (config.codec.dialect.has_extras(), config.has_groups) {
            (false, false) => None,
            (true, false) => Some("raft-rs"),
            (false, true) => Some("groups"),
            (true, true) => Some("raft-rs, groups"),
        };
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
