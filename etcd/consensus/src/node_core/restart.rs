//! Continues with the log and the snapshots on disk.

use super::NodeError;
use super::job::committed;
use super::open::InitialState;
use super::snapshot_dir::SnapshotDir;
use crate::change_rules::ChangeApplier;
use crate::config::{NodeConfig, StartOptions};
use crate::membership::Members;
use crate::state_machine::{Committed, StateMachine};
use raftwire::raftpb::{ConfState, EntryType, HardState, Snapshot, SnapshotMetadata};
use raftwire_raft::{Position, StoredState};
use raftwire_storage::disk::Disk;
use raftwire_storage::wal::{self, Metadata, SnapshotRecord, Wal};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use tracing::{info, warn};

pub(super) fn restart<S: StateMachine>(
    config: &NodeConfig,
    options: &StartOptions,
    machine: &S,
    disk: &Arc<dyn Disk>,
    dir: &Path,
    snapshot_dir: &SnapshotDir,
) -> Result<InitialState, NodeError> {
    let usable = wal::usable_snapshots(&**disk, dir)?;
    let mut received = None;
    let (at, conf_state, members) = match snapshot_dir.newest(&usable)? {
        None => (Position::default(), ConfState::default(), Members::default()),
        Some(snapshot) => {
            let SnapshotMetadata { conf_state, index, term } = snapshot.metadata;
            let data = snapshot.data.unwrap_or_default();
            let members = machine.decode_members(&data).map_err(|error| {
                let text = format!("the snapshot at index {index} has no valid members: {error}");
                NodeError::OpenState(io::Error::new(ErrorKind::InvalidData, text))
            })?;
            machine.install_volatile(machine.load_volatile(&data).map_err(NodeError::OpenState)?);
            received = load_received(machine, &**disk, &snapshot_dir.state_path(index), index)
                .map_err(NodeError::OpenState)?;
            (Position { index, term }, conf_state, members)
        }
    };
    let from = SnapshotRecord {
        index: at.index,
        term: at.term,
        conf_state: (at.index > 0).then(|| conf_state.clone()),
    };
    let on_loss = &mut |loss| {
        // No other member counts on the entries or the vote of a member that removes them all.
        if !options.force_new_cluster {
            return Err(loss);
        }
        warn!("forcing a new cluster with what is left of the log: {loss}");
        Ok(())
    };
    let (wal, replay) = Wal::open(disk.clone(), dir, &from, config.wal, on_loss)?;
    let Metadata { member, cluster } = replay.metadata;
    if (member, cluster) != (config.id.0, config.cluster.0) {
        return Err(NodeError::OtherMember { dir: config.dir.clone(), member, cluster });
    }
    // Opening the log has made the snapshot's record durable. If the state were installed earlier, a crash could leave it ahead
    // of the log.
    received.map(|state| machine.install(state)).transpose().map_err(NodeError::OpenState)?;
    let entries = replay.entries;
    let last = entries.last().map_or(at.index, |entry| entry.index);
    if entries.first().is_some_and(|entry| entry.index != at.index + 1) {
        return Err(NodeError::NoSnapshot);
    }
    let HardState { term, vote, commit } = replay.hard_state;
    let commit = commit.max(at.index);
    if commit > last {
        return Err(NodeError::EntriesLost { first: last + 1, last: commit });
    }
    if let Some(repair) = &replay.repaired {
        warn!(
            segment = %repair.path.display(),
            offset = repair.offset,
            copy = %repair.broken.display(),
            "cut off an incomplete record at the end of the log"
        );
    }
    let hard_state = HardState { term, vote, commit };
    let stored = StoredState { hard_state, conf_state, compacted: at, entries, applied: at.index };
    Ok(InitialState { wal, stored, members })
}

