//! A blocking socket without a codec: the limit of what a transport can reach.
//!
//! A message is a head of 32 bytes and its payloads, which is about as long as in etcd's format. An
//! answer is a head. The receiver looks at the heads only. The first head of each write also has
//! the length of that write.

use std::io::{self, IoSlice, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::{AsFd, AsRawFd};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use nix::errno::Errno;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{MsgFlags, recv};

use super::message::{Arrived, Message};
use super::protocol::{LEADER, Start};
use super::stub::Stub;
use super::transport::Transport;

pub(crate) const ABOUT: &str = "The limit: one blocking connection for both directions, nodelay, \
    no codec and no runtime. A message is a head of 32 bytes and the same payloads as raftwire's. \
    The sender copies small payloads together and gathers large ones. The receiver sleeps until a \
    whole write is there, reads into one buffer, looks at the heads, and keeps nothing.";

const HEAD_BYTES: usize = 32;

/// Payloads from this size are gathered, and smaller ones are copied together.
const GATHER_BYTES_MIN: usize = 4 << 10;

/// The sender writes once it has this much. With 256 KiB it takes a tenth more CPU time.
const WRITE_BYTES: usize = 1 << 20;

/// The receiver reads this many messages at once, but within these bounds. With more messages, the
/// sender's window would run empty.
const READ_MESSAGES: usize = 225;
const READ_BYTES_MIN: usize = 250_000;
const READ_BYTES_MAX: usize = 1_100_000;

/// Where each read begins in the buffer.
///
/// AMD's Zen 3 copies 15 times slower if the target lies 1 to 31 bytes further into its page than
/// the source. A write often begins a page, and a large buffer begins 16 bytes into one. For the same
/// reason no read is a multiple of a page: full reads would keep a bad distance.
const READ_START: usize = 1 << 10;

/// The receiver sleeps until the rest of a write is there, if that is at least so much.
const AWAITED_BYTES_MIN: usize = 4 << 10;

/// The leader gives up a run if the socket does not move for this time.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// A MsgApp, or an answer if it has no entries.
#[derive(Debug, Default)]
pub(crate) struct Head {
    index: u64,
    entries: u64,
    payload_bytes: u64,
    /// The payloads. They are empty on the receiving side.
    payloads: Vec<Bytes>,
}

impl Message for Head {
    fn append(payloads: &[Bytes]) -> Self {
        let payload_bytes = payloads.iter().map(|payload| payload.len() as u64).sum();
        let entries = payloads.len() as u64;
        Self { index: 0, entries, payload_bytes, payloads: payloads.to_vec() }
    }

    fn answer() -> Self {
        Self::default()
    }

    fn set_index(&mut self, index: u64) {
        self.index = index;
    }

    fn arrived(&self) -> Arrived {
        let Self { index, entries, payload_bytes, .. } = *self;
        match entries {
            0 => Arrived::Answer { index },
            _ => Arrived::Append { index, entries, payload_bytes, is_consecutive: true },
        }
    }
}

#[derive(Debug)]
pub(crate) struct Bare {
    id: u64,
    listener: TcpListener,
    stub: Arc<Stub<Head>>,
    /// The leader's connection. The follower's belongs to a thread.
    leading: Option<Mutex<Connection>>,
}

impl Transport for Bare {
    type Message = Head;

    fn start(start: Start<'_>, stub: &Arc<Stub<Head>>) -> Result<(Self, String), String> {
        let listener = TcpListener::bind("127.0.0.1:0").map_err(|error| error.to_string())?;
        let address = listener.local_addr().map_err(|error| error.to_string())?;
        let bare = Self { id: start.id, listener, stub: Arc::clone(stub), leading: None };
        Ok((bare, format!("http://{address}")))
    }

    fn connect(&mut self, url: &str) -> Result<(), String> {
        let mut connect = || {
            if self.id == LEADER {
                let socket = TcpStream::connect(url.trim_start_matches("http://"))?;
                socket.set_read_timeout(Some(SILENCE_MAX))?;
                socket.set_write_timeout(Some(SILENCE_MAX))?;
                self.leading = Some(Mutex::new(Connection::new(socket)?));
            } else {
                let mut connection = Connection::new(self.listener.accept()?.0)?;
                let stub = Arc::clone(&self.stub);
                std::thread::Builder::new()
                    .spawn(move || while connection.exchange(&stub).is_ok() {})?;
            }
            Ok(())
        };
        connect().map_err(|error: io::Error| error.to_string())
    }

    /// Makes the whole run on this thread. If the connection fails, the stub misses the answers.
    fn begin(&self) {
        let Some(leading) = &self.leading else { return };
        let connection = &mut *leading.lock().unwrap_or_else(PoisonError::into_inner);
        self.stub.begin(|message| connection.sender.send(&connection.socket, message));
        while connection.exchange(&self.stub).is_ok()
            && connection.head.index != connection.sender.last_index
        {}
    }
}

#[derive(Debug)]
struct Connection {
    socket: TcpStream,
    sender: Sender,
    /// Has `kept` bytes of an incomplete head before [`READ_START`].
    received: Vec<u8>,
    kept: usize,
    /// The last head that arrived, and how many bytes of its payloads have not.
    head: Head,
    missing: Option<usize>,
    /// How many bytes the peer has announced, and how many were read.
    announced: u64,
    read: u64,
    /// The socket's `SO_RCVLOWAT`.
    threshold: usize,
}

impl Connection {
    fn new(socket: TcpStream) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        Ok(Self {
            socket,
            sender: Sender::default(),
            received: vec![0; READ_START + READ_BYTES_MAX],
            kept: 0,
            head: Head::default(),
            missing: None,
            announced: 0,
            read: 0,
            threshold: 1,
        })
    }

    /// Writes the queued messages, reads from the socket once, and passes each complete message to `stub`.
    fn exchange(&mut self, stub: &Stub<Head>) -> io::Result<()> {
        self.sender.flush(&self.socket)?;
        let payload_bytes = usize::try_from(self.head.payload_bytes).map_err(io::Error::other)?;
        let room =
            (READ_MESSAGES * (HEAD_BYTES + payload_bytes)).clamp(READ_BYTES_MIN, READ_BYTES_MAX);
        self.await_rest(room)?;
        let read = self.receive(room)?;
        self.read += read as u64;
        self.deliver(READ_START + read, stub);
        Ok(())
    }

    /// Reads up to `room` bytes from the socket. The read does not block if `SO_RCVLOWAT` is above 1.
    fn receive(&mut self, room: usize) -> io::Result<usize> {
        // If the socket holds fewer than `SO_RCVLOWAT` bytes, a blocking read takes them and then sleeps
        // until `SO_RCVLOWAT` new bytes arrive. The peer may never send that many.
        let flags = if self.threshold > 1 { MsgFlags::MSG_DONTWAIT } else { MsgFlags::empty() };
        match recv(self.socket.as_raw_fd(), &mut self.received[READ_START..][..room], flags) {
            Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
            // If the socket has a read timeout, attaching strace makes the read fail with EINTR.
            Err(Errno::EINTR) => Ok(0),
            read => Ok(read?),
        }
    }

    /// Sleeps until the rest of the peer's write has arrived, or `room` bytes of it.
    ///
    /// Linux wakes the thread with fewer bytes if the TCP receive window is nearly full.
    #[expect(unsafe_code, reason = "nix, rustix and socket2 lack `SO_RCVLOWAT`")]
    fn await_rest(&mut self, room: usize) -> io::Result<()> {
        let rest = usize::try_from(self.announced.saturating_sub(self.read)).unwrap_or(room);
        let threshold = if rest < AWAITED_BYTES_MIN { 1 } else { rest.min(room) };
        let fd = self.socket.as_raw_fd();
        if threshold != std::mem::replace(&mut self.threshold, threshold) {
            let bytes = i32::try_from(threshold).map_err(io::Error::other)?;
            let value = (&raw const bytes).cast();
            // SAFETY: `value` points to the 4 bytes of `bytes`, which outlives the call.
            if unsafe { libc::setsockopt(fd, libc::SOL_SOCKET, libc::SO_RCVLOWAT, value, 4) } != 0 {
                return Err(io::Error::last_os_error());
            }
        }
        let mut readable = [PollFd::new(self.socket.as_fd(), PollFlags::POLLIN)];
        while threshold > 1
            && let Err(error) = poll(&mut readable, PollTimeout::NONE)
        {
            if error != Errno::EINTR {
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// Passes the messages that are complete in `received[..end]` to `stub`.
    fn deliver(&mut self, end: usize, stub: &Stub<Head>) {
        let mut rest = &self.received[READ_START - self.kept..end];
        loop {
            match self.missing {
                Some(missing) if missing > rest.len() => {
                    (self.missing, self.kept) = (Some(missing - rest.len()), 0);
                    return;
                }
                Some(missing) => {
                    rest.advance(missing);
                    self.missing = None;
                    stub.handle(&self.head, |message| self.sender.send(&self.socket, message));
                }
                None if rest.len() < HEAD_BYTES => {
                    self.kept = rest.len();
                    return self.received.copy_within(end - self.kept..end, READ_START - self.kept);
                }
                None => {
                    self.head.index = rest.get_u64();
                    self.head.entries = rest.get_u64();
                    self.head.payload_bytes = rest.get_u64();
                    self.announced += rest.get_u64();
                    self.missing = usize::try_from(self.head.payload_bytes).ok();
                }
            }
        }
    }
}

/// Collects messages for one call.
#[derive(Debug, Default)]
struct Sender {
    copied: Vec<u8>,
    /// Large payloads, each with its position in `copied`.
    gathered: Vec<(usize, Bytes)>,
    bytes: usize,
    /// The index of the last entry that was sent.
    last_index: u64,
    failure: Option<io::Error>,
}

impl Sender {
    fn send(&mut self, socket: &TcpStream, message: &Head) {
        for number in [message.index, message.entries, message.payload_bytes, 0] {
            self.copied.put_u64(number);
        }
        self.bytes += HEAD_BYTES;
        self.last_index = message.index + message.entries;
        for payload in &message.payloads {
            if payload.len() < GATHER_BYTES_MIN {
                self.copied.extend_from_slice(payload);
            } else {
                self.gathered.push((self.copied.len(), payload.clone()));
            }
            self.bytes += payload.len();
        }
        if self.bytes >= WRITE_BYTES {
            self.failure = self.flush(socket).err();
        }
    }

    fn flush(&mut self, mut socket: &TcpStream) -> io::Result<()> {
        if let Some(mut length) = self.copied.get_mut(HEAD_BYTES - size_of::<u64>()..) {
            length.put_u64(self.bytes as u64);
        }
        let written = match self.failure.take() {
            Some(failure) => Err(failure),
            None if self.gathered.is_empty() => socket.write_all(&self.copied),
            None => self.gather(socket),
        };
        self.copied.clear();
        self.gathered.clear();
        self.bytes = 0;
        written
    }

    fn gather(&self, mut socket: &TcpStream) -> io::Result<()> {
        let mut slices = Vec::with_capacity(2 * self.gathered.len() + 1);
        let mut start = 0;
        for (end, payload) in &self.gathered {
            slices.extend([&self.copied[start..*end], payload].map(IoSlice::new));
            start = *end;
        }
        slices.push(IoSlice::new(&self.copied[start..]));
        slices.retain(|slice| !slice.is_empty());
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            match socket.write_vectored(rest) {
                Ok(written) => IoSlice::advance_slices(&mut rest, written),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::protocol::{Answers, FOLLOWER, Run};
    use super::*;

    #[test]
    fn a_read_of_less_than_the_threshold_does_not_block() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut peer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let mut connection = Connection::new(listener.accept().unwrap().0).unwrap();
        peer.write_all(&[0; AWAITED_BYTES_MIN]).unwrap();
        connection.announced = AWAITED_BYTES_MIN as u64;
        connection.await_rest(READ_BYTES_MIN).unwrap();
        // Take one byte, so that the socket holds fewer than `SO_RCVLOWAT` bytes.
        assert_eq!(connection.receive(1).unwrap(), 1);

        let (sender, read) = std::sync::mpsc::channel();
        std::thread::spawn(move || sender.send(connection.receive(READ_BYTES_MIN).unwrap()));
        assert_eq!(read.recv_timeout(SILENCE_MAX), Ok(AWAITED_BYTES_MIN - 1));
    }

    #[test]
    fn moves_copied_and_gathered_payloads_of_any_size() {
        let start = |id, peer| {
            let stub = Arc::new(Stub::new());
            let start = Start { id, peer, cluster: "", snapshots: "", tls: None };
            Bare::start(start, &stub).unwrap()
        };
        let ((mut leader, _), (mut follower, url)) =
            (start(LEADER, FOLLOWER), start(FOLLOWER, LEADER));
        leader.connect(&url).unwrap();
        follower.connect("").unwrap();
        let mut payload_bytes = 0;
        for (entries, bytes) in [(1, 0), (64, 1001), (3, 5000), (1, 300_000)] {
            let (window, answers, messages) = (8, Answers::Every, 20);
            let (duration_ms, warmup_ms, seed) = (0, 0, 1);
            let run =
                Run { entries, bytes, window, answers, messages, duration_ms, warmup_ms, seed };
            leader.stub.prepare(run);
            leader.begin();
            assert_eq!(leader.stub.wait().unwrap().messages, messages);
            payload_bytes += messages * (entries * bytes) as u64;
            assert_eq!(follower.stub.received().unwrap().payload_bytes, payload_bytes);
        }
    }
}
