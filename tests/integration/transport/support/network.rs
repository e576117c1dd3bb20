//! A network in memory. The test decides what each address leads to.

use super::*;
use raftwire_testkit::http_proxy::HttpProxy;
use std::collections::HashMap;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{MutexGuard, PoisonError};
use std::task::{Context, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The size of a socket's buffer.
const SOCKET_BYTES: usize = 64 << 10;

/// What an address leads to.
#[derive(Clone)]
pub(crate) enum Endpoint {
    /// The connection is refused at once.
    Refuses,
    /// The connection attempt never ends.
    NeverConnects,
    /// The server accepts the connection and sends nothing.
    Silent,
    /// The server reads a request and sends this response. It closes the connection after this time, if
    /// any.
    Responds(Vec<u8>, Option<Duration>),
    /// The server sends the response in two parts, split at this byte, and keeps the connection open.
    RespondsInTwo(Vec<u8>, usize),
    Member(Transport<Message>),
    Proxy(HttpProxy),
}

#[derive(Default)]
struct State {
    endpoints: HashMap<String, Endpoint>,
    dials: Vec<(Instant, String)>,
    requests: Vec<(Instant, String)>,
    links: Vec<Arc<LinkState>>,
    silent: Vec<DuplexStream>,
}

#[derive(Clone, Default)]
pub(crate) struct Network(Arc<Mutex<State>>);

impl Network {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets what `url` leads to. Other addresses refuse connections.
    pub(crate) fn set(&self, url: &PeerUrl, endpoint: Endpoint) {
        self.state().endpoints.insert(url.to_string(), endpoint);
    }

    /// The time and address of each dial.
    pub(crate) fn dials(&self) -> Vec<(Instant, String)> {
        self.state().dials.clone()
    }

    /// The time and first line of each request.
    pub(crate) fn requests(&self) -> Vec<(Instant, String)> {
        self.state().requests.clone()
    }

    /// Discards everything that members write from now on. They notice nothing.
    pub(crate) fn blackhole(&self) {
        for link in &self.state().links {
            link.mode.store(BLACKHOLE, Ordering::Release);
        }
    }

    /// Resets all connections between members.
    pub(crate) fn cut(&self) {
        for link in std::mem::take(&mut self.state().links) {
            link.mode.store(CUT, Ordering::Release);
            let wakers = std::mem::take(&mut *link.wakers());
            wakers.into_iter().for_each(Waker::wake);
        }
    }
}

impl Dial for Network {
    fn dial(&self, url: &PeerUrl) -> DialFuture {
        let mut state = self.state();
        state.dials.push((Instant::now(), url.to_string()));
        let endpoint = state.endpoints.get(&url.to_string()).cloned();
        let (near, mut far) = tokio::io::duplex(SOCKET_BYTES);
        match endpoint.unwrap_or(Endpoint::Refuses) {
            Endpoint::Refuses => {
                return Box::pin(async {
                    tokio::task::yield_now().await;
                    Err(ErrorKind::ConnectionRefused.into())
                });
            }
            Endpoint::NeverConnects => return Box::pin(std::future::pending()),
            Endpoint::Silent => state.silent.push(far),
            Endpoint::Responds(response, lifetime) => {
                let network = self.clone();
                tokio::spawn(async move {
                    let request = read_head(&mut far).await;
                    let line = request.lines().next().unwrap_or_default().to_owned();
                    network.state().requests.push((Instant::now(), line));
                    let _ = far.write_all(&response).await;
                    match lifetime {
                        Some(lifetime) => sleep(lifetime).await,
                        None => std::future::pending().await,
                    }
                });
            }
            Endpoint::RespondsInTwo(response, cut) => {
                tokio::spawn(async move {
                    read_head(&mut far).await;
                    let _ = far.write_all(&response[..cut]).await;
                    settle().await;
                    let _ = far.write_all(&response[cut..]).await;
                    std::future::pending::<()>().await;
                });
            }
            Endpoint::Proxy(proxy) => {
                tokio::spawn(proxy.serve(Box::new(far)));
            }
            Endpoint::Member(transport) => {
                let link = Arc::new(LinkState::default());
                state.links.push(link.clone());
                let far = Link { socket: far, state: link.clone() };
                if transport.accept(Box::new(far), None).is_err() {
                    return Box::pin(async { Err(ErrorKind::ConnectionRefused.into()) });
                }
                return Box::pin(async {
                    Ok(Box::new(Link { socket: near, state: link }) as BoxSocket)
                });
            }
        }
        Box::pin(async { Ok(Box::new(near) as BoxSocket) })
    }
}

/// Reads an HTTP head. Returns what arrived if the connection ends early.
pub(crate) async fn read_head(socket: &mut (impl AsyncRead + Unpin)) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        match socket.read_u8().await {
            Ok(byte) => head.push(byte),
            Err(_) => break,
        }
    }
    String::from_utf8_lossy(&head).into_owned()
}

const BLACKHOLE: u8 = 1;
const CUT: u8 = 2;

#[derive(Default)]
struct LinkState {
    mode: AtomicU8,
    wakers: Mutex<Vec<Waker>>,
}

impl LinkState {
    fn wakers(&self) -> MutexGuard<'_, Vec<Waker>> {
        self.wakers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn mode(&self, cx: &Context<'_>) -> u8 {
        let mut wakers = self.wakers();
        if !wakers.iter().any(|waker| waker.will_wake(cx.waker())) {
            wakers.push(cx.waker().clone());
        }
        self.mode.load(Ordering::Acquire)
    }
}

/// One end of a connection between members.
struct Link {
    socket: DuplexStream,
    state: Arc<LinkState>,
}

impl AsyncRead for Link {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        room: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.state.mode(cx) {
            BLACKHOLE => Poll::Pending,
            CUT => Poll::Ready(Err(ErrorKind::ConnectionReset.into())),
            _ => Pin::new(&mut self.socket).poll_read(cx, room),
        }
    }
}

impl AsyncWrite for Link {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.state.mode(cx) {
            BLACKHOLE => Poll::Ready(Ok(bytes.len())),
            CUT => Poll::Ready(Err(ErrorKind::BrokenPipe.into())),
            _ => Pin::new(&mut self.socket).poll_write(cx, bytes),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
