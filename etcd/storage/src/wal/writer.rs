//! Appends records to the log.

use super::WalOptions;
use super::batch::Batch;
use super::directory;
use super::error::WalError;
use super::marks::{EntryRead, Mark, Marks};
use super::record::{EncodedFields, RecordKind, SnapshotRecord};
use super::segment::{Segment, SegmentName};
use super::spare::Spares;
use super::witness::{Place, Witness};
use super::zeros::Zeros;
use crate::disk::{Disk, DiskError};
use bytes::Bytes;
use raftwire::MemberId;
use raftwire::raftpb::{EntryRef, HardState};
use std::collections::VecDeque;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Surplus segments stay for a reader only while the disk has room for this many more. The log and the database need that
/// room until the next check.
const FREE_SEGMENTS_MIN: u64 = 8;

/// Counts since the log was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalStats {
    /// Batches that were written.
    pub syncs: u64,
    /// The size of their frames.
    pub bytes: u64,
    /// New segments.
    pub cuts: u64,
}

/// A log that is open for appending.
///
/// [`append`](Self::append), [`append_snapshot`](Self::append_snapshot) and
/// [`set_hard_state`](Self::set_hard_state) add to a batch in memory. [`sync`](Self::sync) writes
/// it with one call to the disk. In steady state they allocate nothing.
#[derive(Debug)]
pub struct Wal {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    options: WalOptions,
    /// The encoded metadata, for the next segment.
    metadata: Bytes,
    /// The locked segments before the last one, oldest first.
    held: VecDeque<Segment>,
    last: Segment,
    batch: Batch,
    zeros: Zeros,
    spares: Spares,
    witness: Option<Witness>,
    /// `None` until the caller asks to keep entries readable.
    marks: Option<Marks>,
    /// The oldest segment that a reader needs.
    needed: Option<SegmentName>,
    /// Whether the last purge has left segments for a reader.
    has_surplus: bool,
    /// The last hard state in the log or the batch.
    hard_state: HardState,
    /// The hard state to add at the end of the batch.
    next_hard_state: Option<HardState>,
    /// The index of the last entry, or of the snapshot if that is higher.
    last_index: u64,
    failed: Option<Arc<DiskError>>,
    stats: WalStats,
}

