//! Chooses the cryptography.
//!
//! This file picks rustls's provider and its cipher suites, and `files.rs` builds the configurations with them.

use super::{TlsConfig, TlsError, TlsVersion};
use tokio_rustls::rustls::SupportedCipherSuite;
use tokio_rustls::rustls::crypto::CryptoProvider;

/// Returns aws-lc-rs. ring lacks the curve P-521, on which etcd generates its keys for `--peer-auto-tls`.
#[cfg(feature = "tls")]
pub(super) fn default() -> Option<CryptoProvider> {
    use tokio_rustls::rustls::{CipherSuite, crypto::aws_lc_rs};
    let mut provider = aws_lc_rs::default_provider();
    // Prefer Go's favourite, so that members use the same suite whether they are etcd or not.
    provider.cipher_suites.sort_by_key(|it| it.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    Some(provider)
}

/// Returns the default of the process.
#[cfg(not(feature = "tls"))]
pub(super) fn default() -> Option<CryptoProvider> {
    CryptoProvider::get_default().map(|provider| CryptoProvider::clone(provider))
}

/// Removes the cipher suites that the settings do not allow.
pub(super) fn restrict(
    mut provider: CryptoProvider,
    config: &TlsConfig,
) -> Result<CryptoProvider, TlsError> {
    let wanted = &config.cipher_suites;
    if wanted.is_empty() {
        return Ok(provider);
    }
    let is_named = |suite: &SupportedCipherSuite, wanted: &String| {
        let name = format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
        // etcd also accepts the names of the ChaCha20 suites without their hash.
        *wanted == name || Some(wanted.as_str()) == name.strip_suffix("_SHA256")
    };
    let suites = &mut provider.cipher_suites;
    if let Some(unknown) = wanted.iter().find(|name| !suites.iter().any(|it| is_named(it, name))) {
        return Err(TlsError::CipherSuite(unknown.clone()));
    }
    suites.retain(|it| it.tls13().is_some() || wanted.iter().any(|name| is_named(it, name)));
    if config.version_max == TlsVersion::V1_2 && suites.iter().all(|it| it.tls13().is_some()) {
        return Err(TlsError::NoCipherSuite);
    }
    Ok(provider)
}
