//! Loads log entries that are older than the snapshot.
//!
//! A member with a damaged database cannot send snapshots. It needs these entries to bring a follower up to date.

use raftwire::raftpb::{Entry, Wire};
use raftwire_raft::{Position, StoredState};
use raftwire_storage::disk::Disk;
use raftwire_storage::wal::{RecordKind, SnapshotRecord, WalError, WalReader};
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
        match record.kind {
            RecordKind::ENTRY => match Entry::decode(&record.data) {
                Ok(entry) if entry.index > stored.compacted.index => {}
                Ok(entry) => old.push(entry, bytes_max),
                // This entry cannot be read. It may have overwritten earlier entries, so drop them too.
                Err(_) => old = Run::default(),
            },
            RecordKind::SNAPSHOT => match SnapshotRecord::decode(&record.data) {
                Ok(SnapshotRecord { index, term, .. }) => old.check(Position { index, term }),
                Err(_) => old = Run::default(),
            },
            _ => {}
        }
    }
    if old.entries.back().map(Position::from) == Some(stored.compacted) {
        // Raft needs the term of the entry before its first one.
        let has_all = old.entries.front().is_some_and(|it| it.index == 1);
        let before = if has_all { None } else { old.entries.pop_front() };
        stored.compacted = before.as_ref().map(Position::from).unwrap_or_default();
        stored.entries.splice(..0, old.entries);
    }
    Ok(())
}

/// Entries with consecutive indexes, and their total size.
#[derive(Default)]
struct Run {
    entries: VecDeque<Entry>,
    bytes: u64,
}

impl Run {
    /// Drops all entries if a leader's snapshot has replaced them. Some of them were then never committed.
    fn check(&mut self, snapshot: Position) {
        let logged = self.entries.iter().rfind(|it| it.index == snapshot.index);
        if logged.is_some_and(|it| it.term != snapshot.term) {
            *self = Self::default();
        }
    }

    /// Adds an entry, which replaces those from its index on. Drops the oldest entries beyond `bytes_max`.
    fn push(&mut self, entry: Entry, bytes_max: u64) {
        // Keep only entries that lead up to the new one without a gap.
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

fn bytes_of(entry: &Entry) -> u64 {
    (size_of::<Entry>() + entry.data.as_ref().map_or(0, |data| data.len())) as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire::raftpb::{Message, RaftMessage};
    use raftwire_storage::disk::OsDisk;
    use raftwire_storage::wal::{Metadata, Wal, WalOptions};
    use std::ops::RangeInclusive;
    use std::sync::Arc;

    /// Logs the entries 1 to 5 in term 1, a snapshot at 3 with `term`, and then 4 to 6 in term 2.
    /// Returns the first index that a start at entry 6 loads.
    fn first_after_snapshot(term: u64) -> u64 {
        let (disk, home): (Arc<dyn Disk>, _) =
            (Arc::new(OsDisk::new()), tempfile::tempdir().unwrap());
        let (dir, owner) = (&home.path().join("wal"), Metadata { member: 1, cluster: 1 });
        let mut wal =
            Wal::create(disk.clone(), dir, owner, WalOptions::default(), &[], Default::default())
                .unwrap();
        let append = |wal: &mut Wal, indexes: RangeInclusive<u64>, term| {
            indexes.for_each(|index| {
                wal.append(Message::entry(&Entry { index, term, ..Entry::default() }))
            });
        };
        append(&mut wal, 1..=5, 1);
        wal.append_snapshot(&SnapshotRecord { index: 3, term, conf_state: None });
        append(&mut wal, 4..=6, 2);
        wal.sync().unwrap();
        let compacted = Position { index: 6, term: 2 };
        let mut stored = StoredState { compacted, ..StoredState::default() };
        load_old_entries(&*disk, dir, u64::MAX, &mut stored).unwrap();
        assert_eq!(stored.entries[0].index, stored.compacted.index + 1);
        stored.entries[0].index
    }

    #[test]
    fn loads_no_entry_that_a_leaders_snapshot_has_replaced() {
        assert_eq!([first_after_snapshot(1), first_after_snapshot(2)], [1, 5]);
    }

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
