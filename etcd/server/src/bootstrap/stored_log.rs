//! Reads what the check of a data directory must know about its log. Changes no byte.

use crate::peer::LogAtStart;
use crate::state::Operation;
use crate::state::entry::{self, LoggedRequest};
use crate::state::unsupported::Unsupported;
use crate::state::v2_members;
use raftwire::MemberId;
use raftwire::raftpb::{ConfChange, ConfChangeType, Entry, EntryType, HardState, Snapshot, Wire};
use raftwire::transport::PeerUrl;
use raftwire_consensus::NodeError;
use raftwire_consensus::json::MemberJson;
use raftwire_storage::disk::Disk;
use raftwire_storage::wal::{
    Corruption, CorruptionKind, Metadata, RecordKind, SnapshotRecord, WalError, WalReader,
};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// What the check needs of the log.
#[derive(Default)]
pub(super) struct Log {
    pub(super) owner: Metadata,
    /// The indexes of the first and the last entry. There is no gap between them.
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) commit: u64,
    /// The last addresses of each member that a change names.
    urls: BTreeMap<MemberId, Vec<PeerUrl>>,
    /// The index of the last joint change of members.
    pub(super) joint_change: u64,
    /// The index of the last request for the v2 store that may add a key.
    pub(super) v2_entry: u64,
    /// The snapshots that are committed, oldest first.
    pub(super) snapshots: Vec<SnapshotRecord>,
    /// The entries that the member cannot apply, with their indexes.
    pub(super) refused: Vec<(u64, Unsupported)>,
    pub(super) unapplied: LogAtStart,
    /// Which durable records are lost, if any.
    pub(super) loss: Option<WalError>,
    /// Whether the lost records may be those that a running member wrote while it was copied.
    pub(super) is_short_copy: bool,
    /// Whether the witness shows that no record is missing at the end.
    pub(super) is_witnessed: bool,
    /// The changes of members, with their indexes.
    changes: Vec<(u64, ConfChange)>,
}

impl Log {
    /// Reads the log. A malformed record is skipped, because opening the log reports it.
    ///
    /// The database has the entries up to the index `applied`.
    pub(super) fn read(disk: &dyn Disk, dir: &Path, applied: u64) -> Result<Self, WalError> {
        let mut reader = WalReader::open(disk, dir)?;
        let (mut log, mut commit) = (Self::default(), 0);
        while let Some(record) = reader.next_record()? {
            match record.kind {
                RecordKind::SNAPSHOT => {
                    log.snapshots.extend(SnapshotRecord::decode(&record.data).ok())
                }
                RecordKind::METADATA => {
                    log.owner = Metadata::decode(&record.data).unwrap_or_default();
                }
                RecordKind::HARD_STATE => {
                    commit = HardState::decode(&record.data).map_or(commit, |state| state.commit);
                }
                RecordKind::ENTRY => {
                    if let Ok(entry) = Entry::decode(&record.data) {
                        log.add(&entry, applied);
                    }
                }
                RecordKind::CRC => {}
                // The CRC of a record does not cover its kind.
                kind => {
                    let (path, offset) = (dir.join(record.segment.to_string()), record.offset);
                    return Err(WalError::Corrupt(Corruption {
                        path,
                        offset,
                        kind: CorruptionKind::Kind(kind),
                    }));
                }
            }
        }
        log.loss = match applied > log.last {
            // A restore would have replaced the database too.
            true => reader.loss_without_restore(disk, dir)?,
            false => reader.loss(disk, dir)?,
        };
        log.is_short_copy = log.loss.is_some() && reader.is_short_copy(disk, dir)?;
        log.is_witnessed = reader.is_witnessed(disk, dir)?;
        let changes = log.changes.iter().map(|(index, _)| *index);
        let mut changes = changes.filter(|index| *index > applied && *index <= commit);
        log.unapplied.last_change = changes.next_back().unwrap_or(0);
        log.snapshots.retain(|snapshot| snapshot.index <= commit);
        log.snapshots.sort_by_key(|snapshot| (snapshot.term, snapshot.index));
        Ok(Self { commit, ..log })
    }

