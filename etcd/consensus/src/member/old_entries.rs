//! Loads the entries before the snapshot, for a member that cannot send its state to a follower that is behind.

use raftwire::raftpb::{Entry, Wire};
use raftwire_raft::{Position, StoredState};
use raftwire_storage::disk::Disk;
use raftwire_storage::wal::{RecordKind, WalError, WalReader};
use std::collections::VecDeque;
use std::path::Path;

/// Puts the newest entries up to the snapshot in front of `stored.entries`. They take at most `bytes_max`.
///
/// Changes nothing if the log in `dir` lacks the snapshot's last entry, as it does after a leader's snapshot.
pub(super) fn load_old_entries(
    disk: &dyn Disk,
    dir: &Path,
    bytes_max: u64,
    stored: &mut StoredState,
) -> Result<(), WalError> {
    let (mut reader, mut old) = (WalReader::open(disk, dir)?, Run::default());
    while let Some(record) = reader.next_record()? {
        let is_entry = record.kind == RecordKind::ENTRY;
        let entry = is_entry.then(|| Entry::decode(&record.data).ok()).flatten();
        if let Some(entry) = entry.filter(|it| it.index <= stored.compacted.index) {
            old.push(entry, bytes_max);
        }
    }
    if old.entries.back().map(position) == Some(stored.compacted) {
        // Raft needs the term of the entry before its first one.
        let has_all = old.entries.front().is_some_and(|it| it.index == 1);
        let before = if has_all { None } else { old.entries.pop_front() };
        stored.compacted = before.as_ref().map(position).unwrap_or_default();
        stored.entries.splice(..0, old.entries);
    }
    Ok(())
}

/// Entries without a gap, and their size.
#[derive(Default)]
struct Run {
    entries: VecDeque<Entry>,
    bytes: u64,
}

impl Run {
    /// Adds an entry, which replaces those from its index on. Drops the oldest entries beyond `bytes_max`.
    fn push(&mut self, entry: Entry, bytes_max: u64) {
        // After a gap, no earlier entry is of use.
        while let Some(last) = self.entries.back().filter(|it| it.index + 1 != entry.index) {
            self.bytes -= bytes_of(last);
            self.entries.pop_back();
        }
        self.bytes += bytes_of(&entry);
        self.entries.push_back(entry);
        while self.bytes > bytes_max
            && let Some(first) = self.entries.pop_front()
        {
            self.bytes -= bytes_of(&first);
        }
    }
}

const fn position(entry: &Entry) -> Position {
    Position { index: entry.index, term: entry.term }
}

fn bytes_of(entry: &Entry) -> u64 {
    (size_of::<Entry>() + entry.data.as_ref().map_or(0, |data| data.len())) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_has_no_gap_and_no_replaced_entry_and_fits_its_limit() {
        let run = |indexes: &[u64], count_max: u64| -> Vec<(u64, u64)> {
            let mut run = Run::default();
            for (term, &index) in (1..).zip(indexes) {
                let entry = Entry { index, term, ..Entry::default() };
                run.push(entry, count_max * size_of::<Entry>() as u64);
            }
            run.entries.iter().map(|it| (it.index, it.term)).collect()
        };
        assert_eq!(run(&[1, 2, 3, 2], 9), [(1, 1), (2, 4)]);
        assert_eq!(run(&[1, 2, 7, 8], 9), [(7, 3), (8, 4)]);
        assert_eq!(run(&[1, 2, 3, 4], 2), [(3, 3), (4, 4)]);
    }
}
