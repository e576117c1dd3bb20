//! Accepts and opens connections.
//!
//! `files.rs` makes the configurations for rustls, and `verify.rs` checks the other side's certificate.

use super::address::check_address;
use super::alpn::{NoProtocol, PEER_PROTOCOL};
use super::files::{Files, RELOAD_PERIOD, Sides};
use super::revoked::Revoked;
use super::x509::Parsed;
use super::{TlsConfig, TlsError, provider};
use std::fmt;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::{ServerName, UnixTime};
use tokio_rustls::rustls::{
    self, AlertDescription, CertificateError, ClientConfig, InvalidMessage, ServerConfig,
};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

/// Accepts and opens TLS connections. All clones share the same files.
#[derive(Clone)]
pub struct Tls(Arc<Shared>);

struct Shared {
    config: TlsConfig,
    sides: Mutex<Sides>,
    revoked: Arc<Revoked>,
    /// Locked while a thread reads the files. `None` if the application has made the configurations.
    last_read: Option<Mutex<LastRead>>,
}

struct LastRead {
    at: Instant,
    /// The files, unless reading them failed. If they are invalid, `sides` are of earlier ones.
    files: Option<Files>,
}

impl LastRead {
    fn is_old(&self, now: Instant) -> bool {
        now.duration_since(self.at) >= RELOAD_PERIOD
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tls").field(&self.0.config).finish()
    }
}

impl Tls {
    /// Reads the files. When they change later, new connections use them within a second.
    ///
    /// If they become invalid, the next handshake fails with a [`TlsError`]. Later ones use the last valid files.
    /// The [list of revoked certificates](TlsConfig::crl) is the exception: all handshakes fail while it is invalid.
    ///
    /// The cryptography is aws-lc-rs if any crate of the program turns on the feature `tls`. Otherwise it is
    /// [the default of the process](CryptoProvider::install_default).
    ///
    /// # Errors
    ///
    /// Fails if a setting or a file is invalid, or if there is no provider.
    pub fn new(config: TlsConfig) -> Result<Self, TlsError> {
        Self::with_provider(config, provider::default().ok_or(TlsError::NoProvider)?)
    }

    /// Like [`new`](Self::new), with your own cryptography, such as `rustls::crypto::ring::default_provider()`.
    ///
    /// # Errors
    ///
    /// Fails if a setting or a file is invalid, or if the provider lacks what they need.
    pub fn with_provider(
        config: TlsConfig,
        provider: impl Into<Arc<CryptoProvider>>,
    ) -> Result<Self, TlsError> {
        let at = Instant::now();
        let files = Files::read(&config)?;
        let revoked = Arc::new(Revoked::new(config.crl.clone())?);
        let provider = provider::restrict(Arc::unwrap_or_clone(provider.into()), &config)?;
        let sides = Mutex::new(files.parse(&config, &provider.into(), &revoked)?);
        let last_read = Some(Mutex::new(LastRead { at, files: Some(files) }));
        Ok(Self(Arc::new(Shared { config, sides, revoked, last_read })))
    }

    /// Uses your own configurations of rustls 0.23, for example with certificates in memory or the roots of the system.
    ///
    /// Their verifiers alone decide whom to trust. `server` may admit other clients than members, so it does not count as a CA:
    /// the transport needs a secret too.
    /// The protocols for ALPN are replaced, dials resume no session, and [`config`](Self::config) names no files and no checks.
    #[must_use]
    pub fn from_rustls(
        server: impl Into<Arc<ServerConfig>>,
        client: impl Into<Arc<ClientConfig>>,
    ) -> Self {
        let mut config = TlsConfig::new("", "");
        (config.check_addresses, config.check_servers) = (false, false);
        let (mut server, mut client) = (server.into(), client.into());
        Arc::make_mut(&mut server).alpn_protocols = config.alpn();
        Arc::make_mut(&mut client).alpn_protocols = config.alpn();
        Arc::make_mut(&mut client).resumption = Resumption::disabled();
        let sides = Mutex::new(Sides { server, client: Some(client), roots: None });
        Self(Arc::new(Shared { config, sides, revoked: Arc::default(), last_read: None }))
    }