    /// Adds an entry, which replaces those from its index on.
    ///
    /// An entry counts even if it may not be committed. The commit index on disk can be old.
    fn add(&mut self, entry: &Entry, applied: u64) {
        let index = entry.index;
        if self.first == 0 || index < self.first || index > self.last.saturating_add(1) {
            self.first = index;
        }
        self.last = index;
        if entry.entry_type == EntryType::CONF_CHANGE_V2 {
            self.joint_change = index;
        }
        self.refused.truncate(self.refused.partition_point(|(other, _)| *other < index));
        self.changes.truncate(self.changes.partition_point(|(other, _)| *other < index));
        let Some(data) = entry.data.as_ref().filter(|data| !data.is_empty()) else { return };
        if entry.entry_type == EntryType::CONF_CHANGE
            && let Ok(mut change) = ConfChange::decode(data)
        {
            let member = change.context.take().and_then(|it| serde_json::from_slice(&it).ok());
            let urls = member.as_ref().map(MemberJson::urls).filter(|urls| !urls.is_empty());
            self.urls.extend(urls.map(|urls| (change.node_id, urls)));
            self.changes.push((index, change));
        }
        if entry.entry_type != EntryType::NORMAL {
            return;
        }
        match entry::read_for_v2(data) {
            Some(LoggedRequest::V2(request)) if request.may_create() => self.v2_entry = index,
            Some(LoggedRequest::Operation(Operation::MemberAttributes(set))) if index > applied => {
                self.unapplied.started.extend(set.attributes.map(|it| (set.member_id, it)));
            }
            _ => {}
        }
        let checked =
            if index <= applied { entry::check_applied(data) } else { entry::check(data) };
        self.refused.extend(checked.err().map(|why| (index, why)));
    }

    /// Returns whether the owner is the only voter, unless the voters are unknown.
    pub(super) fn is_alone(&self, snapshot: &Snapshot) -> Option<bool> {
        let from = snapshot.metadata.index;
        // Without a snapshot, the log must begin with the founders.
        if from == 0 && self.changes.first().is_none_or(|(index, _)| *index != 1) {
            return None;
        }
        let mut voters: BTreeSet<_> = snapshot.metadata.conf_state.voters.iter().copied().collect();
        for (_, change) in self.changes.iter().filter(|(index, _)| *index > from) {
            match change.change_type {
                ConfChangeType::ADD_NODE => drop(voters.insert(change.node_id)),
                ConfChangeType::REMOVE_NODE => drop(voters.remove(&change.node_id)),
                _ => {}
            }
        }
        Some(voters.iter().eq([&MemberId(self.owner.member)]))
    }

    /// Fails if entries are missing between a snapshot file and the first entry of the log.
    pub(super) fn check_continues(&self, snapshot: &Snapshot) -> Result<(), NodeError> {
        let newest = self.snapshots.last().map_or(0, |record| record.index);
        let lacks_up_to = if self.last < newest { newest } else { self.first.saturating_sub(1) };
        if snapshot.metadata.index < lacks_up_to { Err(NodeError::NoSnapshot) } else { Ok(()) }
    }

    /// Returns the other members that the log or its newest snapshot names. Some may have left since.
    pub(super) fn other_members(&self, snapshot: &Snapshot) -> BTreeMap<MemberId, Vec<PeerUrl>> {
        let store = snapshot.data.as_ref().and_then(|data| raftwire_v2::Store::load(data).ok());
        let members = store.and_then(|it| v2_members::members(&it).ok()).unwrap_or_default();
        let mut all = self.urls.clone();
        for (id, member) in members.iter() {
            let urls = all.entry(id).or_default();
            urls.extend(member.urls.iter().cloned());
            urls.dedup();
        }
        all.retain(|id, _| id.0 != self.owner.member && !self.has_removed(*id));
        all
    }

    /// Returns whether the log has the removal of a member.
    pub(super) fn has_removed(&self, id: MemberId) -> bool {
        let mut changes = self.changes.iter().map(|(_, change)| change);
        changes.any(|it| it.change_type == ConfChangeType::REMOVE_NODE && it.node_id == id)
    }

    /// Returns false if the log shows that no restore has made its cluster.
    pub(super) fn may_be_restored(&self) -> bool {
        // No leader has term 1, so only a restore writes a snapshot in it.
        self.first != 1 || self.snapshots.iter().any(|it| it.term == 1 && it.index > 0)
    }

    /// Returns whether the log or its newest snapshot names a member.
    pub(super) fn knows(&self, id: MemberId, snapshot: &Snapshot) -> bool {
        let recorded = self.snapshots.iter().filter_map(|record| record.conf_state.as_ref());
        let mut states = recorded.chain([&snapshot.metadata.conf_state]);
        id.0 == self.owner.member
            || states.any(|state| state.voters.contains(&id) || state.learners.contains(&id))
            || self.changes.iter().any(|(_, change)| change.node_id == id)
    }
}
