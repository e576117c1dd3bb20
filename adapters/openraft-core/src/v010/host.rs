//! Creates the networks of a host.

use super::bounds::{RaftTypes, TypeConfig};
use super::network::Network;
use super::release::V010;
use crate::format::{Coder, Format, Raw};
use crate::group::local_node::LocalNode;
use crate::host::handle;
use crate::traits::{NodeAddress, SnapshotData, nodes};
use crate::wire::Codec;
use raftwire::GroupId;

/// One port, and the connections to all other hosts. All clones are the same host.
///
/// Its nodes have its id in all groups, except for a [replica](Network::with_replica).
/// A host dials the nodes that its groups send to or follow, and forgets those that no group names.
pub type Host = handle::Host<V010>;

impl Host {
    /// Returns the network of a group, for `Raft::new`. It replaces an earlier network of that group.
    #[must_use]
    pub fn network<C: TypeConfig, D: SnapshotData>(&self, group: GroupId) -> Network<C, D> {
        let commands = Coder {
            write: None,
            check: None,
            shortcuts: None,
            share: Some(|command: &C::D| command.as_ref().clone().into()),
            always_decodes: true,
            encode: |command: &C::D| Ok(command.as_ref().clone()),
            decode: |bytes| Ok(bytes.into()),
        };
        let codec = Codec { commands, ids: Coder::of::<Raw>(), nodes: nodes() };
        Network::new(LocalNode::new(&self.shared, group, codec))
    }

    /// Returns the network of a group whose commands have a [`Format`], such as `Serde`.
    ///
    /// The node ids must be integers or strings. In all other respects, this method works like `network`.
    #[must_use]
    pub fn network_with<C, D: SnapshotData, F>(&self, group: GroupId, _format: F) -> Network<C, D>
    where
        C: RaftTypes<Node: NodeAddress>,
        F: Format<C::D>,
        Raw: Format<C::NodeId>,
    {
        let codec = Codec { commands: Coder::of::<F>(), ids: Coder::of::<Raw>(), nodes: nodes() };
        Network::new(LocalNode::new(&self.shared, group, codec))
    }

    /// Returns the network of a group whose commands, ids and nodes have a [`Format`].
    ///
    /// `address` returns the `HOST:PORT` or the URL of a node's host. In all other respects, this method works like `network`.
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
        Network::new(LocalNode::new(&self.shared, group, Codec::whole::<F>(address)))
    }
}
