//! The traits for sockets and for dialing, and the TCP options.
//!
//! Listeners are in `accept/listener.rs`, proxies in `proxy`, and the handshake in `crate::tls`.

use super::names::HostNames;
use crate::transport::{ConnectionError, PeerUrl};
#[cfg(any(target_os = "linux", target_os = "android"))]
use nix::sys::socket::SetSockOpt;
#[cfg(any(target_os = "linux", target_os = "android"))]
use nix::{libc, setsockopt_impl, sockopt_impl};
use socket2::{SockRef, TcpKeepalive};
use std::any::Any;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::time::Duration;
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpStream, lookup_host};
#[cfg(feature = "tls-no-provider")]
use tokio_rustls::rustls::pki_types::CertificateDer;

/// A connection that carries a stream. Every asynchronous byte stream implements this trait.
///
/// The transport flushes the socket when no more messages wait, and shuts it down when the stream ends
/// normally. If [`is_write_vectored`](AsyncWrite::is_write_vectored) returns `true`, vectored writes must be
/// efficient.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin + 'static {
    /// Returns the TCP socket if this is one.
    #[doc(hidden)]
    fn as_tcp(&self) -> Option<&TcpStream>;

    /// Returns the TCP socket that carries this one, which may be below TLS.
    #[doc(hidden)]
    fn carrier(&self) -> Option<&TcpStream>;

    /// Returns the same socket as [`carrier`](Self::carrier).
    #[doc(hidden)]
    fn carrier_mut(&mut self) -> Option<&mut TcpStream> {
        None
    }

    /// Returns whether the type of this socket is known to be TLS.
    #[doc(hidden)]
    fn has_tls(&self) -> bool {
        false
    }

    /// Returns the certificates of the other side, if this is known to be TLS.
    #[cfg(feature = "tls-no-provider")]
    #[doc(hidden)]
    fn peer_certificates(&self) -> Option<&[CertificateDer<'static>]>;
}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Socket for S {
    fn as_tcp(&self) -> Option<&TcpStream> {
        (self as &dyn Any).downcast_ref()
    }

    fn carrier(&self) -> Option<&TcpStream> {
        #[cfg(feature = "tls-no-provider")]
        if let Some(stream) = (self as &dyn Any).downcast_ref::<crate::tls::TlsStream<BoxSocket>>()
        {
            return (**stream.get_ref().0).carrier();
        }
        if let Some(reader) = (self as &dyn Any).downcast_ref::<BufReader<BoxSocket>>() {
            return (**reader.get_ref()).carrier();
        }
        self.as_tcp()
    }

    fn carrier_mut(&mut self) -> Option<&mut TcpStream> {
        let any: &mut dyn Any = self;
        #[cfg(feature = "tls-no-provider")]
        if any.is::<crate::tls::TlsStream<BoxSocket>>() {
            let stream = any.downcast_mut::<crate::tls::TlsStream<BoxSocket>>()?;
            return (**stream.get_mut().0).carrier_mut();
        }
        if any.is::<BufReader<BoxSocket>>() {
            return (**any.downcast_mut::<BufReader<BoxSocket>>()?.get_mut()).carrier_mut();
        }
        any.downcast_mut()
    }

    #[cfg(feature = "tls-no-provider")]
    fn has_tls(&self) -> bool {
        tls_state(self).is_some()
    }

    #[cfg(feature = "tls-no-provider")]
    fn peer_certificates(&self) -> Option<&[CertificateDer<'static>]> {
        tls_state(self)?.peer_certificates()
    }
}

/// Returns the state of a stream of tokio-rustls around a [`BoxSocket`] or a `TcpStream`.
#[cfg(feature = "tls-no-provider")]
fn tls_state(socket: &dyn Any) -> Option<&tokio_rustls::rustls::CommonState> {
    use tokio_rustls::{TlsStream, client, rustls::CommonState, server};
    fn around<T: 'static>(it: &dyn Any) -> Option<&CommonState> {
        let either = it.downcast_ref::<TlsStream<T>>().map(|it| it.get_ref().1);
        either
            .or_else(|| Some(it.downcast_ref::<client::TlsStream<T>>()?.get_ref().1))
            .or_else(|| Some(it.downcast_ref::<server::TlsStream<T>>()?.get_ref().1))
    }
    around::<BoxSocket>(socket).or_else(|| around::<TcpStream>(socket))
}

/// What a URL with `https` needs.
pub(crate) const TLS_SETTING: &str = match cfg!(feature = "tls-no-provider") {
    true => "TransportConfig::tls",
    false => "TransportConfig::tls, with raftwire's feature tls or tls-no-provider",
};

