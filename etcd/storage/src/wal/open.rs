//! Creates a log, or opens and repairs an existing one.

use super::batch::Batch;
use super::directory;
use super::error::WalError;
use super::loss::{Rest, lost};
use super::reader::WalReader;
use super::record::{EncodedFields, Metadata, RecordKind, SnapshotRecord};
use super::replay::{Replay, ReplayBuilder};
use super::segment::{Segment, SegmentName};
use super::spare;
use super::witness::Witness;
use super::writer::Wal;
use super::{WalOptions, exists, repair};
use crate::disk::Disk;
use bytes::Bytes;
use raftwire::raftpb::{Entry, HardState, Message, RaftMessage};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

impl Wal {
    /// Creates a log in `dir`. The parent of `dir` must exist.
    ///
    /// The first segment has the metadata and an empty snapshot. It is written to `dir.tmp`, which
    /// is then renamed.
    ///
    /// # Errors
    ///
    /// [`WalError::Exists`], [`WalError::SegmentsRemoved`] and [`WalError::Disk`].
    pub fn create(
        disk: Arc<dyn Disk>,
        dir: &Path,
        metadata: Metadata,
        options: WalOptions,
    ) -> Result<Self, WalError> {
        Self::create_with(disk, dir, metadata, options, &[], HardState::default())
    }

    /// Creates a log like [`create`](Self::create), with its first entries and their hard state.
    ///
    /// After a crash there is all of it, or no log.
    ///
    /// # Errors
    ///
    /// As [`create`](Self::create).
    pub fn create_with(
        disk: Arc<dyn Disk>,
        dir: &Path,
        metadata: Metadata,
        options: WalOptions,
        entries: &[Entry],
        hard_state: HardState,
    ) -> Result<Self, WalError> {
        if exists(&*disk, dir)? {
            return Err(WalError::Exists { dir: dir.to_owned() });
        }
        match disk.list(dir) {
            Ok(names) if names.is_empty() => {}
            Ok(mut names) => {
                return Err(WalError::SegmentsRemoved {
                    dir: dir.to_owned(),
                    found: names.swap_remove(0),
                });
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error.into()),
        }
        let mut unfinished = dir.as_os_str().to_owned();
        unfinished.push(".tmp");
        let unfinished = PathBuf::from(unfinished);
        disk.remove_dir_all(&unfinished)?;
        disk.create_dir(&unfinished)?;

        let name = SegmentName { sequence: 0, index: 0 };
        let path = unfinished.join(name.to_string());
        let mut file = spare::prepare(disk.create(&path)?, options.segment_bytes)?;
        let mut batch = Batch::new(&[], 0, 0);
        let metadata = metadata.encode();
        batch.put(RecordKind::CRC, &[]);
        batch.put(RecordKind::METADATA, &[&metadata]);
        batch.put(RecordKind::SNAPSHOT, &[&SnapshotRecord::default().encode()]);
        for entry in entries {
            let entry = Message::entry(entry);
            let data = entry.data.map_or(&[][..], |data| data);
            batch.put(RecordKind::ENTRY, &[EncodedFields::entry(&entry).as_slice(), data]);
        }
        if hard_state != HardState::default() {
            batch.put(RecordKind::HARD_STATE, &[EncodedFields::hard_state(hard_state).as_slice()]);
        }
        batch.write(&mut *file)?;
        disk.sync_dir(&unfinished)?;

        disk.rename(&unfinished, dir)?;
        disk.sync_dir(parent(dir))?;
        let path = dir.join(name.to_string());
        file.renamed(&path);

        let last = Segment { name, path, file };
        let mut wal = Self::new(disk, dir, options, metadata.into(), Vec::new(), last, batch);
        wal.resume(hard_state, entries.last().map_or(0, |entry| entry.index));
        Ok(wal)
    }

