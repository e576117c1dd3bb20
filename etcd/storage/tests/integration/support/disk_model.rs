//! A model of the log: a list of records, of which the first ones are known to be durable.
//!
//! It writes random batches, and checks the state of a log after a crash.

use super::{SEGMENT_BYTES, open_at};
use fastrand::Rng;
use raftwire::MemberId;
use raftwire::raftpb::{Entry, HardState};
use raftwire_storage::wal::{
    self, RecordKind, SnapshotRecord, Wal, WalError, WalReader, usable_snapshots,
};
use raftwire_testkit::FaultDisk;
use raftwire_testkit::wal::{DIR, METADATA, append, create, entry, options, origin, snapshot};
use std::path::Path;

#[derive(Clone, Debug, PartialEq)]
enum Record {
    Entry(Entry),
    HardState(HardState),
    Snapshot(SnapshotRecord),
}

/// The state of a log after a snapshot.
#[derive(Debug, Default, PartialEq)]
struct Held {
    entries: Vec<Entry>,
    hard_state: HardState,
}

/// All written records, in order.
#[derive(Debug, Default)]
pub(crate) struct Model {
    /// Whether creating the log succeeded.
    pub(crate) created: bool,
    records: Vec<Record>,
    /// How many records are acknowledged.
    durable: usize,
    last: (u64, u64),
    hard_state: HardState,
    /// The last hard state with a record.
    recorded: HardState,
    compacted: u64,
}

impl Model {
    fn last_snapshot(&self) -> u64 {
        let snapshots = self.snapshots(self.records.len());
        snapshots.iter().map(|snapshot| snapshot.index).max().unwrap_or(0)
    }

    /// Adds the record that a sync, or closing the log, writes first.
    pub(crate) fn put_hard_state(&mut self) {
        if self.recorded != self.hard_state {
            self.records.push(Record::HardState(self.hard_state));
            self.recorded = self.hard_state;
        }
    }

    /// Adds a snapshot. The log adds a hard state if the snapshot is after the commit index.
    fn put_snapshot(&mut self, wal: &mut Wal, record: SnapshotRecord) {
        wal.append_snapshot(&record);
        let index = record.index;
        self.records.push(Record::Snapshot(record));
        if index > self.recorded.commit {
            self.recorded = HardState { commit: index, ..self.hard_state };
            self.records.push(Record::HardState(self.recorded));
        }
    }

    /// Returns the term of the entry at `index` after the first `count` records.
    fn term_at(&self, index: u64, count: usize) -> Option<u64> {
        let mut entries = self.records[..count].iter().rev().filter_map(|record| match record {
            Record::Entry(entry) => Some(entry),
            _ => None,
        });
        // A later write with a lower index has replaced all entries after that index.
        entries.find(|it| it.index <= index).filter(|it| it.index == index).map(|it| it.term)
    }

    /// Returns the state after the first `count` records.
    fn held(&self, from: &SnapshotRecord, count: usize) -> Held {
        let mut held = Held::default();
        for (position, record) in self.records[..count].iter().enumerate() {
            match record {
                Record::Entry(entry) => {
                    held.entries.retain(|held| held.index < entry.index);
                    if entry.index > from.index {
                        held.entries.push(entry.clone());
                    }
                }
                // A leader's snapshot replaces the entries.
                Record::Snapshot(snapshot)
                    if snapshot == from
                        && self.term_at(snapshot.index, position) != Some(snapshot.term) =>
                {
                    held.entries.clear();
                }
                Record::Snapshot(_) => {}
                Record::HardState(state) => held.hard_state = *state,
            }
        }
        held
    }

    fn snapshots(&self, count: usize) -> Vec<SnapshotRecord> {
        let mut snapshots = vec![origin()];
        snapshots.extend(self.records[..count].iter().filter_map(|record| match record {
            Record::Snapshot(snapshot) => Some(snapshot.clone()),
            _ => None,
        }));
        snapshots
    }

    fn usable(&self, count: usize) -> Vec<SnapshotRecord> {
        let mut usable = self.snapshots(count);
        let commit = self.held(&origin(), count).hard_state.commit;
        usable.retain(|snapshot| snapshot.index <= commit);
        usable
    }

    /// Opens the log and compares it with the model.
    ///
    /// The log must have all acknowledged records. It may have some of the next ones, and the model
    /// keeps these. Returns `Ok(None)` if the disk crashes meanwhile.
    pub(crate) fn recover(&mut self, disk: &FaultDisk) -> Result<Option<Wal>, String> {
        let opened = self.try_recover(disk).and_then(|mut wal| {
            wal.iter_mut().try_for_each(Wal::keep_witness).map_err(|error| error.to_string())?;
            Ok(wal)
        });
        if disk.has_crashed() { Ok(None) } else { opened }
    }

