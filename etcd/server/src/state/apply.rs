//! Applies the entries of the log to the state.

use super::cluster::Cluster;
use super::cluster_version::ClusterVersion;
use super::entry::{self, LEVELS_MAX, Meaning};
use super::file::{io_error, open};
use super::request::Operation;
use super::txn::{LEVELS_USUAL, without_reads};
use super::unsupported::Unsupported;
use crate::messages::{LeaseCheckpoint, LeaseCheckpointRequest, LeaseGrantRequest};
use raftwire_consensus::Committed;
use raftwire_mvcc::messages::{DeleteRangeResponse, PutResponse, Request, TxnRequest, TxnResponse};
use raftwire_mvcc::{Error, Options, Store};
use raftwire_storage::disk::Disk;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;
use std::{io, thread};

/// The stack that one level of a transaction may take.
const LEVEL_STACK_BYTES: usize = 16 << 10;

/// All that the members of a cluster replicate. One thread changes it, and any thread may read it.
pub(crate) struct State {
    /// The keys and the leases.
    pub(crate) store: Store,
    /// The file of the store.
    pub(crate) file: PathBuf,
    cluster: RwLock<Arc<Cluster>>,
}

/// The id of a request, and its reply.
pub(super) type Answer = (u64, Result<Reply, Error>);

/// The reply to an operation in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// A value was put.
    Put(PutResponse),
    /// Keys were deleted.
    DeleteRange(DeleteRangeResponse),
    /// A transaction was executed.
    Txn(TxnResponse),
    /// A lease was granted.
    LeaseGranted {
        /// The time to live in seconds.
        ttl: i64,
    },
    /// Anything else was done.
    Done {
        /// The revision of the store afterwards.
        revision: i64,
    },
}

impl State {
    /// Loads the state in a file, unless it has something that the member cannot honour.
    pub(crate) fn open(disk: &dyn Disk, file: &Path, options: Options) -> io::Result<Self> {
        let store = open(disk, file, options)?;
        let cluster = Cluster::load(&store).map_err(|error| io_error(file, &error))?;
        Ok(Self { store, file: file.to_owned(), cluster: RwLock::new(Arc::new(cluster)) })
    }

    /// Replaces the state with that in the store of a leader. Returns the old store.
    pub(crate) fn replace(&self, store: Store) -> io::Result<Store> {
        let new = Cluster::load(&store).map_err(|error| io_error(&self.file, &error))?;
        self.change_cluster(|cluster| *cluster = new);
        Ok(self.store.replace(store))
    }

    /// Returns what the applied entries say about the cluster.
    pub(crate) fn cluster(&self) -> Arc<Cluster> {
        self.cluster.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn change_cluster(&self, change: impl FnOnce(&mut Cluster)) {
        change(Arc::make_mut(&mut self.cluster.write().unwrap_or_else(PoisonError::into_inner)));
    }

    /// Applies an entry. Returns the answer if a client waits for it.
    ///
    /// The new state depends only on the old one and on the entry. A leader counts the time of a new lease
    /// from `now`, which is not replicated.
    pub(crate) fn apply(
        &self,
        committed: Committed<'_>,
        now: Duration,
        is_awaited: &dyn Fn(u64) -> bool,
    ) -> io::Result<Option<Answer>> {
        self.apply_entry(committed, now, LEVELS_USUAL, is_awaited)
    }

    /// Applies an entry whose transactions have up to `levels_max` levels.
    fn apply_entry(
        &self,
        committed: Committed<'_>,
        now: Duration,
        levels_max: usize,
        is_awaited: &dyn Fn(u64) -> bool,
    ) -> io::Result<Option<Answer>> {
        let Committed { index, term, request, members } = committed;
        let refuse = |why: Unsupported| why.refuse(format_args!("entry {index}"));
        let failed = |error: &Error| io_error(&self.file, error);
        // The database must not get the index of an entry that is refused. So this comes first.
        let operation = match request.map(|request| entry::read(request, levels_max)) {
            None | Some(Ok(Meaning::Nothing)) => None,
            Some(Ok(Meaning::Operation(id, operation))) => Some((id, operation)),
            Some(Ok(Meaning::Auth(change))) => {
                let found = self.store.value(change.bucket, &change.name);
                change.check(found.map_err(|error| failed(&error))?.is_some()).map_err(refuse)?;
                None
            }
            Some(Err(Unsupported::Depth(levels @ ..=LEVELS_MAX))) => {
                return self.apply_deep(committed, now, levels).map(|()| None);
            }
            Some(Err(unsupported)) => return Err(refuse(unsupported)),
        };
        let entry = self.store.begin_entry(index, term);
        if let Some(members) = members {
            self.change_cluster(|cluster| cluster.set_members(&self.store, members));
        }
        let Some((id, mut operation)) = operation else { return Ok(None) };
        let is_awaited = is_awaited(id);
        match &mut operation {
            _ if is_awaited => {}
            Operation::Put(put) => put.prev_kv = false,
            Operation::DeleteRange(range) => range.prev_kv = false,
            Operation::Txn(txn) => without_reads(txn),
            _ => {}
        }
        match self.execute(operation, now) {
            Err(error @ (Error::Database(_) | Error::Failed(_) | Error::Invalid { .. })) => {
                entry.fail(&error);
                Err(failed(&error))
            }
            reply => Ok(is_awaited.then_some((id, reply))),
        }
    }

    /// Applies a transaction with many levels, on a thread whose stack is large enough.
    ///
    /// Only etcd with a raised `--max-txn-ops` proposes one, so no client of this member waits for it.
    fn apply_deep(&self, committed: Committed<'_>, now: Duration, levels: usize) -> io::Result<()> {
        thread::scope(|scope| {
            let apply = || self.apply_entry(committed, now, levels, &|_| false).map(drop);
            let builder = thread::Builder::new().stack_size(levels * LEVEL_STACK_BYTES);
            let applied = builder.spawn_scoped(scope, apply)?.join();
            applied.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn execute(&self, operation: Operation, now: Duration) -> Result<Reply, Error> {
        let store = &self.store;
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
                return Ok(Reply::Done { revision });
            }
            Operation::LeaseCheckpoint(LeaseCheckpointRequest { checkpoints }) => {
                for LeaseCheckpoint { id, remaining_ttl } in checkpoints {
                    store.checkpoint_lease(id, remaining_ttl, true);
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

    fn txn(&self, mut txn: TxnRequest) -> Result<TxnResponse, Error> {
        let response = self.store.txn(&txn);
        if matches!(response, Err(Error::Compacted | Error::FutureRevision))
            && self.cluster().version.is_some_and(ClusterVersion::ignores_failed_ranges)
        {
            // The client gets the error, but this member must have the same data as the others.
            for branch in [&mut txn.success, &mut txn.failure] {
                branch.retain(|op| !matches!(op.request, Some(Request::Range(_))));
            }
            self.store.txn(&txn)?;
        }
        response
    }
}
