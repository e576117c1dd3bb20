//! The service `Lease`.
//!
//! Only the leader knows how long leases live, so the others forward requests about them.

use super::decode::Requests;
use super::keep_alive;
use crate::auth::Caller;
use crate::error::Error;
use crate::member::{Member, propose};
use crate::messages::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseIdentity, LeaseKeepAliveRequest,
    LeaseKeepAliveResponse, LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest,
    LeaseRevokeResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use crate::peer::{LeaderClient, Renewer};
use crate::state::{Operation, Reply};
use futures_util::Stream;
use raftwire_mvcc::LEASE_BYTES;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(super) struct Lease {
    member: Arc<Member>,
    leader: Arc<LeaderClient>,
    renewer: Arc<Renewer>,
}

impl Lease {
    pub(super) fn new(member: Arc<Member>, leader: Arc<LeaderClient>) -> Self {
        Self { member, renewer: Arc::new(Renewer::new(leader.clone())), leader }
    }

    pub(super) async fn grant(
        &self,
        caller: &Caller,
        mut request: LeaseGrantRequest,
    ) -> Result<LeaseGrantResponse, Error> {
        self.member.check_quota(LEASE_BYTES)?;
        if request.id == 0 {
            request.id = fastrand::i64(1..);
        }
        let reply = propose(&self.member, caller.user(), Operation::LeaseGrant(request)).await?;
        let Reply::LeaseGranted { ttl } = reply else { return Err(Error::UnexpectedReply) };
        Ok(LeaseGrantResponse { header: self.member.current_header(), id: request.id, ttl })
    }

    pub(super) async fn revoke(
        &self,
        caller: &Caller,
        request: LeaseRevokeRequest,
    ) -> Result<LeaseRevokeResponse, Error> {
        let reply = propose(&self.member, caller.user(), Operation::LeaseRevoke(request)).await?;
        let Reply::Done { revision } = reply else { return Err(Error::UnexpectedReply) };
        Ok(LeaseRevokeResponse { header: self.member.header(revision) })
    }

    pub(super) fn keep_alive(
        &self,
        _: &Caller,
        requests: Requests<LeaseKeepAliveRequest>,
    ) -> impl Stream<Item = Result<LeaseKeepAliveResponse, Error>> + use<> {
        keep_alive::responses(self.member.clone(), self.renewer.clone(), requests)
    }

    pub(super) async fn time_to_live(
        &self,
        _: &Caller,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, Error> {
        let unknown = LeaseTimeToLiveResponse { id: request.id, ttl: -1, ..Default::default() };
        let response = self.leader.time_to_live(request).await?.unwrap_or(unknown);
        Ok(LeaseTimeToLiveResponse { header: self.member.current_header(), ..response })
    }

    pub(super) async fn list(
        &self,
        _: &Caller,
        _: LeaseLeasesRequest,
    ) -> Result<LeaseLeasesResponse, Error> {
        self.member.read().await?;
        let leases =
            self.member.store().leases().into_iter().map(|id| LeaseIdentity { id }).collect();
        Ok(LeaseLeasesResponse { header: self.member.current_header(), leases })
    }
}