/// Prepares a socket to carry TLS. Without a buffer, rustls reads only 4 KiB with each system call.
#[cfg(feature = "tls-no-provider")]
pub(crate) fn below_tls(socket: BoxSocket) -> BoxSocket {
    Box::new(BufReader::with_capacity(64 << 10, socket))
}

/// Moves a TCP socket to the I/O driver of the current runtime. Does nothing on systems other than Unix.
pub(crate) fn register_here(socket: &mut BoxSocket) {
    // After an error the socket still works, but depends on its former runtime.
    if cfg!(unix)
        && let Some(old) = (**socket).carrier_mut()
        && let Ok(copy) = SockRef::from(&*old).try_clone()
        && let Ok(new) = TcpStream::from_std(copy.into())
    {
        *old = new;
    }
}

/// Sets [`SocketOptions::unsent_bytes`].
pub(crate) fn limit_unsent(socket: &BoxSocket, bytes: u32) {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    if let Some(socket) = (**socket).carrier() {
        // An error only means that heartbeats may be delayed.
        let _ = SockRef::from(socket).set_tcp_notsent_lowat(bytes);
    }
}

/// Sets [`SocketOptions::user_timeout`]. Returns the former value.
pub(crate) fn replace_user_timeout(socket: &BoxSocket, new: Option<Duration>) -> Option<Duration> {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    if let Some(socket) = (**socket).carrier().map(SockRef::from) {
        let former = socket.tcp_user_timeout().ok()?;
        return socket.set_tcp_user_timeout(new).ok().and(former);
    }
    None
}

/// Delays TCP acknowledgements, so that one of them covers several reads.
///
/// Most streams carry data in one direction only. On such a connection Linux sends an acknowledgement with each
/// read that empties the socket, which costs a packet and the reader's time. After this call it waits for two
/// full packets or 40 ms. The effect ends when these 40 ms have passed once.
pub(crate) fn delay_acks(socket: &BoxSocket) {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    if let Some(socket) = (**socket).carrier() {
        // An error only means that reads cost more.
        let _ = SockRef::from(socket).set_tcp_quickack(false);
    }
}

#[cfg(any(target_os = "linux", target_os = "android"))]
sockopt_impl!(
    /// `SO_RCVLOWAT`: how many bytes must have arrived before the system wakes the reader.
    ReadThreshold,
    SetOnly,
    libc::SOL_SOCKET,
    libc::SO_RCVLOWAT,
    usize
);

/// Lets the system wake the reader only after `bytes` have arrived. Does nothing if the socket is not a TCP socket.
///
/// The reader is also woken at once if the connection ends, or if more bytes than a new, lower threshold are there.
pub(crate) fn set_read_threshold(socket: &BoxSocket, bytes: usize) {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    if let Some(socket) = (**socket).as_tcp() {
        // An error only means that the reader is woken more often.
        let _ = ReadThreshold.set(socket, &bytes);
    }
}

/// Lets the system hold `bytes` that the reader has not taken yet, up to half of the limit in `tcp_rmem`.
///
/// Linux grows the buffer to fit the read threshold, and does not shrink it afterwards. `SO_RCVBUF` usually allows only
/// 208 KiB, and would end the automatic growth. If `SO_RCVBUF` is set, this function changes nothing.
pub(crate) fn grow_receive_buffer(socket: &BoxSocket, bytes: usize) {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    if let Some(socket) = (**socket).carrier() {
        // An error only means that the buffer keeps its size.
        let _ = ReadThreshold.set(socket, &bytes).and_then(|()| ReadThreshold.set(socket, &1));
    }
}

/// A socket of any type.
pub type BoxSocket = Box<dyn Socket>;

/// A connection attempt.
pub type DialFuture = Pin<Box<dyn Future<Output = io::Result<BoxSocket>> + Send>>;

/// A lookup of a host name.
pub type ResolveFuture = Pin<Box<dyn Future<Output = io::Result<Vec<SocketAddr>>> + Send>>;

