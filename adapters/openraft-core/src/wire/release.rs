//! Converts between the types of a release of openraft and their parts.

use super::id::NodeId;
use crate::format::Coder;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// The leader in a vote or a log id.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Leader<'a, I: Clone> {
    /// `None` if the application's term does not fit into a `u64`.
    pub(crate) term: Option<u64>,
    /// `None` where a term has only one leader, so that the term is enough.
    pub(crate) node: Option<Cow<'a, I>>,
}

/// What an entry holds.
#[derive(Debug)]
pub(crate) enum Content<C, M> {
    Blank,
    Command(C),
    Membership(M),
}

impl<C, M> Content<C, M> {
    pub(crate) fn map_membership<T>(self, convert: impl FnOnce(M) -> T) -> Content<C, T> {
        match self {
            Self::Blank => Content::Blank,
            Self::Command(command) => Content::Command(command),
            Self::Membership(membership) => Content::Membership(convert(membership)),
        }
    }
}

/// The types of an application that appear in the methods of a [`Forwarder`](crate::Forwarder).
pub trait AppTypes: 'static {
    /// `NodeId` in openraft's types.
    type Id: NodeId;
    /// `D` in openraft's types.
    type Command: Send;
    /// `R` in openraft's types.
    type Response: Send + 'static;
    /// openraft's `ClientWriteResponse`, which has the `log_id`, and the response as `data`.
    type WriteResponse;
}

/// The types of one application with one release. A function returns `None` if its parts are not valid.
pub(crate) trait Release: AppTypes {
    type Node: PartialEq;
    type Vote: Clone;
    type LogId: Clone + Ord + Send + Sync;
    type Membership;
    type Entry;
    /// The part of an entry that has a format: its command, or the application's own payload or entry.
    type Data;

    /// Whether `Data` is more than a command.
    const HAS_OWN_ENTRIES: bool = false;

    /// Whether the leader syncs its log for each entry, and takes no other write meanwhile. openraft 0.10 gathers writes itself.
    const SYNCS_EACH_ENTRY: bool = false;

    /// The format of the application's own membership. Such a membership is sent whole.
    const OWN_MEMBERSHIP: Option<Coder<Self::Membership>> = None;

    /// Whether a leader can use the hint of a conflict.
    const TAKES_HINTS: bool = false;

    /// Also returns whether the vote is committed.
    fn split_vote(vote: &Self::Vote) -> (Leader<'_, Self::Id>, bool);

    fn vote(term: u64, node: Option<Self::Id>, is_committed: bool) -> Option<Self::Vote>;

    /// Also returns the index.
    fn split_log_id(log_id: &Self::LogId) -> (Leader<'_, Self::Id>, u64);

    fn log_id(term: u64, node: Option<Self::Id>, index: u64) -> Option<Self::LogId>;

    fn write_response(log_id: Self::LogId, response: Self::Response) -> Self::WriteResponse;

    fn data_coder(commands: Coder<Self::Command>) -> Coder<Self::Data>;

    fn entry_id(entry: &Self::Entry) -> Cow<'_, Self::LogId>;

    fn content(entry: &Self::Entry) -> Content<&Self::Data, Self::Membership>;

    fn entry(
        log_id: Self::LogId,
        content: Content<Self::Data, Self::Membership>,
    ) -> Option<Self::Entry>;

    fn voters(membership: &Self::Membership) -> &[BTreeSet<Self::Id>];

    fn nodes(membership: &Self::Membership) -> impl Iterator<Item = (&Self::Id, &Self::Node)>;

    fn membership(
        voters: Vec<BTreeSet<Self::Id>>,
        nodes: BTreeMap<Self::Id, Self::Node>,
    ) -> Option<Self::Membership>;
}
