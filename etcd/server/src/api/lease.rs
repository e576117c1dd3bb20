//! The service `Lease`.
//!
//! Only the leader knows how long leases live, so the others forward requests about them.

use super::grpc::Requests;
use super::{Api, ApiError};
use crate::kv::{Operation, Reply};
use crate::messages::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseIdentity, LeaseInternalRequest,
    LeaseInternalResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use hyper::{Response, StatusCode};
use prost::Message;
use raftwire_mvcc::{Error, LEASE_BYTES};
use std::sync::Arc;
use tonic::Status;

/// The paths to which members forward requests.
pub(super) const KEEP_ALIVE: &str = "/leases";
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

    pub(super) fn keep_leases_alive(
        self: Arc<Self>,
        requests: Requests<LeaseKeepAliveRequest>,
    ) -> impl Stream<Item = Result<LeaseKeepAliveResponse, Status>> + Send {
        requests.then(move |request| {
            let api = self.clone();
            async move { Ok(api.renew_lease(request?.id).await?) }
        })
    }

    async fn renew_lease(self: &Arc<Self>, id: i64) -> Result<LeaseKeepAliveResponse, ApiError> {
        // As in etcd, the revision is from before the renewal.
        let header = self.header(self.store().revision());
        let forwarded = (KEEP_ALIVE, LeaseKeepAliveRequest { id }.encode_to_vec().into());
        let parse = |response: Response<Bytes>| match response.status() {
            StatusCode::OK => Message::decode(response.into_body()).ok().map(Ok),
            StatusCode::NOT_FOUND => Some(Ok(LeaseKeepAliveResponse::default())),
            _ => None,
        };
        let renewed = self.ask_leader(|| self.renew_here(id), forwarded, parse).await?;
        Ok(LeaseKeepAliveResponse { header, id, ..renewed })
    }

    /// Renews a lease if this member is the leader. An unknown lease gets 0 seconds.
    pub(super) async fn renew_here(&self, id: i64) -> Result<LeaseKeepAliveResponse, ApiError> {
        self.led_term().await?;
        let renew = || self.store().renew_lease(id, self.server.node.machine().now());
        let mut renewed = renew();
        if matches!(renewed, Err(Error::LeaseNotFound)) {
            // A follower may have applied the grant before this member.
            self.read().await?;
            renewed = renew();
        }
        let ttl = match renewed {
            // An expired lease lives on if another member leads before it is revoked. So the caller asks again.
            Err(Error::NotPrimary | Error::LeaseExpired) => return Err(ApiError::NotLeader),
            Err(Error::LeaseNotFound) => 0,
            renewed => renewed?,
        };
        Ok(LeaseKeepAliveResponse { header: None, id, ttl })
    }

    pub(super) async fn lease_time_to_live(
        self: Arc<Self>,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, ApiError> {
        let body = LeaseInternalRequest { time_to_live: Some(request) }.encode_to_vec().into();
        let parse = |response: Response<Bytes>| match response.status() {
            StatusCode::OK => {
                LeaseInternalResponse::decode(response.into_body()).ok()?.time_to_live.map(Ok)
            }
            StatusCode::NOT_FOUND => Some(Ok(unknown_lease(request.id))),
            _ => None,
        };
        let here = || self.time_to_live_here(request);
        let mut response = self.ask_leader(here, (TIME_TO_LIVE, body), parse).await?;
        response.header = self.header(self.store().revision());
        Ok(response)
    }

    /// Returns the state of a lease if this member is the leader.
    pub(super) async fn time_to_live_here(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, ApiError> {
        self.confirm_term(self.led_term().await?).await?;
        let (now, id) = (self.server.node.machine().now(), request.id);
        let Some(lease) = self.store().lease(id, request.keys, now) else {
            return Ok(unknown_lease(id));
        };
        let remaining = lease.remaining.ok_or(ApiError::NotLeader)?;
        let ttl = remaining.as_secs().try_into().unwrap_or(i64::MAX);
        let (granted_ttl, keys) = (lease.granted_ttl, lease.keys);
        Ok(LeaseTimeToLiveResponse { header: None, id, ttl, granted_ttl, keys })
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

fn unknown_lease(id: i64) -> LeaseTimeToLiveResponse {
    LeaseTimeToLiveResponse { id, ttl: -1, ..Default::default() }
}
