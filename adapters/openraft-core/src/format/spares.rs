//! Reuses the buffers into which the commands of an append are encoded.
//!
//! Each command is a slice of such a buffer. The buffer is free again when all its slices are dropped, on any thread.

use super::coder::Coder;
use super::traits::{BoxError, RoundTrip, Shortcuts};
use crate::mutex::lock;
use bytes::{Bytes, BytesMut};
use std::sync::Mutex;

/// The maximum total capacity of the pool, including buffers in use.
/// If an append does not fit a pooled buffer, it allocates up to about twice its own size.
const KEPT_BYTES_MAX: usize = 4 << 20;

/// The maximum number of pooled buffers. This keeps the search for a free buffer short.
const KEPT_BUFFERS_MAX: usize = 32;

/// The minimum buffer size. Keep it small, because one queued command keeps its whole buffer allocated.
const BUFFER_BYTES_MIN: usize = 2 << 10;

/// All threads share these buffers, so the memory does not grow with the number of threads.
pub(crate) static SPARES: Spares = Spares::new();

pub(crate) struct Spares(Mutex<Kept>);

struct Kept {
    /// The unused rest of each buffer, and the capacity of the whole buffer.
    buffers: Vec<(BytesMut, usize)>,
    bytes: usize,
}

impl Spares {
    const fn new() -> Self {
        Self(Mutex::new(Kept { buffers: Vec::new(), bytes: 0 }))
    }

    pub(crate) fn encoder<T>(&self, coder: Coder<T>) -> CommandEncoder<'_, T> {
        CommandEncoder {
            spares: self,
            coder,
            buffer: None,
            capacity: 0,
            written: 0,
            last_length: 0,
            scratch_bytes: 0,
        }
    }

    /// Takes the most recently used free buffer. Its capacity still counts against the pool's limit.
    fn take(&self) -> Option<(BytesMut, usize)> {
        let buffers = &mut lock(&self.0).buffers;
        let free = buffers.iter_mut().rposition(|(rest, capacity)| rest.try_reclaim(*capacity))?;
        Some(buffers.remove(free))
    }

    /// Keeps a buffer for the next append, if the limits allow it. If `written` bytes did not fit, a larger buffer replaces it.
    fn give_back(&self, rest: BytesMut, capacity: usize, written: usize) {
        let kept = &mut *lock(&self.0);
        kept.bytes -= capacity;
        let (needed, room) = (written.max(BUFFER_BYTES_MIN), KEPT_BYTES_MAX - kept.bytes);
        if needed > room || kept.buffers.len() == KEPT_BUFFERS_MAX {
            return;
        }
        let (buffer, capacity) = if needed <= capacity {
            (rest, capacity)
        } else {
            let larger = room.min(needed + needed / 4);
            (BytesMut::with_capacity(larger), larger)
        };
        kept.bytes += capacity;
        kept.buffers.push((buffer, capacity));
    }
}

/// Encodes the commands of one append into one buffer. Do not use the encoder again after an error.
pub(crate) struct CommandEncoder<'a, T> {
    spares: &'a Spares,
    coder: Coder<T>,
    /// The output buffer. It is `None` before the first command, and after an encoding error or a panic.
    buffer: Option<BytesMut>,
    /// The capacity of the reused buffer, or 0 for a temporary one.
    capacity: usize,
    written: usize,
    last_length: usize,
    /// The most room that a check has used behind its command. The next command reuses that room.
    scratch_bytes: usize,
}

impl<T> CommandEncoder<'_, T> {
    #[inline]
    pub(crate) fn encode(&mut self, command: &T) -> Result<Bytes, BoxError> {
        let Some(write) = self.coder.write else { return (self.coder.encode)(command) };
        Ok(self.append(|buffer| write(command, buffer))?.0)
    }

    /// Encodes a command, unless it would arrive changed.
    #[inline]
    pub(crate) fn encode_checked(&mut self, command: &T) -> Result<Bytes, BoxError> {
        if let Some(Shortcuts { send, .. }) = self.coder.shortcuts {
            let (bytes, scratch_bytes) = self.append(|buffer| send(command, buffer))?;
            self.scratch_bytes = self.scratch_bytes.max(scratch_bytes);
            return Ok(bytes);
        }
        if self.coder.check.is_some() {
            return Ok(self.check(command)?.0);
        }
        self.encode(command).and_then(|bytes| self.coder.decodable(bytes))
    }

    /// Encodes a command that was decoded from `bytes`, and returns whether the result equals `bytes`.
    pub(crate) fn echoes(&mut self, command: &T, bytes: &[u8]) -> Result<bool, BoxError> {
        match self.coder.shortcuts {
            Some(it) => Ok(self.append(|buffer| (it.echoes)(command, bytes, buffer))?.1),
            None => Ok(self.encode(command)? == bytes),
        }
    }

    /// Encodes a command, and decodes it again.
    ///
    /// Returns the bytes and the decoded copy. Fails if the format cannot represent the command.
    pub(crate) fn check(&mut self, command: &T) -> Result<(Bytes, RoundTrip<T>), BoxError> {
        if let Some(check) = self.coder.check {
            let checked = self.append(|buffer| check(command, buffer))?;
            self.scratch_bytes = self.scratch_bytes.max(checked.1.scratch_bytes);
            return Ok(checked);
        }
        let bytes = self.encode(command)?;
        let copy = (self.coder.decode)(bytes.clone())?;
        Ok((bytes, RoundTrip { copy, is_stable: true, scratch_bytes: 0 }))
    }

    #[inline]
    fn append<U>(
        &mut self,
        write: impl FnOnce(&mut BytesMut) -> Result<U, BoxError>,
    ) -> Result<(Bytes, U), BoxError> {
        let mut buffer = self.buffer.take().unwrap_or_else(|| self.first_buffer());
        let needed = self.last_length + self.scratch_bytes;
        if self.written > self.capacity && buffer.capacity() < needed {
            // Temporary buffers double in size. Otherwise each large command would allocate its own.
            buffer = BytesMut::with_capacity(self.written + self.scratch_bytes);
        }
        let result = write(&mut buffer)?;
        self.last_length = buffer.len();
        self.written += buffer.len();
        Ok((self.buffer.insert(buffer).split().freeze(), result))
    }

    fn first_buffer(&mut self) -> BytesMut {
        let temporary = || (BytesMut::with_capacity(BUFFER_BYTES_MIN), 0);
        let (buffer, capacity) = self.spares.take().unwrap_or_else(temporary);
        self.capacity = capacity;
        buffer
    }
}

