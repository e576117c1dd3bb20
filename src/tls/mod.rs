//! TLS for servers and members, with etcd's settings. Needs the feature `tls` or `tls-no-provider`.
//!
//! [`TlsConfig`] names the files and the checks. [`Tls`] uses them to accept and to open connections. It knows
//! nothing of raft, so it serves the port for members and the port for clients alike.
//!
//! ```no_run
//! use raftwire::tls::{Tls, TlsConfig};
//!
//! let mut config = TlsConfig::new("member.crt", "member.key");
//! // Clients now need a certificate that this CA has signed.
//! config.ca = Some("ca.crt".into());
//! let tls = Tls::new(config)?;
//! # Ok::<(), raftwire::tls::TlsError>(())
//! ```
//!
//! # The provider of cryptography
//!
//! The feature `tls` builds aws-lc-rs. If your application has rustls with another provider, turn on only
//! `tls-no-provider`, and pass the provider to [`Tls::with_provider`]. With two providers among its features, rustls
//! panics in `ClientConfig::builder()` unless the application has installed a default.
//!
//! No provider accepts more certificates than aws-lc-rs, but one may accept fewer. ring lacks the curve P-521, which
//! etcd uses for `--peer-auto-tls`, and ECDSA with SHA-512.
//!
//! # Which certificates are accepted
//!
//! | certificate of | must |
//! |---|---|
//! | a server | be signed by the CA, be valid now, and contain the host name or address that was dialed |
//! | a client, if there is a CA | be signed by the CA, be valid now, and be [used from an address](TlsConfig::check_addresses) that it contains |
//! | both | not be [revoked](TlsConfig::crl), and have one of the [allowed names](TlsConfig::allowed) |
//!
//! The rules are Go's. Each issuer must be a CA that is valid now, also the one in the CA file. Its path length, key usages
//! and name constraints count. A certificate that is itself in the CA file needs no issuer.
//!
//! Each connection is checked in full. Sessions are never resumed, so a revoked certificate opens no new
//! connection. Connections that are open stay open.
//!
//! Source: etcd 3.7.4, `client/pkg/transport/listener.go:368-613` and `listener_tls.go:54-298`.
//! `docs/conformance.md` and `docs/security.md` in the repository list the differences.

mod address;
mod alpn;
mod certificate;
mod chain;
mod config;
mod dns;
mod error;
mod files;
#[cfg(feature = "__fuzzing")]
pub(crate) mod fuzzing;
mod handshake;
mod lists;
mod pem;
mod provider;
mod reverse;
mod revoked;
#[cfg(feature = "tls")]
mod self_signed;
mod verify;
mod x509;

pub(crate) use alpn::{is_hello_of_peer, lacks_protocol};
pub use certificate::{Certificate, common_name};
pub use config::{AllowedNames, KeyPairFiles, TlsConfig, TlsVersion};
#[doc(hidden)]
pub use dns::Resolver;
pub use error::TlsError;
pub use handshake::Tls;
pub use tokio_rustls::TlsStream;
