//! The reader's own tokio-util codec as a contender.
//!
//! Such a codec has no counters, so this module watches its buffers. It may have state, so its
//! decoder gets exactly the bytes that one encoder has written, as on a long connection.

use std::fmt::{self, Debug};
use std::hint::black_box;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use tokio_util::codec::Decoder;

use crate::allocator;
use crate::contender::Codec;
use crate::load::{Load, Tally};
use crate::plain::{BUFFER_BYTES, fill};

/// An AppEntries, which you convert to the message type of your codec.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AppEntries {
    /// The term of the leader and of all entries.
    pub term: u64,
    /// The index before the first entry.
    pub index: u64,
    /// The leader's commit index.
    pub commit: u64,
    /// The data of each entry. There is at least one entry.
    pub payloads: Vec<Bytes>,
}

type Payloads<T> = dyn Fn(&T) -> Vec<&[u8]>;

/// What the reader has passed to the table.
pub(crate) struct Recipe<M, E, D: Decoder> {
    name: String,
    ends: Box<dyn Fn() -> (E, D)>,
    message: Box<dyn Fn(&AppEntries) -> M>,
    payloads: Box<Payloads<D::Item>>,
}

impl<M, E, D: Decoder> Recipe<M, E, D> {
    pub(crate) fn new(
        name: &str,
        ends: impl Fn() -> (E, D) + 'static,
        message: impl Fn(&AppEntries) -> M + 'static,
        payloads: impl Fn(&D::Item) -> Vec<&[u8]> + 'static,
    ) -> Self {
        let (ends, message, payloads) = (Box::new(ends), Box::new(message), Box::new(payloads));
        Self { name: name.to_owned(), ends, message, payloads }
    }
}

pub(crate) struct Own<M, E, D: Decoder, F> {
    recipe: Recipe<M, E, D>,
    /// Calls the encoder. If the encoder takes messages by value, this leaves `None` in place of the message.
    encode: F,
    appends: Vec<AppEntries>,
    messages: Vec<Option<M>>,
    /// The encoder that is measured. No decoder reads its bytes.
    encoder: E,
    sent: BytesMut,
    /// The decoder that is measured, after the encoder that writes its stream.
    connection: (E, D),
    received: BytesMut,
    /// How many messages of this pass the decoder has returned.
    decoded: usize,
    /// The addresses that the decoder has taken from `received`, and that payloads may point to.
    consumed: Vec<Range<*const u8>>,
    is_watched: bool,
    copied_bytes: u64,
}

impl<M, E, D: Decoder, F> Own<M, E, D, F> {
    pub(crate) fn new(recipe: Recipe<M, E, D>, encode: F) -> Self {
        Self {
            encode,
            appends: Vec::new(),
            messages: Vec::new(),
            encoder: (recipe.ends)().0,
            sent: BytesMut::new(),
            connection: (recipe.ends)(),
            received: BytesMut::new(),
            decoded: 0,
            consumed: Vec::new(),
            is_watched: false,
            copied_bytes: 0,
            recipe,
        }
    }

    /// Records whether the received bytes were consumed or moved. `before` has their earlier addresses.
    fn follow_buffer(&mut self, before: Range<*const u8>) {
        // Taking bytes from the front leaves the end in place. A `reserve` that copies does not.
        if self.received.as_ptr_range().end != before.end {
            self.copied_bytes += self.received.len() as u64;
        }
        let end = before.end.wrapping_sub(self.received.len());
        match self.consumed.last_mut() {
            Some(last) if last.end == before.start => last.end = end,
            _ if before.start < end => self.consumed.push(before.start..end),
            _ => {}
        }
    }

    /// Compares a decoded message with the one that was sent, and counts its copied payloads.
    fn check(&mut self, message: &D::Item) -> Result<(), String> {
        let (found, sent) = ((self.recipe.payloads)(message), &self.appends[self.decoded].payloads);
        let number = self.decoded + 1;
        if found.len() != sent.len() {
            let (found, sent) = (found.len(), sent.len());
            return Err(format!("message {number} has {found} payloads instead of {sent}"));
        }
        let mut outdated = self.consumed.len();
        for (at, (found, sent)) in found.into_iter().zip(sent).enumerate() {
            if found != sent {
                return Err(format!("payload {} of message {number} is not what was sent", at + 1));
            }
            match self.consumed.iter().rposition(|range| range.contains(&found.as_ptr())) {
                Some(range) => outdated = range,
                None => self.copied_bytes += found.len() as u64,
            }
        }
        // The allocator may reuse these addresses, and a copy there would look like a slice.
        self.consumed.drain(..outdated);
        Ok(())
    }
}