impl<T> Drop for CommandEncoder<'_, T> {
    fn drop(&mut self) {
        match self.buffer.take() {
            Some(rest) => {
                self.spares.give_back(rest, self.capacity, self.written + self.scratch_bytes)
            }
            None if self.capacity > 0 => lock(&self.spares.0).bytes -= self.capacity,
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Copies a value in two steps, and fails between them if its length is 13.
    const COPY: Coder<Bytes> = Coder {
        encode: |value| Ok(value.clone()),
        decode: Ok,
        check: None,
        shortcuts: None,
        share: None,
        always_decodes: true,
        write: Some(|value, buffer| {
            let (first, second) = value.split_at(value.len() / 2);
            buffer.extend_from_slice(first);
            (value.len() != 13).then(|| buffer.extend_from_slice(second)).ok_or_else(|| "13".into())
        }),
    };

    fn encode(spares: &Spares, values: &[Bytes]) -> Result<Vec<Bytes>, BoxError> {
        let mut encoder = spares.encoder(COPY);
        values.iter().map(|value| encoder.encode(value)).collect()
    }

    #[test]
    fn a_steady_load_reuses_one_buffer() {
        for length in [1, 300, 4096, 65_536, KEPT_BYTES_MAX / 16] {
            let (spares, values) = (Spares::new(), vec![Bytes::from(vec![7; length]); 16]);
            encode(&spares, &values).unwrap();
            let start = lock(&spares.0).buffers[0].0.as_ptr() as usize;
            for _ in 0..3 {
                let encoded = encode(&spares, &values).unwrap();
                let offsets = encoded.iter().map(|bytes| bytes.as_ptr() as usize - start);
                assert!(offsets.eq((0..16).map(|at| at * length)));
                assert_eq!(lock(&spares.0).buffers.len(), 1);
            }
        }
    }

    #[test]
    fn an_append_needs_few_buffers_while_a_stalled_peer_holds_all_spares() {
        let (spares, values) = (Spares::new(), vec![Bytes::from(vec![7; 5000]); 128]);
        let _held = [(); 2 * KEPT_BUFFERS_MAX].map(|()| encode(&spares, &values[..1]));
        assert!(spares.take().is_none());
        let encoded = encode(&spares, &values).unwrap();
        let buffers = encoded.chunk_by(|first, next| first.as_ptr_range().end == next.as_ptr());
        assert!(buffers.count() <= 8);
    }

    #[test]
    fn held_commands_keep_their_bytes_and_the_limits_hold() {
        for seed in 0..20 {
            let (spares, mut random) = (Spares::new(), fastrand::Rng::with_seed(seed));
            let (bits_max, mut held) = (random.u32(4..23), Vec::new());
            for _ in 0..100 {
                let values = Vec::from_iter((0..random.usize(..4)).map(|_| {
                    let bits = random.u32(..=bits_max);
                    Bytes::from(vec![random.u8(..); random.usize(..1 << bits)])
                }));
                held.extend(encode(&spares, &values).map(|encoded| (encoded, values)));
                held.retain(|_| random.u64(..=5 * seed) > 0);
                assert!(held.iter().all(|(encoded, values)| encoded == values), "seed {seed}");
                let Kept { buffers, bytes } = &*lock(&spares.0);
                assert_eq!(*bytes, buffers.iter().map(|it| it.1).sum::<usize>(), "seed {seed}");
                assert!(*bytes <= KEPT_BYTES_MAX && buffers.len() <= KEPT_BUFFERS_MAX);
            }
            drop(held);
            while let Some((buffer, capacity)) = spares.take() {
                assert_eq!(buffer.capacity(), capacity, "seed {seed}");
            }
            assert!(lock(&spares.0).buffers.is_empty(), "seed {seed}: a buffer never became free");
        }
    }
}
