//! TCP relays that put a [`Distance`] between the members of a cluster.
//!
//! The relays run on a thread of this command, so their CPU time is not counted for any contender.
//!
//! All connections of a cluster share one simulated link and its bandwidth. A separate limit per
//! relay would favour some contenders: they differ in which member opens a connection, and a relay
//! cannot tell which member has connected to it.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

use super::distance::Distance;
use super::schedule::Timer;

/// The maximum bytes in flight in one direction of a connection.
///
/// This is the default maximum size of a TCP send buffer on Linux.
const WINDOW_BYTES: usize = 4 << 20;
/// Each piece uses this many bytes of the window in addition to its payload.
const OVERHEAD_BYTES: usize = 128;

/// The size limits of a piece. Within them, the maximum size is what the link sends in 1 ms.
///
/// A large message therefore delays other messages only briefly.
const PIECE_BYTES_MIN: usize = 1500;
const PIECE_BYTES_MAX: usize = 64 << 10;

/// Senders reserve the link this far in advance, so that it stays busy if the thread wakes late.
const BOOKED_AHEAD: Duration = Duration::from_millis(2);

/// The maximum round trip while the relays are bypassed, in microseconds.
///
/// After a single faster heartbeat, a raftwire leader would treat its follower as nearby.
const BYPASS_US: u64 = 2000;

/// The relays of one cluster. Dropping them closes their connections.
#[derive(Debug)]
pub(crate) struct Relays {
    shared: Arc<Shared>,
    runtime: Runtime,
}

#[derive(Debug)]
struct Shared {
    distance: Distance,
    is_bypassed: AtomicBool,
    bytes: AtomicU64,
    /// The time at which the link is free again. The lock is fair, so the connections take turns.
    link: Mutex<(Instant, Timer)>,
    /// The delivery queue of all connections. Pieces are due in send order, so one timer is enough.
    wire: UnboundedSender<(Instant, Piece, UnboundedSender<Piece>)>,
}

/// The bytes of one read, and the permit for the window space that they use.
type Piece = (Vec<u8>, OwnedSemaphorePermit);

impl Relays {
    /// Starts the relay thread. Returns `None` for loopback, which needs no relays.
    pub(crate) fn start(distance: Distance) -> io::Result<Option<Self>> {
        if distance.is_loopback() {
            return Ok(None);
        }
        // Several clusters of seven members need more than the usual 1024 sockets.
        let maximum = getrlimit(Resource::Nofile).maximum;
        let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("relay")
            .enable_all()
            .build()?;
        let (wire, pieces) = unbounded_channel();
        let link = {
            let _inside = runtime.enter();
            runtime.spawn(deliver(pieces, Timer::new()?));
            Mutex::new((Instant::now(), Timer::new()?))
        };
        let shared = Shared { distance, is_bypassed: false.into(), bytes: 0.into(), link, wire };
        Ok(Some(Self { shared: Arc::new(shared), runtime }))
    }

    /// Starts a relay in front of a member, and returns its address.
    pub(crate) fn in_front_of(&self, member: SocketAddr) -> io::Result<SocketAddr> {
        let (listener, address) = listen()?;
        self.serve(listener, member).map(|()| address)
    }

    /// Relays each connection of `listener` to a member.
    pub(crate) fn serve(&self, listener: TcpListener, member: SocketAddr) -> io::Result<()> {
        let _inside = self.runtime.enter();
        listener.set_nonblocking(true)?;
        let (listener, shared) =
            (tokio::net::TcpListener::from_std(listener)?, self.shared.clone());
        self.runtime.spawn(async move {
            while let Ok((dialler, _)) = listener.accept().await {
                tokio::spawn(shared.clone().relay(dialler, member));
            }
        });
        Ok(())
    }

    /// While `is_bypassed` is true, the relays skip the bandwidth limit and most of the delay.
    ///
    /// This speeds up work that is not measured.
    pub(crate) fn bypass(&self, is_bypassed: bool) {
        self.shared.is_bypassed.store(is_bypassed, Relaxed);
    }

    /// Returns the bytes that all members have sent to each other so far.
    pub(crate) fn bytes(&self) -> u64 {
        self.shared.bytes.load(Relaxed)
    }
}

/// Binds the port of a relay. The address of its member need not be known yet.
pub(crate) fn listen() -> io::Result<(TcpListener, SocketAddr)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    listener.local_addr().map(|address| (listener, address))
}

/// Returns the address in a member's answer to `start`.
pub(crate) fn address_in(url: &str) -> io::Result<SocketAddr> {
    let address = url.strip_prefix("http://").and_then(|address| address.parse().ok());
    address.ok_or_else(|| io::Error::other(format!("cannot relay to the URL {url}")))
}

impl Shared {
    fn distance(&self) -> Distance {
        let round_trip_us = self.distance.round_trip_us.map(|us| us.min(BYPASS_US));
        let short = Distance { round_trip_us, bits_per_s: None };
        if self.is_bypassed.load(Relaxed) { short } else { self.distance }
    }

    async fn relay(self: Arc<Self>, mut dialler: TcpStream, member: SocketAddr) -> io::Result<()> {
        // TCP's handshake takes a round trip.
        tokio::time::sleep(self.distance().round_trip()).await;
        let mut member = TcpStream::connect(member).await?;
        dialler.set_nodelay(true)?;
        member.set_nodelay(true)?;
        let ((from_dialler, to_dialler), (from_member, to_member)) =
            (dialler.split(), member.split());
        // If one direction fails, the other direction still delivers its bytes in flight.
        let (there, back) =
            tokio::join!(self.carry(from_dialler, to_member), self.carry(from_member, to_dialler));
        there.and(back)
    }

