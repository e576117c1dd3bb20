//! The service `Lease`.
//!
//! Only the leader knows how long leases live, so the others forward requests about them.

mod forward;
mod renew;

pub(super) use forward::{KEEP_ALIVE, RENEW_MANY, Renewals};

use super::{Api, ApiError};
use crate::kv::{Operation, Reply};
use crate::messages::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseIdentity, LeaseInternalRequest,
    LeaseInternalResponse, LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest,
    LeaseRevokeResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use bytes::Bytes;
use hyper::{Response, StatusCode};
use prost::Message;
use raftwire_mvcc::LEASE_BYTES;
use raftwire_mvcc::messages::ResponseHeader;
use std::sync::Arc;

/// The path at which members ask the leader about a lease.
pub(super) const TIME_TO_LIVE: &str = "/leases/internal";

impl Api {
    pub(super) async fn grant_lease(
        self: Arc<Self>,
        mut request: LeaseGrantRequest,
    ) -> Result<LeaseGrantResponse, ApiError> {
        self.check_quota(LEASE_BYTES)?;
        if request.id == 0 {
            request.id = fastrand::i64(1..);
        }
        let Reply::LeaseGranted { ttl } = self.propose(Operation::LeaseGrant(request)).await?
        else {
            return Err(ApiError::UNEXPECTED);
        };
        let header = self.header(self.store().revision());
        Ok(LeaseGrantResponse { header, id: request.id, ttl })
    }

    pub(super) async fn revoke_lease(
        self: Arc<Self>,
        request: LeaseRevokeRequest,
    ) -> Result<LeaseRevokeResponse, ApiError> {
        let Reply::Done { revision } = self.propose(Operation::LeaseRevoke(request)).await? else {
            return Err(ApiError::UNEXPECTED);
        };
        Ok(LeaseRevokeResponse { header: self.header(revision) })
    }

    pub(super) async fn lease_time_to_live(
        self: Arc<Self>,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, ApiError> {
        let body = LeaseInternalRequest { time_to_live: Some(request) }.encode_to_vec().into();
        let parse = |response: Response<Bytes>| match response.status() {
            StatusCode::OK => {
                let lease =
                    LeaseInternalResponse::decode(response.into_body()).ok()?.time_to_live?;
                (lease.id == request.id).then_some(Ok(Some(lease)))
            }
            StatusCode::NOT_FOUND => Some(Ok(None)),
            _ => None,
        };
        let here = || self.time_to_live_here(request);
        let response = self.ask_leader(here, (TIME_TO_LIVE, body), parse).await?;
        let unknown = LeaseTimeToLiveResponse { id: request.id, ttl: -1, ..Default::default() };
        let mut response = response.unwrap_or(unknown);
        response.header = self.header(self.store().revision());
        Ok(response)
    }

    /// Returns the state of a lease if this member is the leader, or `None` for an unknown lease.
    pub(super) async fn time_to_live_here(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<Option<LeaseTimeToLiveResponse>, ApiError> {
        let term = self.led_term().await?;
        self.confirm_term(term).await?;
        // The times of an earlier term lack the renewals at the leaders in between.
        if self.store().lease_term() != Some(term) {
            return Err(ApiError::NotLeader);
        }
        let (now, id) = (self.server.node.machine().now(), request.id);
        let Some(lease) = self.store().lease(id, request.keys, now) else { return Ok(None) };
        let remaining = lease.remaining.ok_or(ApiError::NotLeader)?;
        let ttl = remaining.as_secs().try_into().unwrap_or(i64::MAX);
        let (granted_ttl, keys) = (lease.granted_ttl, lease.keys);
        // A follower of etcd fills in the header, and panics if there is none.
        let header = Some(ResponseHeader::default());
        Ok(Some(LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys }))
    }

    pub(super) async fn leases(
        self: Arc<Self>,
        _: LeaseLeasesRequest,
    ) -> Result<LeaseLeasesResponse, ApiError> {
        self.read().await?;
        let leases = self.store().leases().into_iter().map(|id| LeaseIdentity { id }).collect();
        Ok(LeaseLeasesResponse { header: self.header(self.store().revision()), leases })
    }
}
