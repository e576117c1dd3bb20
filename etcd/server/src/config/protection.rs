//! Turns the flags for TLS into the protection of the two ports.
//!
//! A flag that asks for protection takes effect, or stops the start.

use super::listen_url::ListenUrl;
use super::tls::TlsFlags;
use super::validated::Config;
use raftwire::tls::{AllowedNames, Certificate, KeyPairFiles, Tls, TlsConfig, TlsError};
use raftwire::transport::PeerUrl;
use std::path::{Path, PathBuf};
use thiserror::Error;

/// The cipher suites that Go knows and rustls does not. They have no forward secrecy, or use CBC or RC4.
const WEAK_SUITES: &str = "TLS_RSA_WITH_AES_128_GCM_SHA256 TLS_RSA_WITH_AES_256_GCM_SHA384 \
    TLS_RSA_WITH_AES_128_CBC_SHA TLS_RSA_WITH_AES_256_CBC_SHA TLS_RSA_WITH_AES_128_CBC_SHA256 \
    TLS_RSA_WITH_3DES_EDE_CBC_SHA TLS_RSA_WITH_RC4_128_SHA \
    TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA \
    TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256 TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA TLS_ECDHE_RSA_WITH_RC4_128_SHA \
    TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA \
    TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256 TLS_ECDHE_ECDSA_WITH_RC4_128_SHA";

/// Why the member cannot give the protection that its flags ask for.
#[derive(Debug, Error)]
pub(crate) enum ProtectionError {
    #[error("cannot listen on {url} without --{prefix}cert-file or --{prefix}auto-tls")]
    NoCertificate { url: ListenUrl, prefix: &'static str },
    #[error("cannot honour --{flag} without --{prefix}cert-file and --{prefix}key-file")]
    NoTls { flag: &'static str, prefix: &'static str },
    #[error("cannot honour --{flag} without --{prefix}trusted-ca-file")]
    NoCa { flag: &'static str, prefix: &'static str },
    #[error(
        "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url {0}"
    )]
    NoMetricsCertificate(ListenUrl),
    #[error("use only one of --peer-cert-allowed-cn and --peer-cert-allowed-hostname")]
    BothNames,
    #[error("cannot use TLS: {0}")]
    Tls(#[from] TlsError),
}

/// The TLS of a member. `None` means no TLS.
#[derive(Debug, Default)]
pub(crate) struct Protection {
    pub(crate) clients: Option<Tls>,
    pub(crate) members: Option<Tls>,
    /// Whether members need TLS even at the URLs that begin with `http`.
    pub(crate) forces_peer_tls: bool,
    pub(crate) warnings: Vec<String>,
    /// Whether a certificate for `--auto-tls` may be written.
    generates: bool,
    /// Where that certificate goes instead of the data directory.
    scratch: Option<PathBuf>,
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

impl Protection {
    /// Reads the certificates. With `generates`, it first writes those of `--auto-tls`. Without it, a port
    /// whose certificate is not generated yet has no TLS in the result.
    ///
    /// With `scratch`, the missing certificates are generated there instead of in the data directory.
    pub(crate) fn new(
        flags: &Config,
        generates: bool,
        scratch: Option<&Path>,
    ) -> Result<Self, ProtectionError> {
        let mut this = Self { generates, scratch: scratch.map(Path::to_owned), ..Self::default() };
        this.clients = this.for_clients(flags)?;
        this.members = this.for_members(flags)?;
        Ok(this)
    }

    /// Returns the folder of a generated certificate.
    fn folder(&self, flags: &Config, name: &str) -> PathBuf {
        let own = flags.data_dir().join(name);
        let is_missing = !(own.join("cert.pem").exists() && own.join("key.pem").exists());
        self.scratch.as_ref().filter(|_| is_missing).map_or(own, |scratch| scratch.join(name))
    }

