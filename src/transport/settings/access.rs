//! Makes sure that a way into the transport keeps strangers out.
//!
//! The checks of each connection are in `protocol/secret` and in `crate::tls`.

use crate::transport::{BoxSocket, TransportConfig, TransportError};
use std::fmt::Display;

impl TransportConfig {
    /// Fails if anybody who reaches `way` could act as a member.
    ///
    /// `is_ca_used` tells whether each client on this way has a certificate of the CA.
    pub(crate) fn check_access(
        &self,
        way: impl Display,
        is_ca_used: impl FnOnce() -> bool,
    ) -> Result<(), TransportError> {
        if self.trusts_network || self.needs_secret() || (self.has_ca() && is_ca_used()) {
            return Ok(());
        }
        let note = if self.has_secret() {
            ". An optional secret protects nothing"
        } else if self.has_ca() {
            ". The CA does not help here, because clients without a certificate of that CA get in too"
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

    /// Returns whether the client of `socket` has a certificate of the transport's CA.
    ///
    /// The application may have made the handshake with another CA, such as that of its own clients.
    #[cfg_attr(
        not(feature = "tls-no-provider"),
        expect(unused_variables, reason = "only TLS needs it")
    )]
    pub(crate) fn has_certificate_of_ca(&self, socket: &BoxSocket) -> bool {
        #[cfg(feature = "tls-no-provider")]
        return self
            .tls
            .as_ref()
            .zip((**socket).peer_certificates())
            .is_some_and(|(tls, chain)| tls.admits(chain));
        #[cfg(not(feature = "tls-no-provider"))]
        false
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
