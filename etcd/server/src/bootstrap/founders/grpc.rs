//! A gRPC client of the discovery service, which is another cluster. It repeats a call until it has an answer.

use super::FoundersError;
use crate::config::shown;
use crate::config::values::founding::RegistryConfig;
use crate::messages::{AuthenticateRequest, AuthenticateResponse};
use crate::service::PREFIX_BYTES;
use bytes::{BufMut, Bytes};
use http_body_util::{BodyExt, Full, Limited};
use hyper::Request;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::header::{CONTENT_TYPE, TE};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use prost::Message;
use raftwire::tls::{Tls, TlsConfig};
use raftwire::transport::PeerUrl;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{sleep, timeout};
use tracing::warn;

/// The longest response of the discovery service. This is gRPC's default limit for a received message.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);

type Failure = Box<dyn Error + Send + Sync>;

/// An error that the discovery service has answered.
#[derive(Debug, thiserror::Error)]
enum ServiceError {
    /// A repeated call would fail again.
    #[error("{0}")]
    Refusal(String),
    #[error("authentication is not enabled")]
    NoAuthentication,
    #[error("{0}")]
    Other(String),
}

impl ServiceError {
    /// Decodes a `grpc-message`. etcd's errors are identified only by their text, also by etcd's own clients.
    fn decode(text: String) -> Self {
        let refusals = ["authentication failed", "permission denied", "user name is empty"];
        if text.starts_with("etcdserver") && refusals.iter().any(|it| text.contains(it)) {
            Self::Refusal(text)
        } else if text.contains("authentication is not enabled") {
            Self::NoAuthentication
        } else {
            Self::Other(text)
        }
    }
}

#[derive(Debug)]
pub(super) struct Endpoint {
    /// The host and the port. For a Unix socket, only the host counts, as the name in its certificate.
    url: PeerUrl,
    socket: Option<PathBuf>,
    is_tls: bool,
}

/// Parses the addresses. As in etcd, the flags for TLS decide about those without `http` or `https`.
pub(super) fn endpoints(config: &RegistryConfig) -> Result<Vec<Endpoint>, FoundersError> {
    let has_files = config.cert.is_some() || config.key.is_some() || config.cacert.is_some();
    let wants_tls = has_files || config.skip_verify || !config.insecure_transport;
    let parse = |text: &String| {
        let (scheme, address) = text.split_once("://").unwrap_or(("", text));
        let is_tls = matches!(scheme, "https" | "unixs") || wants_tls && scheme != "http";
        let socket = matches!(scheme, "unix" | "unixs").then(|| PathBuf::from(address));
        let url = match scheme {
            "unix" | "unixs" => {
                let name = address.rsplit('/').next().and_then(|name| name.split(':').next());
                format!("http://{}:1", name.unwrap_or_default()).parse()
            }
            "" => format!("http://{address}").parse(),
            _ => text.trim_end_matches('/').parse(),
        };
        let invalid = |error| FoundersError::Endpoint(shown(&config.endpoints.join(",")), error);
        Ok(Endpoint { url: url.map_err(invalid)?, socket, is_tls })
    };
    config.endpoints.iter().map(parse).collect()
}

/// Returns TLS with the certificate of the flags. Without one, it generates a certificate in `folder`.
///
/// [`Tls`] always has a certificate. The service only asks for it if it demands one.
pub(super) fn tls(config: &RegistryConfig, folder: &Path) -> Result<Tls, FoundersError> {
    let mut tls = match (&config.cert, &config.key) {
        (Some(cert), Some(key)) => TlsConfig::new(cert, key),
        _ => TlsConfig::self_signed(folder, &["localhost"], 1)?,
    };
    tls.check_servers = !config.skip_verify;
    let system = || tls.check_servers.then(|| openssl_probe::probe().cert_file)?;
    tls.ca = config.cacert.clone().or_else(system);
    if tls.check_servers && tls.ca.is_none() {
        return Err(FoundersError::Flags("the system has no CAs: set --discovery-cacert"));
    }
    tls.protocols = vec!["h2".to_owned()];
    Ok(Tls::new(tls)?)
}

pub(super) struct Client<'a> {
    config: &'a RegistryConfig,
    /// The addresses of the discovery service. There is at least one, and calls go to the first.
    endpoints: Vec<Endpoint>,
    tls: Option<Tls>,
    connection: Option<Connection>,
}

struct Connection {
    sender: SendRequest<Full<Bytes>>,
    /// The scheme and the authority of each request.
    origin: String,
    token: Option<String>,
}

impl<'a> Client<'a> {
    pub(super) fn new(config: &'a RegistryConfig, folder: &Path) -> Result<Self, FoundersError> {
        let endpoints = endpoints(config)?;
        let tls = endpoints.iter().any(|it| it.is_tls).then(|| tls(config, folder)).transpose()?;
        Ok(Self { config, endpoints, tls, connection: None })
    }