    /// Opens the log in `dir` and returns the state after the snapshot `from`. Cuts off a torn
    /// record.
    ///
    /// `from` must be one of [`usable_snapshots`](super::usable_snapshots), or the empty snapshot.
    ///
    /// # Errors
    ///
    /// Any [`WalError`] except `Exists`, `SegmentsRemoved` and `Failed`. If the log has lost durable
    /// records, the error is `Disk`, of the kind `InvalidData`.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        from: &SnapshotRecord,
        options: WalOptions,
    ) -> Result<(Self, Replay), WalError> {
        Self::open_with(disk, dir, from, options, &mut Err)
    }

    /// Opens a log like [`open`](Self::open). If it has lost durable records, `on_loss` decides.
    ///
    /// If that returns `Ok`, the log ends before the first lost record, and the rest is cut off. The
    /// witness shows the loss until [`keep_witness`](Self::keep_witness) is called.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
    #[doc(hidden)]
    pub fn open_with(
        disk: Arc<dyn Disk>,
        dir: &Path,
        from: &SnapshotRecord,
        options: WalOptions,
        on_loss: &mut dyn FnMut(WalError) -> Result<(), WalError>,
    ) -> Result<(Self, Replay), WalError> {
        let names = directory::segments(&*disk, dir)?;
        let names = directory::from_index(dir, &names, from.index)?;
        // An earlier process may have ended after a rename and before the sync.
        disk.sync_dir(parent(dir))?;
        disk.sync_dir(dir)?;
        let mut reader = WalReader::new(directory::open(&*disk, dir, names)?)?;
        let (builder, metadata, metadata_bytes) = replay(&mut reader, dir, from)?;
        let Rest { is_zero, loss } = reader.rest(&*disk, dir)?;
        let has_loss = loss.is_some();
        if let Some((error, durable)) = loss {
            on_loss(error)?;
            // The repair may erase the proof. The caller can still fail before it is safe to go on.
            let mut witness = Witness::open(&*disk, dir, &metadata_bytes)?;
            witness.note(durable)?;
            witness.sync()?;
        }

        let (tail, crc) = (reader.tail().cloned(), reader.crc());
        let mut segments = reader.into_segments();
        let (Some(mut last), Some(tail)) = (segments.pop(), tail) else {
            return Err(WalError::NoSegment { dir: dir.to_owned(), index: from.index });
        };
        let repaired = match tail.torn.is_some() || has_loss {
            true => Some(repair::cut_off(&*disk, dir, &mut last, &tail)?),
            false => None,
        };
        repair::rewrite(&mut last, tail.offset)?;
        let is_zero = is_zero || repaired.is_some();
        let head = repair::zero_after(&mut last, tail.offset, is_zero, options.segment_bytes)?;

        let batch = Batch::new(&head, tail.offset, crc);
        let mut wal = Self::new(disk, dir, options, metadata_bytes, segments, last, batch);
        wal.resume(builder.hard_state, builder.last_index);
        let (hard_state, entries) = (builder.hard_state, builder.entries);
        Ok((wal, Replay { metadata, hard_state, entries, repaired }))
    }
}

/// Returns what [`Wal::open`] would replay, if no durable record is lost. Locks and changes nothing.
///
/// # Errors
///
/// As [`Wal::open`], except for those of [`WalReader::loss`].
pub fn dry_run(disk: &dyn Disk, dir: &Path, from: &SnapshotRecord) -> Result<Replay, WalError> {
    let names = directory::segments(disk, dir)?;
    let names = directory::from_index(dir, &names, from.index)?;
    let mut reader = WalReader::new(directory::open_to_read(disk, dir, names)?)?;
    let (ReplayBuilder { hard_state, entries, .. }, metadata, _) = replay(&mut reader, dir, from)?;
    Ok(Replay { metadata, hard_state, entries, repaired: None })
}

/// Reads all records. Also returns the metadata, and its encoded bytes.
fn replay<'a>(
    reader: &mut WalReader,
    dir: &Path,
    from: &'a SnapshotRecord,
) -> Result<(ReplayBuilder<'a>, Metadata, Bytes), WalError> {
    let mut builder = ReplayBuilder::new(from);
    builder.add_all(reader)?;
    if !builder.has_snapshot {
        return Err(WalError::NoSnapshot { dir: dir.to_owned(), index: from.index });
    }
    match (builder.metadata.take(), &reader.seen().empty_segment) {
        (None, _) => Err(WalError::NoMetadata { dir: dir.to_owned() }),
        // New records in such a segment would not continue the chain of CRCs.
        (_, Some(path)) => Err(lost(path, "the segment lacks its first records")),
        (Some((metadata, bytes)), None) => Ok((builder, metadata, bytes)),
    }
}

/// Returns the directory that contains `path`.
fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    }
}
