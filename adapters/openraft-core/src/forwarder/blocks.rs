//! Copies small forwarded commands out of the connection's buffer.
//!
//! If the application keeps one command, the whole block that holds the command stays allocated.
//! One allocation per command avoids that, but takes about a sixth of a leader's CPU time.
//! So commands share blocks until the total size of all blocks reaches a limit.

use bytes::Bytes;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// How many commands share a block.
const BLOCK_COMMANDS_MAX: usize = 32;

/// The blocks of all groups of this process.
pub(super) static BLOCKS: Blocks = Blocks::new(32 << 20);

pub(super) struct Blocks {
    bytes: AtomicUsize,
    bytes_max: usize,
}

/// A block's size counts against the limit until its last slice is dropped.
struct Block(Vec<u8>, &'static Blocks);

impl Blocks {
    const fn new(bytes_max: usize) -> Self {
        Self { bytes: AtomicUsize::new(0), bytes_max }
    }

    /// Replaces each command with a copy.
    pub(super) fn copy(&'static self, commands: &mut [&mut Bytes]) {
        for commands in commands.chunks_mut(BLOCK_COMMANDS_MAX) {
            if commands.len() == 1 || self.bytes.load(Relaxed) >= self.bytes_max {
                commands.iter_mut().for_each(|it| **it = Bytes::copy_from_slice(it));
                continue;
            }
            let mut bytes = Vec::with_capacity(commands.iter().map(|it| it.len()).sum());
            commands.iter().for_each(|command| bytes.extend_from_slice(command));
            self.bytes.fetch_add(bytes.len(), Relaxed);
            let mut block = Bytes::from_owner(Block(bytes, self));
            commands.iter_mut().for_each(|command| **command = block.split_to(command.len()));
        }
    }
}

impl AsRef<[u8]> for Block {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        self.1.bytes.fetch_sub(self.0.len(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_commands_pin_blocks_only_up_to_the_limit() {
        static BLOCKS: Blocks = Blocks::new(100_000);
        let (mut random, mut kept) = (fastrand::Rng::with_seed(1), Vec::new());
        for _ in 0..200 {
            let lengths = 0..random.usize(1..80);
            let sent = Vec::from_iter(lengths.map(|_| vec![random.u8(..); random.usize(..100)]));
            let mut commands = Vec::from_iter(sent.iter().cloned().map(Bytes::from));
            BLOCKS.copy(&mut Vec::from_iter(&mut commands));
            assert_eq!(commands, sent);
            kept.push(commands.swap_remove(0));
        }
        assert!((90_000..104_000).contains(&BLOCKS.bytes.load(Relaxed)));
        drop(kept);
        assert_eq!(BLOCKS.bytes.load(Relaxed), 0);
    }
}
