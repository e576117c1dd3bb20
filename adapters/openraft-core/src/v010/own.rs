//! Entries and memberships. openraft's own are sent in parts, and an application's own are sent whole.

use crate::format::{Coder, Format};
use crate::wire::release::Content;
use openraft_010::entry::{RaftEntry, RaftPayload};
use openraft_010::membership::RaftMembership;
use openraft_010::vote::RaftCommittedLeaderId;
use openraft_010::{AppData, Entry, EntryPayload, LogId, Membership, Node, NodeId};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// Names the format of an `Entry`, a `Payload` or a `Membership` of your own.
///
/// The network sends such a value whole, so it may have any fields. The payload within an entry of your own does not need this trait.
///
/// ```
/// use raftwire_openraft_010::{OwnType, Prost};
///
/// # #[derive(prost::Message)] struct Entry {}
/// impl OwnType for Entry {
///     type Format = Prost;
/// }
/// ```
///
/// [`Network::check`](super::Network::check) and the [`Forwarder`](super::Forwarder) see only the command, in the format of the
/// network. The leader checks the whole value when it sends it.
pub trait OwnType: Sized {
    /// All nodes of a group must use the same format.
    type Format: Format<Self>;
}

type CommandOf<E> = <<E as RaftEntry>::Payload as RaftPayload>::D;
type ContentOf<E, T> = Content<T, <<E as RaftEntry>::Payload as RaftPayload>::Membership>;
type IdOf<E> = LogId<<E as RaftEntry>::CommittedLeaderId>;

/// An entry that the network can send. The items are those of `Release`.
#[diagnostic::on_unimplemented(note = "implement `OwnType` for your `Entry` or `Payload`")]
pub(crate) trait EntryParts: RaftEntry + Sized {
    type Data;
    const IS_OWN: bool;

    fn coder(commands: Coder<CommandOf<Self>>) -> Coder<Self::Data>;

    fn id(&self) -> Cow<'_, IdOf<Self>>;

    fn content(&self) -> ContentOf<Self, &Self::Data>;

    fn join(log_id: IdOf<Self>, content: ContentOf<Self, Self::Data>) -> Option<Self>;
}

impl<L: RaftCommittedLeaderId, D: AppData, M: RaftMembership> EntryParts
    for Entry<L, EntryPayload<D, M>>
{
    type Data = D;
    const IS_OWN: bool = false;

    fn coder(commands: Coder<D>) -> Coder<D> {
        commands
    }

    fn id(&self) -> Cow<'_, LogId<L>> {
        Cow::Borrowed(&self.log_id)
    }

    fn content(&self) -> Content<&D, M> {
        match &self.payload {
            EntryPayload::Blank => Content::Blank,
            EntryPayload::Normal(command) => Content::Command(command),
            EntryPayload::Membership(membership) => Content::Membership(membership.clone()),
        }
    }

    fn join(log_id: LogId<L>, content: Content<D, M>) -> Option<Self> {
        Some(match content {
            Content::Blank => Self::new_blank(log_id),
            Content::Command(command) => Self::new_normal(log_id, command),
            Content::Membership(membership) => Self::new_membership(log_id, membership),
        })
    }
}

impl<L: RaftCommittedLeaderId, P: RaftPayload + OwnType> EntryParts for Entry<L, P> {
    type Data = P;
    const IS_OWN: bool = true;

    fn coder(_: Coder<P::D>) -> Coder<P> {
        Coder::of::<P::Format>()
    }

    fn id(&self) -> Cow<'_, LogId<L>> {
        Cow::Borrowed(&self.log_id)
    }

    fn content(&self) -> ContentOf<Self, &P> {
        Content::Command(&self.payload)
    }

    fn join(log_id: LogId<L>, content: ContentOf<Self, P>) -> Option<Self> {
        let Content::Command(payload) = content else { return None };
        Some(Self { log_id, payload })
    }
}

impl<E: RaftEntry + OwnType> EntryParts for E {
    type Data = E;
    const IS_OWN: bool = true;

    fn coder(_: Coder<CommandOf<E>>) -> Coder<E> {
        Coder::of::<E::Format>()
    }

    fn id(&self) -> Cow<'_, IdOf<E>> {
        Cow::Owned(self.log_id())
    }

    fn content(&self) -> ContentOf<E, &E> {
        Content::Command(self)
    }

    fn join(log_id: IdOf<E>, content: ContentOf<E, E>) -> Option<E> {
        let Content::Command(entry) = content else { return None };
        // The reader has checked the order of `log_id`, but openraft uses the id within the entry.
        (entry.log_id_parts() == (&log_id.leader_id, log_id.index)).then_some(entry)
    }
}

/// A membership that the network can send. It has either a format, or voters and nodes.
#[diagnostic::on_unimplemented(note = "implement `OwnType` for your `Membership`")]
pub(crate) trait MembershipParts: RaftMembership {
    const CODER: Option<Coder<Members<Self>>> = None;

    fn voters(&self) -> &[BTreeSet<Self::NodeId>] {
        &[]
    }

    fn join(_: Vec<BTreeSet<Self::NodeId>>, _: BTreeMap<Self::NodeId, Self::Node>) -> Option<Self> {
        None
    }
}

impl<I: NodeId, N: Node> MembershipParts for Membership<I, N> {
    fn voters(&self) -> &[BTreeSet<I>] {
        self.get_joint_config()
    }

    fn join(voters: Vec<BTreeSet<I>>, nodes: BTreeMap<I, N>) -> Option<Self> {
        Self::new(voters, nodes).ok()
    }
}

impl<M: RaftMembership + OwnType> MembershipParts for M {
    const CODER: Option<Coder<Members<M>>> = Some(Coder {
        share: None,
        // `encode` has checked that.
        always_decodes: true,
        encode: |members| Coder::of::<M::Format>().encode_checked(&members.membership),
        decode: |bytes| (Coder::<M>::of::<M::Format>().decode)(bytes).map(Members::new),
        write: None,
        check: None,
        shortcuts: None,
    });
}

/// A membership with the ids of its nodes, which `RaftMembership` does not lend.
#[derive(Debug)]
pub(crate) struct Members<M: RaftMembership> {
    pub(crate) membership: M,
    ids: Vec<M::NodeId>,
}

impl<M: RaftMembership> Members<M> {
    pub(crate) fn new(membership: M) -> Self {
        Self { ids: membership.node_ids().collect(), membership }
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = (&M::NodeId, &M::Node)> {
        self.ids.iter().filter_map(|id| Some((id, self.membership.get_node(id)?.node)))
    }
}
