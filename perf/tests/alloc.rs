//! Tests that encoding and decoding AppEntries allocates nothing in steady state.
//!
//! Meanwhile a consumer on another thread holds the last messages, and drops the older ones. The
//! allocator counts the whole process, so this test has a binary of its own.

#![allow(clippy::unwrap_used, reason = "a test may panic")]
#![allow(clippy::disallowed_methods, reason = "a test may start threads and ask the clock")]

mod appends;

use appends::{Appends, Shape, shape};
use bytes::{Buf, BufMut};
use futures_util::{Sink, Stream};
use raftwire::MemberId;
use raftwire::buf::{Pool, PoolConfig, ReceiveBuffer, WriteQueue};
use raftwire::codec::framed::MsgAppV2;
use raftwire::codec::{CodecConfig, FrameKind, msgappv2};
use raftwire::raftpb::{Message, RaftMessage};
use raftwire_launcher::usage::memory_bytes;
use raftwire_testkit::CountingAllocator;
use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::pin::{Pin, pin};
use std::sync::{Arc, Condvar, Mutex, mpsc};
use std::task::{Context, Poll, Waker};
use std::time::Instant;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::codec::Framed;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

impl Shape {
    fn frame_bytes(&self) -> usize {
        self.entries * (self.entry_bytes + 20)
    }
}

/// All tested shapes. There are fewer of the largest messages, which have 4 MiB each, to limit time
/// and memory.
const SHAPES: [Shape; 9] = [
    shape(1, 64, 100_000, 1000),
    shape(1, 1 << 10, 100_000, 1000),
    shape(1, 64 << 10, 100_000, 1000),
    shape(8, 64, 100_000, 1000),
    shape(8, 1 << 10, 100_000, 1000),
    shape(8, 64 << 10, 100_000, 200),
    shape(64, 64, 100_000, 1000),
    shape(64, 1 << 10, 100_000, 1000),
    shape(64, 64 << 10, 2_000, 32),
];

/// Returns how many messages may be in the channel to the consumer.
///
/// If all of them are dropped at once, the pool must keep all their blocks.
fn on_the_way(held: usize) -> usize {
    (held / 4).min(64)
}

/// Returns how many messages the consumer holds during the warm-up.
///
/// They are some more than later, and the messages of one more block. So the measured part never
/// needs more memory, whatever the timing of the threads and the position of the blocks.
fn held_warming_up(shape: &Shape) -> usize {
    let per_block = PoolConfig::default().block_bytes / shape.frame_bytes();
    shape.held + shape.held / 8 + per_block + 8
}

/// A bounded channel that allocates only when it is created.
///
/// The channel of the standard library also allocates when a thread waits for the first time.
struct Channel {
    queue: Mutex<(VecDeque<Message>, bool)>,
    changed: Condvar,
    bound: usize,
}

impl Channel {
    fn new(bound: usize) -> Self {
        let queue = Mutex::new((VecDeque::with_capacity(bound), false));
        Self { queue, changed: Condvar::new(), bound }
    }

    fn send(&self, message: Message) {
        let queue = self.queue.lock().unwrap();
        let mut queue = self.changed.wait_while(queue, |it| it.0.len() == self.bound).unwrap();
        queue.0.push_back(message);
        self.changed.notify_all();
    }

    fn close(&self) {
        self.queue.lock().unwrap().1 = true;
        self.changed.notify_all();
    }

    fn receive(&self) -> Option<Message> {
        let queue = self.queue.lock().unwrap();
        let mut queue = self.changed.wait_while(queue, |it| it.0.is_empty() && !it.1).unwrap();
        self.changed.notify_all();
        queue.0.pop_front()
    }
}

/// Starts a thread that holds the last messages, and drops the older ones.
///
/// Once it holds `most` messages, it waits for `go`, until the channel is full too.
fn consumer(
    held: usize,
    most: usize,
) -> (Arc<Channel>, mpsc::Sender<()>, std::thread::JoinHandle<u64>) {
    let channel = Arc::new(Channel::new(on_the_way(held)));
    let receiver = channel.clone();
    let (go, wait) = mpsc::channel();
    let consume = move || {
        let mut last = VecDeque::with_capacity(most + 1);
        let mut bytes = 0;
        let mut warm = false;
        while let Some(message) = receiver.receive() {
            let data = message.entries.iter().filter_map(|entry| entry.data.as_ref());
            bytes += data.map(|data| data.len() as u64).sum::<u64>();
            last.push_back(message);
            if !warm && last.len() == most {
                wait.recv().unwrap();
                warm = true;
                last.drain(..most - held);
            }
            if warm && last.len() > held {
                last.pop_front();
            }
        }
        bytes
    };
    (channel, go, std::thread::spawn(consume))
}

fn peak_rss_kib() -> u64 {
    memory_bytes(std::process::id(), "VmHWM").unwrap_or_default() >> 10
}

