//! The bytes that wait for the socket.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::collections::VecDeque;
use std::io::IoSlice;

/// A payload of at least this size goes to the socket without a copy.
pub(super) const LENT_BYTES_MIN: usize = 4 << 10;

/// The frames to send. A large payload is lent: the output refers to the bytes of the response, and has no copy.
#[derive(Debug, Default)]
pub(super) struct Output {
    /// All bytes except the lent payloads. New frames are appended here.
    pub(super) frames: BytesMut,
    /// The payloads that were not copied. Each has a number: how many bytes of `frames` are sent between the previous
    /// payload and this one.
    lent: VecDeque<(usize, Bytes)>,
    /// How many bytes of `frames` come before the last lent payload.
    before_last: usize,
    lent_bytes: usize,
}

impl Output {
    pub(super) fn len(&self) -> usize {
        self.frames.len() + self.lent_bytes
    }

    pub(super) fn has_lent(&self) -> bool {
        !self.lent.is_empty()
    }

    /// Appends a payload that is not empty, without copying it.
    pub(super) fn lend(&mut self, payload: Bytes) {
        self.lent_bytes += payload.len();
        self.lent.push_back((self.frames.len() - self.before_last, payload));
        self.before_last = self.frames.len();
    }

    /// Copies the lent payloads. Each of them keeps its whole response in memory, which no budget counts.
    pub(super) fn copy_lent(&mut self) {
        if self.has_lent() {
            let mut frames = BytesMut::with_capacity(self.len());
            frames.put(&mut *self);
            self.frames = frames;
        }
    }

    /// Returns the bytes in order. No slice is empty.
    fn slices(&self) -> impl Iterator<Item = &[u8]> {
        let (mut before, last) = self.frames.split_at(self.before_last);
        let lent = self.lent.iter().flat_map(move |(bytes, payload)| {
            let frames;
            (frames, before) = before.split_at(*bytes);
            [frames, &payload[..]]
        });
        lent.chain([last]).filter(|slice| !slice.is_empty())
    }
}

impl Buf for Output {
    fn remaining(&self) -> usize {
        self.len()
    }

    fn chunk(&self) -> &[u8] {
        self.slices().next().unwrap_or_default()
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        slices
            .iter_mut()
            .zip(self.slices())
            .map(|(slice, bytes)| *slice = IoSlice::new(bytes))
            .count()
    }

    fn advance(&mut self, mut count: usize) {
        while let Some((before, payload)) = self.lent.front_mut() {
            let of_frames = count.min(*before);
            let of_payload = (count - of_frames).min(payload.len());
            self.frames.advance(of_frames);
            payload.advance(of_payload);
            *before -= of_frames;
            self.before_last -= of_frames;
            self.lent_bytes -= of_payload;
            count -= of_frames + of_payload;
            if !payload.is_empty() {
                return;
            }
            self.lent.pop_front();
        }
        self.frames.advance(count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

        #[test]
        fn keeps_the_order_of_copied_and_lent_bytes(
            steps in prop::collection::vec((0..8, prop::collection::vec(any::<u8>(), 1..9)), 0..50),
        ) {
            let (mut output, mut expected) = (Output::default(), Vec::new());
            for (choice, bytes) in steps {
                if choice >= 3 {
                    expected.extend(&bytes);
                }
                match choice {
                    0 => output.copy_lent(),
                    1 | 2 => {
                        let count = usize::from(bytes[0]) % (expected.len() + 1);
                        output.advance(count);
                        expected.drain(..count);
                    }
                    3 | 4 => output.frames.extend(bytes),
                    _ => output.lend(bytes.into()),
                }
                let mut slices = [IoSlice::new(&[]); 100];
                let count = output.chunks_vectored(&mut slices);
                let found: Vec<_> = slices[..count].iter().flat_map(|slice| slice.to_vec()).collect();
                prop_assert_eq!((&found, output.len()), (&expected, expected.len()));
            }
        }
    }
}
