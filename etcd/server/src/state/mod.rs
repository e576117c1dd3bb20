//! The replicated state, and what an entry of the log does to it. It reads no clock and no socket.
//!
//! ```text
//! wire, txn         read protobuf as leniently as Go does
//! tags              the fields of an entry
//! request           the requests in the log
//! v2_request        those of etcd 3.4 and 3.5
//! cluster_version   what depends on the version of the cluster
//! unsupported       what the member refuses
//! alarms            the alarms, and what they refuse
//! auth              users, roles and their rights
//! entry             decodes the request of an entry
//! cluster           the members, with the alarms and the users
//! versions          the versions of the cluster and of the file, and downgrades
//! v2_members        the members and the version in the v2 store
//! v2_store          the store of the v2 API, which only the snapshots and the log keep
//! file              opens the database
//! checks            alarms and rights refuse an operation
//! outcome           what an entry means for its client
//! apply             State: executes an entry
//! ids               the ids of members and clusters
//! ```

mod alarms;
mod apply;
pub(crate) mod auth;
mod checks;
mod cluster;
mod cluster_version;
pub(crate) mod entry;
mod file;
mod ids;
mod outcome;
mod request;
pub(crate) mod tags;
#[cfg(test)]
mod tests;
pub(crate) mod txn;
pub(crate) mod unsupported;
pub(crate) mod v2_members;
pub(crate) mod v2_request;
pub(crate) mod v2_store;
mod versions;
pub(crate) mod wire;

pub(crate) use alarms::alarm_name;
pub(crate) use apply::State;
pub(crate) use cluster::Cluster;
pub(crate) use cluster_version::{ClusterVersion, ETCD_VERSION, Patch};
pub(crate) use file::{check_database, database_options, io_error, is_about};
pub use ids::{cluster_id, member_id};
pub(crate) use outcome::{Outcome, Reply};
pub(crate) use raftwire_consensus::json::go_json;
pub use request::{
    ClusterMemberAttrSetRequest, ClusterVersionSetRequest, InternalRaftRequest, MemberAttributes,
    Operation, RequestHeader,
};
pub(crate) use request::{Proposal, User};
