//! Measures the CPU time of a message that passes through `Framed` and loopback TCP.
//!
//! Each end has a thread. The sender feeds messages as fast as it can, and the receiver checks and drops them.
//! The contenders alternate, and each cell is the median of its trials. An argument selects the shapes whose name contains it.

mod rivals;
mod support;

use futures_util::{SinkExt, StreamExt};
use prost::Message as _;
use raftwire::buf::WriteQueue;
use raftwire::codec::framed::{MessageStream, MsgAppV2};
use raftwire::codec::{CodecConfig, Frame, msgappv2};
use raftwire::raftpb::{Dialect, Message, Wire, plain};
use rivals::Prost;
use rustix::time::{ClockId, clock_gettime};
use std::fmt::Debug;
use std::net::TcpListener;
use support::{Load, Shape};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_util::codec::{Decoder, Encoder, FramedRead, FramedWrite};

const SHAPES: [Shape; 4] =
    [Shape::new(1, 64), Shape::new(1, 1 << 10), Shape::new(64, 1 << 10), Shape::new(1, 1 << 20)];

/// The default size of `Framed`'s buffers, and a size that saves most system calls.
const BUFFERS: [usize; 2] = [8 << 10, 256 << 10];

type Contender = (&'static str, fn(&Trial) -> f64);

const CONTENDERS: [Contender; 5] = [
    ("prost", |trial| trial.of_prost::<false>()),
    ("tuned prost", |trial| trial.of_prost::<true>()),
    ("MsgAppV2", |trial| trial.of_raftwire(MsgAppV2::new)),
    ("MessageStream", |trial| trial.of_raftwire(MessageStream::new)),
    ("WriteQueue", Trial::of_write_queue),
];

struct Trial {
    /// The sender changes the indexes of this message, and sends it again.
    append: Message,
    count: u64,
    buffer_bytes: usize,
}

impl Trial {
    fn of_raftwire<C>(&self, codec: fn(CodecConfig) -> C) -> f64
    where
        C: for<'a> Encoder<&'a Message, Error: Debug> + Decoder<Item = Frame<Message>> + Send,
    {
        let [encoder, decoder] = [(); 2].map(|()| codec(CodecConfig::default()));
        let send = async |socket| self.feed(socket, encoder, self.append.clone(), advance).await;
        self.run(send, decoder, |frame| frame.message.index)
    }

    fn of_prost<const IS_TUNED: bool>(&self) -> f64 {
        let advance = |message: &mut plain::Message| {
            let count = message.entries.len() as u64;
            message.index = Some(message.index() + count);
            message.entries.iter_mut().for_each(|it| it.index = Some(it.index() + count));
        };
        let append = plain::Message::decode(&self.append.encode(Dialect::V3_7)[..]);
        let append = append.expect("a valid message");
        let codec = Prost::<IS_TUNED>::default;
        let send = async |socket| self.feed(socket, codec(), append, advance).await;
        self.run(send, codec(), |message| message.index())
    }

    /// Sends without `Framed`, so that a large payload is never copied. The receiver is that of `MsgAppV2`.
    fn of_write_queue(&self) -> f64 {
        let send = async |mut socket: TcpStream| {
            let mut encoder = msgappv2::Encoder::new(CodecConfig::default());
            let (mut queue, mut append) = (WriteQueue::new(), self.append.clone());
            for left in (0..self.count).rev() {
                encoder.encode(&append, &mut queue).expect("a valid message");
                advance(&mut append);
                if queue.len() >= self.buffer_bytes || left == 0 {
                    socket.write_all_buf(&mut queue).await.expect("the receiver reads");
                }
            }
        };
        self.run(send, MsgAppV2::<Message>::new(CodecConfig::default()), |it| it.message.index)
    }

    async fn feed<M>(
        &self,
        socket: TcpStream,
        encoder: impl for<'a> Encoder<&'a M, Error: Debug>,
        mut message: M,
        advance: impl Fn(&mut M),
    ) {
        let mut framed = FramedWrite::new(socket, encoder);
        framed.set_backpressure_boundary(self.buffer_bytes);
        for _ in 0..self.count {
            framed.feed(&message).await.expect("the receiver reads");
            advance(&mut message);
        }
        SinkExt::<&M>::flush(&mut framed).await.expect("the receiver reads");
    }

    /// Returns the CPU time of both ends for one message, in microseconds.
    fn run<D: Decoder + Send>(
        &self,
        send: impl AsyncFnOnce(TcpStream),
        decoder: D,
        index: fn(D::Item) -> u64,
    ) -> f64 {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let sender = std::net::TcpStream::connect(listener.local_addr().expect("an address"));
        let receiver = listener.accept().map(|(socket, _)| socket);
        let receive = async |socket| {
            let mut framed = FramedRead::with_capacity(socket, decoder, self.buffer_bytes);
            for number in 0..self.count {
                let message = framed.next().await.and_then(Result::ok).expect("a message");
                let entries = number * self.append.entries.len() as u64;
                assert_eq!(index(message), self.append.index + entries);
            }
        };
        let before = cpu_us();
        std::thread::scope(|scope| {
            scope.spawn(|| drive(receiver.expect("a connection"), receive));
            drive(sender.expect("a connection"), send);
        });
        (cpu_us() - before) / self.count as f64
    }
}

/// Advances the indexes of an append, so that it becomes the next append.
fn advance(message: &mut Message) {
    let count = message.entries.len() as u64;
    message.index += count;
    message.entries.iter_mut().for_each(|entry| entry.index += count);
}

/// Runs one end on this thread.
fn drive(socket: std::net::TcpStream, end: impl AsyncFnOnce(TcpStream)) {
    socket.set_nodelay(true).and_then(|()| socket.set_nonblocking(true)).expect("a socket");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
    let socket = || TcpStream::from_std(socket).expect("a socket");
    runtime.expect("a runtime").block_on(async { end(socket()).await });
}

fn cpu_us() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3
}