    fn try_recover(&mut self, disk: &FaultDisk) -> Result<Option<Wal>, String> {
        let dir = Path::new(DIR);
        if !wal::exists(disk, dir).map_err(|error| error.to_string())? {
            if self.created {
                return Err("the log is gone".to_owned());
            }
            *self = Self::default();
            let created = create(disk, options(SEGMENT_BYTES));
            self.created = created.is_ok();
            return created.map(Some).map_err(|error| error.to_string());
        }
        let usable = usable_snapshots(disk, dir).map_err(|error| error.to_string())?;
        let Some(newest) = usable.last() else { return Err("no usable snapshot".to_owned()) };
        let (wal, replay) = open_at(disk, newest).map_err(|error| error.to_string())?;
        if replay.metadata != METADATA {
            return Err(format!("{:?}", replay.metadata));
        }
        let found = Held { entries: replay.entries, hard_state: replay.hard_state };
        // Snapshots that are not usable yet count too, because they may be later.
        let snapshots = all_snapshots(disk).map_err(|error| error.to_string())?;
        let fits = |count: &usize| {
            // The log no longer has the snapshots in removed segments.
            self.usable(*count).ends_with(&usable)
                && self.snapshots(*count).ends_with(&snapshots)
                && self.held(newest, *count) == found
        };
        let Some(count) = (self.durable..=self.records.len()).find(fits) else {
            let expected = self.held(newest, self.durable);
            return Err(format!(
                "{} durable of {} records, hard state {:?}, entries to {:?} behind {newest:?}; found \
                 {:?}, entries to {:?}",
                self.durable,
                self.records.len(),
                expected.hard_state,
                expected.entries.last().map(|entry| entry.index),
                found.hard_state,
                found.entries.last().map(|entry| entry.index),
            ));
        };
        self.created = true;
        self.records.truncate(count);
        self.durable = count;
        (self.hard_state, self.recorded) = (found.hard_state, found.hard_state);
        let last = found.entries.last().map(|last| (last.term, last.index));
        self.last = last.unwrap_or((newest.term, newest.index));
        self.compacted = newest.index;
        Ok(Some(wal))
    }

    /// Writes a random batch.
    pub(crate) fn step(&mut self, wal: &mut Wal, random: &mut Rng) -> Result<(), WalError> {
        match random.u8(..10) {
            // An election.
            0 => {
                self.hard_state.term += 1;
                self.hard_state.vote = MemberId(random.u64(..4));
                wal.set_hard_state(self.hard_state);
            }
            // A new leader replaces entries.
            1 if self.last.1 > self.hard_state.commit => {
                self.last.1 = random.u64(self.hard_state.commit..self.last.1);
                self.hard_state.term += 1;
                wal.set_hard_state(self.hard_state);
            }
            // The member takes a snapshot.
            2 if self.hard_state.commit > self.last_snapshot() => {
                let index = self.hard_state.commit;
                if let Some(term) = self.term_at(index, self.records.len()) {
                    self.put_snapshot(wal, snapshot(term, index));
                }
            }
            // The member receives a snapshot.
            3 => {
                let index = self.last.1.max(self.last_snapshot()) + random.u64(1..100);
                let record = snapshot(self.hard_state.term, index);
                self.put_snapshot(wal, record);
                self.last.1 = index;
                self.hard_state.commit = index;
                wal.set_hard_state(self.hard_state);
            }
            _ => {}
        }
        for _ in 0..random.u32(..4) {
            self.last = (self.hard_state.term, self.last.1 + 1);
            let bytes = match random.u8(..8) {
                0 => 0,
                1 => random.usize(..6000),
                _ => random.usize(..300),
            };
            // Runs of zeros look like unwritten sectors.
            let fill = random.u8(..2);
            let mut data: Vec<u8> = (0..bytes).map(|_| random.u8(..) * fill).collect();
            data.extend_from_slice(&random.u64(..).to_le_bytes());
            let entry = entry(self.last.0, self.last.1, data);
            append(wal, &entry);
            self.records.push(Record::Entry(entry));
        }
        self.hard_state.commit = self.hard_state.commit.max(random.u64(..=self.last.1));
        wal.set_hard_state(self.hard_state);
        if random.u8(..8) > 0 {
            self.put_hard_state();
            wal.sync()?;
            self.durable = self.records.len();
        }
        // Release the log before the last but one usable snapshot.
        let usable = self.usable(self.durable);
        if let [.., before, _] = &usable[..]
            && before.index > self.compacted
        {
            self.compacted = before.index;
            wal.release_to(before.index)?;
        }
        Ok(())
    }
}

fn all_snapshots(disk: &FaultDisk) -> Result<Vec<SnapshotRecord>, WalError> {
    let mut reader = WalReader::open(disk, Path::new(DIR))?;
    let mut snapshots = Vec::new();
    while let Some(record) = reader.next_record()? {
        if record.kind == RecordKind::SNAPSHOT {
            snapshots.extend(SnapshotRecord::decode(&record.data));
        }
    }
    Ok(snapshots)
}
