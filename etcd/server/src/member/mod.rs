//! What this member can do by itself: propose, read, and lead.
//!
//! ```text
//! commit_pace  when the database is committed
//! storm        detects that many leases expire at the same time
//! unapplied    the grants and revocations in a leader's log
//! applier      connects the state to consensus
//! patch        remembers which patch release of etcd the state follows
//! node         starts the node with that state
//! budget       the memory that requests may take
//! permits      the threads for work that waits for the disk
//! health       whether the disk is slow or hangs, or the data is damaged
//! handle       Member: the node with its settings and budgets
//! propose      passes requests to the log
//! alarms       raises alarms, and checks the quota
//! leadership   whether this member leads
//! leases       the times of leases, which only the leader knows
//! membership   changes of the members
//! quorum       refuses those that would endanger the quorum
//! release      which release of etcd the member counts as
//! v2           whether the cluster may have the v2 API
//! ```

pub(crate) mod alarms;
mod applier;
mod budget;
mod commit_pace;
mod handle;
pub(crate) mod health;
pub(crate) mod leadership;
pub(crate) mod leases;
pub(crate) mod membership;
mod node;
pub(crate) mod patch;
mod permits;
mod propose;
pub(crate) mod quorum;
mod release;
mod storm;
#[cfg(test)]
pub(crate) mod tests;
mod unapplied;
pub(crate) mod v2;

pub use applier::Applier;
pub(crate) use budget::{Permit, Share};
pub(crate) use commit_pace::COMMIT_GAP;
pub(crate) use handle::Member;
pub use node::start_node;
pub(crate) use node::{open_core, start_node_with};
pub(crate) use permits::run_blocking;
pub(crate) use propose::{OnLoss, decide, propose, propose_with, submit};
pub(crate) use release::ReleaseChoice;
