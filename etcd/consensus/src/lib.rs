//! A member of a raft cluster: log, elections, reads and membership for any state machine.
//!
//! ```text
//! node      Node: the member's thread, its transport and its timer          tokio
//! node_core NodeCore: one turn after the other, from messages to the disk   blocks only on the disk
//! ```
//!
//! Each module uses only the modules below it. This crate never decodes the requests of the
//! [`StateMachine`].

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod change_rules;
mod conf_change;
mod config;
pub mod json;
mod log_limit;
mod members_tree;
mod membership;
mod metrics;
mod milestone;
mod node;
mod node_core;
mod payload_copier;
mod request_ids;
mod state_machine;
pub mod trace;

pub use change_rules::ChangeRules;
pub use conf_change::ChangeError;
pub use config::{EarlyCommit, Founder, NodeConfig, StartOptions};
pub use membership::{ChangeRefused, MemberChange, MemberInfo, Members};
pub use metrics::disk_histogram;
pub use milestone::Milestone;
pub use node::{Node, ProposeOptions};
pub use node_core::{
    FinishedJob, Job, Loss, NodeCore, NodeError, OtherVoter, PeerChange, ProposeError, ReadError,
    SendTo, Status, Updates,
};
pub use raftwire_raft::Role;
pub use state_machine::{Answers, CommitWaits, Committed, StateMachine};