    /// Forwards one direction of a connection until that direction is closed.
    async fn carry(&self, from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
        let (sender, mut arrived) = unbounded_channel::<Piece>();
        let write = async {
            while let Some((bytes, _share)) = arrived.recv().await {
                to.write_all(&bytes).await?;
            }
            to.shutdown().await
        };
        tokio::try_join!(self.read(from, sender), write).map(drop)
    }

    async fn read(&self, mut from: ReadHalf<'_>, to: UnboundedSender<Piece>) -> io::Result<()> {
        let per_ms = self.distance.bits_per_s.and_then(|bits| usize::try_from(bits / 8000).ok());
        let mut buffer =
            vec![0; per_ms.unwrap_or(usize::MAX).clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX)];
        let window = Arc::new(Semaphore::new(WINDOW_BYTES));
        loop {
            // An empty piece signals the end of the stream. A reset is treated as an end too.
            let count = from.read(&mut buffer).await.unwrap_or(0);
            self.bytes.fetch_add(count as u64, Relaxed);
            let cost = u32::try_from(count + OVERHEAD_BYTES).map_err(io::Error::other)?;
            let share = window.clone().acquire_many_owned(cost).await.map_err(io::Error::other)?;
            let due = self.book(count as u64).await?;
            let sent = self.wire.send((due, (buffer[..count].to_vec(), share), to.clone()));
            if count == 0 || sent.is_err() {
                return Ok(());
            }
        }
    }

    /// Waits for the link and reserves it for `bytes`. Returns the arrival time of the last byte.
    async fn book(&self, bytes: u64) -> io::Result<Instant> {
        let distance = self.distance();
        let one_way = distance.round_trip() / 2;
        let Some(bits_per_s) = distance.bits_per_s else { return Ok(Instant::now() + one_way) };
        let mut link = self.link.lock().await;
        let (free_at, timer) = &mut *link;
        timer.sleep(free_at.saturating_duration_since(Instant::now() + BOOKED_AHEAD)).await?;
        let sending = Duration::from_nanos(8 * bytes * 1_000_000_000 / bits_per_s);
        *free_at = Instant::now().max(*free_at) + sending;
        Ok(*free_at + one_way)
    }
}

/// Passes each piece to the writer of its connection when it is due.
async fn deliver(
    mut wire: UnboundedReceiver<(Instant, Piece, UnboundedSender<Piece>)>,
    timer: Timer,
) -> io::Result<()> {
    while let Some((due, piece, writer)) = wire.recv().await {
        timer.sleep(due.saturating_duration_since(Instant::now())).await?;
        // An error means that the connection has ended.
        let _ = writer.send(piece);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{Shutdown, TcpStream};
    use std::thread;

    use super::*;

    fn relays(round_trip_us: Option<u64>, bits_per_s: Option<u64>) -> Relays {
        Relays::start(Distance { round_trip_us, bits_per_s }).unwrap().unwrap()
    }

    /// Returns the ends of a connection through a new relay.
    fn connection(relays: &Relays) -> (TcpStream, TcpStream) {
        let (member, address) = listen().unwrap();
        let dialler = TcpStream::connect(relays.in_front_of(address).unwrap()).unwrap();
        (dialler, member.accept().unwrap().0)
    }

    #[test]
    fn a_handshake_and_an_answer_each_take_a_round_trip() {
        let (relays, began) = (relays(Some(20_000), None), Instant::now());
        let (mut dialler, mut member) = connection(&relays);
        assert!(began.elapsed() >= Duration::from_millis(20));
        let began = Instant::now();
        dialler.write_all(b"ping").unwrap();
        dialler.shutdown(Shutdown::Write).unwrap();
        assert_eq!(io::read_to_string(&member).unwrap(), "ping");
        member.write_all(b"pong").unwrap();
        drop(member);
        assert_eq!(io::read_to_string(dialler).unwrap(), "pong");
        assert!(began.elapsed() >= Duration::from_millis(20));
        assert_eq!(relays.bytes(), 8);
    }

    #[test]
    fn all_relays_and_directions_share_the_bandwidth() {
        let relays = relays(None, Some(8_000_000));
        let (first, second) = (connection(&relays), connection(&relays));
        let mut sent = vec![0; 50_000];
        fastrand::fill(&mut sent);
        let (sent, began) = (&sent, Instant::now());
        thread::scope(|scope| {
            for (mut from, mut to) in [first, (second.1, second.0)] {
                scope.spawn(move || from.write_all(sent).unwrap());
                scope.spawn(move || {
                    let mut received = Vec::new();
                    to.read_to_end(&mut received).unwrap();
                    assert!(received == *sent);
                });
            }
        });
        assert!(began.elapsed() >= Duration::from_millis(100));
    }

    #[test]
    fn a_member_that_does_not_read_stops_the_sender() {
        let relays = relays(Some(1000), None);
        let (mut dialler, _member) = connection(&relays);
        dialler.set_write_timeout(Some(Duration::from_millis(200))).unwrap();
        // The kernel's buffers on both sides hold some MiB too.
        let block = vec![0; 1 << 20];
        assert!((0..256).any(|_| dialler.write_all(&block).is_err()));
    }

    #[test]
    fn a_bypass_hardly_waits() {
        let relays = relays(Some(3_600_000_000), Some(1));
        relays.bypass(true);
        let (member, address) = listen().unwrap();
        let dialler = TcpStream::connect(relays.in_front_of(address).unwrap()).unwrap();
        dialler.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        thread::spawn(move || member.accept().unwrap().0.write_all(b"now").unwrap());
        assert_eq!(io::read_to_string(dialler).unwrap(), "now");
    }
}