    /// Returns the settings.
    #[must_use]
    pub fn config(&self) -> &TlsConfig {
        &self.0.config
    }

    /// Returns a line for each entry of the [CA file](TlsConfig::ca) that cannot issue certificates now.
    ///
    /// Such an entry is no error. A client's own certificate in that file, for example, admits that one client.
    /// A CA that has the serial number of another, [revoked](TlsConfig::crl) certificate gets a line too.
    #[must_use]
    pub fn ca_warnings(&self) -> Vec<String> {
        let Sides { roots, server, .. } = lock(&self.0.sides).clone();
        let (Some(roots), Some(path)) = (roots, &self.0.config.ca) else { return Vec::new() };
        let algorithms = server.crypto_provider().signature_verification_algorithms.all;
        let revoked = self.0.revoked.lists().unwrap_or_default();
        let faults = roots.faults(UnixTime::now(), &revoked, algorithms);
        let line = |(place, fault)| format!("entry {place} of {} {fault}", path.display());
        faults.into_iter().map(line).collect()
    }

    /// Returns whether a client with these certificates passes the checks of the CA and of the allowed names.
    ///
    /// It may block while it reads the files.
    pub(crate) fn admits(&self, chain: &[rustls::pki_types::CertificateDer<'_>]) -> bool {
        use rustls::server::danger::ClientCertVerifier;
        // The application may make all handshakes itself. Then nothing else reads the files again.
        if self.update(Instant::now()).is_err() {
            return false;
        }
        let Sides { roots, server, .. } = lock(&self.0.sides).clone();
        let (Some(roots), [own, issuers @ ..]) = (roots, chain) else { return false };
        let algorithms = server.crypto_provider().signature_verification_algorithms;
        let (revoked, allowed) = (self.0.revoked.clone(), self.0.config.allowed.clone());
        let verifier = super::verify::Verifier::new(Some(roots), revoked, allowed, algorithms);
        verifier.verify_client_cert(own, issuers, UnixTime::now()).is_ok()
    }

    /// Returns the present configurations. Reads the files first if the last time is more than a second ago.
    ///
    /// If the files have become invalid, this returns an error once. Then it returns the last valid configurations.
    async fn sides(&self) -> io::Result<Sides> {
        let now = Instant::now();
        // If the files are being read, wait too. The old ones may accept a CA that was removed.
        let is_old = |last: &Mutex<LastRead>| last.try_lock().map_or(true, |last| last.is_old(now));
        // As in etcd, each handshake looks at the list of revoked certificates.
        if self.0.last_read.as_ref().is_some_and(is_old) || self.0.config.crl.is_some() {
            let tls = self.clone();
            spawn_blocking(move || tls.update(now)).await?.map_err(io::Error::other)?;
        }
        Ok(lock(&self.0.sides).clone())
    }

    fn update(&self, now: Instant) -> Result<(), TlsError> {
        self.0.revoked.update(now).and_then(|()| self.read(now))
    }

    /// Reads the files, unless another thread has just done so.
    fn read(&self, now: Instant) -> Result<(), TlsError> {
        let config = &self.0.config;
        let Some(mut last) = self.0.last_read.as_ref().map(lock).filter(|it| it.is_old(now)) else {
            return Ok(());
        };
        last.at = now;
        let files = match Files::read(config) {
            Ok(files) => files,
            Err(error) => {
                return match last.files.take() {
                    Some(_) => Err(error),
                    None => Ok(()),
                };
            }
        };
        if last.files.as_ref() == Some(&files) {
            return Ok(());
        }
        let provider = lock(&self.0.sides).server.crypto_provider().clone();
        let parsed = files.parse(config, &provider, &self.0.revoked);
        last.files = Some(files);
        *lock(&self.0.sides) = parsed?;
        Ok(())
    }

    /// Makes the handshake with a client that has connected from the address `from`.
    ///
    /// # Errors
    ///
    /// Fails if the handshake fails or takes too long, or if the client's certificate is refused.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        socket: S,
        from: Option<IpAddr>,
    ) -> io::Result<TlsStream<S>> {
        let accepting = async {
            let server = self.sides().await?.server;
            let stream = TlsAcceptor::from(server).accept(socket).await?;
            if let Some([certificate, ..]) = stream.get_ref().1.peer_certificates()
                && let Some(from) = from.filter(|_| self.0.config.check_addresses)
            {
                let parsed = Parsed::new(certificate).map_err(|flaw| invalid(flaw.0))?;
                check_address(&parsed.extensions.names, from.to_canonical()).await?;
            }
            Ok(stream.into())
        };
        self.in_time(accepting).await
    }

