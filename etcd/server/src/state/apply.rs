//! Applies the entries of the log to the state.

use super::auth::{AuthChange, OwnedStreams, Tokens};
use super::checks::check_rights;
use super::cluster::Cluster;
use super::cluster_version::{ClusterVersion, Patch};
use super::entry::{self, LEVELS_MAX, LoggedRequest};
use super::file::{io_error, open};
use super::outcome::{Outcome, Reply};
use super::request::{Operation, is_slow_with};
use super::txn::{LEVELS_USUAL, without_outer_ranges, without_reads};
use super::unsupported::Unsupported;
use super::v2_members;
use super::v2_store::V2Store;
use crate::error::Error;
use crate::messages::{LeaseCheckpoint, LeaseCheckpointRequest, LeaseGrantRequest};
use crate::mutex::lock;
use bytes::Bytes;
use raftwire_consensus::{Committed, Members};
use raftwire_mvcc::messages::{TxnRequest, TxnResponse};
use raftwire_mvcc::{Error as StoreError, Options, Store};
use raftwire_storage::disk::Disk;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Duration;
use std::{io, thread};

/// The stack that one level of a transaction may take.
const LEVEL_STACK_BYTES: usize = 16 << 10;

/// The default of `--bcrypt-cost`.
const BCRYPT_COST: u32 = 10;

/// All that the members of a cluster replicate. One thread changes it, and any thread may read it.
pub(crate) struct State {
    /// The keys and the leases.
    pub(crate) store: Store,
    /// The file of the store.
    pub(crate) file: PathBuf,
    pub(crate) v2: V2Store,
    pub(crate) watch_streams: OwnedStreams,
    cluster: RwLock<Arc<Cluster>>,
    /// Copies of what `cluster` has, so that a request needs no lock while there are no users and no alarms.
    auth_revision: AtomicU64,
    pub(super) has_alarm: AtomicBool,
    saves_term: AtomicBool,
    has_cluster_change: AtomicBool,
    /// How many leases were revoked since the last call of `take_revocations`.
    revocations: AtomicU64,
    tokens: Mutex<Tokens>,
    /// The cost of the hashes that this member makes of plain passwords in the log.
    pub(crate) bcrypt_cost: u32,
    /// Whether the database gets the checkpoints of leases in any version.
    pub(crate) stores_checkpoints: bool,
    /// The patch release that the members of etcd run, if it is known.
    patch: RwLock<Option<Patch>>,
}

/// Returns the time for leases and tokens. It is called when an entry needs it, after all waits.
type Clock<'a> = &'a (dyn Fn() -> Duration + Sync);

impl State {
    /// Loads the state in a file, unless it has something that the member cannot honour.
    pub(crate) fn open(disk: &dyn Disk, file: &Path, options: Options) -> io::Result<Self> {
        let store = open(disk, file, options)?;
        let cluster = Cluster::load(&store).map_err(|error| io_error(file, &error))?;
        let state = Self {
            store,
            file: file.to_owned(),
            v2: V2Store::default(),
            watch_streams: OwnedStreams::default(),
            cluster: RwLock::new(Arc::new(cluster)),
            auth_revision: AtomicU64::default(),
            has_alarm: AtomicBool::default(),
            saves_term: AtomicBool::default(),
            has_cluster_change: AtomicBool::default(),
            revocations: AtomicU64::default(),
            tokens: Mutex::default(),
            bcrypt_cost: BCRYPT_COST,
            stores_checkpoints: false,
            patch: RwLock::default(),
        };
        state.change_cluster(|_| ());
        Ok(state)
    }

    /// Replaces the state with that in the store of a leader. Returns the old store.
    pub(crate) fn replace(&self, store: Store) -> io::Result<Store> {
        let new = Cluster::load(&store).map_err(|error| io_error(&self.file, &error))?;
        let old = self.cluster();
        // This member has missed the entries that have ended some of the tokens.
        if new.auth.revision != old.auth.revision {
            self.tokens().log_out_all();
        }
        self.change_cluster(|cluster| *cluster = new);
        self.watch_streams.review(&self.cluster().auth, Some(&old.auth));
        Ok(self.store.replace(store))
    }

