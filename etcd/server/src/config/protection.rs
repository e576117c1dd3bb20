//! Turns the flags for TLS into the protection of the two ports.
//!
//! A flag that asks for protection takes effect, or stops the start.

use super::listen_url::ListenUrl;
use super::tls::TlsFlags;
use super::validated::Config;
use raftwire::tls::{AllowedNames, KeyPairFiles, Tls, TlsConfig, TlsError};
use raftwire::transport::PeerUrl;
use std::path::PathBuf;
use thiserror::Error;
use tracing::warn;

/// Why the member cannot give the protection that its flags ask for.
#[derive(Debug, Error)]
pub(crate) enum ProtectionError {
    #[error("cannot listen on {url} without --{prefix}cert-file or --{prefix}auto-tls")]
    NoCertificate { url: ListenUrl, prefix: &'static str },
    #[error("cannot honour --{flag} without --{prefix}cert-file and --{prefix}key-file")]
    NoTls { flag: &'static str, prefix: &'static str },
    #[error("cannot honour --{flag} without --{prefix}trusted-ca-file")]
    NoCa { flag: &'static str, prefix: &'static str },
    #[error("with a certificate for members, --initial-advertise-peer-urls must begin with https")]
    PlainPeers,
    #[error("use only one of --peer-cert-allowed-cn and --peer-cert-allowed-hostname")]
    BothNames,
    #[error("cannot use TLS: {0}")]
    Tls(#[from] TlsError),
}

/// The flags of one port.
struct Port<'a> {
    /// What the names of most flags begin with.
    prefix: &'static str,
    urls: Vec<&'a ListenUrl>,
    files: Option<KeyPairFiles>,
    /// The folder for a generated certificate, if one is wanted.
    generated: Option<PathBuf>,
    ca: &'a Option<PathBuf>,
    crl: &'a Option<PathBuf>,
    /// The flags that are set and make the member check certificates. They need a CA.
    checks: Vec<&'static str>,
    needs_certificates: bool,
}

/// Returns TLS for clients, or `None` if they use none.
pub(crate) fn clients(flags: &Config) -> Result<Option<Tls>, ProtectionError> {
    let (tls, hosts) = (&flags.tls, &flags.client_cert_allowed_hostname);
    let port = Port {
        prefix: "",
        urls: flags.listen_client_urls.iter().chain(&flags.listen_client_http_urls).collect(),
        files: key_pair(&tls.cert_file, &tls.key_file),
        generated: tls.auto_tls.then(|| flags.data_dir().join("fixtures/client")),
        ca: &tls.trusted_ca_file,
        crl: &tls.client_crl_file,
        checks: set_flags([
            ("client-cert-auth", tls.client_cert_auth),
            ("trusted-ca-file", tls.trusted_ca_file.is_some()),
            ("client-crl-file", tls.client_crl_file.is_some()),
            ("client-cert-allowed-hostname", !hosts.is_empty()),
        ]),
        needs_certificates: tls.client_cert_auth,
    };
    let Some(mut config) = port.config(tls)? else { return Ok(None) };
    for url in port.urls.iter().filter(|url| !url.is_tls) {
        warn!("clients of {url} need no TLS and no certificate, because it begins with http");
    }
    if !hosts.is_empty() {
        config.allowed = AllowedNames::Hosts(hosts.clone());
    }
    // etcd compares only the certificates of members with their addresses.
    config.check_addresses = false;
    // gRPC needs HTTP/2.
    config.protocols.insert(0, "h2".to_owned());
    Ok(Some(Tls::new(config)?))
}

/// Returns TLS for members, or `None` if they use none.
pub(crate) fn members(flags: &Config) -> Result<Option<Tls>, ProtectionError> {
    let tls = &flags.tls;
    let allowed = match (tls.peer_cert_allowed_cn.clone(), tls.peer_cert_allowed_hostname.clone()) {
        (names, hosts) if names.is_empty() && hosts.is_empty() => AllowedNames::Any,
        (names, hosts) if hosts.is_empty() => AllowedNames::Common(names),
        (names, hosts) if names.is_empty() => AllowedNames::Hosts(hosts),
        _ => return Err(ProtectionError::BothNames),
    };
    let port = Port {
        prefix: "peer-",
        urls: flags.listen_peer_urls.iter().collect(),
        files: key_pair(&tls.peer_cert_file, &tls.peer_key_file),
        generated: tls.peer_auto_tls.then(|| flags.data_dir().join("fixtures/peer")),
        ca: &tls.peer_trusted_ca_file,
        crl: &tls.peer_crl_file,
        checks: set_flags([
            ("peer-client-cert-auth", tls.peer_client_cert_auth),
            ("peer-trusted-ca-file", tls.peer_trusted_ca_file.is_some()),
            ("peer-crl-file", tls.peer_crl_file.is_some()),
            ("peer-cert-allowed-cn", matches!(allowed, AllowedNames::Common(_))),
            ("peer-cert-allowed-hostname", matches!(allowed, AllowedNames::Hosts(_))),
        ]),
        needs_certificates: tls.peer_client_cert_auth,
    };
    let client_certificate = key_pair(&tls.peer_client_cert_file, &tls.peer_client_key_file);
    let Some(mut config) = port.config(tls)? else {
        let no_tls = ProtectionError::NoTls { flag: "peer-client-cert-file", prefix: port.prefix };
        return client_certificate.map_or(Ok(None), |_| Err(no_tls));
    };
    if !flags.initial_advertise_peer_urls.iter().all(PeerUrl::is_tls) {
        return Err(ProtectionError::PlainPeers);
    }
    for url in port.urls.iter().filter(|url| !url.is_tls) {
        warn!(
            "members need TLS at {url} although it begins with http, because there is a certificate"
        );
    }
    (config.client_certificate, config.allowed) = (client_certificate, allowed);
    config.check_addresses = !flags.peer_skip_client_san_verification;
    Ok(Some(Tls::new(config)?))
}

impl Port<'_> {
    /// Returns the settings that both ports have, or `None` if the port has no TLS.
    fn config(&self, tls: &TlsFlags) -> Result<Option<TlsConfig>, ProtectionError> {
        let (prefix, check) = (self.prefix, self.checks.first());
        let mut config = match (&self.files, &self.generated) {
            (Some(files), generated) => {
                if generated.is_some() {
                    warn!("ignored --{prefix}auto-tls: --{prefix}cert-file replaces it");
                }
                TlsConfig::new(&files.certificate, &files.key)
            }
            (None, Some(folder)) => {
                let hosts: Vec<_> = self.urls.iter().map(|url| url.host()).collect();
                TlsConfig::self_signed(folder, &hosts, tls.self_signed_cert_validity)?
            }
            (None, None) => {
                if let Some(&url) = self.urls.iter().find(|url| url.is_tls) {
                    return Err(ProtectionError::NoCertificate { url: url.clone(), prefix });
                }
                return check.map_or(Ok(None), |flag| Err(ProtectionError::NoTls { flag, prefix }));
            }
        };
        config.ca = self.ca.clone().or_else(|| self.system_cas());
        if let (None, Some(flag)) = (&config.ca, check) {
            return Err(ProtectionError::NoCa { flag, prefix });
        }
        config.crl.clone_from(self.crl);
        (config.version_min, config.version_max) = (tls.tls_min_version, tls.tls_max_version);
        config.cipher_suites.clone_from(&tls.cipher_suites);
        Ok(Some(config))
    }

    /// Returns the file with the CAs of the system, if certificates are needed. etcd trusts them too.
    ///
    /// They do not count beside a generated certificate, because they would refuse those of the other members.
    fn system_cas(&self) -> Option<PathBuf> {
        let file = (self.needs_certificates && self.files.is_some())
            .then(|| openssl_probe::probe().cert_file)??;
        let prefix = self.prefix;
        warn!(
            "without --{prefix}trusted-ca-file, --{prefix}client-cert-auth trusts all CAs in {}",
            file.display()
        );
        Some(file)
    }
}

fn key_pair(certificate: &Option<PathBuf>, key: &Option<PathBuf>) -> Option<KeyPairFiles> {
    Some(KeyPairFiles { certificate: certificate.clone()?, key: key.clone()? })
}

fn set_flags<const N: usize>(flags: [(&'static str, bool); N]) -> Vec<&'static str> {
    flags.into_iter().filter_map(|(name, is_set)| is_set.then_some(name)).collect()
}