/// Restarts the log at the state machine's last entry, if the log lacks that entry.
///
/// A mended database can be ahead of the log. After `--force-new-cluster`, no leader sends the missing entries.
///
/// The member does what it would do with a leader's snapshot of that state.
pub(super) fn begin_at_state(
    machine: &impl StateMachine,
    initial: &mut InitialState,
    dir: &SnapshotDir,
) -> Result<(), NodeError> {
    let InitialState { wal, stored, .. } = initial;
    let (index, term) =
        (machine.durable_index().map_err(NodeError::OpenState)?, machine.durable_term());
    let commit = stored.hard_state.commit;
    if index <= commit || stored.entries.iter().any(|it| it.index == index && Some(it.term) >= term)
    {
        return Ok(());
    }
    let Some(members) = machine.saved_members() else { return Ok(()) };
    // One leader wrote all entries of the state's term, so those before the state's last one are committed.
    let last = stored.entries.iter().rfind(|it| it.index < index && Some(it.term) == term);
    let commit = last.map_or(commit, |it| it.index.max(commit));
    for entry in stored.entries.iter().take_while(|it| it.index <= commit) {
        machine.replay(committed(entry));
    }
    let term = term.unwrap_or(stored.hard_state.term);
    machine.replay(Committed { index, term, request: None, members: Some(&members) });

    let ids = |is_learner| {
        members.iter().filter(|(_, it)| it.is_learner == is_learner).map(|(id, _)| id).collect()
    };
    let conf_state = ConfState { voters: ids(false), learners: ids(true), ..ConfState::default() };
    let metadata = SnapshotMetadata { conf_state: conf_state.clone(), index, term };
    let data = machine.encode_members(&members)();
    dir.save(&Snapshot { data: Some(data.clone()), metadata })?;
    wal.append_snapshot(&SnapshotRecord { index, term, conf_state: Some(conf_state.clone()) });
    wal.sync()?;
    machine.install_volatile(machine.load_volatile(&data).map_err(NodeError::OpenState)?);
    warn!(
        first = commit + 1,
        last = index,
        "forcing a new cluster from the database, which has entries that the log lacks"
    );

    let hard_state = match stored.hard_state {
        old if old.term < term => HardState { term, commit: index, ..HardState::default() },
        old => HardState { commit: index, ..old },
    };
    let compacted = Position { index, term };
    *stored =
        StoredState { hard_state, conf_state, compacted, entries: Vec::new(), applied: index };
    initial.members = members;
    Ok(())
}

/// Returns whether the state has kept an old `term` while it applied the entry at `index`, as etcd 3.4 does.
///
/// The state has only committed entries, and raft never replaces those. So a higher term in the log is the right one.
pub(super) fn is_stale(
    options: &StartOptions,
    stored: &StoredState,
    index: u64,
    term: u64,
) -> bool {
    let logged = stored.entries.iter().rfind(|entry| entry.index == index);
    options.state_may_be_ahead && logged.is_some_and(|entry| entry.term > term)
}

/// Raises the commit index to that of the state, because the last one may not be on disk.
///
/// The state ends with the entry at `index` of this `term`. If the state may be ahead, the log may
/// lack that entry, or have one of an old leader in its place. Then the commit index stays.
pub(super) fn catch_up_commit(
    options: &StartOptions,
    stored: &mut StoredState,
    index: u64,
    term: Option<u64>,
) -> Result<(), NodeError> {
    let commit = stored.hard_state.commit;
    // A damaged state may name an entry that was never committed.
    if index <= commit || options.state_may_be_damaged {
        return Ok(());
    }
    let logged = stored.entries.iter().rfind(|entry| entry.index == index).map(|entry| entry.term);
    // With `force_new_cluster` there is no leader that could send the entries again.
    if options.state_may_be_ahead && !options.force_new_cluster {
        if logged.is_none() {
            info!(index, "the state is ahead of the log: the leader will send the missing entries");
        }
        if logged.is_none() || logged != term {
            return Ok(());
        }
    }
    let last = stored.entries.last().map_or(stored.compacted.index, |entry| entry.index);
    match logged {
        None => return Err(NodeError::EntriesLost { first: last + 1, last: index }),
        Some(logged) if term.is_some_and(|term| term != logged) => {
            return Err(NodeError::EntriesLost { first: commit + 1, last: index });
        }
        Some(_) => stored.hard_state.commit = index,
    }
    Ok(())
}

/// Calls [`StateMachine::review`], if the log has all entries of the state. `term` is that of the last one.
pub(super) fn review(
    change_applier: &ChangeApplier<'_, impl StateMachine>,
    InitialState { stored, members, .. }: &InitialState,
    term: Option<u64>,
) {
    let index = change_applier.durable_index;
    let applied = &stored.entries[..stored.entries.partition_point(|entry| entry.index <= index)];
    let last = applied.last().map_or(stored.compacted, Position::from);
    if index == 0 || last.index != index || term.is_some_and(|term| term != last.term) {
        return;
    }
    let mut members = members.clone();
    for entry in applied.iter().filter(|entry| entry.entry_type != EntryType::NORMAL) {
        // Only raft can tell the result of a joint change. The replay reports an invalid entry.
        let is_joint = entry.entry_type != EntryType::CONF_CHANGE;
        if is_joint || change_applier.replay(&mut members, entry).is_err() {
            return;
        }
    }
    let requests = applied.iter().filter_map(|entry| committed(entry).request);
    change_applier.machine.review(&members, requests);
}

/// Loads the state that a leader sent with the snapshot at `index`, if the member stopped before
/// it had installed it.
fn load_received<S: StateMachine>(
    machine: &S,
    disk: &dyn Disk,
    state: &Path,
    index: u64,
) -> io::Result<Option<S::Loaded>> {
    let last = machine.durable_index()?;
    if last >= index {
        return Ok(None);
    }
    match disk.open_to_read(state) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let lost = format!("it ends at entry {last}, but the newest snapshot is at {index}");
            Err(io::Error::new(ErrorKind::InvalidData, lost))
        }
        _ => machine.load(state, index).map(Some),
    }
}
