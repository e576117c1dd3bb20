//! The port and the connections of a process.

use crate::network::Network;
use crate::types::{NodeAddress, SnapshotData, nodes};
use crate::{RaftTypes, TypeConfig};
use raftwire::GroupId;
use raftwire_openraft_core::internal::{Codec, Coder, Link};
use raftwire_openraft_core::{Format, Raw};

raftwire_openraft_core::define_host!();

impl Host {
    /// Returns the network of a group, for `Raft::new`. It replaces an earlier network of that group.
    #[must_use]
    pub fn network<C: TypeConfig, D: SnapshotData>(&self, group: GroupId) -> Network<C, D> {
        let commands = Coder {
            write: None,
            check: None,
            share: Some(|command: &C::D| command.as_ref().clone().into()),
            always_decodes: true,
            encode: |command: &C::D| Ok(command.as_ref().clone()),
            decode: |bytes| Ok(bytes.into()),
        };
        let codec = Codec { commands, ids: Coder::of::<Raw>(), nodes: nodes() };
        Network::new(Link::new(&self.inner, group, codec))
    }

    /// Returns the network of a group whose commands have a [`Format`], such as `Serde`.
    ///
    /// The node ids must be integers or strings. In all other respects, this method works like [`network`](Self::network).
    #[must_use]
    pub fn network_with<C, D: SnapshotData, F>(&self, group: GroupId, _format: F) -> Network<C, D>
    where
        C: RaftTypes<Node: NodeAddress>,
        F: Format<C::D>,
        Raw: Format<C::NodeId>,
    {
        let codec = Codec { commands: Coder::of::<F>(), ids: Coder::of::<Raw>(), nodes: nodes() };
        Network::new(Link::new(&self.inner, group, codec))
    }

    /// Returns the network of a group whose commands, ids and nodes have a [`Format`].
    ///
    /// `address` returns the `HOST:PORT` or the URL of a node's host. In all other respects, this method works like [`network`](Self::network).
    #[must_use]
    pub fn network_with_nodes<C, D: SnapshotData, F>(
        &self,
        group: GroupId,
        _format: F,
        address: impl Fn(&C::Node) -> String + Send + Sync + 'static,
    ) -> Network<C, D>
    where
        C: RaftTypes,
        F: Format<C::D> + Format<C::NodeId> + Format<C::Node>,
    {
        Network::new(Link::new(&self.inner, group, Codec::whole::<F>(address)))
    }
}
