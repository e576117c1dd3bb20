//! The messages of etcd's API that the store does not know, and the descriptors of all messages.
//!
//! Both are generated from the files in `proto/etcd`.

mod generated;
#[cfg(test)]
pub(crate) mod tests;

pub use generated::*;

/// etcd's services and messages, as an encoded `FileDescriptorSet`.
///
/// The descriptors have the names and types of etcd 3.7, where those in Rust may differ. They also
/// describe messages that have no type in Rust.
pub const DESCRIPTORS: &[u8] = include_bytes!("descriptors.bin");

impl StatusResponse {
    /// Returns whether the member that answered is the leader.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.header.is_some_and(|header| header.member_id == self.leader)
    }
}
