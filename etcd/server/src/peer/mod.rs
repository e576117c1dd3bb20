//! HTTP between members, in both directions. The messages of raft have their own transport.
//!
//! ```text
//! protocol        the paths, headers and messages
//! client          sends requests, and keeps connections
//! others          asks all other members at once
//! versions        tells and asks the releases of the members
//! patches         asks which patch release the members of etcd run
//! hashes          asks the other members for hashes of their data
//! vitals          exchanges health reports with other members
//! successor       chooses the next leader, and hands over to it
//! copies          gives a damaged member a copy of the database
//! leader          forwards the requests that only the leader can answer
//! learners        refuses promotions that old releases of etcd would refuse
//! promotion       promotes a learner, at the leader or with its consent
//! renewal_queue   collects renewals of leases into batches
//! renewals        forwards those batches
//! lease_answers   answers the requests about leases
//! answers         answers other members
//! ```

mod answers;
mod client;
mod copies;
mod hashes;
mod leader;
mod learners;
mod lease_answers;
mod others;
mod patches;
mod promotion;
mod protocol;
mod renewal_queue;
mod renewals;
mod starts;
mod successor;
#[cfg(test)]
mod tests;
mod versions;
mod vitals;

pub use answers::PeerHandler;
pub(crate) use client::PeerClient;
pub(crate) use copies::CopyRequest;
pub(crate) use hashes::{HashAnswer, NoHash, PeerHash};
pub(crate) use leader::LeaderClient;
pub(crate) use others::{CurrentPeers, Peers};
pub(crate) use patches::learn_patch;
pub(crate) use renewals::Renewer;
pub(crate) use starts::LogAtStart;
pub(crate) use successor::Reason;
pub(crate) use versions::Claim;
pub(crate) use vitals::Report;
