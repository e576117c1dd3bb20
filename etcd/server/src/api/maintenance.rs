//! The service `Maintenance`.

use super::{Api, ApiError, ETCD_VERSION};
use crate::kv::Applier;
use crate::messages::{
    AlarmAction, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse,
    DowngradeInfo, HashKvRequest, HashKvResponse, HashRequest, HashResponse, MoveLeaderRequest,
    MoveLeaderResponse, SnapshotRequest, SnapshotResponse, StatusRequest, StatusResponse,
};
use bytes::Bytes;
use futures_util::{Stream, stream};
use raftwire::MemberId;
use raftwire_consensus::{Role, StateMachine};
use sha2::{Digest, Sha256};
use std::io::Read;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tonic::{Code, Status};

/// The size of the parts of a snapshot, as in etcd.
const SNAPSHOT_PART_BYTES: usize = 32 << 10;

/// Hashing reads the whole database. So other requests to hash it wait.
static HASHING: Semaphore = Semaphore::const_new(1);

/// The version of the database.
const STORAGE_VERSION: &str = "3.7.0";

impl Api {
    pub(super) async fn member_status(
        self: Arc<Self>,
        _: StatusRequest,
    ) -> Result<StatusResponse, ApiError> {
        let status = self.status();
        let (size, in_use) = self.store().file_size();
        let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        let errors = status.leader.is_none().then(|| "etcdserver: no leader".to_owned());
        Ok(StatusResponse {
            header: self.header(self.store().revision()),
            version: ETCD_VERSION.to_owned(),
            db_size: bytes(size),
            leader: status.leader.map_or(0, |leader| leader.0),
            raft_index: status.commit,
            raft_term: status.term,
            raft_applied_index: status.applied,
            errors: errors.into_iter().collect(),
            db_size_in_use: bytes(in_use),
            is_learner: status.is_learner(),
            storage_version: STORAGE_VERSION.to_owned(),
            db_size_quota: bytes(self.quota_bytes),
            downgrade_info: Some(DowngradeInfo::default()),
        })
    }

    /// Returns the alarms. There are none, because the member ends when one is raised.
    pub(super) async fn alarm(
        self: Arc<Self>,
        request: AlarmRequest,
    ) -> Result<AlarmResponse, ApiError> {
        if request.action() == AlarmAction::Activate && request.alarm != AlarmType::None as i32 {
            return Err(ApiError::Other(
                Code::Unimplemented,
                "etcdserver: this member has no alarms",
            ));
        }
        Ok(AlarmResponse { header: self.header(self.store().revision()), alarms: Vec::new() })
    }

    pub(super) async fn defragment(
        self: Arc<Self>,
        _: DefragmentRequest,
    ) -> Result<DefragmentResponse, ApiError> {
        Ok(DefragmentResponse {})
    }

    pub(super) async fn hash(self: Arc<Self>, _: HashRequest) -> Result<HashResponse, ApiError> {
        let store = self.store().clone();
        let hash = Self::run_in_turn(&HASHING, move || store.hash_database()).await??;
        Ok(HashResponse { hash, header: self.header(self.store().revision()) })
    }

    pub(super) async fn hash_kv(
        self: Arc<Self>,
        HashKvRequest { revision }: HashKvRequest,
    ) -> Result<HashKvResponse, ApiError> {
        let store = self.store().clone();
        let hash = Self::run_in_turn(&HASHING, move || store.hash_kv(revision)).await??;
        Ok(HashKvResponse {
            header: self.header(hash.revision),
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            hash_revision: hash.hash_revision,
        })
    }

    pub(super) async fn move_leader(
        self: Arc<Self>,
        request: MoveLeaderRequest,
    ) -> Result<MoveLeaderResponse, ApiError> {
        let status = self.status();
        if status.role != Role::Leader {
            return Err(ApiError::NotLeader);
        }
        if !status.voters.contains(&request.target_id) {
            let refused = "etcdserver: bad leader transferee";
            return Err(ApiError::Other(Code::FailedPrecondition, refused));
        }
        let target = MemberId(request.target_id);
        self.server.node.transfer_leader(target);
        let refused = "etcdserver: request timed out, leader transfer took too long";
        let moved = self.server.node.wait_for(|status| status.leader == Some(target));
        let moved = self.in_time(moved).await;
        moved.map_err(|_| ApiError::Other(Code::Unavailable, refused))?;
        Ok(MoveLeaderResponse {})
    }

    /// Streams the database file, and then its SHA-256.
    pub(super) async fn snapshot(
        self: Arc<Self>,
        _: SnapshotRequest,
    ) -> Result<impl Stream<Item = Result<SnapshotResponse, Status>> + Send, ApiError> {
        let failed = |error: std::io::Error| Status::internal(error.to_string());
        let api = self.clone();
        let open = move || Applier::read_snapshot(&api.server.node.machine().snapshot());
        let opened = Self::run_blocking(open).await?;
        let (mut file, length) = opened.map_err(|_| ApiError::UNEXPECTED)?;
        let header = self.header(self.store().revision());
        let (mut left, mut hash, mut is_done) = (length, Sha256::new(), false);
        let next = move || -> Result<Option<SnapshotResponse>, Status> {
            if is_done {
                return Ok(None);
            }
            let mut blob = Vec::with_capacity(SNAPSHOT_PART_BYTES);
            let limit = SNAPSHOT_PART_BYTES as u64;
            file.by_ref().take(limit).read_to_end(&mut blob).map_err(failed)?;
            left -= blob.len() as u64;
            hash.update(&blob);
            is_done = blob.is_empty();
            let blob =
                if is_done { Bytes::copy_from_slice(&hash.finalize_reset()) } else { blob.into() };
            let version = STORAGE_VERSION.to_owned();
            Ok(Some(SnapshotResponse { header, remaining_bytes: left, blob, version }))
        };
        Ok(stream::try_unfold(next, |mut next| async {
            let (part, next) = Self::run_blocking(move || (next(), next)).await?;
            Ok(part?.map(|part| (part, next)))
        }))
    }
}