    fn for_clients(&mut self, flags: &Config) -> Result<Option<Tls>, ProtectionError> {
        let (tls, hosts) = (&flags.tls, &flags.client_cert_allowed_hostname);
        let port = Port {
            prefix: "",
            urls: flags.listen_client_urls.iter().chain(&flags.listen_client_http_urls).collect(),
            files: key_pair(&tls.cert_file, &tls.key_file),
            generated: tls.auto_tls.then(|| self.folder(flags, "fixtures/client")),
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
        let Some(mut config) = self.config(&port, tls)? else {
            let url = flags.ports.listen_metrics_urls.iter().find(|url| url.is_tls);
            return url
                .map_or(Ok(None), |url| Err(ProtectionError::NoMetricsCertificate(url.clone())));
        };
        let plain = port.urls.iter().filter(|url| !url.is_tls);
        self.warnings
            .extend(plain.map(|url| format!("clients of {url} need no TLS and no certificate")));
        if !hosts.is_empty() {
            config.allowed = AllowedNames::Hosts(hosts.clone());
        }
        // etcd compares only the certificates of members with their addresses.
        config.check_addresses = false;
        // gRPC needs HTTP/2.
        config.protocols.insert(0, "h2".to_owned());
        self.load(&port, tls, config)
    }

    fn for_members(&mut self, flags: &Config) -> Result<Option<Tls>, ProtectionError> {
        let tls = &flags.tls;
        let allowed =
            match (tls.peer_cert_allowed_cn.clone(), tls.peer_cert_allowed_hostname.clone()) {
                (names, hosts) if names.is_empty() && hosts.is_empty() => AllowedNames::Any,
                (names, hosts) if hosts.is_empty() => AllowedNames::Common(names),
                (names, hosts) if names.is_empty() => AllowedNames::Hosts(hosts),
                _ => return Err(ProtectionError::BothNames),
            };
        let port = Port {
            prefix: "peer-",
            urls: flags.listen_peer_urls.iter().collect(),
            files: key_pair(&tls.peer_cert_file, &tls.peer_key_file),
            generated: tls.peer_auto_tls.then(|| self.folder(flags, "fixtures/peer")),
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
        let Some(mut config) = self.config(&port, tls)? else {
            let no_tls =
                ProtectionError::NoTls { flag: "peer-client-cert-file", prefix: port.prefix };
            return client_certificate.map_or(Ok(None), |_| Err(no_tls));
        };
        // If all members come with TLS and no URL accepts it, `http` is a slip. It must not open the port.
        self.forces_peer_tls = flags.initial_advertise_peer_urls.iter().all(PeerUrl::is_tls)
            && !port.urls.iter().any(|url| url.is_tls);
        for url in port.urls.iter().filter(|url| !url.is_tls) {
            self.warnings.push(match self.forces_peer_tls {
                true => {
                    format!("members need TLS at {url} too, because all advertised URLs have TLS")
                }
                false => format!("members need no TLS and no certificate at {url}"),
            });
        }
        // As in etcd, the system's CAs check other members if there is no file.
        if config.ca.is_none() && config.check_servers {
            config.server_ca =
                openssl_probe::probe().cert_file.filter(|file| Certificate::read_all(file).is_ok());
        }
        (config.client_certificate, config.allowed) = (client_certificate, allowed);
        config.check_addresses = !flags.peer_skip_client_san_verification;
        self.load(&port, tls, config)
    }

    /// Returns the settings that both ports have, or `None` if the port has no TLS.
    fn config(
        &mut self,
        port: &Port<'_>,
        tls: &TlsFlags,
    ) -> Result<Option<TlsConfig>, ProtectionError> {
        let (prefix, check) = (port.prefix, port.checks.first());
        let mut config = match (&port.files, &port.generated) {
            (Some(files), generated) => {
                if generated.is_some() {
                    self.warnings.push(format!(
                        "ignored --{prefix}auto-tls: --{prefix}cert-file replaces it"
                    ));
                }
                TlsConfig::new(&files.certificate, &files.key)
            }
            (None, Some(folder)) => {
                let mut config = TlsConfig::new(folder.join("cert.pem"), folder.join("key.pem"));
                config.check_servers = false;
                config
            }
            (None, None) => {
                if let Some(&url) = port.urls.iter().find(|url| url.is_tls) {
                    return Err(ProtectionError::NoCertificate { url: url.clone(), prefix });
                }
                return check.map_or(Ok(None), |flag| Err(ProtectionError::NoTls { flag, prefix }));
            }
        };
        config.ca = port.ca.clone().or_else(|| self.system_cas(port));
        if let (None, Some(flag)) = (&config.ca, check) {
            return Err(ProtectionError::NoCa { flag, prefix });
        }
        config.crl.clone_from(port.crl);
        (config.version_min, config.version_max) = (tls.tls_min_version, tls.tls_max_version);
        config.cipher_suites = self.suites(&tls.cipher_suites);
        Ok(Some(config))
    }

    /// Leaves out the weak suites, so that a list from a guide for etcd works.
    fn suites(&mut self, listed: &[String]) -> Vec<String> {
        let is_weak = |name: &String| WEAK_SUITES.split_whitespace().any(|weak| weak == name);
        let (weak, mut strong): (Vec<_>, Vec<_>) = listed.iter().cloned().partition(is_weak);
        if !weak.is_empty() {
            let warning =
                format!("ignored the weak suites of --cipher-suites: {}", weak.join(", "));
            if !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
            // An empty list would allow all suites. Those of TLS 1.3 are allowed anyway.
            strong.push("TLS_AES_128_GCM_SHA256".to_owned());
        }
        strong
    }

    fn load(
        &self,
        port: &Port<'_>,
        tls: &TlsFlags,
        config: TlsConfig,
    ) -> Result<Option<Tls>, ProtectionError> {
        if let (None, Some(folder)) = (&port.files, &port.generated) {
            if self.generates {
                let hosts: Vec<_> = port.urls.iter().map(|url| url.host()).collect();
                TlsConfig::self_signed(folder, &hosts, tls.self_signed_cert_validity)?;
            } else if !(config.certificate.certificate.exists() && config.certificate.key.exists())
            {
                return Ok(None);
            }
        }
        Ok(Some(Tls::new(config)?))
    }

    /// Returns the file with the CAs of the system, if certificates are needed. etcd trusts them too.
    ///
    /// They do not count beside a generated certificate, because they would refuse those of the other members.
    fn system_cas(&mut self, port: &Port<'_>) -> Option<PathBuf> {
        let file = (port.needs_certificates && port.files.is_some())
            .then(|| openssl_probe::probe().cert_file)??;
        let prefix = port.prefix;
        self.warnings.push(format!(
            "without --{prefix}trusted-ca-file, --{prefix}client-cert-auth trusts all CAs in {}",
            file.display()
        ));
        Some(file)
    }
}

fn key_pair(certificate: &Option<PathBuf>, key: &Option<PathBuf>) -> Option<KeyPairFiles> {
    Some(KeyPairFiles { certificate: certificate.clone()?, key: key.clone()? })
}

fn set_flags<const N: usize>(flags: [(&'static str, bool); N]) -> Vec<&'static str> {
    flags.into_iter().filter_map(|(name, is_set)| is_set.then_some(name)).collect()
}
