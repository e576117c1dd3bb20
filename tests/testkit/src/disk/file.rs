//! An open file of a [`FaultDisk`].

use super::state::{Attempt, DiskState};
use super::{FaultDisk, SECTOR_BYTES};
use raftwire_storage::disk::{BLOCK_BYTES, DiskError, DiskOperation, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

#[derive(Debug)]
pub(super) struct FaultFile {
    disk: FaultDisk,
    path: PathBuf,
    node: usize,
    locks: bool,
    whole_blocks: bool,
}

impl FaultFile {
    pub(super) fn new(disk: FaultDisk, path: &Path, node: usize) -> Self {
        Self { disk, path: path.to_owned(), node, locks: false, whole_blocks: false }
    }

    fn run<T>(
        &self,
        operation: DiskOperation,
        run: impl FnOnce(&mut DiskState, usize) -> io::Result<T>,
    ) -> Result<T, DiskError> {
        self.disk.run(operation, &self.path, |state| run(state, self.node))
    }

    fn write(
        &self,
        operation: DiskOperation,
        bytes: &[u8],
        offset: u64,
        durably: bool,
    ) -> Result<(), DiskError> {
        let is_whole = |count: usize| count.is_multiple_of(BLOCK_BYTES);
        let refused = self.whole_blocks
            && !(is_whole(bytes.len())
                && is_whole(to_usize(offset))
                && bytes.as_ptr().align_offset(BLOCK_BYTES) == 0);
        self.run(operation, |state, node| {
            if refused {
                return Err(ErrorKind::InvalidInput.into());
            }
            match state.begin()? {
                Attempt::Done => {
                    let is_durable = durably && !state.ignores_syncs;
                    state.content(node).write(to_usize(offset), bytes, is_durable);
                    Ok(())
                }
                Attempt::Failed(error) => {
                    // After a crash, any of the new sectors may be on disk. After another error,
                    // such as a full disk, only the first ones are written.
                    if state.crashed {
                        state.content(node).write(to_usize(offset), bytes, false);
                    } else {
                        let end = to_usize(offset) + state.random_to(bytes.len());
                        let end = end - end % SECTOR_BYTES;
                        let written = end.saturating_sub(to_usize(offset));
                        state.content(node).write(to_usize(offset), &bytes[..written], false);
                        state.sync_partly(node);
                    }
                    Err(error)
                }
            }
        })
    }
}

fn to_usize(offset: u64) -> usize {
    usize::try_from(offset).expect("the file fits into memory")
}

impl File for FaultFile {
    fn lock(&mut self) -> Result<(), DiskError> {
        self.run(DiskOperation::Lock, DiskState::lock)?;
        self.locks = true;
        Ok(())
    }

    fn length(&self) -> Result<u64, DiskError> {
        self.run(DiskOperation::Read, |state, node| {
            state.check()?;
            Ok(state.content(node).live().len() as u64)
        })
    }

    fn read_at(&self, offset: u64, count: usize) -> Result<Vec<u8>, DiskError> {
        self.run(DiskOperation::Read, |state, node| {
            state.check()?;
            let bytes = state.content(node).live();
            let start = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
            let end = start.saturating_add(count).min(bytes.len());
            Ok(bytes[start..end].to_vec())
        })
    }

    fn write_whole_blocks(&mut self) {
        self.whole_blocks = true;
    }

    fn write_at(&mut self, bytes: &[u8], offset: u64) -> Result<(), DiskError> {
        self.write(DiskOperation::Write, bytes, offset, false)
    }

    fn write_durably_at(&mut self, bytes: &[u8], offset: u64) -> Result<(), DiskError> {
        self.write(DiskOperation::WriteDurably, bytes, offset, true)
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        self.run(DiskOperation::Sync, |state, node| {
            match state.begin()? {
                Attempt::Done if state.ignores_syncs => {}
                Attempt::Done => state.content(node).sync(),
                Attempt::Failed(error) => {
                    if !state.crashed {
                        state.sync_partly(node);
                    }
                    return Err(error);
                }
            }
            Ok(())
        })
    }

    fn truncate(&mut self, length: u64) -> Result<(), DiskError> {
        self.run(DiskOperation::Truncate, |state, node| {
            let attempt = state.begin()?;
            if state.crashed || matches!(attempt, Attempt::Done) {
                state.content(node).truncate(to_usize(length));
            }
            match attempt {
                Attempt::Done => Ok(()),
                Attempt::Failed(error) => Err(error),
            }
        })
    }

    fn renamed(&mut self, path: &Path) {
        path.clone_into(&mut self.path);
    }
}

impl Drop for FaultFile {
    fn drop(&mut self) {
        if self.locks {
            self.disk.lock().unlock(self.node);
        }
    }
}
