//! Why the settings of TLS, or their files, are invalid.

use std::fmt;
use std::io;
use std::path::PathBuf;
use tokio_rustls::rustls;

/// Why the settings of TLS, or their files, are invalid.
///
/// Each error includes its cause in its text.
#[derive(Debug)]
#[non_exhaustive]
pub enum TlsError {
    /// A file cannot be read or written.
    File(PathBuf, io::Error),
    /// A file does not contain what it should, in PEM.
    Content(PathBuf, &'static str),
    /// A certificate, its key or a list of revoked certificates cannot be used.
    Rejected(PathBuf, rustls::Error),
    /// There is no such cipher suite.
    CipherSuite(String),
    /// `version_min` is above `version_max`.
    Versions,
    /// The certificate could not be generated.
    Generate(rcgen::Error),
    /// TLS 1.2 is the only version, and all cipher suites are for TLS 1.3.
    NoCipherSuite,
}

impl fmt::Display for TlsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path, error) => write!(f, "cannot use {}: {error}", path.display()),
            Self::Content(path, what) => write!(f, "{} contains no {what} in PEM", path.display()),
            Self::Rejected(path, error) => write!(f, "cannot use {}: {error}", path.display()),
            Self::CipherSuite(name) => write!(f, "unknown or insecure cipher suite: {name}"),
            Self::NoCipherSuite => {
                f.write_str("none of the cipher suites can be used with TLS 1.2")
            }
            Self::Versions => f.write_str("the lowest TLS version is above the highest"),
            Self::Generate(error) => write!(f, "cannot generate a certificate: {error}"),
        }
    }
}

impl std::error::Error for TlsError {}