/// Encodes and decodes messages of `shape`, and returns the number of allocations after the
/// warm-up.
fn run(shape: &Shape) -> u64 {
    let pool = Pool::new(PoolConfig::default());
    let mut leader = Appends::new(shape, MemberId(0), MemberId(0));
    let mut encoder = msgappv2::Encoder::new(CodecConfig::default());
    let mut queue = WriteQueue::new();
    let mut decoder = msgappv2::Decoder::<Message>::new(CodecConfig::default());
    let mut received = ReceiveBuffer::new(pool.clone());
    let (channel, go, consumer) = consumer(shape.held, held_warming_up(shape));
    let full = (held_warming_up(shape) + on_the_way(shape.held)) as u64;
    // Continue until every recycled list was used, and the stream has used several blocks.
    let blocks = 4 * (pool.config().block_bytes / shape.frame_bytes()) as u64;
    let lists = Message::vec_pool().ready() as u64;
    let warm_up = 2 * full + blocks + lists;
    let mut sent = 0;
    let mut app_entries = 0;
    let mut before = 0;
    let now = Instant::now();
    for number in 0..warm_up + shape.messages {
        if number == warm_up {
            before = ALLOCATOR.allocations();
        }
        encoder.encode(leader.next(), &mut queue).unwrap();
        // Copy the queued bytes into the block of the receiver, as a socket does.
        while queue.has_remaining() {
            let mut room = received.space(decoder.needed(), now).unwrap().room().unwrap();
            let count = room.remaining_mut().min(queue.chunk().len());
            room.put_slice(&queue.chunk()[..count]);
            queue.advance(count);
            while let Some(frame) = decoder.decode(&mut received).unwrap() {
                app_entries += u64::from(frame.kind == FrameKind::AppEntries);
                channel.send(frame.message);
                sent += 1;
                if sent == full {
                    go.send(()).unwrap();
                }
            }
        }
    }
    let allocations = ALLOCATOR.allocations() - before;
    let stats = pool.stats();
    channel.close();
    let bytes = consumer.join().unwrap();
    assert_eq!(sent, warm_up + shape.messages);
    assert_eq!(app_entries, sent - 1, "all but the first are AppEntries");
    assert_eq!(bytes, sent * (shape.entries * shape.entry_bytes) as u64);
    println!(
        "{:>2} x {:>5} B: {allocations} allocations in {} messages, {} held; pool {} KiB in {} \
         blocks, {} KiB pinned, {} KiB live, peak RSS {} MiB",
        shape.entries,
        shape.entry_bytes,
        shape.messages,
        shape.held,
        stats.allocated_bytes >> 10,
        stats.blocks_allocated,
        stats.pinned_bytes >> 10,
        stats.live_bytes >> 10,
        peak_rss_kib() >> 10,
    );
    allocations
}

/// A socket that returns the bytes written to it.
#[derive(Default)]
struct Loopback(VecDeque<u8>);

impl AsyncRead for Loopback {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.0.is_empty() {
            return Poll::Pending;
        }
        let count = self.0.read(into.initialize_unfilled())?;
        into.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Loopback {
    fn poll_write(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Poll::Ready(self.0.write(bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Does the same through tokio-util's `Framed`, while a consumer holds the last `held` messages.
fn run_framed(shape: &Shape, held: usize) -> u64 {
    let pool = Pool::new(PoolConfig::default());
    let codec = MsgAppV2::<Message>::with_pool(CodecConfig::default(), pool);
    let mut framed = pin!(Framed::new(Loopback::default(), codec));
    let mut context = Context::from_waker(Waker::noop());
    let mut leader = Appends::new(shape, MemberId(0), MemberId(0));
    let most = if held == 0 { 0 } else { held_warming_up(shape) };
    let mut last = VecDeque::with_capacity(most + 1);
    let blocks = 4 * PoolConfig::default().block_bytes / shape.frame_bytes();
    let warm_up = (2 * most + blocks + 100) as u64;
    let mut before = 0;
    for number in 0..warm_up + shape.messages / 100 {
        if number == warm_up {
            last.drain(..last.len() - held);
            before = ALLOCATOR.allocations();
        }
        assert!(Sink::<&Message>::poll_ready(framed.as_mut(), &mut context).is_ready());
        let sent = leader.next();
        framed.as_mut().start_send(sent).unwrap();
        assert!(Sink::<&Message>::poll_flush(framed.as_mut(), &mut context).is_ready());
        let Poll::Ready(Some(Ok(frame))) = framed.as_mut().poll_next(&mut context) else {
            panic!("what was sent has arrived");
        };
        assert_eq!(&frame.message, sent);
        last.push_back(frame.message);
        if last.len() > if number < warm_up { most } else { held } {
            last.pop_front();
        }
    }
    ALLOCATOR.allocations() - before
}

// This does not use libtest, whose main thread allocates when a test takes long.
fn main() {
    for shape in &SHAPES {
        for held in [0, shape.held] {
            let (entries, entry_bytes) = (shape.entries, shape.entry_bytes);
            let allocations = run_framed(shape, held);
            assert_eq!(allocations, 0, "framed {entries} x {entry_bytes}, {held} held");
        }
    }
    for shape in &SHAPES {
        assert_eq!(run(shape), 0, "{} x {}", shape.entries, shape.entry_bytes);
    }
}
