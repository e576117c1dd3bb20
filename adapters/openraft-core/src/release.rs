//! Converts between the types of a release of openraft and their parts.

use crate::id::NodeId;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// The leader in a vote or a log id.
#[derive(Debug, PartialEq, Eq)]
pub struct Leader<'a, I: Clone> {
    /// `None` if the application's term does not fit into a `u64`.
    pub term: Option<u64>,
    /// `None` where a term has only one leader, so that the term is enough.
    pub node: Option<Cow<'a, I>>,
}

/// What an entry holds.
#[derive(Debug)]
pub enum Content<C, M> {
    Blank,
    Command(C),
    Membership(M),
}

/// The types of one application with one release. A function returns `None` if its parts are not valid.
pub trait Release: 'static {
    type Id: NodeId;
    type Node;
    type Command;
    type Vote: Clone;
    type LogId: Clone + Ord + Send + Sync;
    type Membership;
    type Entry;

    /// Also returns whether the vote is committed.
    fn split_vote(vote: &Self::Vote) -> (Leader<'_, Self::Id>, bool);

    fn vote(term: u64, node: Option<Self::Id>, is_committed: bool) -> Option<Self::Vote>;

    /// Also returns the index.
    fn split_log_id(log_id: &Self::LogId) -> (Leader<'_, Self::Id>, u64);

    fn log_id(term: u64, node: Option<Self::Id>, index: u64) -> Option<Self::LogId>;

    fn split_entry(
        entry: &Self::Entry,
    ) -> (&Self::LogId, Content<&Self::Command, &Self::Membership>);

    fn entry(log_id: Self::LogId, content: Content<Self::Command, Self::Membership>)
    -> Self::Entry;

    fn voters(membership: &Self::Membership) -> &[BTreeSet<Self::Id>];

    fn nodes(membership: &Self::Membership) -> impl Iterator<Item = (&Self::Id, &Self::Node)>;

    fn membership(
        voters: Vec<BTreeSet<Self::Id>>,
        nodes: BTreeMap<Self::Id, Self::Node>,
    ) -> Option<Self::Membership>;
}
