//! The service `Maintenance`.

use super::defragment;
use crate::auth::{Caller, Permission};
use crate::error::Error;
use crate::member::{Member, propose, run_blocking};
use crate::messages::{
    AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest,
    DefragmentResponse, DowngradeInfo, HashKvRequest, HashKvResponse, HashRequest, HashResponse,
    MoveLeaderRequest, MoveLeaderResponse, SnapshotRequest, SnapshotResponse, StatusRequest,
    StatusResponse,
};
use crate::state::{ETCD_VERSION, Proposal, alarm_name, tags};
use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use raftwire::MemberId;
use raftwire_consensus::{Role, Status};
use std::io::{self, Read};
use std::iter;
use std::sync::Arc;
use tokio::sync::{Mutex, mpsc};
use tokio::time::timeout;
use tracing::{info, warn};

/// The size of the parts of a snapshot, as in etcd.
const SNAPSHOT_PART_BYTES: usize = 32 << 10;

/// How many parts of a snapshot one blocking task reads. Each such task wakes two threads.
/// A stalled backup keeps three times as many in memory.
const SNAPSHOT_PARTS_AT_ONCE: usize = 16;

#[derive(Debug)]
pub(super) struct Maintenance {
    pub(super) member: Arc<Member>,
    /// Locked during a defragmentation.
    pub(super) defragmenting: Arc<Mutex<()>>,
}

impl Maintenance {
    pub(super) async fn status(
        &self,
        _: &Caller,
        _: StatusRequest,
    ) -> Result<StatusResponse, Error> {
        let status = self.member.shown_status();
        let (size, in_use) = self.member.store().file_size();
        let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        let mut errors =
            Vec::from_iter(status.leader.is_none().then(|| Error::NoLeader.to_string()));
        errors.extend(self.member.check_sound().err().map(|error| error.to_string()));
        errors.extend(self.member.health.condition().hangs().then(|| Error::HungDisk.to_string()));
        errors.extend(self.member.cluster().alarms.list().map(
            |AlarmMember { member_id, alarm }| {
                format!("memberID:{member_id} alarm:{}", alarm_name(alarm))
            },
        ));
        let downgrade = self.member.cluster().downgrade.clone();
        Ok(StatusResponse {
            header: self.member.current_header(),
            version: ETCD_VERSION.to_owned(),
            db_size: bytes(size),
            leader: status.leader.map_or(0, |leader| leader.0),
            raft_index: status.commit,
            raft_term: status.term,
            raft_applied_index: status.applied,
            errors,
            db_size_in_use: bytes(in_use),
            is_learner: status.is_learner(),
            storage_version: self.storage_version(),
            db_size_quota: bytes(self.member.config.quota_bytes),
            downgrade_info: Some(DowngradeInfo {
                enabled: downgrade.is_some(),
                target_version: downgrade.unwrap_or_default(),
            }),
        })
    }

    fn storage_version(&self) -> String {
        self.member.cluster().storage_version().map(|it| it.to_string()).unwrap_or_default()
    }

    /// Lists, raises or disarms alarms. The response has those that it is about.
    pub(super) async fn alarm(
        &self,
        caller: &Caller,
        request: AlarmRequest,
    ) -> Result<AlarmResponse, Error> {
        let (member, AlarmRequest { member_id, alarm, .. }) = (&self.member, request);
        let is_any = alarm == AlarmType::None as i32;
        let alarms = match AlarmAction::try_from(request.action).map_err(|_| Error::UnknownAlarm)? {
            AlarmAction::Get => {
                member.read().await?;
                member.cluster().alarms.list().filter(|it| is_any || it.alarm == alarm).collect()
            }
            // An unknown alarm makes etcd 3.5 panic.
            AlarmAction::Activate if AlarmType::try_from(alarm).is_err() => {
                return Err(Error::UnknownAlarm);
            }
            AlarmAction::Activate | AlarmAction::Deactivate => {
                caller.admit(member, Permission::Root).await?;
                let proposal = Proposal::control(tags::ALARM, &request);
                match propose(member, caller.user(member)?.as_ref(), proposal).await {
                    Ok(_) if !is_any => vec![AlarmMember { member_id, alarm }],
                    Ok(_) | Err(Error::AlarmNotRaised) => Vec::new(),
                    Err(error) => return Err(error),
                }
            }
        };
        Ok(AlarmResponse { header: member.current_header(), alarms })
    }

    pub(super) async fn defragment(
        &self,
        _: &Caller,
        _: DefragmentRequest,
    ) -> Result<DefragmentResponse, Error> {
        defragment::run(self.member.clone(), self.defragmenting.clone()).await?;
        Ok(DefragmentResponse::default())
    }

    pub(super) async fn hash(&self, _: &Caller, _: HashRequest) -> Result<HashResponse, Error> {
        self.await_early_commits().await;
        let store = self.member.store().clone();
        let hash = self.member.budgets.hashes.run(move || store.hash_database()).await??;
        Ok(HashResponse { hash, header: self.member.current_header() })
    }

