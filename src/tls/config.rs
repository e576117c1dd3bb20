//! The settings of TLS.
//!
//! They only name the files and the checks. `files.rs` reads the files, and `verify.rs` checks certificates.

use std::path::PathBuf;
use std::time::Duration;

/// The settings of [`Tls`](super::Tls).
///
/// All files are in PEM. They may be replaced while the process runs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsConfig {
    /// The certificate with which this process accepts connections, and opens them if there is no
    /// [`client_certificate`](Self::client_certificate).
    pub certificate: KeyPairFiles,
    /// The certificate with which this process opens connections. None by default.
    pub client_certificate: Option<KeyPairFiles>,
    /// The certificates of the CAs that sign those of clients and servers. None by default.
    ///
    /// With a CA, each client must have a certificate. Without one, anybody may connect, and this process opens
    /// no connections unless it has a [`server_ca`](Self::server_ca), or [`check_servers`](Self::check_servers) is off.
    ///
    /// Only a CA that is valid now may issue certificates. Any other entry admits just the identical certificate.
    ///
    /// To replace a CA without an interruption, add the new one to the file of each process. Then
    /// replace the certificates, and then remove the old CA.
    pub ca: Option<PathBuf>,
    /// The CAs that sign the certificates of servers if there is no [`ca`](Self::ca), such as those of the system.
    /// None by default.
    pub server_ca: Option<PathBuf>,
    /// The certificates that the CAs have revoked, in PEM or DER. None by default.
    ///
    /// As in etcd, a client is refused if it sends a certificate with a listed serial number, whoever has signed the list.
    /// For servers, and for CAs that a client does not send, only the lists of their issuers count.
    /// All are refused while the file cannot be read.
    pub crl: Option<PathBuf>,
    /// The names of which each certificate must have one. Any by default.
    pub allowed: AllowedNames,
    /// Whether a client must connect from an address in its certificate. On by default, as in etcd.
    ///
    /// If the certificate contains host names, one of them must resolve to the address, or the address to one of
    /// them. A certificate without names and addresses may be used from anywhere.
    pub check_addresses: bool,
    /// Whether the certificates of servers and their names are checked. On by default.
    /// If it is off, anybody on the network path can read and change everything.
    pub check_servers: bool,
    /// The name that servers' certificates must contain. By default it is the host that is dialed.
    pub server_name: Option<String>,
    /// The lowest version. TLS 1.2 by default.
    pub version_min: TlsVersion,
    /// The highest version. TLS 1.3 by default.
    pub version_max: TlsVersion,
    /// The cipher suites for TLS 1.2, by their IANA names. Empty by default, which allows all that are secure.
    ///
    /// As in etcd, the suites of TLS 1.3 are always allowed, and the list may name them.
    pub cipher_suites: Vec<String>,
    /// The protocols to choose from by ALPN. Only `http/1.1` by default.
    ///
    /// A client that offers none is accepted. Unless the list is empty, the transport also offers `raftwire`, by which a shared port recognises it.
    pub protocols: Vec<String>,
    /// How long a handshake may take. 10 s by default, as in etcd.
    pub handshake_timeout: Duration,
}

/// A certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::exhaustive_structs, reason = "a certificate has one key")]
pub struct KeyPairFiles {
    /// The certificate, followed by those of intermediate CAs.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

/// The names that certificates must have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum AllowedNames {
    /// All certificates are allowed.
    #[default]
    Any,
    /// The common name must be one of these.
    Common(Vec<String>),
    /// The certificate must be valid for one of these host names or addresses.
    Hosts(Vec<String>),
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum TlsVersion {
    /// TLS 1.2.
    V1_2,
    /// TLS 1.3.
    V1_3,
}

impl TlsConfig {
    /// Returns the default settings with this certificate and key.
    #[must_use]
    pub fn new(certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self {
            certificate: KeyPairFiles { certificate: certificate.into(), key: key.into() },
            client_certificate: None,
            ca: None,
            server_ca: None,
            crl: None,
            allowed: AllowedNames::Any,
            check_addresses: true,
            check_servers: true,
            server_name: None,
            version_min: TlsVersion::V1_2,
            version_max: TlsVersion::V1_3,
            cipher_suites: Vec::new(),
            protocols: vec!["http/1.1".to_owned()],
            handshake_timeout: Duration::from_secs(10),
        }
    }

    pub(super) fn alpn(&self) -> Vec<Vec<u8>> {
        self.protocols.iter().map(|name| name.as_bytes().to_vec()).collect()
    }
}
