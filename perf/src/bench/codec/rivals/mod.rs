//! Codecs for `msgappv2` on the fastest protobuf libraries.
//!
//! The framing is here, and each library only writes and reads an entry. prost handles the first message of a stream,
//! which is never timed. So these codecs run on shapes, and not on captured streams.

mod buffa;
mod quick;

use std::fmt::Debug;
use std::hint::black_box;
use std::marker::PhantomData;
use std::ops::Range;

use bytes::{Buf, Bytes};
use prost::Message as _;
use raftwire::raftpb::plain;
use raftwire_count::contender::Codec;
use raftwire_count::load::{Load, Tally};
use raftwire_count::plain::Received;

pub(super) use self::{buffa::Buffa, quick::Quick};

pub(super) const ABOUT: &str = "Entries have the code that the library's generator writes, without \
    unknown fields. The encoder reuses one Vec. The decoder takes only whole frames, reuses one list, \
    and returns payloads as slices in Bytes. In place, it has no list and borrows the payloads. It \
    checks no terms or indexes, and has no limits.";

const APP_ENTRIES: u8 = 1;

/// A protobuf library.
pub(super) trait Library: Debug + Default {
    const NAME: &str;

    fn write(entry: &Entry<Bytes>, out: &mut Vec<u8>) -> Result<(), String>;

    fn read(bytes: &[u8]) -> Result<Entry<&[u8]>, String>;
}

/// raft's entry, with owned or borrowed data.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Entry<D> {
    entry_type: i32,
    term: u64,
    index: u64,
    data: D,
}

impl Entry<&[u8]> {
    #[inline]
    fn with_data(&self, data: Bytes) -> Entry<Bytes> {
        Entry { entry_type: self.entry_type, term: self.term, index: self.index, data }
    }
}

#[derive(Debug, Default)]
struct Append {
    index: u64,
    entries: Vec<Entry<Bytes>>,
    commit: u64,
}

#[derive(Debug, Default)]
pub(super) struct Rival<L> {
    /// The frame of the first message.
    lead: Bytes,
    messages: Vec<Append>,
    payload_bytes_of_message: u64,
    followers: Vec<Vec<u8>>,
    received: Received,
    decoded: Append,
    copied_bytes: u64,
    library: PhantomData<L>,
}

impl<L: Library> Rival<L> {
    /// Creates a codec that encodes each message for so many followers.
    pub(super) fn new(followers: usize) -> Self {
        Self { followers: vec![Vec::new(); followers], ..Self::default() }
    }

    /// Returns the number of entries and the length of the next AppEntries, if it is whole.
    #[inline]
    fn next_frame(&mut self) -> Option<(usize, usize)> {
        let bytes = &mut self.received.bytes;
        if *bytes.first()? != APP_ENTRIES {
            let end = 9 + size_at(bytes, 1)?;
            self.decoded.index = plain::Message::decode(bytes.get(9..end)?).ok()?.index();
            bytes.advance(end);
        }
        let count = size_at(bytes, 1)?;
        let len = (0..count).try_fold(9, |at, _| Some(at + 8 + size_at(bytes, at)?))? + 8;
        (len <= bytes.len()).then_some((count, len))
    }

    /// Passes each entry of a whole frame to `take`, and returns the commit index.
    #[inline]
    fn read_frame(
        frame: &[u8],
        count: usize,
        mut take: impl FnMut(Entry<&[u8]>),
    ) -> Result<u64, String> {
        let mut rest = &frame[9..];
        for _ in 0..count {
            let (entry, next) = rest[8..].split_at(size_at(rest, 0).unwrap_or_default());
            take(L::read(entry)?);
            rest = next;
        }
        Ok(rest.get_u64())
    }

    #[inline]
    fn write_frame(append: &Append, out: &mut Vec<u8>) -> Result<(), String> {
        out.push(APP_ENTRIES);
        out.extend_from_slice(&(append.entries.len() as u64).to_be_bytes());
        for entry in &append.entries {
            // Setting the length afterwards is faster than asking the library for it.
            out.extend_from_slice(&[0; 8]);
            let start = out.len();
            L::write(entry, out)?;
            let length = (out.len() - start) as u64;
            out[start - 8..start].copy_from_slice(&length.to_be_bytes());
        }
        out.extend_from_slice(&append.commit.to_be_bytes());
        Ok(())
    }
}

impl<L: Library> Codec for Rival<L> {
    fn name(&self) -> &str {
        L::NAME
    }

    fn load(&mut self, load: &Load) -> Result<(), String> {
        *self = Self::new(self.followers.len());
        self.lead = load.stream.slice(..load.lead_bytes);
        self.payload_bytes_of_message = load.expected.payload_bytes / load.expected.messages;
        for message in &load.messages {
            let entries = message.entries.iter().map(|entry| Entry {
                entry_type: entry.r#type(),
                term: entry.term(),
                index: entry.index(),
                data: entry.data.clone().unwrap_or_default(),
            });
            let (index, commit) = (message.index(), message.commit());
            self.messages.push(Append { index, entries: entries.collect(), commit });
        }
        Ok(())
    }

    fn encode(&mut self, mut messages: Range<usize>) -> Result<(), String> {
        if messages.start == 0 {
            self.followers.iter_mut().for_each(|out| out.extend_from_slice(&self.lead));
            messages.start = 1;
        }
        let frames = messages.len() * self.followers.len();
        self.copied_bytes += frames as u64 * self.payload_bytes_of_message;
        for message in &self.messages[messages] {
            for out in &mut self.followers {
                Self::write_frame(message, out)?;
            }
        }
        Ok(())
    }

    fn flush(&mut self) -> usize {
        self.followers.iter_mut().map(|out| black_box(out).drain(..).len()).sum()
    }

    fn take(&mut self) -> Vec<Bytes> {
        self.followers.iter_mut().map(|out| std::mem::take(out).into()).collect()
    }

    fn make_room(&mut self) -> Result<(), String> {
        self.copied_bytes += self.received.make_room();
        Ok(())
    }

    fn read(&mut self, from: &mut Bytes) -> Result<(), String> {
        self.received.read(from);
        Ok(())
    }

    fn drain(&mut self, tally: &mut Tally) -> Result<(), String> {
        while let Some((count, len)) = self.next_frame() {
            let (frame, append) = (self.received.bytes.split_to(len).freeze(), &mut self.decoded);
            append.commit = Self::read_frame(&frame, count, |entry| {
                append.entries.push(entry.with_data(frame.slice_ref(entry.data)));
            })?;
            tally.add(append.entries.iter().map(|entry| entry.data.len()));
            black_box(&*append);
            append.index += count as u64;
            append.entries.clear();
        }
        Ok(())
    }

    fn drain_in_place(&mut self, tally: &mut Tally) -> Result<(), String> {
        while let Some((count, len)) = self.next_frame() {
            let commit = Self::read_frame(&self.received.bytes, count, |entry| {
                tally.add_entry(entry.entry_type, entry.term, entry.index, entry.data);
            })?;
            tally.end_message(self.decoded.index, commit);
            self.decoded.index += count as u64;
            self.received.bytes.advance(len);
        }
        Ok(())
    }

    fn copied_bytes(&self) -> u64 {
        self.copied_bytes
    }
}

#[inline]
fn size_at(bytes: &[u8], at: usize) -> Option<usize> {
    usize::try_from(u64::from_be_bytes(*bytes.get(at..)?.first_chunk()?)).ok()
}
