//! Keeps the buffers of large commands for the next ones.
//!
//! A new buffer is copied while it grows, and the system has to zero its pages.

use bytes::Bytes;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The capacity of all buffers that the process keeps.
const KEPT_BYTES_MAX: usize = 4 << 20;

/// Any thread may drop the bytes of a command, so all threads share these.
pub(super) static SPARES: Spares = Spares::new();

/// The buffers, and their capacity.
pub(super) struct Spares(Mutex<(Vec<Vec<u8>>, usize)>);

impl Spares {
    const fn new() -> Self {
        Self(Mutex::new((Vec::new(), 0)))
    }

    /// Returns a spare buffer, or a new one.
    pub(super) fn take(&self) -> Vec<u8> {
        let (buffers, capacity) = &mut *self.lock();
        buffers.pop().inspect(|spare| *capacity -= spare.capacity()).unwrap_or_default()
    }

    /// Turns a buffer into bytes. It returns here when they are dropped.
    pub(super) fn lend(&'static self, mut buffer: Vec<u8>) -> Bytes {
        // Queues count the length of a command, so it must not hold much more memory.
        if buffer.capacity() / 2 > buffer.len() {
            buffer.shrink_to_fit();
        }
        Bytes::from_owner(Lent { buffer, home: self })
    }

    /// Keeps a buffer, if there is room for it.
    pub(super) fn keep(&self, buffer: Vec<u8>) {
        let (buffers, capacity) = &mut *self.lock();
        if *capacity + buffer.capacity() <= KEPT_BYTES_MAX {
            *capacity += buffer.capacity();
            buffers.push(buffer);
        }
    }

    fn lock(&self) -> MutexGuard<'_, (Vec<Vec<u8>>, usize)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Lent {
    buffer: Vec<u8>,
    home: &'static Spares,
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        self.home.keep(std::mem::take(&mut self.buffer));
    }
}

#[cfg(test)]
mod tests {
    use super::super::{BLOCK_BYTES, BUFFERS, Coder};
    use super::*;

    #[test]
    fn buffers_return_up_to_the_limit_and_a_short_command_holds_no_large_one() {
        static OWN: Spares = Spares::new();
        drop([(); 6].map(|()| OWN.lend(vec![1; 1 << 20])));
        assert_eq!(OWN.lock().1, KEPT_BYTES_MAX);

        let mut spare = OWN.take();
        spare.truncate(5000);
        assert_eq!(OWN.lend(spare), [1; 5000][..]);
        assert_eq!(OWN.lock().1, (3 << 20) + 5000);
    }

    #[test]
    fn a_thread_keeps_no_large_buffer() {
        let coder = Coder::<Bytes> {
            encode: |value| Ok(value.clone()),
            decode: Ok,
            write: Some(|value, buffer| Ok(std::io::Write::write_all(buffer, value)?)),
        };
        for (length, byte) in [1 << 20, 1 << 20, 10, 10, 5000, 0, 1 << 20].into_iter().zip(0..) {
            let value = vec![byte; length].into();
            assert_eq!(coder.encode_briefly(&value).unwrap(), value);
            let buffers = BUFFERS.take();
            assert!(buffers.0.capacity() <= BLOCK_BYTES);
            BUFFERS.set(buffers);
        }
    }
}