/// Returns the median time of each contender.
fn compete(trial: &Trial, rounds: usize) -> [f64; CONTENDERS.len()] {
    let rounds = Vec::from_iter((0..rounds).map(|_| CONTENDERS.map(|(_, run)| run(trial))));
    std::array::from_fn(|at| {
        let mut times = Vec::from_iter(rounds.iter().map(|round| round[at]));
        times.sort_by(f64::total_cmp);
        times[times.len() / 2]
    })
}

fn main() {
    let (flags, filters): (Vec<_>, Vec<_>) =
        std::env::args().skip(1).partition(|it| it.starts_with('-'));
    // Without the flag of `cargo bench`, only test that the bench works.
    let is_timed = flags.iter().any(|it| it == "--bench") && flags.iter().all(|it| it != "--test");
    let (rounds, trial_bytes) = if is_timed { (9, 128 << 20) } else { (1, 2 << 20) };
    println!("CPU us of both ends for a message, and in brackets its ratio to tuned prost");
    let names = CONTENDERS.map(|(name, _)| format!("{name:>16}"));
    println!("{:<24} {:>8} {}", "shape", "buffers", names.join(" "));
    for buffer_bytes in BUFFERS {
        let is_selected = |shape: &Shape| filters.iter().all(|it| shape.to_string().contains(it));
        for shape in SHAPES.into_iter().filter(is_selected) {
            let append = Load::app_entries(shape, 1).measured()[0].clone();
            // The fixed cost of a message is about that of 256 bytes of payload.
            let count = (trial_bytes / (shape.entries * shape.bytes + 256)) as u64;
            let times = compete(&Trial { append, count, buffer_bytes }, rounds);
            let cells = times.map(|time| format!("{time:>9.2} ({:.2})", time / times[1]));
            println!("{:<24} {buffer_bytes:>8} {}", shape.to_string(), cells.join(" "));
        }
    }
}