    /// Returns what the applied entries say about the cluster.
    pub(crate) fn cluster(&self) -> Arc<Cluster> {
        self.cluster.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns whether the [cluster](Self::cluster) may have changed since the last commit began.
    pub(crate) fn has_cluster_change(&self) -> bool {
        self.has_cluster_change.load(Ordering::Acquire)
    }

    /// Notes that a commit begins.
    pub(crate) fn clear_cluster_change(&self) {
        self.has_cluster_change.store(false, Ordering::Release);
    }

    /// Returns the revision of the users and roles, if the authentication is on.
    pub(crate) fn auth_revision(&self) -> Option<u64> {
        Some(self.auth_revision.load(Ordering::Acquire)).filter(|revision| *revision != 0)
    }

    /// Returns how many leases were revoked since the last call.
    pub(crate) fn take_revocations(&self) -> u64 {
        self.revocations.swap(0, Ordering::Relaxed)
    }

    pub(crate) fn tokens(&self) -> MutexGuard<'_, Tokens> {
        lock(&self.tokens)
    }

    pub(crate) fn patch(&self) -> Option<Patch> {
        *self.patch.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_patch(&self, patch: Option<Patch>) {
        *self.patch.write().unwrap_or_else(PoisonError::into_inner) = patch;
    }

    /// Returns the [`rules`](Self::rules) for users and alarms, which differ between patch releases.
    pub(super) fn exact_rules(&self) -> ClusterVersion {
        self.rules().with_patch(self.patch())
    }

    /// Returns whether applying a request may take longer than a millisecond.
    pub(crate) fn is_slow(&self, request: &[u8]) -> bool {
        let is_root = || {
            let ((name, revision), cluster) = (entry::user(request), self.cluster());
            cluster.auth.access(name, revision).is_none_or(|access| access.check_root().is_ok())
        };
        // Revoking a lease visits each of its keys. So does checking a user's rights for the lease.
        let revokes_many = || self.store.has_large_lease();
        let checks_many = || self.auth_revision().is_some() && revokes_many() && !is_root();
        is_slow_with(request, revokes_many, checks_many)
    }

    /// Returns the release by whose rules the member applies entries. It is the newest until the cluster has a version.
    pub(crate) fn rules(&self) -> ClusterVersion {
        let cluster = self.cluster.read().unwrap_or_else(PoisonError::into_inner);
        cluster.decided_version().unwrap_or(ClusterVersion::NEWEST)
    }

    fn change_cluster<T>(&self, change: impl FnOnce(&mut Cluster) -> T) -> T {
        let mut cluster = self.cluster.write().unwrap_or_else(PoisonError::into_inner);
        let result = change(Arc::make_mut(&mut cluster));
        let Cluster { auth, alarms, version, .. } = &**cluster;
        self.auth_revision
            .store(if auth.is_enabled { auth.revision } else { 0 }, Ordering::Release);
        self.has_cluster_change.store(true, Ordering::Release);
        self.has_alarm.store(!alarms.is_empty(), Ordering::Release);
        self.saves_term
            .store(version.is_none_or(ClusterVersion::has_raft_state), Ordering::Relaxed);
        result
    }

    /// Takes the members and the version from where etcd 3.4 and 3.5 keep them.
    ///
    /// `requests` are those between the snapshot and the last applied entry. The v2 store is that of the snapshot.
    pub(crate) fn correct_cluster<'a>(
        &self,
        members: &Members,
        requests: impl Iterator<Item = &'a Bytes>,
    ) {
        if self.cluster().decided_version().is_some_and(|it| !it.has_members_in_snapshot()) {
            return;
        }
        let mut published = v2_members::published(&self.v2.lock());
        for operation in requests.filter_map(entry::read_published) {
            match operation {
                Operation::ClusterVersion(set) => {
                    published.version = ClusterVersion::parse(&set.version);
                }
                Operation::MemberAttributes(set) => {
                    published.attributes.extend(set.attributes.map(|it| (set.member_id, it)));
                }
                _ => {}
            }
        }
        self.change_cluster(|cluster| cluster.correct(&self.store, members, published));
    }

