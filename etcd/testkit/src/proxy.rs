//! A TCP proxy that splits and joins everything that passes through it at random places.

use fastrand::Rng;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The largest piece has 64 KiB. All magnitudes up to that are equally likely.
const PIECE_BITS: u32 = 16;

/// How long a piece waits for the bytes that it is joined with.
const JOIN_TIME: Duration = Duration::from_millis(1);

/// The start of a request that opens a stream.
const STREAM_REQUEST: [u8; 17] = *b"GET /raft/stream/";

/// A proxy in front of one server. Dropping it closes its connections.
#[derive(Debug)]
pub struct Proxy {
    pub address: SocketAddr,
    shared: Arc<Shared>,
    _accepting: JoinSet<()>,
}

#[derive(Debug)]
struct Shared {
    to: SocketAddr,
    refuses_streams: AtomicBool,
    is_silent: watch::Sender<bool>,
    connections: Mutex<JoinSet<io::Result<()>>>,
}

impl Proxy {
    /// Starts a proxy on a free port. `seed` determines where it splits the bytes.
    pub async fn start(to: SocketAddr, seed: u64) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let refuses_streams = AtomicBool::new(false);
        let (is_silent, connections) = (watch::Sender::new(false), Mutex::default());
        let shared = Arc::new(Shared { to, refuses_streams, is_silent, connections });
        let mut accepting = JoinSet::new();
        accepting.spawn(accept(listener, Arc::clone(&shared), Rng::with_seed(seed)));
        Self { address, shared, _accepting: accepting }
    }

    /// Closes each new connection that asks for a stream, so that members send their messages as requests.
    pub fn refuse_streams(&self, refuses: bool) {
        self.shared.refuses_streams.store(refuses, Ordering::Relaxed);
    }

    /// Transfers nothing from now on, and keeps all connections open. The two ends see what they see of a host that is
    /// gone without a word. Connections do not recover.
    pub fn silence(&self, is_silent: bool) {
        self.shared.is_silent.send_replace(is_silent);
    }

    /// Closes all open connections. Bytes that are on their way are lost.
    pub fn cut(&self) {
        *self.shared.connections.lock().unwrap() = JoinSet::new();
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>, mut rng: Rng) {
    while let Ok((client, _)) = listener.accept().await {
        let connection = serve(client, Arc::clone(&shared), rng.fork());
        let mut connections = shared.connections.lock().unwrap();
        while connections.try_join_next().is_some() {}
        connections.spawn(connection);
    }
}

async fn serve(mut client: TcpStream, shared: Arc<Shared>, mut rng: Rng) -> io::Result<()> {
    let mut is_silent = shared.is_silent.subscribe();
    let mut start = STREAM_REQUEST;
    client.read_exact(&mut start).await?;
    if start == STREAM_REQUEST && shared.refuses_streams.load(Ordering::Relaxed) {
        return Ok(());
    }
    let mut server = TcpStream::connect(shared.to).await?;
    // Otherwise the kernel would join several small pieces in one packet.
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    server.write_all(&start).await?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let (requests, responses) = (rng.fork(), rng);
    let relaying = async {
        tokio::try_join!(
            relay(&mut from_client, &mut to_server, requests),
            relay(&mut from_server, &mut to_client, responses),
        )
    };
    let silence = async { drop(is_silent.wait_for(|is_silent| *is_silent).await) };
    tokio::select! {
        biased;
        () = silence => std::future::pending().await,
        relayed = relaying => relayed.map(drop),
    }
}

/// Copies everything until the end, in pieces of random sizes.
///
/// # Errors
///
/// Returns the first error of either end.
pub async fn relay(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    mut rng: Rng,
) -> io::Result<()> {
    let mut piece = Vec::with_capacity(1 << PIECE_BITS);
    loop {
        let magnitude = rng.u32(..=PIECE_BITS);
        let size = rng.u64(1..=1 << magnitude);
        piece.clear();
        if (&mut *from).take(size).read_buf(&mut piece).await? == 0 {
            return to.shutdown().await;
        }
        let rest = size - piece.len() as u64;
        if rng.bool()
            && let Ok(read) =
                timeout(JOIN_TIME, (&mut *from).take(rest).read_to_end(&mut piece)).await
        {
            read?;
        }
        to.write_all(&piece).await?;
        to.flush().await?;
    }
}
