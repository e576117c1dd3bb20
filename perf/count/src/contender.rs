//! Measures one codec: its time, its allocations and the bytes it copies.

use std::fmt::Debug;
use std::hint::black_box;
use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::allocator;
use crate::load::{Load, Tally};

/// What is timed. Everything that a pass creates is dropped inside the timed section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Encodes messages into a queue, gathers it as for a vectored write, and clears it.
    Encode,
    /// Decodes bytes that a socket read left in the buffer. Making room for the next read is timed.
    Decode,
    /// Also copies the stream into the buffer once.
    DecodeCopied,
    /// Like `Decode`, but the entries may borrow their data from the buffer.
    DecodeInPlace,
}

impl Operation {
    pub const ALL: [Self; 4] =
        [Self::Encode, Self::Decode, Self::DecodeCopied, Self::DecodeInPlace];

    pub fn name(self) -> &'static str {
        match self {
            Self::Encode => "encode",
            Self::Decode => "decode",
            Self::DecodeCopied => "decode with copy",
            Self::DecodeInPlace => "decode in place",
        }
    }
}

/// A codec in this process.
pub trait Codec: Debug {
    fn name(&self) -> &str;

    /// Resets the codec for the messages of `load`.
    fn load(&mut self, load: &Load) -> Result<(), String>;

    /// Encodes messages of the load into the queue of each follower.
    fn encode(&mut self, messages: Range<usize>) -> Result<(), String>;

    /// Consumes the queues as a writer does, and returns how many bytes they held.
    fn flush(&mut self) -> usize;

    /// Takes the bytes out of each queue.
    fn take(&mut self) -> Vec<Bytes>;

    /// Makes room for the next read.
    fn make_room(&mut self) -> Result<(), String>;

    /// Copies bytes into the room, in place of a read from a socket.
    fn read(&mut self, from: &mut Bytes) -> Result<(), String>;

    /// Decodes and drops all messages that are complete.
    fn drain(&mut self, tally: &mut Tally) -> Result<(), String>;

    /// Like `drain`, but borrows the entries if the codec supports that.
    fn drain_in_place(&mut self, tally: &mut Tally) -> Result<(), String> {
        self.drain(tally)
    }

    /// Returns how many bytes the codec has copied since [`load`](Self::load).
    fn copied_bytes(&self) -> u64;

    /// Returns true if the codec has its own wire format, so its bytes are not compared with etcd's.
    fn has_own_format(&self) -> bool {
        false
    }

    /// Creates the messages again, if the encoder has taken them by value. This is not timed.
    fn refill(&mut self) {}

    /// Returns the bytes to decode: the first messages, which are never measured, and the rest. This is not timed.
    fn stream(&mut self, load: &Load) -> Result<[Bytes; 2], String> {
        Ok([load.stream.slice(..load.lead_bytes), load.stream.slice(load.lead_bytes..)])
    }

    /// Turns on checks and counts that are too slow for a timed pass, or turns them off.
    fn watch(&mut self, _is_on: bool) {}
}

/// A codec that has loaded its messages and encodes them correctly.
#[derive(Debug)]
pub struct Prepared<'a> {
    codec: &'a mut dyn Codec,
    load: &'a Load,
    /// What one pass encodes.
    pub(crate) encoded_bytes: usize,
}

/// One repetition of a measurement.
#[derive(Clone, Copy, Debug)]
pub struct Timed {
    pub messages: u64,
    pub ns_per_message: f64,
}

/// What one message takes besides time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Used {
    pub allocations: f64,
    pub allocated_bytes: f64,
    /// Missing for etcd, which does not count.
    pub copied_bytes: Option<f64>,
}

/// Passes for a tenth of the time, and at least two, come first and are not timed.
const WARM_UP_PART: u32 = 10;
const WARM_UP_PASSES_MIN: u32 = 2;

/// Filling buffers is not timed. It may take at most twice as long as what is timed.
const WALL_PER_BUDGET_MAX: u32 = 3;

/// Adds up the timed sections of a pass.
#[derive(Debug, Default)]
struct Stopwatch(Duration);

impl Stopwatch {
    #[inline]
    fn time<R>(&mut self, section: impl FnOnce() -> R) -> R {
        let start = Instant::now();
        let result = section();
        self.0 += start.elapsed();
        result
    }
}

impl<'a> Prepared<'a> {
    /// Loads the codec, and compares its encoding with the load's stream.
    pub fn new(codec: &'a mut dyn Codec, load: &'a Load) -> Result<Self, String> {
        codec.load(load)?;
        codec.refill();
        codec.encode(0..load.lead)?;
        let mut streams: Vec<Vec<u8>> = codec.take().into_iter().map(Vec::from).collect();
        let lead_bytes: usize = streams.iter().map(Vec::len).sum();
        for batch in load.batches() {
            codec.encode(batch)?;
            for (stream, bytes) in streams.iter_mut().zip(codec.take()) {
                stream.extend_from_slice(&bytes);
            }
        }
        let encoded_bytes = streams.iter().map(Vec::len).sum::<usize>() - lead_bytes;
        // A captured stream may hold messages in another form than its encoder's first choice.
        let is_checked = load.shape.is_some() && !codec.has_own_format();
        if let Some(wrong) = streams.iter().find(|stream| is_checked && **stream != load.stream) {
            let at = wrong.iter().zip(&load.stream).take_while(|(a, b)| a == b).count();
            return Err(format!("the encoded stream differs at offset {at}"));
        }
        Ok(Self { codec, load, encoded_bytes })
    }