/// Connects to peers.
pub trait Dial: Send + Sync + 'static {
    /// Connects to `url`. The transport drops the future after
    /// [`Timeouts::connect`](crate::transport::Timeouts::connect).
    fn dial(&self, url: &PeerUrl) -> DialFuture;

    /// Looks up the host name of `url`. With `None`, the default, the transport calls [`dial`](Self::dial).
    ///
    /// Otherwise it calls [`dial_at`](Self::dial_at). It then waits for a slow lookup, tries the last known addresses
    /// meanwhile, and passes over an address at which another server answers. It drops the futures that it does not need
    /// without polling them, so begin the lookup within the future.
    fn resolve(&self, url: &PeerUrl) -> Option<ResolveFuture> {
        let _ = url;
        None
    }

    /// Connects to `url` at an address that [`resolve`](Self::resolve) has returned, with the same time limit as `dial`.
    fn dial_at(&self, url: &PeerUrl, address: SocketAddr) -> DialFuture {
        let _ = address;
        self.dial(url)
    }
}

/// TCP socket options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SocketOptions {
    /// `TCP_NODELAY`. On by default. Without it a small batch may wait up to 40 ms for an acknowledgement.
    pub nodelay: bool,
    /// `SO_KEEPALIVE`, with this idle time and interval. 30 s by default, as in etcd. It detects a dead machine
    /// on connections without heartbeats.
    pub keepalive: Option<Duration>,
    /// `TCP_USER_TIMEOUT`: how long written bytes may stay unacknowledged. 10 s by default. Linux only.
    ///
    /// It detects a dead machine while the socket still accepts bytes. The write timeout cannot do that.
    /// It is off while the peer reports that it receives the bytes, because Linux also counts a wait for a full proxy.
    pub user_timeout: Option<Duration>,
    /// `TCP_NOTSENT_LOWAT`: how many bytes the socket accepts before it can send them. 128 KiB by default.
    /// Linux only.
    ///
    /// Without this limit a heartbeat could wait behind megabytes on a slow link. It applies to `message`
    /// streams only, because it would halve the throughput of `msgapp` streams.
    pub unsent_bytes: Option<u32>,
    /// `SO_SNDBUF`, in bytes. By default the system chooses the size. Linux adapts it to the load.
    pub send_bytes: Option<usize>,
    /// `SO_RCVBUF`, in bytes. By default the system chooses the size.
    ///
    /// Without a fixed size, the transport asks Linux to buffer 6 MiB of unread appends for each peer. Linux may hold twice
    /// that or more, up to `tcp_rmem`. This memory does not count against the pool.
    pub receive_bytes: Option<usize>,
}

impl Default for SocketOptions {
    fn default() -> Self {
        Self {
            nodelay: true,
            keepalive: Some(Duration::from_secs(30)),
            user_timeout: Some(Duration::from_secs(10)),
            unsent_bytes: Some(128 << 10),
            send_bytes: None,
            receive_bytes: None,
        }
    }
}

impl SocketOptions {
    /// Sets the options on a socket that the embedder accepted or dialed.
    ///
    /// # Errors
    ///
    /// Fails if the system refuses an option.
    pub fn apply(&self, socket: &TcpStream) -> io::Result<()> {
        let socket = SockRef::from(socket);
        socket.set_tcp_nodelay(self.nodelay)?;
        if let Some(idle) = self.keepalive {
            let keepalive = TcpKeepalive::new().with_time(idle);
            #[cfg(not(any(target_os = "openbsd", target_os = "haiku")))]
            let keepalive = keepalive.with_interval(idle);
            socket.set_tcp_keepalive(&keepalive)?;
        }
        #[cfg(any(target_os = "linux", target_os = "android"))]
        socket.set_tcp_user_timeout(self.user_timeout)?;
        if let Some(bytes) = self.send_bytes {
            socket.set_send_buffer_size(bytes)?;
        }
        if let Some(bytes) = self.receive_bytes {
            socket.set_recv_buffer_size(bytes)?;
        }
        Ok(())
    }
}

/// Connects over TCP or a Unix socket, and over TLS if the URL begins with `https` or `unixs`.
#[derive(Clone, Debug)]
pub struct TcpDial {
    options: SocketOptions,
    timeout: Duration,
    /// Only [`Dial::dial`] uses these. The transport has its own.
    names: HostNames,
    #[cfg(feature = "tls-no-provider")]
    tls: Option<crate::tls::Tls>,
}

impl TcpDial {
    /// Creates a dialer whose sockets have these options.
    ///
    /// Each address of a host name gets `timeout`. The lookup does not count.
    #[must_use]
    pub fn new(options: SocketOptions, timeout: Duration) -> Self {
        Self {
            options,
            timeout,
            names: HostNames::default(),
            #[cfg(feature = "tls-no-provider")]
            tls: None,
        }
    }

    /// Returns a dialer that also connects to URLs with `https`.
    #[cfg(feature = "tls-no-provider")]
    #[must_use]
    pub fn with_tls(self, tls: Option<crate::tls::Tls>) -> Self {
        Self { tls, ..self }
    }

