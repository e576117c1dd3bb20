//! Connects a process to the simulated network: its dialer and its listener.

use super::grpc::{Routes, serve};
use super::{Setup, name_of};
use crate::net::{self, Ip, Pid};
use raftwire::buf::Pool;
use raftwire::tls::Tls;
use raftwire::transport::{
    BoxSocket, Dial, DialFuture, PeerUrl, ResolveFuture, Secret, Transport, TransportConfig,
    TransportMessage,
};
use rcgen::{CertificateParams, KeyPair, PKCS_ED25519};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};

/// The default of raftwire. The addresses of a name share it.
const CONNECT_TIME: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(super) struct Dialer {
    pid: Pid,
    ip: Ip,
    tls: Option<Tls>,
}

impl Dialer {
    pub(super) fn new(setup: &Setup) -> Self {
        Self { pid: setup.pid, ip: setup.ip, tls: setup.tls.clone() }
    }

    /// Tries each address of a name in turn, as hyper's connector does.
    pub(super) async fn connect(self, name: String) -> io::Result<BoxSocket> {
        let addresses = net::resolve(name.clone()).await?;
        let part = CONNECT_TIME / u32::try_from(addresses.len()).unwrap_or(1);
        let mut last = io::ErrorKind::NotFound.into();
        for address in addresses {
            match timeout(part, net::connect(self.pid, self.ip, address)).await {
                Ok(Ok(socket)) => return self.encrypt(socket, &name).await,
                Ok(Err(error)) => last = error,
                Err(late) => last = late.into(),
            }
        }
        Err(last)
    }

    async fn encrypt(&self, socket: net::Socket, name: &str) -> io::Result<BoxSocket> {
        let socket: BoxSocket = Box::new(socket);
        match &self.tls {
            Some(tls) => Ok(Box::new(tls.connect(socket, name).await?)),
            None => Ok(socket),
        }
    }
}

impl Dial for Dialer {
    fn dial(&self, url: &PeerUrl) -> DialFuture {
        Box::pin(self.clone().connect(url.host().to_owned()))
    }

    fn resolve(&self, url: &PeerUrl) -> Option<ResolveFuture> {
        Some(Box::pin(net::resolve(url.host().to_owned())))
    }

    fn dial_at(&self, url: &PeerUrl, address: SocketAddr) -> DialFuture {
        let (own, name) = (self.clone(), url.host().to_owned());
        // Limit the connect time here, as `TcpDial` does. The transport has only one timeout for connect and handshake together.
        Box::pin(async move {
            let socket = timeout(CONNECT_TIME, net::connect(own.pid, own.ip, address)).await??;
            own.encrypt(socket, &name).await
        })
    }
}

/// Changes only what a simulation needs, and what the scene asks for.
pub(super) fn configure(setup: &Setup, config: &mut TransportConfig) {
    config.dial = Some(Arc::new(Dialer::new(setup)));
    config.snapshot_limits.uses_threads = false;
    // The default pool is one for all simulated processes.
    config.pool = Pool::new(*Pool::default().config());
    config.tls.clone_from(&setup.tls);
    config.trusts_network = true;
    config.secret = setup.scene.has_secret.then(|| Secret::new("the secret of the scene"));
}

/// Passes each connection to the transport or to tonic. With both, the first bytes decide.
pub(super) fn listen<M: TransportMessage>(
    setup: &Setup,
    transport: Option<Transport<M>>,
    routes: Routes,
) {
    let (ip, tls, tonic) = (setup.ip, setup.tls.clone(), setup.has_tonic.then(|| serve(routes)));
    let serve = async move |socket: net::Socket, from: SocketAddr| {
        let is_for_tonic =
            transport.is_none() || tonic.is_some() && socket.peek().await? == b"PRI ";
        let mut socket: BoxSocket = Box::new(socket);
        if let Some(tls) = &tls {
            socket = Box::new(tls.accept(socket, Some(from.ip())).await.ok()?);
        }
        match is_for_tonic {
            true => tonic.as_ref()?.send(socket).ok(),
            false => transport.as_ref()?.accept(socket, Some(from)).ok(),
        }
    };
    tokio::spawn(async move {
        let serve = Arc::new(serve);
        loop {
            let ((socket, from), serve) = (net::accept(ip).await, serve.clone());
            tokio::spawn(async move { serve(socket, from).await });
        }
    });
}

/// Returns the TLS of all nodes. Signatures of Ed25519 have a fixed length, so a run repeats.
pub(crate) fn tls() -> Result<Tls, super::BoxError> {
    let key = KeyPair::generate_for(&PKCS_ED25519)?;
    let mut names = CertificateParams::new(Vec::from_iter((1..=16).map(name_of)))?;
    names.serial_number = Some(1.into());
    // mad-turmoil stops the system clock at 0.
    names.not_before = rcgen::date_time_ymd(1970, 1, 1);
    let certificate = names.self_signed(&key)?.der().clone();
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone())?;
    let key = PrivatePkcs8KeyDer::from(key.serialize_der()).into();
    let provider = Arc::new(aws_lc_rs::default_provider());
    let server = ServerConfig::builder_with_provider(provider.clone());
    let server = server.with_safe_default_protocol_versions()?.with_no_client_auth();
    let client = ClientConfig::builder_with_provider(provider);
    let client = client.with_safe_default_protocol_versions()?.with_root_certificates(roots);
    let server = server.with_single_cert(vec![certificate], key)?;
    Ok(Tls::from_rustls(server, client.with_no_client_auth()))
}
