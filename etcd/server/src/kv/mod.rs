//! The keys and values of a member, and what else the log says about the cluster.

mod applier;
mod cluster_version;
pub(crate) mod entry;
mod file;
mod members;
mod request;
pub(crate) mod txn;
pub(crate) mod unsupported;
mod v2_dump;
mod v2_request;
pub(crate) mod wire;

pub use applier::{Applied, Applier, Digest, Reply};
pub(crate) use cluster_version::ClusterVersion;
pub(crate) use file::{check_database, io_error};
pub use request::{
    ClusterMemberAttrSetRequest, ClusterVersionSetRequest, InternalRaftRequest, MemberAttributes,
    Operation, RequestHeader,
};
pub(crate) use v2_request::V2Request;
