//! Makes sure that a way into the transport keeps strangers out.
//!
//! The checks of each connection are in `protocol/secret` and in `crate::tls`.

use crate::transport::{TransportConfig, TransportError};
use std::fmt::Display;

impl TransportConfig {
    /// Fails if anybody who reaches `way` could act as a member.
    ///
    /// `needs_certificates` tells whether TLS asks each client on this way for a certificate.
    pub(crate) fn check_access(
        &self,
        way: impl Display,
        needs_certificates: bool,
    ) -> Result<(), TransportError> {
        if self.trusts_network || self.needs_secret() || (needs_certificates && self.has_ca()) {
            return Ok(());
        }
        let note = if self.has_secret() {
            ". An optional secret protects nothing"
        } else if self.has_ca() {
            ". The CA does not help here, because clients without a certificate get in too"
        } else if self.has_tls() {
            ". TLS with server_ca or from Tls::from_rustls does not tell a member from other clients"
        } else {
            ""
        };
        Err(TransportError::Unguarded(format!(
            "anybody who reaches {way} could read and write the log. Set a secret (TransportConfig::secret), \
             or TLS with a CA (TlsConfig::ca), or set TransportConfig::trusts_network if only members can connect{note}"
        )))
    }

    const fn needs_secret(&self) -> bool {
        #[cfg(feature = "secret")]
        return matches!(&self.secret, Some(secret) if !secret.is_optional());
        #[cfg(not(feature = "secret"))]
        false
    }

    fn has_ca(&self) -> bool {
        #[cfg(feature = "tls-no-provider")]
        return self.tls.as_ref().is_some_and(|tls| tls.config().ca.is_some());
        #[cfg(not(feature = "tls-no-provider"))]
        false
    }
}
