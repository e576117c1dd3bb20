//! Decides whether the member serves a gRPC request, by its metadata and the role of the member.

use super::gzip::Encoding;
use super::{Api, ApiError};
use hyper::HeaderMap;
use raftwire_consensus::{ProposeError, Status};
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::sleep;
use tonic::Code;

/// The methods that a learner serves. A range must also be serializable.
const LEARNER_METHODS: [&str; 3] = ["Range", "Status", "Snapshot"];

/// The methods that may keep their request for any time. `Watch` is that of the health.
const LASTING_METHODS: [&str; 4] = ["Lock", "Campaign", "Observe", "Watch"];
/// The size from which such a request counts. A smaller one never reserves memory of its connection.
const LASTING_BYTES_MIN: usize = 2 << 10;
/// How many bytes such requests may have together. They must leave room for those that end soon.
pub(super) const LASTING_BYTES_MAX: usize = 32 << 20;

/// After so many election timeouts without a leader, streams that require one end, as in etcd.
const LEADERLESS_ELECTIONS: u32 = 3;

const NO_LEADER: ApiError = ApiError::Other(Code::Unavailable, "etcdserver: no leader");

/// What a client says about a request in its header fields.
#[derive(Debug, Default)]
pub(super) struct ClientMetadata {
    /// The client prefers an error to waiting for a leader, so that it can try another member.
    pub(super) requires_leader: bool,
    pub(super) encoding: Encoding,
    has_invalid_version: bool,
}

impl ClientMetadata {
    pub(super) fn new<'a>(fields: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Self {
        let mut metadata = Self::default();
        for (name, value) in fields {
            match name {
                b"hasleader" => metadata.requires_leader |= value == b"true",
                b"grpc-encoding" => metadata.encoding = Encoding::new(value),
                b"client-api-version" => {
                    metadata.has_invalid_version |= str::from_utf8(value).is_err()
                }
                _ => {}
            }
        }
        metadata
    }

    pub(super) fn from_headers(headers: &HeaderMap) -> Self {
        Self::new(headers.iter().map(|(name, value)| (name.as_ref(), value.as_bytes())))
    }
}

impl Api {
    /// Checks a request before its method is called.
    pub(super) fn admit(
        &self,
        method: &str,
        metadata: &ClientMetadata,
    ) -> Result<(), tonic::Status> {
        metadata.encoding.check()?;
        if !LEARNER_METHODS.contains(&method) {
            self.check_not_learner()?;
        }
        if metadata.has_invalid_version {
            return Err(tonic::Status::invalid_argument("etcdserver: invalid client api version"));
        }
        if metadata.requires_leader && !self.has_leader() {
            return Err(NO_LEADER.into());
        }
        Ok(())
    }

    /// Counts a request of `bytes` if its method may keep it for any time. Keep the permit as long.
    pub(super) fn admit_lasting(
        &self,
        method: &str,
        bytes: impl FnOnce() -> usize,
    ) -> Result<Option<OwnedSemaphorePermit>, ApiError> {
        let bytes = LASTING_METHODS.contains(&method).then(bytes);
        let Some(bytes) = bytes.filter(|bytes| *bytes >= LASTING_BYTES_MIN) else {
            return Ok(None);
        };
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let permit = self.lasting_bytes.clone().try_acquire_many_owned(bytes);
        Ok(Some(permit.map_err(|_| ProposeError::TooManyRequests)?))
    }

    pub(super) fn check_not_learner(&self) -> Result<(), ApiError> {
        if self.server.node.with_status(Status::is_learner) {
            let refused = "etcdserver: rpc not supported for learner";
            return Err(ApiError::Other(Code::FailedPrecondition, refused));
        }
        Ok(())
    }

    /// Returns whether the member knows a leader. It does not while its disk hangs.
    fn has_leader(&self) -> bool {
        let node = &self.server.node;
        node.with_status(|status| status.leader.is_some())
            && node.since_tick() < node.config().election_timeout()
    }

    /// Wakes the callers of [`leader_lost`](Self::leader_lost) when it is time.
    pub(crate) async fn monitor_leader(&self) {
        let mut elections = 0_u32;
        loop {
            sleep(self.server.node.config().election_timeout()).await;
            elections = if self.has_leader() { 0 } else { elections.saturating_add(1) };
            if elections >= LEADERLESS_ELECTIONS {
                self.leaderless.notify_waiters();
            }
        }
    }

    /// Waits until the member has been without a leader for long. Returns the error for the client.
    pub(super) async fn leader_lost(self: Arc<Self>) -> ApiError {
        self.leaderless.notified().await;
        NO_LEADER
    }
}