    /// Gives the file the version of the cluster, if that is still `version`.
    pub(crate) fn migrate(&self, version: Option<ClusterVersion>) {
        self.change_cluster(|cluster| {
            if cluster.version == version {
                cluster.migrate(&self.store);
            }
        });
    }

    /// Applies an entry. Returns the id of its request and the outcome, if a client waits for it.
    ///
    /// The new state depends only on the old one and on the entry. A leader counts the time of a new lease
    /// from `now`, which is not replicated.
    pub(crate) fn apply(
        &self,
        committed: Committed<'_>,
        now: Clock<'_>,
        is_awaited: &dyn Fn(u64) -> bool,
    ) -> io::Result<Option<(u64, Outcome)>> {
        self.apply_entry(committed, now, LEVELS_USUAL, is_awaited)
    }

    /// Applies an entry whose transactions have up to `levels_max` levels.
    fn apply_entry(
        &self,
        committed: Committed<'_>,
        now: Clock<'_>,
        levels_max: usize,
        is_awaited: &dyn Fn(u64) -> bool,
    ) -> io::Result<Option<(u64, Outcome)>> {
        let Committed { index, term, request, members } = committed;
        // The database must not get the index of an entry that is refused. So this comes first.
        let (id, logged) = match request.map(|request| entry::read(request, levels_max)) {
            None => (0, LoggedRequest::Nothing),
            Some(Ok(decoded)) => decoded,
            Some(Err(Unsupported::Depth(levels @ ..=LEVELS_MAX))) => {
                return self.apply_deep(committed, now, levels).map(|()| None);
            }
            Some(Err(why)) => return Err(why.refuse(format_args!("entry {index}"))),
        };
        let term = if self.saves_term.load(Ordering::Relaxed) { term } else { 0 };
        let entry = self.store.begin_entry(index, term);
        if let Some(members) = members {
            self.change_cluster(|cluster| cluster.set_members(&self.store, members));
            self.v2.set_members(members);
        }
        let (data, is_awaited) = (request.map_or(&[][..], |data| data), is_awaited(id));
        let done = || Reply::Done { revision: self.store.revision() };
        let outcome = match logged {
            LoggedRequest::Nothing => return Ok(None),
            LoggedRequest::Operation(mut operation) => {
                let admitted = self.admit(&mut operation, data, is_awaited);
                match admitted.map(|()| self.execute(operation, now)) {
                    Ok(Err(
                        error @ (StoreError::Database(_)
                        | StoreError::Failed(_)
                        | StoreError::Invalid { .. }),
                    )) => {
                        entry.fail(&error);
                        return Err(io_error(&self.file, &error));
                    }
                    executed => executed.and_then(|reply| Ok(reply?)),
                }
            }
            LoggedRequest::V2(request) => {
                Ok(self.v2.apply(&request, || self.rules()).map_or_else(done, Reply::V2))
            }
            LoggedRequest::Alarm(request) => {
                let version = self.rules();
                self.change_cluster(|it| it.alarms.apply(&self.store, request, version))
                    .map(|()| done())
            }
            LoggedRequest::LogIn { user, random } => {
                self.log_in(&user, &random, now).map(|()| done())
            }
            LoggedRequest::Auth(change) => self.change_auth(*change, data).map(|()| done()),
            LoggedRequest::Downgrade(target) => {
                self.change_cluster(|cluster| cluster.set_downgrade(&self.store, target));
                Ok(done())
            }
        };
        Ok(is_awaited.then_some((id, outcome)))
    }

    /// Checks the alarms and the user's rights. Takes the reads out of an operation that no client waits for.
    fn admit(
        &self,
        operation: &mut Operation,
        entry: &[u8],
        is_awaited: bool,
    ) -> Result<(), Error> {
        if let Operation::Txn(txn) = operation
            && !is_awaited
            && self.rules().ignores_failed_ranges()
        {
            without_outer_ranges(txn);
        }
        // This comes before the other reads are taken out, because they need rights too.
        if self.may_refuse() {
            self.check(operation, entry::user(entry), self.exact_rules())?;
        }
        match operation {
            _ if is_awaited => {}
            Operation::Put(put) => put.prev_kv = false,
            Operation::DeleteRange(range) => range.prev_kv = false,
            Operation::Txn(txn) => without_reads(txn),
            _ => {}
        }
        Ok(())
    }