    pub(super) async fn hash_kv(
        &self,
        _: &Caller,
        HashKvRequest { revision }: HashKvRequest,
    ) -> Result<HashKvResponse, Error> {
        self.await_early_commits().await;
        let hash = self.member.hash_kv(revision).await?;
        Ok(HashKvResponse {
            header: self.member.header(hash.revision),
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            hash_revision: hash.hash_revision,
        })
    }

    /// Applies the writes that a follower may have answered early. Returns `false` if they are not committed in time.
    async fn await_early_commits(&self) -> bool {
        let node = &self.member.node;
        timeout(node.config().election_timeout(), node.read_locally()).await.is_ok()
    }

    pub(super) async fn move_leader(
        &self,
        _: &Caller,
        request: MoveLeaderRequest,
    ) -> Result<MoveLeaderResponse, Error> {
        let status = self.member.status();
        if status.role != Role::Leader {
            return Err(Error::NotLeader);
        }
        if !status.voters.contains(&request.target_id) {
            return Err(Error::BadTransferee);
        }
        let target = MemberId(request.target_id);
        self.member.node.transfer_leader(target);
        let moved = self.member.node.wait_for(|status| status.leader == Some(target));
        self.member.in_time(moved).await.map_err(|_| Error::TransferTimeout)?;
        Ok(MoveLeaderResponse::default())
    }

    /// Streams the database file, and then its SHA-256.
    pub(super) async fn snapshot(
        &self,
        caller: &Caller,
        _: SnapshotRequest,
    ) -> Result<impl Stream<Item = Result<SnapshotResponse, Error>> + use<>, Error> {
        defragment::await_end(&self.defragmenting).await;
        self.member.check_sound()?;
        let has_tail = |it: &Status| it.leader.is_none() && it.last_index > it.commit;
        if !self.await_early_commits().await || self.member.node.with_status(has_tail) {
            warn!(
                "this backup may lack writes that another member has answered; \
                if the majority is lost, start with --force-new-cluster and take another backup"
            );
        }
        let failed = |error: io::Error| match error.kind() {
            io::ErrorKind::QuotaExceeded => Error::CopyEnded { cause: error.to_string() },
            _ => Error::Database { cause: error.to_string() },
        };
        let place = caller.share.responses.take(1).await;
        let store = self.member.store().clone();
        let name = format!("a backup for {}", caller.share.remote);
        let (mut file, length) = run_blocking(move || store.freeze().reader(&name)).await??;
        // aws-lc has SIMD code for processors without SHA instructions.
        let (mut left, mut hash, mut is_done) = (length, Context::new(&SHA256), false);
        let version = self.storage_version();
        let next = move || -> Result<Option<SnapshotResponse>, Error> {
            if is_done {
                return Ok(None);
            }
            let mut blob = Vec::with_capacity(SNAPSHOT_PART_BYTES);
            let limit = SNAPSHOT_PART_BYTES as u64;
            file.by_ref().take(limit).read_to_end(&mut blob).map_err(failed)?;
            left -= blob.len() as u64;
            hash.update(&blob);
            is_done = blob.is_empty();
            let blob = if is_done {
                info!("total-bytes" = length, "successfully sent database snapshot to client");
                Bytes::copy_from_slice(hash.clone().finish().as_ref())
            } else {
                blob.into()
            };
            let version = version.clone();
            // As in etcd, no part has a header.
            Ok(Some(SnapshotResponse { header: None, remaining_bytes: left, blob, version }))
        };
        // The hash takes most of the time. So a task computes the next parts while the connection sends these.
        let (sender, mut receiver) = mpsc::channel(1);
        tokio::spawn(send_parts(next, sender));
        let parts = stream::poll_fn(move |context| {
            // The snapshot is one of the long responses of its connection.
            let _place = &place;
            receiver.poll_recv(context)
        });
        Ok(parts.map_ok(|parts| stream::iter(parts).map(Ok)).try_flatten())
    }
}

/// Sends what `next` returns, in batches. Ends after the last part, after an error, or when the receiver is gone.
async fn send_parts(
    mut next: impl FnMut() -> Result<Option<SnapshotResponse>, Error> + Send + 'static,
    sender: mpsc::Sender<Result<Vec<SnapshotResponse>, Error>>,
) {
    loop {
        let read = move || {
            let parts = iter::from_fn(|| next().transpose()).take(SNAPSHOT_PARTS_AT_ONCE);
            Ok((parts.collect::<Result<Vec<_>, _>>()?, next))
        };
        let (parts, rest) = match run_blocking(read).await.and_then(|read| read) {
            Ok(read) => read,
            Err(error) => return drop(sender.send(Err(error)).await),
        };
        if parts.is_empty() || sender.send(Ok(parts)).await.is_err() {
            return;
        }
        next = rest;
    }
}
