//! Counts the instructions of the codec, and of a whole append with its answer, with callgrind.
//!
//! The counts are the same in every run, so CI can check them. `icount.sh` runs this and compares
//! the counts with the expected ones. Each bench does one operation on [`MESSAGES`] messages. Setup
//! and cleanup are not counted. All memory was used before, as in steady state, so nothing is
//! allocated.

#![allow(unused_qualifications, reason = "what gungraun's macros expand to")]

mod exchange;
mod support;

use exchange::Exchange;
use gungraun::{
    Callgrind, LibraryBenchmarkConfig, library_benchmark, library_benchmark_group, main,
};
use raftwire::buf::{Pool, PoolConfig, WriteQueue};
use raftwire::codec::{CodecConfig, Frame, message, msgappv2};
use raftwire::raftpb::{Dialect, Message};
use std::hint::black_box;
use support::{
    Decode, Load, Receiver, Shape, app_resp, app_resp_long_ids, check, heartbeat, heartbeat_resp,
};

/// The number of messages of each bench. `icount.sh` divides by it.
const MESSAGES: usize = 8;

/// An encoder after warm-up, with its messages and an empty queue.
struct Sender<E> {
    encoder: E,
    queue: WriteQueue,
    messages: Vec<Message>,
}

impl<E> Sender<E> {
    fn new(load: Load, encoder: E, encode: impl Fn(&mut E, &Message, &mut WriteQueue)) -> Self {
        let mut sender = Self { encoder, queue: WriteQueue::new(), messages: load.messages };
        // The first round allocates the memory of the queue. The second sets the state of the
        // stream.
        for message in &sender.messages {
            encode(&mut sender.encoder, message, &mut sender.queue);
        }
        for message in sender.messages.drain(..load.lead) {
            encode(&mut sender.encoder, &message, &mut sender.queue);
        }
        sender.queue.clear();
        sender
    }
}

fn msgappv2_sender(entries: usize, bytes: usize) -> Sender<msgappv2::Encoder> {
    let load = Load::app_entries(Shape::new(entries, bytes), MESSAGES);
    let encoder = msgappv2::Encoder::new(CodecConfig::default());
    Sender::new(load, encoder, |encoder, message, queue| {
        encoder.encode(message, queue).expect("a valid message");
    })
}

#[library_benchmark(setup = msgappv2_sender)]
#[bench::entries_1_bytes_64(1, 64)]
#[bench::entries_1_bytes_1024(1, 1024)]
#[bench::entries_1_bytes_65536(1, 65536)]
#[bench::entries_8_bytes_1024(8, 1024)]
#[bench::entries_64_bytes_64(64, 64)]
#[bench::entries_64_bytes_1024(64, 1024)]
#[bench::entries_64_bytes_65536(64, 65536)]
fn msgappv2_encode(mut sender: Sender<msgappv2::Encoder>) -> Sender<msgappv2::Encoder> {
    for message in &sender.messages {
        let encoded = sender.encoder.encode(message, &mut sender.queue);
        let _ = black_box(encoded);
    }
    sender
}

fn message_sender(message: Message, dialect: Dialect) -> Sender<message::Encoder> {
    let load = Load::repeated(&message, MESSAGES, dialect);
    let mut config = CodecConfig::default();
    config.dialect = dialect;
    let encoder = message::Encoder::new(config);
    Sender::new(load, encoder, |encoder, message, queue| {
        encoder.encode(message, queue).expect("a valid message");
    })
}

#[library_benchmark(setup = message_sender)]
#[bench::heartbeat(heartbeat(), Dialect::V3_4)]
#[bench::heartbeat_3_6(heartbeat(), Dialect::V3_6)]
#[bench::heartbeat_3_7(heartbeat(), Dialect::V3_7)]
#[bench::heartbeat_resp(heartbeat_resp(), Dialect::V3_4)]
#[bench::heartbeat_resp_3_6(heartbeat_resp(), Dialect::V3_6)]
#[bench::heartbeat_resp_3_7(heartbeat_resp(), Dialect::V3_7)]
#[bench::app_resp(app_resp(), Dialect::V3_4)]
#[bench::app_resp_3_6(app_resp(), Dialect::V3_6)]
#[bench::app_resp_3_7(app_resp(), Dialect::V3_7)]
#[bench::app_resp_long_ids(app_resp_long_ids(), Dialect::V3_4)]
fn message_encode(mut sender: Sender<message::Encoder>) -> Sender<message::Encoder> {
    for message in &sender.messages {
        let encoded = sender.encoder.encode(message, &mut sender.queue);
        let _ = black_box(encoded);
    }
    sender
}

