//! What the network needs to know of an application's types.

use openraft::{Entry, RaftTypeConfig};

/// The types that a network can carry. It is implemented for every `declare_raft_types!` that keeps the default `Entry`.
pub trait RaftTypes: RaftTypeConfig<Entry = Entry<Self>> {}

impl<C: RaftTypeConfig<Entry = Entry<C>>> RaftTypes for C {}

raftwire_openraft_core::define_traits!();
