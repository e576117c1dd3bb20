//! Creates the log of a member that founds or joins a cluster.

use super::NodeError;
use super::open::InitialState;
use crate::conf_change;
use crate::config::{Founder, NodeConfig, StartOptions};
use crate::json::MemberJson;
use crate::membership::{MemberChange, Members};
use raftwire::MemberId;
use raftwire::raftpb::{Entry, HardState, Message, RaftMessage};
use raftwire_raft::StoredState;
use raftwire_storage::disk::Disk;
use raftwire_storage::wal::{Metadata, Wal};
use std::path::Path;
use std::sync::Arc;

pub(super) fn found(
    config: &NodeConfig,
    options: &StartOptions,
    disk: &Arc<dyn Disk>,
    dir: &Path,
) -> Result<InitialState, NodeError> {
    let founders = if config.join { &[][..] } else { &config.members };
    if !config.join && founders.iter().all(|founder| founder.id != config.id) {
        return Err(NodeError::Config("this member is not one of the founding members"));
    }
    let stored = founding_state(founders, options)?;
    let metadata = Metadata { member: config.id.0, cluster: config.cluster.0 };
    let (entries, state) = (&stored.entries, stored.hard_state);
    let wal = Wal::create(disk.clone(), dir, metadata, config.wal, entries, state)?;
    Ok(InitialState { wal, stored, members: Members::default() })
}

/// Writes the first entry of the only founder, unless the log has it.
///
/// etcd creates its log first, and writes that entry later. No other member could send it.
pub(super) fn found_again(
    config: &NodeConfig,
    options: &StartOptions,
    wal: &mut Wal,
    stored: &mut StoredState,
) -> Result<(), NodeError> {
    if stored.hard_state != HardState::default() || stored.entries.len() > 1 {
        return Ok(());
    }
    let this = Founder { id: config.id, urls: config.urls().to_vec(), is_learner: false };
    *stored = founding_state(&[this], options)?;
    stored.entries.iter().for_each(|entry| wal.append(Message::entry(entry)));
    wal.set_hard_state(stored.hard_state);
    Ok(wal.sync()?)
}

/// Returns the committed entries that every founder writes.
fn founding_state(founders: &[Founder], options: &StartOptions) -> Result<StoredState, NodeError> {
    let mut founders: Vec<_> = founders.iter().collect();
    founders.sort_by_key(|founder| founder.id.0);
    let entry = |(founder, index): (&Founder, u64)| {
        let (id, mut urls) = (founder.id, founder.urls.clone());
        // etcd sorts them, and all founders must write the same bytes.
        urls.sort();
        let change = match founder.is_learner {
            false => MemberChange::AddVoter { id, urls },
            true => MemberChange::AddLearner { id, urls },
        };
        let name = options.founder_names.get(&id.0).cloned().unwrap_or_default();
        let entry =
            conf_change::propose_with(0, &change, MemberJson { name, ..Default::default() });
        let entry = entry.map_err(|error| NodeError::Change { index, error })?;
        Ok(Entry { index, term: 1, ..entry })
    };
    let entries =
        founders.into_iter().zip(1..).map(entry).collect::<Result<Vec<_>, NodeError>>()?;
    let commit = entries.len() as u64;
    let hard_state = HardState { term: u64::from(commit > 0), vote: MemberId(0), commit };
    Ok(StoredState { hard_state, entries, ..StoredState::default() })
}