/// Returns a decoder after warm-up, with its stream in one block.
fn filled<D: Decode>(load: &Load, make: impl Fn(CodecConfig) -> D) -> Receiver<D> {
    check(load, &make);
    let mut config = PoolConfig::default();
    // The block must hold the stream twice. It needs spare room too, or the decoder would take a new block.
    config.block_bytes = config.block_bytes.max(3 * load.stream.len());
    let mut receiver = Receiver::new(make, Pool::new(config));
    receiver.fill(&mut &load.stream[..]);
    // Hold all messages at once, so that the pool gets enough lists of entries.
    let mut decoded = Vec::new();
    receiver.drain(|frame| decoded.push(frame));
    assert_eq!(decoded.len(), load.messages.len());
    receiver.fill(&mut &load.stream[..]);
    for _ in load.lead() {
        let lead = receiver.next();
        assert!(matches!(lead, Ok(Some(_))));
    }
    receiver
}

#[inline]
fn decode<D: Decode>(receiver: &mut Receiver<D>) {
    for _ in 0..MESSAGES {
        let decoded = receiver.next();
        black_box(&decoded);
        // Do not count the drop.
        std::mem::forget(decoded);
    }
}

fn msgappv2_filled(entries: usize, bytes: usize) -> Receiver<msgappv2::Decoder<Message>> {
    let load = Load::app_entries(Shape::new(entries, bytes), MESSAGES);
    filled(&load, msgappv2::Decoder::new)
}

#[library_benchmark(setup = msgappv2_filled)]
#[bench::entries_1_bytes_64(1, 64)]
#[bench::entries_1_bytes_1024(1, 1024)]
#[bench::entries_1_bytes_65536(1, 65536)]
#[bench::entries_8_bytes_1024(8, 1024)]
#[bench::entries_64_bytes_64(64, 64)]
#[bench::entries_64_bytes_1024(64, 1024)]
#[bench::entries_64_bytes_65536(64, 65536)]
fn msgappv2_decode(
    mut receiver: Receiver<msgappv2::Decoder<Message>>,
) -> Receiver<msgappv2::Decoder<Message>> {
    decode(&mut receiver);
    receiver
}

// Reading in place builds no message, so there is no separate count for dropping one.
#[library_benchmark(setup = msgappv2_warm)]
#[bench::entries_1_bytes_64(1, 64)]
#[bench::entries_64_bytes_64(64, 64)]
fn msgappv2_in_place(
    mut receiver: Receiver<msgappv2::Decoder<Message>>,
) -> Receiver<msgappv2::Decoder<Message>> {
    read_in_place(&mut receiver, MESSAGES);
    receiver
}

/// Returns a decoder that has read two frames, so that it has the stream's state and a list for entries.
fn msgappv2_warm(entries: usize, bytes: usize) -> Receiver<msgappv2::Decoder<Message>> {
    let load = Load::app_entries(Shape::new(entries, bytes), 2 + MESSAGES);
    let mut receiver = filled(&load, msgappv2::Decoder::new);
    read_in_place(&mut receiver, 2);
    receiver
}

fn read_in_place(receiver: &mut Receiver<msgappv2::Decoder<Message>>, count: usize) {
    for _ in 0..count {
        let read = receiver.decoder.decode_in_place(&mut receiver.received, |head, entries| {
            black_box(head);
            entries.for_each(|entry| _ = black_box(entry));
        });
        assert!(matches!(read, Ok(Some(()))));
    }
}

fn message_filled(message: Message, dialect: Dialect) -> Receiver<message::Decoder<Message>> {
    filled(&Load::repeated(&message, MESSAGES, dialect), message::Decoder::new)
}