    /// Applies a transaction with many levels, on a thread whose stack is large enough.
    ///
    /// Only etcd with a raised `--max-txn-ops` proposes one, so no client of this member waits for it.
    fn apply_deep(
        &self,
        committed: Committed<'_>,
        now: Clock<'_>,
        levels: usize,
    ) -> io::Result<()> {
        thread::scope(|scope| {
            let apply = || self.apply_entry(committed, now, levels, &|_| false).map(drop);
            let builder = thread::Builder::new().stack_size(levels * LEVEL_STACK_BYTES);
            let applied = builder.spawn_scoped(scope, apply)?.join();
            applied.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn log_in(&self, user: &Bytes, random: &Bytes, now: Clock<'_>) -> Result<(), Error> {
        self.cluster().auth.user_with_password(user).map_err(|error| match error {
            Error::NoPasswordUser => Error::AuthFailed,
            other => other,
        })?;
        self.tokens().insert(random, user, now());
        Ok(())
    }

    fn change_auth(&self, mut change: AuthChange, entry: &[u8]) -> Result<(), Error> {
        let version = self.exact_rules();
        check_rights(&self.cluster(), entry::user(entry), version, |access| access.check_root())?;
        change.hash_password(self.bcrypt_cost, version)?;
        self.change_cluster(|cluster| {
            change.apply(&mut cluster.auth, &self.store, version)?;
            // The tokens end before any other thread sees the new revision.
            match &change {
                AuthChange::Disable => self.tokens().log_out_all(),
                AuthChange::DeleteUser { user } | AuthChange::ChangePassword { user, .. } => {
                    self.tokens().log_out(user);
                }
                _ => {}
            }
            Ok::<_, Error>(())
        })?;
        self.watch_streams.review(&self.cluster().auth, None);
        Ok(())
    }

    fn execute(&self, operation: Operation, now: Clock<'_>) -> Result<Reply, StoreError> {
        let store = &self.store;
        self.v2.follow(&operation);
        match operation {
            Operation::Put(put) => return store.put(&put).map(Reply::Put),
            Operation::DeleteRange(range) => {
                return store.delete_range(&range).map(Reply::DeleteRange);
            }
            Operation::Txn(txn) => return self.txn(txn).map(Reply::Txn),
            Operation::Compaction(compaction) => store.compact(compaction.revision)?,
            Operation::LeaseGrant(LeaseGrantRequest { id, ttl }) => {
                let ttl = store.grant_lease(id, ttl, now)?;
                return Ok(Reply::LeaseGranted { ttl });
            }
            Operation::LeaseRevoke(lease) => {
                let revision = store.revoke_lease(lease.id)?;
                self.revocations.fetch_add(1, Ordering::Relaxed);
                return Ok(Reply::Done { revision });
            }
            Operation::LeaseCheckpoint(LeaseCheckpointRequest { checkpoints }) => {
                let is_stored = self.stores_checkpoints || self.rules().stores_checkpoints();
                for LeaseCheckpoint { id, remaining_ttl } in checkpoints {
                    store.checkpoint_lease(id, remaining_ttl, is_stored);
                }
            }
            Operation::ClusterVersion(version) => {
                self.change_cluster(|cluster| cluster.set_version(store, version.version));
            }
            Operation::MemberAttributes(published) => {
                let (id, attributes) =
                    (published.member_id, published.attributes.unwrap_or_default());
                self.change_cluster(|cluster| cluster.set_attributes(store, id, attributes));
            }
        }
        Ok(Reply::Done { revision: store.revision() })
    }

    fn txn(&self, mut txn: TxnRequest) -> Result<TxnResponse, StoreError> {
        let response = self.store.txn(&txn);
        if matches!(response, Err(StoreError::Compacted | StoreError::FutureRevision))
            && self.rules().ignores_failed_ranges()
        {
            // The client gets the error, but this member must have the same data as the others.
            without_outer_ranges(&mut txn);
            self.store.txn(&txn)?;
        }
        response
    }
}
