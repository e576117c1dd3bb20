//! The ids of members and clusters, as etcd computes them.

use raftwire::transport::PeerUrl;
use raftwire::{ClusterId, MemberId};
use sha1::{Digest, Sha1};

/// Returns the id of a member. `token` keeps clusters with the same addresses apart.
#[must_use]
pub fn member_id(urls: &[PeerUrl], token: &str) -> MemberId {
    let mut urls: Vec<_> = urls.iter().map(ToString::to_string).collect();
    urls.sort_unstable();
    MemberId(hash(urls.iter().map(String::as_bytes).chain([token.as_bytes()])))
}

/// Returns the id of a cluster with these founders.
#[must_use]
pub fn cluster_id(members: impl IntoIterator<Item = MemberId>) -> ClusterId {
    let mut ids: Vec<_> = members.into_iter().map(|id| id.0).collect();
    ids.sort_unstable();
    ClusterId(hash(ids.iter().map(|id| id.to_be_bytes())))
}

/// Returns the first 8 bytes of a SHA-1.
fn hash(parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> u64 {
    let mut sum = Sha1::new();
    parts.into_iter().for_each(|part| sum.update(part));
    let sum = sum.finalize();
    sum.iter().take(8).fold(0, |id, byte| id << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_those_of_etcd() {
        // etcd's ids for its default address.
        let id = member_id(&["http://localhost:2380".parse().unwrap()], "etcd-cluster");
        assert_eq!(id.to_string(), "8e9e05c52164694d");
        assert_eq!(cluster_id([id]).to_string(), "cdf818194e3a8c32");
    }
}
