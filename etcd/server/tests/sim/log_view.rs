//! The log on a member's disk. This file reads records with the real reader, but replays them with
//! its own code.

use super::Verdict;
use bytes::Bytes;
use raftwire::raftpb::{Entry, HardState, Wire};
use raftwire_storage::disk::Disk;
use raftwire_storage::wal::{RecordKind, SnapshotRecord, WalReader};
use std::collections::BTreeMap;
use std::path::Path;

#[derive(Debug, Default)]
pub(crate) struct LogView {
    /// The valid entries by index.
    pub(crate) entries: BTreeMap<u64, Entry>,
    pub(crate) hard_state: HardState,
    /// The index of the last entry or snapshot.
    pub(crate) last_index: u64,
}

impl LogView {
    /// Reads the log in `dir`. Returns an empty one if there is none.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Verdict<Self> {
        let mut view = Self::default();
        if !raftwire_storage::wal::exists(disk, dir).map_err(|error| error.to_string())? {
            return Ok(view);
        }
        let mut reader = WalReader::open(disk, dir).map_err(|error| error.to_string())?;
        let mut records = Vec::new();
        while let Some(record) = reader.next_record().map_err(|error| error.to_string())? {
            if record.kind == RecordKind::HARD_STATE {
                view.hard_state =
                    HardState::decode(&record.data).map_err(|error| error.to_string())?;
            }
            records.push((record.kind, record.data));
        }
        for (kind, data) in records {
            view.take(kind, &data)?;
        }
        Ok(view)
    }

    /// Returns the hard state and the last index, for error messages.
    pub(crate) fn end(&self) -> (&HardState, u64) {
        (&self.hard_state, self.last_index)
    }

    fn take(&mut self, kind: RecordKind, data: &Bytes) -> Verdict {
        match kind {
            RecordKind::ENTRY => {
                let entry = Entry::decode(data).map_err(|error| error.to_string())?;
                let _ = self.entries.split_off(&entry.index);
                self.last_index = entry.index;
                self.entries.insert(entry.index, entry);
            }
            RecordKind::SNAPSHOT => {
                let record = SnapshotRecord::decode(data).map_err(|error| error.to_string())?;
                // The member crashed before it committed the snapshot.
                if record.index > self.hard_state.commit {
                    return Ok(());
                }
                // A leader's snapshot replaces the entries.
                let differs =
                    self.entries.get(&record.index).is_some_and(|entry| entry.term != record.term);
                if differs || record.index > self.last_index {
                    self.entries.clear();
                    self.last_index = record.index;
                }
            }
            _ => {}
        }
        Ok(())
    }
}