    /// Repeats passes until `budget` was spent in timed sections. Tells `record` each pass's time.
    pub fn time(
        &mut self,
        operation: Operation,
        budget: Duration,
        mut record: impl FnMut(Duration),
    ) -> Result<Timed, String> {
        let started = Instant::now();
        let mut warmed = 0;
        while warmed < WARM_UP_PASSES_MIN || started.elapsed() < budget / WARM_UP_PART {
            self.pass(operation, |_| ())?;
            warmed += 1;
        }
        let started = Instant::now();
        let (mut total, mut passes) = (Duration::ZERO, 0);
        while passes == 0 || (total < budget && started.elapsed() < budget * WALL_PER_BUDGET_MAX) {
            let time = self.pass(operation, |_| ())?;
            total += time;
            passes += 1;
            record(time);
        }
        let messages = passes * self.load.expected.messages;
        let ns_per_message = total.as_nanos() as f64 / messages as f64;
        Ok(Timed { messages, ns_per_message })
    }

    /// Counts allocations of the whole process and copied bytes, over at least `messages`.
    pub fn count(&mut self, operation: Operation, messages: u64) -> Result<Used, String> {
        self.codec.watch(true);
        for _ in 0..WARM_UP_PASSES_MIN {
            self.pass(operation, |_| ())?;
        }
        allocator::take();
        let (mut counted, mut copied) = (0, 0);
        while counted < messages.max(1) {
            let mut before = 0;
            let passed = self.pass(operation, |codec| {
                before = codec.copied_bytes();
                allocator::resume();
            });
            allocator::pause();
            passed?;
            counted += self.load.expected.messages;
            copied += self.codec.copied_bytes() - before;
            if operation == Operation::DecodeCopied {
                copied += (self.load.stream.len() - self.load.lead_bytes) as u64;
            }
        }
        let allocations = allocator::take();
        self.codec.watch(false);
        let per_message = |total: u64| total as f64 / counted as f64;
        Ok(Used {
            allocations: per_message(allocations.count),
            allocated_bytes: per_message(allocations.bytes),
            copied_bytes: Some(per_message(copied)),
        })
    }

    /// Goes through the load once and checks the result. Calls `begin_steady` after the lead.
    fn pass(
        &mut self,
        operation: Operation,
        begin_steady: impl FnOnce(&dyn Codec),
    ) -> Result<Duration, String> {
        let passed = match operation {
            Operation::Encode => self.encode(begin_steady),
            _ => self.decode(operation, begin_steady),
        };
        passed.map_err(|error| format!("{}: {error}", operation.name()))
    }

    fn encode(&mut self, begin_steady: impl FnOnce(&dyn Codec)) -> Result<Duration, String> {
        let Self { codec, load, encoded_bytes } = self;
        codec.refill();
        codec.encode(0..load.lead)?;
        codec.flush();
        begin_steady(*codec);
        let mut clock = Stopwatch::default();
        let encoded = clock.time(|| {
            load.batches().try_fold(0, |encoded, batch| {
                codec.encode(batch)?;
                Ok::<_, String>(encoded + codec.flush())
            })
        })?;
        if encoded != *encoded_bytes && !codec.has_own_format() {
            return Err(format!("{encoded} bytes instead of {encoded_bytes}"));
        }
        Ok(clock.0)
    }

    fn decode(
        &mut self,
        operation: Operation,
        begin_steady: impl FnOnce(&dyn Codec),
    ) -> Result<Duration, String> {
        let Self { codec, load, .. } = self;
        let [mut lead, mut rest] = codec.stream(load)?;
        while !lead.is_empty() {
            codec.make_room()?;
            codec.read(&mut lead)?;
            codec.drain(&mut Tally::default())?;
        }
        begin_steady(*codec);
        let (mut clock, mut tally) = (Stopwatch::default(), Tally::default());
        if operation == Operation::DecodeCopied {
            clock.time(|| {
                while !rest.is_empty() {
                    codec.make_room()?;
                    codec.read(&mut rest)?;
                    codec.drain(&mut tally)?;
                }
                Ok::<_, String>(())
            })?;
        } else {
            clock.time(|| codec.make_room())?;
            while !rest.is_empty() {
                codec.read(&mut rest)?;
                clock.time(|| {
                    match operation {
                        Operation::DecodeInPlace => codec.drain_in_place(&mut tally)?,
                        _ => codec.drain(&mut tally)?,
                    }
                    codec.make_room()
                })?;
            }
        }
        if black_box(tally) != load.expected {
            return Err(format!("the decoder returned {tally:?} instead of {:?}", load.expected));
        }
        Ok(clock.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ours::Ours;
    use crate::plain::Plain;

    #[test]
    fn every_codec_sees_the_whole_load_in_every_operation() {
        for (shape, followers) in [("1x64", 1), ("3x5000", 1), ("2x300KiB", 1), ("4x2000", 4)] {
            let load = Load::steady(shape.parse().unwrap(), 1);
            let codecs: [Box<dyn Codec>; 2] =
                [Box::new(Ours::new(followers)), Box::new(Plain::new(followers))];
            for mut codec in codecs {
                let mut prepared = Prepared::new(codec.as_mut(), &load).unwrap();
                for operation in Operation::ALL {
                    let (budget, mut passes) = (Duration::from_micros(1), 0);
                    let timed = prepared.time(operation, budget, |_| passes += 1).unwrap();
                    assert_eq!((timed.messages, passes), (load.expected.messages, 1));
                    let used = prepared.count(operation, 1).unwrap();
                    assert!(used.copied_bytes.is_some());
                }
            }
        }
    }
}