impl<M, E, D, F> Codec for Own<M, E, D, F>
where
    D: Decoder<Error: Debug>,
    F: Fn(&mut E, &mut Option<M>, &mut BytesMut) -> Result<(), String>,
{
    fn name(&self) -> &str {
        &self.recipe.name
    }

    fn load(&mut self, load: &Load) -> Result<(), String> {
        let appends = load.messages[load.lead..].iter().map(|message| AppEntries {
            term: message.term(),
            index: message.index(),
            commit: message.commit(),
            payloads: message.entries.iter().filter_map(|entry| entry.data.clone()).collect(),
        });
        self.appends = appends.collect();
        // The load's first message has no entries. This codec gets one with the shape of the other messages instead.
        let first = self.appends[0].clone();
        let index = first.index - first.payloads.len() as u64;
        self.appends.insert(0, AppEntries { index, commit: index, ..first });
        self.messages = self.appends.iter().map(|_| None).collect();
        (self.encoder, self.connection) = ((self.recipe.ends)().0, (self.recipe.ends)());
        (self.sent, self.received) = (BytesMut::new(), BytesMut::with_capacity(BUFFER_BYTES));
        self.consumed.clear();
        self.copied_bytes = 0;
        Ok(())
    }

    fn encode(&mut self, messages: Range<usize>) -> Result<(), String> {
        for message in &mut self.messages[messages.clone()] {
            (self.encode)(&mut self.encoder, message, &mut self.sent)?;
        }
        if self.is_watched {
            // Headers do not count, as in the other rows. A compressing encoder writes less.
            let payloads = self.appends[messages].iter().flat_map(|append| &append.payloads);
            self.copied_bytes += self.sent.len().min(payloads.map(Bytes::len).sum()) as u64;
        }
        Ok(())
    }

    fn flush(&mut self) -> usize {
        let bytes = black_box(&self.sent[..]).len();
        self.sent.clear();
        bytes
    }

    fn take(&mut self) -> Vec<Bytes> {
        vec![self.sent.split().freeze()]
    }

    fn make_room(&mut self) -> Result<(), String> {
        let before = self.received.as_ptr();
        // `FramedRead` does the same. A decoder that wants more room reserves it.
        self.received.reserve(1);
        if self.received.as_ptr() != before {
            self.copied_bytes += self.received.len() as u64;
        }
        Ok(())
    }

    fn read(&mut self, from: &mut Bytes) -> Result<(), String> {
        fill(&mut self.received, from);
        Ok(())
    }

    fn drain(&mut self, tally: &mut Tally) -> Result<(), String> {
        loop {
            let before = self.received.as_ptr_range();
            let message = self.connection.1.decode(&mut self.received).map_err(failed)?;
            if self.is_watched {
                allocator::uncounted(|| self.follow_buffer(before));
            }
            let Some(message) = message else { return Ok(()) };
            let sent = self.appends.get(self.decoded).ok_or("more messages than were sent")?;
            // Only `check` looks into the message, because the reader's function may be slow.
            tally.add(sent.payloads.iter().map(Bytes::len));
            if self.is_watched {
                allocator::uncounted(|| self.check(&message))?;
            }
            self.decoded += 1;
            black_box(&message);
        }
    }

    fn copied_bytes(&self) -> u64 {
        self.copied_bytes
    }

    fn has_own_format(&self) -> bool {
        true
    }

    fn refill(&mut self) {
        for (message, append) in self.messages.iter_mut().zip(&self.appends) {
            message.get_or_insert_with(|| (self.recipe.message)(append));
        }
    }

    fn stream(&mut self, load: &Load) -> Result<[Bytes; 2], String> {
        self.refill();
        self.decoded = 0;
        let mut stream = [BytesMut::new(), BytesMut::with_capacity(load.stream.len())];
        for (at, message) in self.messages.iter_mut().enumerate() {
            (self.encode)(&mut self.connection.0, message, &mut stream[at.min(1)])?;
        }
        Ok(stream.map(BytesMut::freeze))
    }

    fn watch(&mut self, is_on: bool) {
        self.is_watched = is_on;
    }
}

impl<M, E, D: Decoder, F> Debug for Own<M, E, D, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.recipe.name)
    }
}

pub(crate) fn failed(error: impl Debug) -> String {
    format!("the codec returned the error {error:?}")
}