    /// Connects to `address`, or without one to the Unix socket of `url`.
    async fn connect(&self, url: &PeerUrl, address: Option<SocketAddr>) -> io::Result<BoxSocket> {
        let Some(address) = address else {
            #[cfg(unix)]
            return Ok(Box::new(tokio::net::UnixStream::connect(url.authority()).await?));
            #[cfg(not(unix))]
            return Err(io::Error::new(io::ErrorKind::Unsupported, format!("cannot dial {url}")));
        };
        let socket = tokio::time::timeout(self.timeout, TcpStream::connect(address)).await;
        let socket = socket.map_err(|_| late(self.timeout))??;
        self.options.apply(&socket)?;
        Ok(Box::new(socket))
    }

    /// Connects, and adds TLS if `url` asks for it.
    async fn open(self, url: PeerUrl, address: Option<SocketAddr>) -> io::Result<BoxSocket> {
        if !url.is_tls() {
            return self.connect(&url, address).await;
        }
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = &self.tls {
            let socket = below_tls(self.connect(&url, address).await?);
            return Ok(Box::new(tls.connect_to_peer(socket, url.host()).await?));
        }
        let text = format!("a URL with https needs {TLS_SETTING}");
        Err(io::Error::new(io::ErrorKind::Unsupported, text))
    }
}

impl Dial for TcpDial {
    fn dial(&self, url: &PeerUrl) -> DialFuture {
        let (url, dialer) = (url.clone(), self.clone());
        if url.hosts_to_look_up().is_empty() {
            let ip = url.host().parse::<IpAddr>().ok().filter(|_| !url.is_unix());
            let address = ip.map(|ip| SocketAddr::new(ip, url.port()));
            return Box::pin(dialer.open(url, address));
        }
        Box::pin(async move {
            let name = dialer.names.of(&url);
            let dial = |address| dialer.dial_at(&url, address);
            Ok(name.connect(|| dialer.resolve(&url), dial).await?.0)
        })
    }

    fn resolve(&self, url: &PeerUrl) -> Option<ResolveFuture> {
        let (hosts, port) = (url.hosts_to_look_up(), url.port());
        if hosts.is_empty() {
            return None;
        }
        Some(Box::pin(async move {
            let (mut addresses, mut failure) = (Vec::new(), Ok(()));
            for host in hosts {
                failure = lookup_host((host, port)).await.map(|found| addresses.extend(found));
            }
            if addresses.is_empty() { failure.map(|()| addresses) } else { Ok(addresses) }
        }))
    }

    fn dial_at(&self, url: &PeerUrl, address: SocketAddr) -> DialFuture {
        Box::pin(self.clone().open(url.clone(), Some(address)))
    }
}

/// Returns the error of a dial that has taken too long. It contains [`ConnectionError::DialTimeout`].
pub(crate) fn late(within: Duration) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, ConnectionError::DialTimeout(within))
}

impl fmt::Debug for dyn Dial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Dial")
    }
}

/// Writes and flushes all of `bytes`.
pub(crate) async fn write_all(socket: &mut BoxSocket, bytes: &[u8]) -> io::Result<()> {
    socket.write_all(bytes).await?;
    socket.flush().await
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// The transport must do the lookup itself. If the dialer did it, `Timeouts::connect` would also limit the lookup,
    /// and the transport could not skip an address.
    #[tokio::test]
    async fn the_default_dialer_leaves_the_choice_of_an_address_to_the_transport() {
        let dialer = TcpDial::new(SocketOptions::default(), Duration::from_secs(2));
        let found =
            dialer.resolve(&PeerUrl::verbatim("http://localhost:7")).unwrap().await.unwrap();
        assert!(!found.is_empty() && found.iter().all(|it| it.ip().is_loopback()), "{found:?}");
    }

    #[tokio::test]
    async fn a_grown_buffer_is_larger_and_one_byte_still_wakes_the_reader() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut reader: BoxSocket =
            Box::new(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
        let (mut writer, _) = listener.accept().await.unwrap();
        grow_receive_buffer(&reader, 1 << 20);
        let size = SockRef::from((*reader).carrier().unwrap()).recv_buffer_size().unwrap();
        assert!(size >= 1 << 20, "{size}");
        writer.write_u8(7).await.unwrap();
        let read = tokio::time::timeout(Duration::from_secs(60), reader.read_u8()).await;
        assert_eq!(read.unwrap().unwrap(), 7);
    }
}
