//! Reads the state of a member from the records of its log.

use super::error::{CorruptionKind, WalError};
use super::reader::{Record, WalReader};
use super::record::{DataError, Metadata, RecordKind, SnapshotRecord};
use super::repair::Repair;
use crate::disk::Disk;
use bytes::Bytes;
use raftwire::MemberId;
use raftwire::raftpb::{Entry, EntryType, HardState, Wire};
use std::path::Path;

/// No term is this far above the one before it. Nearly all ids of members are.
const TERM_STEP_MAX: u64 = 1 << 32;

/// The state that a log had when it was opened.
#[derive(Debug)]
pub struct Replay {
    /// The owner of the log.
    pub metadata: Metadata,
    /// The last hard state, or zeros if there is none.
    pub hard_state: HardState,
    /// The entries after the snapshot, without gaps. Entries after the commit index may still be
    /// replaced.
    pub entries: Vec<Entry>,
    /// The repair of the last record, if it was torn.
    pub repaired: Option<Repair>,
}

/// Collects a [`Replay`] from records.
#[derive(Debug)]
pub(super) struct ReplayBuilder<'a> {
    from: &'a SnapshotRecord,
    /// The metadata, and its encoded bytes.
    pub(super) metadata: Option<(Metadata, Bytes)>,
    pub(super) hard_state: HardState,
    pub(super) entries: Vec<Entry>,
    /// The index of the last entry, or of the snapshot if that is higher.
    pub(super) last_index: u64,
    /// Whether the log has a record of the snapshot.
    pub(super) has_snapshot: bool,
    /// The term of the log's own entry at the index of the snapshot, if there is one.
    term_at_from: Option<u64>,
}

impl<'a> ReplayBuilder<'a> {
    pub(super) const fn new(from: &'a SnapshotRecord) -> Self {
        let hard_state = HardState { term: 0, vote: MemberId(0), commit: 0 };
        Self {
            from,
            metadata: None,
            hard_state,
            entries: Vec::new(),
            last_index: 0,
            has_snapshot: false,
            term_at_from: None,
        }
    }

    /// Adds all records of `reader`.
    pub(super) fn add_all(&mut self, reader: &mut WalReader) -> Result<(), WalError> {
        while let Some(record) = reader.next_record()? {
            self.add(&record).map_err(|kind| reader.corrupt(record.offset, kind))?;
        }
        Ok(())
    }

    fn add(&mut self, record: &Record) -> Result<(), CorruptionKind> {
        let malformed = |error| CorruptionKind::Data(record.kind, error);
        match record.kind {
            RecordKind::CRC => {}
            RecordKind::METADATA => match &self.metadata {
                Some((_, data)) if *data != record.data => return Err(CorruptionKind::Metadata),
                Some(_) => {}
                None => {
                    let metadata = Metadata::decode(&record.data).map_err(malformed)?;
                    self.metadata = Some((metadata, record.data.clone()));
                }
            },
            RecordKind::ENTRY => {
                let entry = Entry::decode(&record.data).map_err(|e| malformed(e.into()))?;
                if self.is_hard_state(&entry) {
                    return Err(malformed(DataError::Protobuf));
                }
                self.last_index = entry.index;
                self.push(entry)?;
            }
            RecordKind::HARD_STATE => {
                self.hard_state =
                    HardState::decode(&record.data).map_err(|e| malformed(e.into()))?;
                if is_entry(self.hard_state, &record.data) {
                    return Err(malformed(DataError::Protobuf));
                }
            }
            RecordKind::SNAPSHOT => {
                let snapshot = SnapshotRecord::decode(&record.data).map_err(malformed)?;
                self.last_index = self.last_index.max(snapshot.index);
                if snapshot.index == self.from.index {
                    let (expected, found) = (self.from.term, snapshot.term);
                    if expected != found {
                        return Err(CorruptionKind::SnapshotTerm { expected, found });
                    }
                    self.has_snapshot = true;
                    // A leader's snapshot replaced the log. The entries after its index were not
                    // committed.
                    if found > 0 && self.term_at_from != Some(found) {
                        self.entries.clear();
                    }
                }
            }
            kind => return Err(CorruptionKind::Kind(kind)),
        }
        Ok(())
    }

    /// Returns whether `entry` is a hard state whose record has the wrong kind.
    ///
    /// The CRC does not cover the kind, and these two kinds differ in one bit. The term then reads as
    /// the type, the vote as the term, and the commit index as the index.
    fn is_hard_state(&self, entry: &Entry) -> bool {
        let terms = 1..=self.hard_state.term.saturating_add(TERM_STEP_MAX);
        let leaves_joint =
            entry.entry_type == EntryType::CONF_CHANGE_V2 && terms.contains(&entry.term);
        entry.data.is_none()
            && entry.entry_type != EntryType::NORMAL
            && !leaves_joint
            && (entry.index <= self.last_index || self.last_index == 0)
    }

    /// Adds an entry. It replaces entries with the same or a higher index.
    fn push(&mut self, entry: Entry) -> Result<(), CorruptionKind> {
        let found = entry.index;
        let Some(position) =
            found.checked_sub(self.from.index).and_then(|ahead| ahead.checked_sub(1))
        else {
            // This entry also replaces all later ones. etcd's reader keeps them, which is wrong but
            // rare.
            self.entries.clear();
            self.term_at_from = (found == self.from.index).then_some(entry.term);
            return Ok(());
        };
        match usize::try_from(position) {
            Ok(position) if position <= self.entries.len() => {
                self.entries.truncate(position);
                self.entries.push(entry);
                Ok(())
            }
            _ => {
                let expected = self.from.index.saturating_add(self.entries.len() as u64 + 1);
                Err(CorruptionKind::Gap { expected, found })
            }
        }
    }
}

/// Returns whether `state`, which was decoded from `data`, is an entry whose record has the wrong kind.
fn is_entry(state: HardState, data: &Bytes) -> bool {
    (state.term == 0 && state.vote.0 != 0) || Entry::decode(data).is_ok_and(|it| it.data.is_some())
}

/// Returns the snapshots at which the log in `dir` can be opened.
///
/// The log has a record of each of them, and their indexes are committed. Locks and changes
/// nothing, and ignores a torn record.
///
/// # Errors
///
/// [`WalError::Corrupt`], [`WalError::NoSegment`] if there is no log, and [`WalError::Disk`].
pub fn usable_snapshots(disk: &dyn Disk, dir: &Path) -> Result<Vec<SnapshotRecord>, WalError> {
    let mut reader = WalReader::open(disk, dir)?;
    let (mut snapshots, mut commit) = (Vec::new(), 0);
    while let Some(record) = reader.next_record()? {
        let malformed =
            |error| reader.corrupt(record.offset, CorruptionKind::Data(record.kind, error));
        match record.kind {
            RecordKind::SNAPSHOT => {
                snapshots.push(SnapshotRecord::decode(&record.data).map_err(malformed)?);
            }
            RecordKind::HARD_STATE => {
                let state = HardState::decode(&record.data).map_err(|e| malformed(e.into()))?;
                commit = state.commit;
            }
            _ => {}
        }
    }
    snapshots.retain(|snapshot| snapshot.index <= commit);
    Ok(snapshots)
}
