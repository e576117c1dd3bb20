//! Ids, votes, log ids and memberships as protobuf.

use super::Codec;
use super::details::{Details, LogId, Members, Node, Vote, Voters};
use super::id::{from_number, member, to_number};
use super::release::{Leader, Release};
use crate::format::BoxError;
use raftwire::MemberId;

pub(super) const OTHER_TYPES: &str = "an id or a term does not fit the types of this node";

pub(super) fn term<I: Clone>(leader: &Leader<'_, I>) -> Result<u64, BoxError> {
    Ok(leader.term.ok_or("a term does not fit into a u64")?)
}

impl<R: Release> Codec<R> {
    /// Returns the number or the name of an id.
    pub(super) fn id(&self, id: Option<&R::Id>) -> Result<(u64, Option<Vec<u8>>), BoxError> {
        let Some(id) = id else { return Ok((0, None)) };
        if let Some(number) = to_number(id) {
            return Ok((number, None));
        }
        let name =
            (self.ids.encode)(id).map_err(|it| format!("cannot encode the id {id}: {it}"))?;
        Ok((0, Some(name.into())))
    }

    pub(super) fn read_id(
        &self,
        number: u64,
        name: Option<Vec<u8>>,
    ) -> Result<Option<R::Id>, BoxError> {
        let Some(name) = name else { return Ok(from_number(number)) };
        let id = (self.ids.decode)(name.into());
        Ok(Some(id.map_err(|error| format!("cannot decode an id: {error}"))?))
    }

    pub(super) fn vote(&self, vote: &R::Vote) -> Result<Option<Vote>, BoxError> {
        let (leader, is_committed) = R::split_vote(vote);
        let (node, name) = self.id(leader.node.as_deref())?;
        let is_for_nobody = leader.node.is_none();
        Ok(Some(Vote { term: term(&leader)?, node, is_committed, name, is_for_nobody }))
    }

    pub(super) fn read_vote(&self, vote: Option<Vote>) -> Result<R::Vote, BoxError> {
        let Vote { term, node, is_committed, name, is_for_nobody } =
            vote.ok_or("it has no vote")?;
        let node =
            if is_for_nobody { None } else { Some(self.read_id(node, name)?.ok_or(OTHER_TYPES)?) };
        Ok(R::vote(term, node, is_committed).ok_or(OTHER_TYPES)?)
    }

    pub(super) fn log_id(&self, log_id: Option<&R::LogId>) -> Result<Option<LogId>, BoxError> {
        let Some((leader, index)) = log_id.map(R::split_log_id) else { return Ok(None) };
        let (node, name) = self.id(leader.node.as_deref())?;
        Ok(Some(LogId { term: term(&leader)?, node, index, name }))
    }

    pub(super) fn read_log_id(&self, log_id: Option<LogId>) -> Result<Option<R::LogId>, BoxError> {
        let Some(LogId { term, node, index, name }) = log_id else { return Ok(None) };
        Ok(Some(R::log_id(term, self.read_id(node, name)?, index).ok_or(OTHER_TYPES)?))
    }

    pub(super) fn details(
        &self,
        vote: &R::Vote,
        log_id: Option<&R::LogId>,
    ) -> Result<Details, BoxError> {
        Ok(Details { vote: self.vote(vote)?, log_id: self.log_id(log_id)?, ..Details::default() })
    }

    pub(super) fn members(&self, membership: &R::Membership) -> Result<Members, BoxError> {
        let mut members = Members::default();
        if let Some(coder) = R::OWN_MEMBERSHIP {
            let own = coder.encode_checked(membership);
            let own = own.map_err(|error| format!("cannot encode a membership: {error}"))?;
            return Ok(Members { own: Some(own.into()), ..members });
        }
        for ids in R::voters(membership) {
            let mut voters = Voters::default();
            for id in ids {
                match self.id(Some(id))? {
                    (number, None) => voters.ids.push(number),
                    (_, Some(name)) => voters.names.push(name),
                }
            }
            members.configs.push(voters);
        }
        for (id, node) in R::nodes(membership) {
            let node =
                self.node(id, node).map_err(|it| format!("cannot encode node {id}: {it}"))?;
            members.nodes.push(node);
        }
        Ok(members)
    }

    /// Fails if the id or the node would arrive changed. Both have `PartialEq`, so this works with any format.
    fn node(&self, id: &R::Id, node: &R::Node) -> Result<Node, BoxError> {
        let (address, data) = (self.address(node), (self.nodes.data)(node)?);
        let (number, name) = self.id(Some(id))?;
        if self.read_id(number, name.clone())?.as_ref() != Some(id)
            || (self.nodes.from_parts)(address.clone(), data.clone())? != *node
        {
            return Err(
                "it would arrive as another value: its format, or `data` and `from_parts` \
                        of `NodeAddress`, must keep all its fields"
                    .into(),
            );
        }
        Ok(Node { id: number, address, data, name })
    }

    pub(super) fn read_members(&self, members: Members) -> Result<R::Membership, BoxError> {
        match (R::OWN_MEMBERSHIP, members.own) {
            (None, None) => {}
            (Some(coder), Some(own)) => {
                let own = (coder.decode)(own.into());
                return Ok(own.map_err(|error| format!("cannot decode a membership: {error}"))?);
            }
            _ => return Err("give all nodes the same type Membership".into()),
        }
        let id = |number, name| Ok::<_, BoxError>(self.read_id(number, name)?.ok_or(OTHER_TYPES)?);
        let voters = |Voters { ids, names }| {
            let names = names.into_iter().map(|name| id(0, Some(name)));
            ids.into_iter().map(|number| id(number, None)).chain(names).collect()
        };
        let node = |Node { id: number, address, data, name }| {
            let (id, node) = (id(number, name)?, (self.nodes.from_parts)(address, data));
            let node = node.map_err(|error| format!("cannot decode node {id}: {error}"))?;
            Ok((id, node))
        };
        let voters = members.configs.into_iter().map(voters).collect::<Result<_, _>>()?;
        let nodes = members.nodes.into_iter().map(node).collect::<Result<_, BoxError>>()?;
        Ok(R::membership(voters, nodes).ok_or("a membership is not valid")?)
    }
}

/// A node may only speak for itself. openraft would become the leader if a committed vote named it.
pub(super) fn check_sender<R: Release>(vote: &R::Vote, peer: MemberId) -> Result<(), BoxError> {
    let node = R::split_vote(vote).0.node.ok_or("its vote names no node")?;
    if member(&*node) == peer {
        return Ok(());
    }
    Err(format!("member {peer} speaks for node {node}: give a host and its rafts the same id")
        .into())
}

/// Checks that a leader may have a log that ends with `last`. openraft panics otherwise.
pub(super) fn check_leader<R: Release>(
    vote: &R::Vote,
    last: Option<&R::LogId>,
) -> Result<(), BoxError> {
    let (leader, is_committed) = R::split_vote(vote);
    let end = R::log_id(term(&leader)?, leader.node.map(|node| node.into_owned()), u64::MAX);
    let fits = |last: &R::LogId| Some(last) < end.as_ref() && R::split_log_id(last).1 < u64::MAX;
    match (is_committed, last.is_none_or(fits)) {
        (false, _) => Err("its sender is no leader".into()),
        (_, false) => Err("it is newer than its leader".into()),
        _ => Ok(()),
    }
}
