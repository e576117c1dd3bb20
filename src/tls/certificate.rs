//! Reads the names and the dates in a certificate.
//!
//! `x509` parses the bytes, and `verify.rs` decides whether a certificate is accepted.

use super::TlsError;
use super::files::Files;
use super::x509::{Outline, Parsed};
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::{Duration, SystemTime};
use tokio_rustls::TlsStream;
use tokio_rustls::rustls::pki_types::CertificateDer;

/// Returns the common name in the certificate of the other side, which may be empty.
///
/// Returns `None` if the other side has sent no certificate, or one whose names cannot be read.
#[must_use]
pub fn common_name<S>(stream: &TlsStream<S>) -> Option<String> {
    let certificate = stream.get_ref().1.peer_certificates()?.first()?;
    Some(Parsed::new(certificate).ok()?.common_name)
}

/// A certificate from a file of this process, which is not verified.
#[derive(Clone, Debug)]
pub struct Certificate {
    der: CertificateDer<'static>,
    validity: RangeInclusive<SystemTime>,
}

impl Certificate {
    /// Reads all certificates of a file in PEM. There is at least one. As in Go, a broken block of PEM is skipped.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read, or has no certificate or an invalid one.
    pub fn read_all(path: &Path) -> Result<Vec<Self>, TlsError> {
        let path = path.to_owned();
        let all = Files::of([&path])?.certificates(&path)?.into_iter().map(|der| {
            let seconds = Outline::new(&der)?.validity;
            let time = |seconds| SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds));
            Some(Self { der, validity: time(seconds.start)?..=time(seconds.end)? })
        });
        all.collect::<Option<_>>().ok_or(TlsError::Content(path, "valid certificate"))
    }

    /// Returns from when to when the certificate is valid. Times before 1970 become 1970.
    #[must_use]
    pub const fn validity(&self) -> &RangeInclusive<SystemTime> {
        &self.validity
    }

    /// Returns whether a client that dials this host name or address finds it in the certificate.
    #[must_use]
    pub fn is_valid_for(&self, host: &str) -> bool {
        Parsed::new(&self.der).is_ok_and(|it| it.extensions.names.contain(host))
    }
}
