//! The keys and values of a member, and what else the log says about the cluster.

mod applier;
mod cluster_version;
mod members;
mod request;
mod v2_request;

pub use applier::{Applied, Applier, Digest, Reply};
pub(crate) use cluster_version::ClusterVersion;
pub use request::{
    ClusterMemberAttrSetRequest, ClusterVersionSetRequest, InternalRaftRequest, MemberAttributes,
    Operation, RequestHeader,
};
pub(crate) use v2_request::V2Request;
