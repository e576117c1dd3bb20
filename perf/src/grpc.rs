//! A gRPC client that takes little processor time, because the members need it.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use h2::client::{Builder, SendRequest};
use h2::{RecvStream, SendStream};
use prost::Message;
use raftwire::tls::Tls;
use raftwire::transport::BoxSocket;
use raftwire_etcd::messages::{CompactionRequest, CompactionResponse};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tonic::codegen::http::{HeaderMap, Request};

/// The flow control window. It is so large that no response waits for the client.
const WINDOW_BYTES: u32 = 64 << 20;

/// The most memory that is reserved for a message before it has arrived.
const RESERVED_BYTES_MAX: usize = 4 << 20;

/// The size of a message's prefix: a flag for compression, and the length.
pub(crate) const PREFIX_BYTES: usize = 5;

/// Returns the bytes of a message on the wire.
pub(crate) fn frame(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut frame = Vec::with_capacity(PREFIX_BYTES + length);
    frame.push(0);
    frame.extend(u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
    // A vector has room for any message.
    let _ = message.encode(&mut frame);
    frame.into()
}

/// How to reach a member.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) address: SocketAddr,
    pub(crate) tls: Option<Tls>,
    /// Goes with each request.
    pub(crate) token: Option<String>,
}

impl From<SocketAddr> for Target {
    fn from(address: SocketAddr) -> Self {
        Self { address, tls: None, token: None }
    }
}

/// A connection to a member.
#[derive(Clone)]
pub(crate) struct Channel {
    requests: SendRequest<Bytes>,
    target: Target,
}

impl Channel {
    pub(crate) async fn connect(target: impl Into<Target>) -> Result<Self, String> {
        let target: Target = target.into();
        let address = target.address;
        let failed =
            |error: &dyn std::error::Error| format!("cannot connect to {address}: {error}");
        let socket = TcpStream::connect(address).await.map_err(|error| failed(&error))?;
        socket.set_nodelay(true).map_err(|error| failed(&error))?;
        let socket: BoxSocket = match &target.tls {
            Some(tls) => {
                let host = address.ip().to_string();
                Box::new(tls.connect(socket, &host).await.map_err(|error| failed(&error))?)
            }
            None => Box::new(socket),
        };
        let mut builder = Builder::new();
        builder.initial_window_size(WINDOW_BYTES).initial_connection_window_size(WINDOW_BYTES);
        let (requests, connection) =
            builder.handshake(WholeWrites(socket)).await.map_err(|error| failed(&error))?;
        // Calls report why the connection ended.
        tokio::spawn(connection);
        Ok(Self { requests, target })
    }

    /// Returns a method of the member, such as `KV/Put`.
    pub(crate) fn method(&self, name: &str) -> Result<Method, String> {
        let Target { address, tls, token } = &self.target;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let mut head = Request::post(format!("{scheme}://{address}/etcdserverpb.{name}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        if let Some(token) = token {
            head = head.header("token", token);
        }
        let head = head.body(()).map_err(|error| error.to_string())?;
        Ok(Method { requests: self.requests.clone(), head })
    }

    /// Makes one call, and decodes the response.
    pub(crate) async fn ask<T: Message + Default>(
        &self,
        name: &str,
        request: &impl Message,
    ) -> Result<T, String> {
        let answer = self.method(name)?.call(frame(request)).await?;
        T::decode(answer).map_err(|error| error.to_string())
    }

    /// Removes old versions, and waits until they have left the member's database.
    pub(crate) async fn compact(&self, revision: i64) -> Result<(), String> {
        let request = CompactionRequest { revision, physical: true };
        self.ask::<CompactionResponse>("KV/Compact", &request).await.map(drop)
    }
}

/// A method of a member.
#[derive(Clone)]
pub(crate) struct Method {
    requests: SendRequest<Bytes>,
    head: Request<()>,
}

impl Method {
    /// Sends a framed message, and returns the answer.
    pub(crate) async fn call(&mut self, request: Bytes) -> Result<Bytes, String> {
        let mut call = self.open(request, true).await?;
        let answer = call.next().await?;
        // The status follows the answer.
        if call.read().await? {
            return Err("more than one answer".to_owned());
        }
        Ok(answer)
    }

    /// Returns whether the connection still takes calls.
    pub(crate) async fn is_open(&mut self) -> bool {
        std::future::poll_fn(|context| self.requests.poll_ready(context)).await.is_ok()
    }

    /// Starts a call with its first message.
    pub(crate) async fn open(&mut self, first: Bytes, is_last: bool) -> Result<Call, String> {
        let sent = async {
            std::future::poll_fn(|context| self.requests.poll_ready(context)).await?;
            let (response, mut requests) = self.requests.send_request(self.head.clone(), false)?;
            requests.send_data(first, is_last)?;
            Ok::<_, h2::Error>((response.await?, requests))
        };
        let (response, requests) = sent.await.map_err(|error| error.to_string())?;
        if !response.status().is_success() {
            return Err(response.status().to_string());
        }
        // A call that fails at once has no trailers.
        if response.headers().contains_key("grpc-status") {
            check(response.headers())?;
        }
        Ok(Call { requests, answers: response.into_body(), received: BytesMut::new() })
    }
}

/// A call with a stream of messages in each direction.
pub(crate) struct Call {
    requests: SendStream<Bytes>,
    answers: RecvStream,
    received: BytesMut,
}

impl Call {
    pub(crate) fn send(&mut self, message: Bytes) -> Result<(), String> {
        self.requests.send_data(message, false).map_err(|error| error.to_string())
    }

    /// Returns the next message.
    pub(crate) async fn next(&mut self) -> Result<Bytes, String> {
        loop {
            if let Some(prefix) = self.received.first_chunk::<PREFIX_BYTES>() {
                let [_, length @ ..] = *prefix;
                let length = u32::from_be_bytes(length) as usize;
                if self.received.len() >= PREFIX_BYTES + length {
                    self.received.advance(PREFIX_BYTES);
                    return Ok(self.received.split_to(length).freeze());
                }
                // A buffer that grows step by step would copy a page of a list several times.
                let missing = PREFIX_BYTES + length - self.received.len();
                self.received.reserve(missing.min(RESERVED_BYTES_MAX));
            }
            if !self.read().await? {
                return Err("the call ended without an answer".to_owned());
            }
        }
    }

    /// Receives more bytes. Returns false if the call has ended well.
    async fn read(&mut self) -> Result<bool, String> {
        let Some(data) = self.answers.data().await else {
            let trailers = self.answers.trailers().await.map_err(|error| error.to_string())?;
            return check(&trailers.unwrap_or_default()).map(|()| false);
        };
        let data = data.map_err(|error| error.to_string())?;
        let released = self.answers.flow_control().release_capacity(data.len());
        released.map_err(|error| error.to_string())?;
        self.received.extend_from_slice(&data);
        Ok(true)
    }
}

fn check(trailers: &HeaderMap) -> Result<(), String> {
    let text = |name| trailers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
    match text("grpc-status") {
        Some(status) if status == "0" => Ok(()),
        Some(status) => {
            Err(format!("status {status}: {}", text("grpc-message").unwrap_or_default()))
        }
        None => Err("the response has no status".to_owned()),
    }
}

/// A socket without vectored writes.
///
/// With them, `h2` writes each request of 256 bytes or more by itself. Without them, it copies those
/// below 1024 bytes and writes them together.
struct WholeWrites<S>(S);

impl<S: AsyncRead + Unpin> AsyncRead for WholeWrites<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WholeWrites<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