#[library_benchmark(setup = message_filled)]
#[bench::heartbeat(heartbeat(), Dialect::V3_4)]
#[bench::heartbeat_3_6(heartbeat(), Dialect::V3_6)]
#[bench::heartbeat_3_7(heartbeat(), Dialect::V3_7)]
#[bench::heartbeat_resp(heartbeat_resp(), Dialect::V3_4)]
#[bench::heartbeat_resp_3_6(heartbeat_resp(), Dialect::V3_6)]
#[bench::heartbeat_resp_3_7(heartbeat_resp(), Dialect::V3_7)]
#[bench::app_resp(app_resp(), Dialect::V3_4)]
#[bench::app_resp_3_6(app_resp(), Dialect::V3_6)]
#[bench::app_resp_3_7(app_resp(), Dialect::V3_7)]
#[bench::app_resp_long_ids(app_resp_long_ids(), Dialect::V3_4)]
fn message_decode(
    mut receiver: Receiver<message::Decoder<Message>>,
) -> Receiver<message::Decoder<Message>> {
    decode(&mut receiver);
    receiver
}

/// The decoded frames, and the receiver that decoded them.
///
/// Dropping a frame returns its memory to the receiver's buffer pool.
type Decoded<D> = (Vec<Frame<Message>>, Receiver<D>);

fn decoded<D: Decode>(mut receiver: Receiver<D>) -> Decoded<D> {
    let mut frames = Vec::new();
    receiver.drain(|frame| frames.push(frame));
    assert_eq!(frames.len(), MESSAGES);
    (frames, receiver)
}

fn msgappv2_decoded(entries: usize, bytes: usize) -> Decoded<msgappv2::Decoder<Message>> {
    decoded(msgappv2_filled(entries, bytes))
}

// Measures the cost of dropping messages: reference counts, and returning lists to the pool.
#[library_benchmark(setup = msgappv2_decoded)]
#[bench::entries_1_bytes_64(1, 64)]
#[bench::entries_64_bytes_64(64, 64)]
fn msgappv2_drop(
    mut decoded: Decoded<msgappv2::Decoder<Message>>,
) -> Decoded<msgappv2::Decoder<Message>> {
    decoded.0.clear();
    decoded
}

fn message_decoded(message: Message, dialect: Dialect) -> Decoded<message::Decoder<Message>> {
    decoded(message_filled(message, dialect))
}

#[library_benchmark(setup = message_decoded)]
#[bench::heartbeat(heartbeat(), Dialect::V3_4)]
#[bench::app_resp(app_resp(), Dialect::V3_4)]
fn message_drop(
    mut decoded: Decoded<message::Decoder<Message>>,
) -> Decoded<message::Decoder<Message>> {
    decoded.0.clear();
    decoded
}

// Counts the instructions from `send` until the answer reaches the handler. That includes tokio, but not the kernel.
#[library_benchmark(setup = Exchange::new)]
#[bench::etcd(false, false)]
#[bench::duplex(false, true)]
#[bench::duplex_groups(true, true)]
fn append_and_answer(mut exchange: Exchange) -> Exchange {
    exchange.run(MESSAGES);
    exchange
}

library_benchmark_group!(
    name = icount,
    benchmarks = [
        msgappv2_encode,
        msgappv2_decode,
        msgappv2_drop,
        msgappv2_in_place,
        message_encode,
        message_decode,
        message_drop,
        append_and_answer
    ]
);

/// Makes glibc choose the plain SSE2 `memcpy` on every x86-64 processor.
///
/// Each variant takes a different number of instructions, so counts would differ between machines.
const MEMCPY: &str = "glibc.cpu.hwcaps=-AVX_Fast_Unaligned_Load,-ERMS,-SSSE3";

fn config() -> LibraryBenchmarkConfig {
    let mut config = LibraryBenchmarkConfig::default();
    config.env("GLIBC_TUNABLES", MEMCPY).tool(Callgrind::with_args(["--cache-sim=no"]));
    config
}

main!(config = config(), library_benchmark_groups = icount);