impl Wal {
    /// Continues the segment `last` with `batch`.
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: WalOptions,
        metadata: Bytes,
        held: Vec<Segment>,
        last: Segment,
        batch: Batch,
    ) -> Self {
        let (spares_disk, spares_dir) = (Arc::clone(&disk), dir.to_owned());
        Self {
            disk,
            dir: dir.to_owned(),
            options,
            metadata,
            held: held.into(),
            last,
            batch,
            zeros: Zeros::default(),
            spares: Spares::new(spares_disk, spares_dir, options.segment_bytes, options.prepare),
            witness: None,
            marks: None,
            needed: None,
            has_surplus: false,
            hard_state: HardState::default(),
            next_hard_state: None,
            last_index: 0,
            failed: None,
            stats: WalStats::default(),
        }
    }

    /// Sets the state that was replayed.
    pub(super) fn resume(&mut self, hard_state: HardState, last_index: u64) {
        (self.hard_state, self.last_index) = (hard_state, last_index);
    }

    /// Notes in a file how far the log is durable, now and after each batch.
    ///
    /// [`open`](Self::open) then also finds the loss of the last batches.
    ///
    /// # Errors
    ///
    /// [`WalError::Disk`].
    pub fn keep_witness(&mut self) -> Result<(), WalError> {
        self.witness = Some(Witness::open(&*self.disk, &self.dir, &self.metadata)?);
        self.note_end()?;
        // After an accepted loss, a crash must not bring the older note back.
        Ok(self.sync_witness()?)
    }

    /// Adds an entry to the batch.
    pub fn append(&mut self, entry: EntryRef<'_>) {
        if let Some(marks) = self.marks.as_mut().filter(|_| self.failed.is_none()) {
            marks.add(Mark {
                index: entry.index,
                segment: self.last.name,
                offset: self.batch.end(),
                crc: self.batch.crc(),
                log_bytes: self.stats.bytes + self.batch.pending_bytes() as u64,
            });
        }
        let prefix = EncodedFields::entry(&entry);
        let data = entry.data.map_or(&[][..], |data| data);
        self.put(RecordKind::ENTRY, &[prefix.as_slice(), data]);
        self.last_index = entry.index;
    }

    /// Adds the record of a durable snapshot to the batch.
    ///
    /// A snapshot after the commit index came from a leader. So this also adds a hard state that
    /// commits the snapshot. Otherwise a crash could leave entries after the snapshot, but not the
    /// hard state at the end of the batch.
    pub fn append_snapshot(&mut self, record: &SnapshotRecord) {
        self.put(RecordKind::SNAPSHOT, &[&record.encode()]);
        self.last_index = self.last_index.max(record.index);
        if record.index > self.hard_state.commit {
            let HardState { term, vote, .. } = self.next_hard_state.unwrap_or(self.hard_state);
            // A member in a lower term has not voted in the term of the snapshot.
            let (term, vote) =
                if term < record.term { (record.term, MemberId(0)) } else { (term, vote) };
            self.put_hard_state(HardState { term, vote, commit: record.index });
            if let Some(state) = &mut self.next_hard_state {
                state.commit = state.commit.max(record.index);
            }
        }
    }

    /// Sets the hard state. Its record goes to the end of the batch.
    pub fn set_hard_state(&mut self, state: HardState) {
        // Like etcd, never write a hard state of zeros.
        let is_new = state != self.hard_state && state != HardState::default();
        self.next_hard_state = is_new.then_some(state);
    }

    /// Writes the batch and waits until it is durable. Begins a new segment if this one is full.
    ///
    /// # Errors
    ///
    /// [`WalError::Failed`]. All later calls return the same error.
    pub fn sync(&mut self) -> Result<(), WalError> {
        self.check()?;
        let synced = self.try_sync();
        synced.map_err(|error| self.fail(error))
    }

    /// Releases the segments that only have entries before `index`.
    ///
    /// Removes the oldest ones if there are more than [`WalOptions::kept_segments`].
    ///
    /// # Errors
    ///
    /// [`WalError::Failed`]. All later calls return the same error.
    pub fn release_to(&mut self, index: u64) -> Result<(), WalError> {
        self.check()?;
        // Replaced entries may make a segment begin at a lower index than the one before it. So
        // this counts only up to the first segment that begins at `index` or later.
        let names = self.held.iter().chain([&self.last]).map(|segment| segment.name);
        let before = names.take_while(|name| name.index < index).count();
        self.held.drain(..before.saturating_sub(1).min(self.held.len()));
        let purged = self.purge();
        purged.map_err(|error| self.fail(error))
    }

    /// Keeps the entries from `first` on readable, as far as they were appended after the first call. Call it regularly.
    ///
    /// The segments from the entry `needed` on are not removed, unless the disk is nearly full. If the removal of another
    /// segment fails, the next [`sync`](Self::sync) returns the error.
    pub fn keep_readable(&mut self, first: u64, needed: Option<u64>) {
        let marks = self.marks.get_or_insert_default();
        marks.forget_before(first);
        let needed = needed.and_then(|index| marks.segment_of(index));
        let has_changed = std::mem::replace(&mut self.needed, needed) != needed;
        if self.has_surplus
            && self.failed.is_none()
            && (has_changed || !self.has_room())
            && let Err(error) = self.purge()
        {
            self.fail(error);
        }
    }

    /// Returns an index from which on all entries are readable, and take at most `bytes_max` in the log.
    #[must_use]
    pub fn first_readable(&self, bytes_max: u64) -> Option<u64> {
        self.marks.as_ref()?.first_after(self.stats.bytes.saturating_sub(bytes_max))
    }

    /// Prepares a read of durable entries, without using the disk. The read ends once they take `bytes_max` of memory.
    #[must_use]
    pub fn read_later(&self, indexes: &Range<u64>, bytes_max: u64) -> EntryRead {
        let parts = self.marks.as_ref().map(|it| it.parts(indexes, bytes_max)).unwrap_or_default();
        EntryRead { disk: Arc::clone(&self.disk), dir: self.dir.clone(), parts, bytes_max }
    }

    /// Returns the counts since the log was opened.
    #[must_use]
    pub const fn stats(&self) -> WalStats {
        self.stats
    }

    /// Writes the rest of the batch and closes the log.
    ///
    /// # Errors
    ///
    /// [`WalError::Failed`].
    pub fn close(mut self) -> Result<(), WalError> {
        self.sync()?;
        self.sync_witness().map_err(|error| self.fail(error))
    }

    fn check(&self) -> Result<(), WalError> {
        self.failed.as_ref().map_or(Ok(()), |error| Err(WalError::Failed(Arc::clone(error))))
    }

    fn fail(&mut self, error: DiskError) -> WalError {
        WalError::Failed(Arc::clone(self.failed.insert(Arc::new(error))))
    }

    fn put(&mut self, kind: RecordKind, parts: &[&[u8]]) {
        // After an error nothing is written any more.
        if self.failed.is_none() {
            self.batch.put(kind, parts);
        }
    }

    fn try_sync(&mut self) -> Result<(), DiskError> {
        if let Some(state) = self.next_hard_state.take() {
            self.put_hard_state(state);
        }
        let bytes = self.batch.pending_bytes();
        if bytes == 0 {
            return Ok(());
        }
        let end = self.batch.end();
        let written = self.zeros.end_of_write(bytes, end, self.options.segment_bytes);
        self.batch.write_up_to(&mut *self.last.file, written)?;
        self.stats.syncs += 1;
        self.stats.bytes += bytes as u64;
        if end >= self.options.segment_bytes {
            return self.cut(end);
        }
        // An early spare keeps the log going if another program fills the disk. A small log may never need one.
        if self.last.name.sequence > 0 || end >= self.options.segment_bytes / 4 {
            self.spares.order();
        }
        self.note_end()
    }

    fn note_end(&mut self) -> Result<(), DiskError> {
        let offset = self.batch.end() - self.batch.pending_bytes() as u64;
        let end = Place { sequence: self.last.name.sequence, offset };
        self.witness.as_mut().map_or(Ok(()), |witness| witness.note(end))
    }

    fn sync_witness(&mut self) -> Result<(), DiskError> {
        self.witness.as_mut().map_or(Ok(()), Witness::sync)
    }

    fn put_hard_state(&mut self, state: HardState) {
        if state != self.hard_state {
            self.put(RecordKind::HARD_STATE, &[EncodedFields::hard_state(state).as_slice()]);
            self.hard_state = state;
        }
    }

    /// Ends the last segment at `end` and begins the next one.
    ///
    /// The new segment gets its name once its first records are durable.
    fn cut(&mut self, end: u64) -> Result<(), DiskError> {
        // The new length needs no sync. The records are durable, and readers skip the zeros after them.
        self.last.file.truncate(end)?;

        let mut spare = self.spares.take()?;
        self.batch.begin_segment();
        self.zeros.begin_segment();
        self.batch.put(RecordKind::CRC, &[]);
        self.batch.put(RecordKind::METADATA, &[&self.metadata]);
        if self.hard_state != HardState::default() {
            let state = EncodedFields::hard_state(self.hard_state);
            self.batch.put(RecordKind::HARD_STATE, &[state.as_slice()]);
        }
        self.batch.write(&mut *spare.file)?;

        let name = SegmentName {
            sequence: self.last.name.sequence + 1,
            index: self.last_index.saturating_add(1),
        };
        let path = self.dir.join(name.to_string());
        self.disk.rename(&spare.path, &path)?;
        self.disk.sync_dir(&self.dir)?;
        spare.file.renamed(&path);
        self.spares.keep(&path, spare.watched);
        let next = Segment { name, path, file: spare.file };
        self.held.push_back(std::mem::replace(&mut self.last, next));
        self.stats.cuts += 1;
        // Nothing else shows that the new segment exists.
        self.note_end()?;
        self.sync_witness()
    }

    fn purge(&mut self) -> Result<(), DiskError> {
        let names = directory::segments(&*self.disk, &self.dir)?;
        let oldest_held = self.held.front().unwrap_or(&self.last).name;
        let surplus = names.len().saturating_sub(self.options.kept_segments.max(1));
        self.has_surplus = false;
        for name in names.iter().take(surplus).take_while(|name| **name < oldest_held) {
            if self.needed.is_some_and(|needed| *name >= needed) && self.has_room() {
                self.has_surplus = true;
                break;
            }
            if let Some(marks) = &mut self.marks {
                marks.forget_segment(*name);
            }
            self.spares.remove(&self.dir.join(name.to_string()))?;
        }
        Ok(())
    }

    fn has_room(&self) -> bool {
        let free = self.disk.free_bytes(&self.dir);
        free.is_none_or(|free| free / FREE_SEGMENTS_MIN >= self.options.segment_bytes)
    }
}

impl Drop for Wal {
    /// Tries to write the rest of the batch. [`close`](Wal::close) also returns the error.
    fn drop(&mut self) {
        let _ = self.sync();
    }
}
