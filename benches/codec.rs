//! Measures the time of encoding and decoding with criterion.
//!
//! A benchmark group is an operation. Its functions are the ways to do it, and its ids are the
//! parameters. Each pass processes many messages, and criterion gets the time of one. Encoders
//! reuse one queue. Decoders read from pooled blocks of 256 KiB, and each message is dropped before
//! the next.
//!
//! `raftwire bench` compares with other codecs, `icount` counts instructions, and `gather.rs`
//! uses sockets.

mod support;

use bytes::{Buf, BufMut, BytesMut};
use criterion::measurement::WallTime;
use criterion::{
    BenchmarkGroup, BenchmarkId, Criterion, Throughput, criterion_group, criterion_main,
};
use raftwire::buf::{Pool, WriteQueue};
use raftwire::codec::framed::MsgAppV2;
use raftwire::codec::{CodecConfig, Frame, message, msgappv2};
use raftwire::raftpb::{Dialect, Message};
use std::hint::black_box;
use std::io::IoSlice;
use std::time::{Duration, Instant};
use support::{Decode, GRID, Load, Receiver, Shape, app_resp, check, heartbeat};
use tokio_util::codec::{Decoder, Encoder};

/// The size of the stream in one pass. It stays in the second- or third-level cache, like bytes
/// that just arrived from a socket.
const PASS_BYTES: usize = 1 << 20;

/// The size of the queue when a busy writer flushes it.
const FLUSH_BYTES: u64 = 256 << 10;
const FLUSH_MESSAGES_MAX: u64 = 64;

/// The number of slices that tokio passes to a vectored write.
const SLICES: usize = 64;

fn load(shape: Shape) -> Load {
    let count = (PASS_BYTES / (shape.entries * (shape.bytes + 24) + 17)).clamp(2, 256);
    Load::app_entries(shape, count)
}