    /// Calls a method, which must be safe to repeat. After a failure, the next address is tried.
    pub(super) async fn call<A: Message + Default>(
        &mut self,
        method: &str,
        request: &impl Message,
    ) -> Result<A, FoundersError> {
        let mut pause = PAUSE_MIN;
        loop {
            let error = match self.try_call(method, request).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let why: String = error.to_string().chars().take(200).collect();
            if let Some(ServiceError::Refusal(_)) = error.downcast_ref() {
                return Err(FoundersError::Refused(why));
            }
            let endpoint = self.endpoints[0].url.authority();
            warn!(endpoint, reason = why, "retry connecting to discovery service");
            self.endpoints.rotate_left(1);
            sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    async fn try_call<A: Message + Default>(
        &mut self,
        method: &str,
        request: &impl Message,
    ) -> Result<A, Failure> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        let response =
            within(self.config.request_timeout, connection.send(method, request)).await?;
        self.connection = Some(connection);
        Ok(response)
    }

    async fn connect(&self) -> Result<Connection, Failure> {
        let Endpoint { url, socket, is_tls } = &self.endpoints[0];
        let dial = async {
            match socket {
                Some(path) => self.secure(UnixStream::connect(path).await?).await,
                None => self.secure(TcpStream::connect(url.authority()).await?).await,
            }
        };
        let sender = within(self.config.dial_timeout, dial).await?;
        let origin = format!("http{}://{}", if *is_tls { "s" } else { "" }, url.authority());
        let mut connection = Connection { sender, origin, token: None };
        let Some(user) = &self.config.user else { return Ok(connection) };
        let (name, password) = match &self.config.password {
            Some(password) => (&*user.0, &*password.0),
            None => user.0.split_once(':').unwrap_or((&user.0, "")),
        };
        // Without a password, the name in the certificate counts.
        if password.is_empty() {
            return Ok(connection);
        }
        let request = AuthenticateRequest { name: name.into(), password: password.into() };
        let login = connection.send("Auth/Authenticate", &request);
        match within(self.config.request_timeout, login).await {
            Ok(AuthenticateResponse { token, .. }) => connection.token = Some(token),
            Err(error) if matches!(error.downcast_ref(), Some(ServiceError::NoAuthentication)) => {}
            Err(error) => return Err(error),
        }
        Ok(connection)
    }

    async fn secure(&self, socket: impl Socket) -> Result<SendRequest<Full<Bytes>>, Failure> {
        let Endpoint { url, is_tls, .. } = &self.endpoints[0];
        let socket: Box<dyn Socket> = match self.tls.as_ref().filter(|_| *is_tls) {
            Some(tls) => Box::new(tls.connect(socket, url.host()).await?),
            None => Box::new(socket),
        };
        let RegistryConfig { keepalive_time, keepalive_timeout, .. } = *self.config;
        let mut builder = Builder::new(TokioExecutor::new());
        builder.timer(TokioTimer::new());
        if !keepalive_time.is_zero() && !keepalive_timeout.is_zero() {
            builder.keep_alive_interval(keepalive_time).keep_alive_timeout(keepalive_timeout);
        }
        let (sender, task) = builder.handshake(TokioIo::new(socket)).await?;
        tokio::spawn(task);
        Ok(sender)
    }
}

trait Socket: AsyncRead + AsyncWrite + Unpin + Send + 'static {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + 'static> Socket for T {}

impl Connection {
    async fn send<A: Message + Default>(
        &mut self,
        method: &str,
        message: &impl Message,
    ) -> Result<A, Failure> {
        let mut body = vec![0];
        body.put_u32(message.encoded_len().try_into()?);
        message.encode(&mut body)?;
        let mut request = Request::post(format!("{}/etcdserverpb.{method}", self.origin));
        request = request.header(CONTENT_TYPE, "application/grpc").header(TE, "trailers");
        if let Some(token) = &self.token {
            request = request.header("token", token);
        }
        let response = self.sender.send_request(request.body(Full::from(body))?).await?;
        let (head, body) = response.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?;
        // An answer without a message has its status in the head.
        let fields = body.trailers().unwrap_or(&head.headers);
        if fields.get("grpc-status").is_none_or(|status| status != "0") {
            let text = fields.get("grpc-message").and_then(|text| text.to_str().ok());
            let text = text.map(|text| text.replace("%20", " ").replace("%3A", ":"));
            let text = text.unwrap_or_else(|| format!("it answers {}", head.status));
            return Err(ServiceError::decode(text).into());
        }
        Ok(A::decode(body.to_bytes().get(PREFIX_BYTES..).ok_or("the answer is empty")?)?)
    }
}

/// Waits for `work`. A time of 0 is no limit.
async fn within<T>(
    time_max: Duration,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    timeout(if time_max.is_zero() { Duration::MAX } else { time_max }, work).await?
}
