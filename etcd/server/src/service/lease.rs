//! The service `Lease`.
//!
//! Only the leader knows how long leases live, so the others forward requests about them.

use super::decode::Requests;
use super::keep_alive;
use super::kv::Kv;
use crate::auth::Caller;
use crate::error::Error;
use crate::member::Member;
use crate::messages::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseIdentity, LeaseKeepAliveRequest,
    LeaseKeepAliveResponse, LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest,
    LeaseRevokeResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use crate::peer::{LeaderClient, Renewer};
use crate::state::auth::{Access, Right};
use crate::state::{Operation, Reply};
use futures_util::Stream;
use raftwire_mvcc::LEASE_BYTES;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(super) struct Lease {
    member: Arc<Member>,
    kv: Kv,
    leader: Arc<LeaderClient>,
    renewer: Arc<Renewer>,
}

impl Lease {
    pub(super) fn new(member: Arc<Member>, leader: Arc<LeaderClient>) -> Self {
        Self {
            kv: Kv::new(member.clone()),
            member,
            renewer: Arc::new(Renewer::new(leader.clone())),
            leader,
        }
    }

    pub(super) async fn grant(
        &self,
        caller: &Caller,
        mut request: LeaseGrantRequest,
    ) -> Result<LeaseGrantResponse, Error> {
        if request.id == 0 {
            request.id = fastrand::i64(1..);
        }
        // The entry has the raised time, so that members with another minimum keep it too.
        request.ttl = request.ttl.max(self.member.store().lease_ttl_min());
        let reply = self.kv.write(caller, LEASE_BYTES, Operation::LeaseGrant(request)).await?;
        let Reply::LeaseGranted { ttl } = reply else { return Err(Error::UnexpectedReply) };
        let header = self.member.current_header();
        Ok(LeaseGrantResponse { header, id: request.id, ttl, ..Default::default() })
    }

    pub(super) async fn revoke(
        &self,
        caller: &Caller,
        request: LeaseRevokeRequest,
    ) -> Result<LeaseRevokeResponse, Error> {
        let reply = self.kv.write(caller, 0, Operation::LeaseRevoke(request)).await?;
        let Reply::Done { revision } = reply else { return Err(Error::UnexpectedReply) };
        Ok(LeaseRevokeResponse { header: self.member.header(revision) })
    }

    pub(super) fn keep_alive(
        &self,
        caller: &Caller,
        requests: Requests<LeaseKeepAliveRequest>,
    ) -> impl Stream<Item = Result<LeaseKeepAliveResponse, Error>> + use<> {
        keep_alive::responses(self.member.clone(), self.renewer.clone(), caller.clone(), requests)
    }

    pub(super) async fn time_to_live(
        &self,
        caller: &Caller,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, Error> {
        let unknown = LeaseTimeToLiveResponse { id: request.id, ttl: -1, ..Default::default() };
        let response = self.leader.time_to_live(request).await?.unwrap_or(unknown);
        if !response.keys.is_empty() {
            let check = |access: Access<'_>| {
                let check_keys = |_| {
                    response.keys.iter().try_for_each(|key| access.check(Right::Read, key, &[]))
                };
                access.check_root().or_else(check_keys)
            };
            let _ = caller.check(&self.member, check)?;
        }
        Ok(LeaseTimeToLiveResponse { header: self.member.current_header(), ..response })
    }

    pub(super) async fn list(
        &self,
        caller: &Caller,
        _: LeaseLeasesRequest,
    ) -> Result<LeaseLeasesResponse, Error> {
        self.member.read_unless_stalled().await?;
        let (member, store) = (&self.member, self.member.store());
        let ids = store.leases();
        // As in etcd, the caller must be able to read the keys of all leases.
        let _ = caller.check(member, |access| {
            ids.iter().try_for_each(|id| access.check_lease(store, Right::Read, *id))
        })?;
        let leases = ids.into_iter().map(|id| LeaseIdentity { id }).collect();
        Ok(LeaseLeasesResponse { header: self.member.current_header(), leases })
    }
}