    /// Makes the handshake with the server `host`, which is a name or an address.
    ///
    /// # Errors
    ///
    /// Fails if the handshake fails or takes too long, or if the server's certificate is refused.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        socket: S,
        host: &str,
    ) -> io::Result<TlsStream<S>> {
        self.connect_offering(socket, host, None).await
    }

    /// Does what [`connect`](Self::connect) does, in a way that a shared port recognises as a peer's.
    pub(crate) async fn connect_to_peer<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        socket: S,
        host: &str,
    ) -> io::Result<TlsStream<S>> {
        // Most servers would refuse a client that offers only this name.
        let protocol = (!self.0.config.protocols.is_empty()).then_some(PEER_PROTOCOL);
        self.connect_offering(socket, host, protocol).await
    }

    async fn connect_offering<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        socket: S,
        host: &str,
        protocol: Option<&[u8]>,
    ) -> io::Result<TlsStream<S>> {
        let host = self.0.config.server_name.as_deref().unwrap_or(host);
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| invalid("the host name is not valid in a certificate"))?;
        let connecting = async {
            let client = self.sides().await?.client;
            let mut client =
                client.ok_or_else(|| invalid("there is no CA to check the server with"))?;
            if let Some(protocol) = protocol {
                Arc::make_mut(&mut client).alpn_protocols.push(protocol.to_vec());
            }
            Ok(TlsConnector::from(client).connect(name, socket).await?.into())
        };
        self.in_time(connecting).await
    }

    async fn in_time<T>(&self, handshake: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let within = self.0.config.handshake_timeout;
        let result = timeout(within, handshake).await.unwrap_or_else(|_| {
            let text = format!("the TLS handshake took more than {within:?}");
            Err(io::Error::new(io::ErrorKind::TimedOut, text))
        });
        result.map_err(|error| match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
                invalid("the other side does not use TLS")
            }
            // rustls would print the text in the form for debugging.
            Some(rustls::Error::InvalidCertificate(CertificateError::Other(reason))) => {
                invalid(format!("invalid peer certificate: {reason}"))
            }
            // The next two texts begin as in etcd, because operators search their logs for them.
            Some(rustls::Error::InvalidCertificate(CertificateError::NotValidForName)) => invalid(
                "client certificate authentication failed: the certificate has none of the allowed names",
            ),
            Some(rustls::Error::AlertReceived(AlertDescription::NoApplicationProtocol)) => {
                invalid(NoProtocol)
            }
            Some(&rustls::Error::AlertReceived(alert)) => {
                invalid(format!("remote error: tls: {}", alert_text(alert)))
            }
            _ => error,
        })
    }
}

/// Returns Go's text for the alerts that concern certificates and settings.
fn alert_text(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::BadCertificate => "bad certificate",
        AlertDescription::CertificateExpired => "expired certificate",
        AlertDescription::CertificateRequired => "certificate required",
        AlertDescription::CertificateRevoked => "revoked certificate",
        AlertDescription::CertificateUnknown => "unknown certificate",
        AlertDescription::DecryptError => "error decrypting message",
        AlertDescription::HandshakeFailure => "handshake failure",
        AlertDescription::ProtocolVersion => "protocol version not supported",
        AlertDescription::UnknownCA => "unknown certificate authority",
        AlertDescription::UnsupportedCertificate => "unsupported certificate",
        other => return format!("{other:?}"),
    }
    .to_owned()
}

pub(super) fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
