//! Carries the bytes of all connections, with the delay and the bandwidth of a [`Line`].
//!
//! The relay forwards bytes in *pieces*. A piece is the result of one read.
//!
//! All connections of a cluster share one bandwidth limit. In some of the measured programs the sender opens a connection, and in others the receiver.
//! So a separate limit for each relay would favour some of them.

use crate::Timer;
use fastrand::Rng;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::WriteHalf;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// The maximum bytes in flight in one direction of a connection.
///
/// This is the default maximum size of a TCP send buffer on Linux.
const WINDOW_BYTES: usize = 4 << 20;
/// Each piece uses this many bytes of the window in addition to its payload.
const OVERHEAD_BYTES: usize = 128;

/// One read takes at most the bytes that the link sends in 1 ms. These constants bound that size.
///
/// A large message therefore delays other messages only briefly.
const PIECE_BYTES_MIN: usize = 1500;
const PIECE_BYTES_MAX: usize = 64 << 10;

/// Senders reserve the link this far in advance, so that it stays busy if the thread wakes late.
const BOOKED_AHEAD: Duration = Duration::from_millis(2);

/// The maximum round trip while the relays are bypassed.
///
/// After a single faster heartbeat, a raftwire leader would treat its follower as nearby.
const BYPASS_ROUND_TRIP: Duration = Duration::from_millis(2);

/// How long a relay waits for more bytes when it joins several writes into one piece.
const JOIN_TIME: Duration = Duration::from_millis(1);

/// The network between the members. The default adds no delay and no limit.
#[derive(Clone, Copy, Debug, Default)]
pub struct Line {
    pub round_trip: Duration,
    pub bits_per_s: Option<u64>,
    /// If this is set, the relays split and join the writes at random places, using this seed.
    pub chopping_seed: Option<u64>,
    /// If true, a relay reads the headers of the first HTTP request before it connects to the member.
    pub reads_heads: bool,
}

pub(crate) struct Carrier {
    pub(crate) line: Line,
    is_bypassed: AtomicBool,
    bytes: AtomicU64,
    /// A counter that gives each direction of each connection its own random seed.
    directions: AtomicU64,
    /// The time at which the link is free again. The lock is fair, so the connections take turns.
    link: Mutex<(Instant, Timer)>,
    /// The delivery queue of all connections. Pieces are due in send order, so one timer is enough.
    wire: UnboundedSender<(Instant, Piece, UnboundedSender<Piece>)>,
}

/// The bytes of one read, and a permit that counts them against [`WINDOW_BYTES`].
type Piece = (Vec<u8>, OwnedSemaphorePermit);

impl Carrier {
    /// Spawns a task on the current runtime. The task forwards the received bytes after the simulated delay.
    pub(crate) fn start(line: Line) -> io::Result<Self> {
        let (wire, pieces) = unbounded_channel();
        tokio::spawn(deliver(pieces, Timer::new()?));
        let link = Mutex::new((Instant::now(), Timer::new()?));
        let (bytes, directions) = (0.into(), 0.into());
        Ok(Self { line, is_bypassed: false.into(), bytes, directions, link, wire })
    }

    pub(crate) fn bypass(&self, is_bypassed: bool) {
        self.is_bypassed.store(is_bypassed, Relaxed);
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Returns the delay and the bandwidth that apply now.
    /// While the slow link is bypassed, the round trip is short and the bandwidth has no limit.
    fn current(&self) -> Line {
        let round_trip = self.line.round_trip.min(BYPASS_ROUND_TRIP);
        let short = Line { round_trip, bits_per_s: None, ..self.line };
        if self.is_bypassed.load(Relaxed) { short } else { self.line }
    }

    /// Connects to `member`, and forwards bytes until both directions are closed.
    ///
    /// `head` holds the bytes that were already read from `dialer`. They are sent first.
    pub(crate) async fn connect(
        &self,
        mut dialer: TcpStream,
        head: &[u8],
        member: SocketAddr,
    ) -> io::Result<()> {
        // TCP's handshake takes a round trip.
        if !self.line.round_trip.is_zero() {
            tokio::time::sleep(self.current().round_trip).await;
        }
        let mut member = TcpStream::connect(member).await?;
        dialer.set_nodelay(true)?;
        member.set_nodelay(true)?;
        let ((from_dialer, to_dialer), (from_member, to_member)) = (dialer.split(), member.split());
        // If one direction fails, the other direction still delivers its bytes in flight.
        let (there, back) = tokio::join!(
            self.carry(head.chain(from_dialer), to_member),
            self.carry(from_member, to_dialer)
        );
        there.and(back)
    }

    /// Forwards one direction of a connection until that direction is closed.
    async fn carry(&self, from: impl AsyncRead + Unpin, mut to: WriteHalf<'_>) -> io::Result<()> {
        let (sender, mut arrived) = unbounded_channel::<Piece>();
        let write = async {
            while let Some((bytes, _share)) = arrived.recv().await {
                to.write_all(&bytes).await?;
            }
            to.shutdown().await
        };
        tokio::try_join!(self.read(from, sender), write).map(drop)
    }

    async fn read(
        &self,
        mut from: impl AsyncRead + Unpin,
        to: UnboundedSender<Piece>,
    ) -> io::Result<()> {
        let per_ms = self.line.bits_per_s.and_then(|bits| usize::try_from(bits / 8000).ok());
        let mut buffer =
            vec![0; per_ms.unwrap_or(usize::MAX).clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX)];
        let window = Arc::new(Semaphore::new(WINDOW_BYTES));
        let direction = self.directions.fetch_add(1, Relaxed);
        let mut rng = self.line.chopping_seed.map(|seed| Rng::with_seed(seed ^ (direction << 32)));
        loop {
            let count = match &mut rng {
                Some(rng) => read_chopped(&mut from, &mut buffer, rng).await,
                None => from.read(&mut buffer).await,
            };
            // An empty piece signals the end of the stream. A reset is treated as an end too.
            let count = count.unwrap_or(0);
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
        let line = self.current();
        let one_way = line.round_trip / 2;
        let Some(bits_per_s) = line.bits_per_s else { return Ok(Instant::now() + one_way) };
        let mut link = self.link.lock().await;
        let (free_at, timer) = &mut *link;
        timer.sleep(free_at.saturating_duration_since(Instant::now() + BOOKED_AHEAD)).await?;
        let sending = Duration::from_nanos(8 * bytes * 1_000_000_000 / bits_per_s);
        *free_at = Instant::now().max(*free_at) + sending;
        Ok(*free_at + one_way)
    }
}

/// Reads a piece of a random size. The size is limited by a random power of two, so small pieces are common.
async fn read_chopped(
    from: &mut (impl AsyncRead + Unpin),
    buffer: &mut [u8],
    rng: &mut Rng,
) -> io::Result<usize> {
    let magnitude = rng.u32(..=buffer.len().ilog2());
    let piece = &mut buffer[..rng.usize(1..=1 << magnitude)];
    let mut count = from.read(piece).await?;
    if count > 0 && rng.bool() {
        let fill = async {
            while count < piece.len()
                && let Ok(more @ 1..) = from.read(&mut piece[count..]).await
            {
                count += more;
            }
        };
        let _ = timeout(JOIN_TIME, fill).await;
    }
    Ok(count)
}

/// Waits until the arrival time of each piece, and then passes the piece to the writer of its connection.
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