fn small_messages() -> [(&'static str, Load); 2] {
    [("heartbeat", heartbeat()), ("app_resp", app_resp())]
        .map(|(name, message)| (name, Load::repeated(&message, 256, Dialect::default())))
}

fn time(operation: impl FnOnce()) -> Duration {
    #[allow(clippy::disallowed_methods, reason = "a bench may ask the clock")]
    let start = Instant::now();
    operation();
    start.elapsed()
}

fn throughput(load: &Load, followers: u64) -> Throughput {
    Throughput::ElementsAndBytes {
        elements: followers,
        bytes: load.bytes_per_message() * followers,
    }
}

/// Runs `pass`, which returns the time for all measured messages of `load`.
fn bench(
    group: &mut BenchmarkGroup<'_, WallTime>,
    id: BenchmarkId,
    load: &Load,
    mut pass: impl FnMut() -> Duration,
) {
    let messages = load.measured().len() as u64;
    group.bench_function(id, |bencher| {
        bencher.iter_custom(|iterations| {
            let passes = iterations.div_ceil(messages);
            let total: Duration = (0..passes).map(|_| pass()).sum();
            total.mul_f64(iterations as f64 / (passes * messages) as f64)
        });
    });
}

/// How a queue is flushed.
#[derive(Clone, Copy)]
enum Flush {
    /// Cleared, to measure only the encoder.
    Clear,
    /// Gathered and advanced, as for a vectored write that takes no time.
    Gather,
}

impl Flush {
    fn flush(self, queue: &mut WriteQueue) -> usize {
        let bytes = queue.len();
        match self {
            Self::Clear => queue.clear(),
            Self::Gather => {
                while queue.has_remaining() {
                    let mut slices = [IoSlice::new(&[]); SLICES];
                    let filled = queue.chunks_vectored(&mut slices);
                    let written = slices[..filled].iter().map(|slice| slice.len()).sum();
                    black_box(&slices);
                    queue.advance(written);
                }
            }
        }
        bytes
    }
}

/// Returns the time of one pass of an encoder.
fn encode_pass(
    load: &Load,
    flush: Flush,
    queue: &mut WriteQueue,
    mut encode: impl FnMut(&Message, &mut WriteQueue),
) -> Duration {
    for message in load.lead() {
        encode(message, queue);
    }
    queue.clear();
    let flush_messages = (FLUSH_BYTES / load.bytes_per_message()).clamp(1, FLUSH_MESSAGES_MAX);
    let mut bytes = 0;
    let time = time(|| {
        for batch in load.measured().chunks(flush_messages as usize) {
            for message in batch {
                encode(message, queue);
            }
            bytes += flush.flush(queue);
        }
    });
    assert_eq!(bytes, load.stream.len() - load.lead_bytes);
    time
}

fn msgappv2_encode(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("msgappv2_encode");
    for shape in GRID {
        let load = load(shape);
        check(&load, msgappv2::Decoder::new);
        group.throughput(throughput(&load, 1));
        for (way, flush) in [("queue", Flush::Clear), ("queue_and_gather", Flush::Gather)] {
            let mut encoder = msgappv2::Encoder::new(CodecConfig::default());
            let mut queue = WriteQueue::new();
            bench(&mut group, BenchmarkId::new(way, shape), &load, || {
                encode_pass(&load, flush, &mut queue, |message, queue| {
                    encoder.encode(message, queue).expect("a valid message");
                })
            });
        }
    }
}

fn message_encode(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("message_encode");
    for (name, load) in small_messages() {
        check(&load, message::Decoder::new);
        group.throughput(throughput(&load, 1));
        let mut encoder = message::Encoder::new(CodecConfig::default());
        let mut queue = WriteQueue::new();
        bench(&mut group, BenchmarkId::new("queue", name), &load, || {
            encode_pass(&load, Flush::Clear, &mut queue, |message, queue| {
                encoder.encode(message, queue).expect("a valid message");
            })
        });
    }
}

/// Measures decoding from a filled block, and together with the copy into the block.
///
/// For a socket, the kernel makes this copy. A codec that reads from an `io::Read` makes another
/// one.
fn decode<D: Decode>(
    group: &mut BenchmarkGroup<'_, WallTime>,
    name: &str,
    load: &Load,
    make: impl Fn(CodecConfig) -> D,
) {
    check(load, &make);
    group.throughput(throughput(load, 1));
    let (lead, stream) = load.stream.split_at(load.lead_bytes);

    let mut receiver = Receiver::new(&make, Pool::default());
    let id = BenchmarkId::new("filled_block", name);
    bench(group, id, load, || {
        synchronise(&mut receiver, lead);
        let mut rest = stream;
        let mut total = Duration::ZERO;
        while !rest.is_empty() {
            receiver.fill(&mut rest);
            total += time(|| receiver.drain(consume));
        }
        total
    });

    let mut receiver = Receiver::new(&make, Pool::default());
    let id = BenchmarkId::new("with_copy", name);
    bench(group, id, load, || {
        synchronise(&mut receiver, lead);
        let mut rest = stream;
        time(|| {
            while !rest.is_empty() {
                receiver.fill(&mut rest);
                receiver.drain(consume);
            }
        })
    });
}

/// Drops each message before the next is decoded.
#[inline]
fn consume(frame: Frame<Message>) {
    black_box(&frame);
}

fn synchronise<D: Decode>(receiver: &mut Receiver<D>, mut lead: &[u8]) {
    while !lead.is_empty() {
        receiver.fill(&mut lead);
        receiver.drain(drop);
    }
}

fn msgappv2_decode(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("msgappv2_decode");
    for shape in GRID {
        let load = load(shape);
        decode(&mut group, &shape.to_string(), &load, msgappv2::Decoder::new);
    }
}

/// Measures the codec as `tokio_util::codec::Framed` calls it. Copies replace the system calls.
fn msgappv2_framed(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("msgappv2_framed");
    for shape in GRID {
        let load = load(shape);
        group.throughput(throughput(&load, 1));
        let (lead, stream) = load.stream.split_at(load.lead_bytes);

        let mut buffer = BytesMut::with_capacity(8 << 10);
        bench(&mut group, BenchmarkId::new("encode", shape), &load, || {
            let mut codec = MsgAppV2::<Message>::new(CodecConfig::default());
            codec.encode(&load.messages[0], &mut buffer).expect("a valid message");
            assert!(buffer == lead);
            buffer.advance(lead.len());
            time(|| {
                for message in load.measured() {
                    codec.encode(message, &mut buffer).expect("a valid message");
                    buffer.advance(buffer.len());
                }
            })
        });

        let mut codec = MsgAppV2::<Message>::new(CodecConfig::default());
        let mut buffer = BytesMut::with_capacity(8 << 10);
        let mut receive = |mut bytes: &[u8]| {
            let mut frames = 0;
            while !bytes.is_empty() {
                buffer.reserve(1);
                let count = (buffer.capacity() - buffer.len()).min(bytes.len());
                buffer.put_slice(&bytes[..count]);
                bytes.advance(count);
                while let Some(frame) = codec.decode(&mut buffer).expect("a valid stream") {
                    consume(frame);
                    frames += 1;
                }
            }
            frames
        };
        bench(&mut group, BenchmarkId::new("decode", shape), &load, || {
            assert_eq!(receive(lead), 1);
            time(|| assert_eq!(receive(stream), load.measured().len()))
        });
    }
}

fn message_decode(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("message_decode");
    for (name, load) in small_messages() {
        decode(&mut group, name, &load, message::Decoder::new);
    }
}

fn criterion() -> Criterion {
    // A short time is enough for operations that repeat a million times a second.
    Criterion::default()
        .warm_up_time(Duration::from_millis(200))
        .measurement_time(Duration::from_millis(1000))
        .sample_size(20)
}

criterion_group! {
    name = benches;
    config = criterion();
    targets = msgappv2_encode, msgappv2_decode, msgappv2_framed, message_encode, message_decode
}
criterion_main!(benches);
