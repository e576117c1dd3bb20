//! The request that precedes the data of a snapshot.

use super::details::Details;
use super::parts::{check_leader, check_sender};
use super::release::Release;
use super::{Codec, message, read_details};
use crate::format::BoxError;
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};

/// Describes a snapshot.
#[derive(Debug)]
pub(crate) struct SnapshotHead<R: Release> {
    pub(crate) last: Option<R::LogId>,
    pub(crate) membership_id: Option<R::LogId>,
    pub(crate) membership: R::Membership,
    /// Empty with openraft 0.10.
    pub(crate) id: String,
}

impl<R: Release> Codec<R> {
    pub(crate) fn snapshot_request(
        &self,
        vote: &R::Vote,
        meta: SnapshotHead<R>,
    ) -> Result<Message, BoxError> {
        let details = Details {
            other_log_id: self.log_id(meta.membership_id.as_ref())?,
            members: Some(self.members(&meta.membership)?),
            snapshot_id: meta.id,
            ..self.details(vote, meta.last.as_ref())?
        };
        Ok(Message { snapshot: Some(Box::default()), ..message(MessageType::SNAP, &details) })
    }

    pub(crate) fn read_snapshot_request(
        &self,
        peer: MemberId,
        request: &Message,
    ) -> Result<(R::Vote, SnapshotHead<R>), BoxError> {
        let details = read_details(request)?;
        let vote = self.read_vote(details.vote)?;
        let meta = SnapshotHead {
            last: self.read_log_id(details.log_id)?,
            membership_id: self.read_log_id(details.other_log_id)?,
            membership: self.read_members(details.members.ok_or("it has no membership")?)?,
            id: details.snapshot_id,
        };
        check_sender::<R>(&vote, peer)?;
        check_leader::<R>(&vote, meta.last.as_ref())?;
        Ok((vote, meta))
    }
}
