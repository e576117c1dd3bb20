//! Makes a member the only one of its cluster, after the others are lost for good.
//!
//! The member commits its whole log, and then the removal of each other member. These are ordinary
//! entries, so etcd can read the log afterwards.
//!
//! etcd cuts the log at the commit index on disk. But that index may be old, and a client may have got
//! an answer for any later entry. Keeping these entries is safe, because no client was told that they have no effect.
//!
//! Source: etcd `server/etcdserver/bootstrap.go` and `server/storage/util.go`.

use super::NodeError;
use crate::change_rules::ChangeApplier;
use crate::conf_change;
use crate::config::NodeConfig;
use crate::membership::{ChangeKind, MemberChange, Members};
use crate::state_machine::StateMachine;
use raftwire::MemberId;
use raftwire::raftpb::{Entry, EntryType, HardState, Message, RaftMessage};
use raftwire_raft::StoredState;
use raftwire_storage::wal::Wal;
use tracing::warn;

const JOINT: NodeError = NodeError::Config("cannot force a new cluster after a joint change");

/// Changes the log and `stored`. `members` are those of the snapshot at which the log begins.
pub(super) fn force_new_cluster(
    config: &NodeConfig,
    wal: &mut Wal,
    stored: &mut StoredState,
    members: &Members,
    change_applier: &ChangeApplier<'_, impl StateMachine>,
) -> Result<(), NodeError> {
    let (members, cancelled) = replay(config.id, stored, members.clone(), change_applier)?;
    let changes = changes(config, members)?;
    let last = stored.entries.last().map_or(stored.compacted.index, |entry| entry.index);
    let uncertain = last.saturating_sub(stored.hard_state.commit);
    if changes.is_empty() && uncertain == 0 {
        return Ok(());
    }
    // In a new term, no entry of a former member can pass for one of the new entries.
    let term = stored.hard_state.term.saturating_add(1);
    let mut state = HardState { term, vote: MemberId(0), ..stored.hard_state };
    wal.set_hard_state(state);
    wal.sync()?;
    // An entry in the log can only be replaced together with all later ones.
    let first_cancelled = cancelled.first().copied().unwrap_or(u64::MAX);
    for entry in stored.entries.iter_mut().filter(|entry| entry.index >= first_cancelled) {
        if cancelled.binary_search(&entry.index).is_ok() {
            *entry = Entry { index: entry.index, ..Entry::default() };
        }
        entry.term = term;
        wal.append(Message::entry(entry));
    }
    state.commit = last;
    for change in &changes {
        let index = state.commit + 1;
        let entry = conf_change::propose(0, change);
        let entry = entry.map_err(|error| NodeError::Change { index, error })?;
        let entry = Entry { index, term, ..entry };
        wal.append(Message::entry(&entry));
        stored.entries.push(entry);
        state.commit = index;
    }
    wal.set_hard_state(state);
    wal.sync()?;
    stored.hard_state = state;
    warn!(
        "commit-index" = state.commit,
        "kept-uncommitted-entries" = uncertain,
        "forcing restart member: it removes all other members"
    );
    Ok(())
}

/// Returns the members at the end of the log, and the indexes of the changes that must become empty entries.
///
/// A change is cancelled if it may be uncommitted, and applying it would prevent the start of this member.
fn replay(
    id: MemberId,
    stored: &StoredState,
    mut members: Members,
    change_applier: &ChangeApplier<'_, impl StateMachine>,
) -> Result<(Members, Vec<u64>), NodeError> {
    if !stored.conf_state.voters_outgoing.is_empty() {
        return Err(JOINT);
    }
    let mut cancelled = Vec::new();
    for entry in &stored.entries {
        let replayed = match entry.entry_type {
            EntryType::CONF_CHANGE_V2 => Err(JOINT),
            EntryType::CONF_CHANGE => {
                let mut changed = members.clone();
                let replayed = change_applier.replay(&mut changed, entry).map(|()| changed);
                replayed.map_err(|error| NodeError::Change { index: entry.index, error })
            }
            _ => continue,
        };
        let is_harmless = replayed.as_ref().is_ok_and(|changed| !changed.is_removed(id));
        if is_harmless || entry.index <= stored.hard_state.commit {
            members = replayed?;
        } else {
            cancelled.push(entry.index);
        }
    }
    Ok((members, cancelled))
}

/// Returns the changes that leave only this member. It gets its vote first, because raft needs a voter.
fn changes(config: &NodeConfig, mut members: Members) -> Result<Vec<MemberChange>, NodeError> {
    let id = config.id;
    if members.is_removed(id) {
        return Err(NodeError::Removed(id));
    }
    let vote = match members.iter().find(|(other, _)| *other == id) {
        Some((_, this)) => this.is_learner.then_some(MemberChange::Promote { id }),
        None => Some(MemberChange::AddVoter { id, urls: config.urls().to_vec() }),
    };
    let others = members.iter().filter(|(other, _)| *other != id);
    let changes: Vec<_> =
        vote.into_iter().chain(others.map(|(id, _)| MemberChange::Remove { id })).collect();
    members.apply(&changes, ChangeKind::Simple).map_err(|_| {
        NodeError::Config("cannot force a new cluster: the log has another member at this address")
    })?;
    Ok(changes)
}
