//! A running member with its settings and budgets.

use super::applier::Applier;
use super::budget::Budgets;
use super::health::{Health, Sickness};
use super::node::message_bytes_max;
use super::release::ReleaseChoice;
use super::v2::V2StatsTimes;
use crate::config::{Resources, ServiceConfig};
use crate::error::Error;
use crate::metrics::Counters;
use crate::state::auth::ROOT;
use crate::state::{Cluster, ClusterVersion, State, User};
use crate::world::{OsWorld, World};
use raftwire::MemberId;
use raftwire_consensus::{Node, Role, Status};
use raftwire_mvcc::messages::ResponseHeader;
use raftwire_mvcc::{HashKv, Store};
use serde_json::{Value, json};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

/// A wait for the store's lock counts as short below this time.
const SHORT_LOCK: Duration = Duration::from_millis(10);

/// What the services, the peers and the tasks of one member share.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) node: Node<Applier>,
    pub(crate) world: Arc<dyn World>,
    pub(crate) id: MemberId,
    pub(crate) cluster_id: u64,
    /// How long a request may take.
    pub(crate) timeout: Duration,
    /// The maximum size of a client's message.
    pub(crate) message_bytes_max: usize,
    pub(crate) config: ServiceConfig,
    pub(crate) budgets: Budgets,
    pub(crate) release: ReleaseChoice,
    /// Is notified while the member has been without a leader for long.
    pub(crate) leaderless: Notify,
    pub(crate) health: Health,
    pub(crate) counters: Counters,
    /// Whether a damaged member may fetch a copy of the database.
    pub(crate) gives_copies: bool,
    /// Whether the member has started with a damaged database, only to vote.
    pub(crate) is_suspect: bool,
    /// Whether the database had valid checksums at the start.
    pub(crate) is_verified: bool,
    /// The token with which this member asks for a copy.
    pub(crate) copy_token: watch::Sender<Option<String>>,
    pub(crate) times: V2StatsTimes,
    /// Whether this member has read the times of leases for checkpoints that it has not applied yet.
    pub(crate) is_checkpointing: watch::Sender<bool>,
}

impl Member {
    pub(crate) fn new(node: Node<Applier>, config: ServiceConfig, resources: &Resources) -> Self {
        let settings = node.config();
        let chosen = config.versions.minor().map(ClusterVersion::of_minor);
        Self {
            release: ReleaseChoice::new(chosen, config.enable_v2, settings),
            id: settings.id,
            cluster_id: settings.cluster.0,
            timeout: settings.request_timeout,
            message_bytes_max: message_bytes_max(settings),
            config,
            budgets: Budgets::new(resources),
            leaderless: Notify::new(),
            health: Health::default(),
            counters: Counters::new(),
            gives_copies: false,
            is_suspect: false,
            is_verified: false,
            copy_token: watch::Sender::new(None),
            times: V2StatsTimes::new(),
            is_checkpointing: watch::Sender::new(false),
            world: Arc::new(OsWorld::default()),
            node,
        }
    }

    pub(crate) fn store(&self) -> &Store {
        self.node.machine().store()
    }

    pub(crate) fn state(&self) -> &State {
        &self.node.machine().state
    }

    pub(crate) fn cluster(&self) -> Arc<Cluster> {
        self.state().cluster()
    }

    pub(crate) fn status(&self) -> Status {
        self.node.status()
    }

    /// Returns the status for operators.
    pub(crate) fn shown_status(&self) -> Status {
        match self.is_replaced() {
            true => Status { role: Role::Follower, leader: None, ..self.status() },
            false => self.status(),
        }
    }

    /// Returns whether the log of this leader hangs, and the others can elect a new one. Raft cannot notice that.
    pub(super) fn is_replaced(&self) -> bool {
        self.sickness() == Some(Sickness::HungLog)
            && self.node.with_status(|it| it.role == Role::Leader && it.voters.len() > 2)
    }

    pub(crate) fn sickness(&self) -> Option<Sickness> {
        self.health.condition().sickness
    }

    /// Returns whether raft's thread has missed three ticks. As in etcd, its status is then not trusted.
    pub(crate) fn misses_ticks(&self) -> bool {
        self.node.since_tick() > self.node.config().tick.saturating_mul(3)
    }

    /// Returns the header of a response.
    pub(crate) fn header(&self, revision: i64) -> Option<ResponseHeader> {
        let (cluster_id, member_id) = (self.cluster_id, self.id.0);
        let raft_term = self.node.with_status(|status| status.term);
        Some(ResponseHeader { cluster_id, member_id, revision, raft_term })
    }

    /// Returns the header of a response, with the current revision.
    pub(crate) fn current_header(&self) -> Option<ResponseHeader> {
        self.header(self.store().revision())
    }

    /// Completes a header of the store, which has only a revision.
    pub(crate) fn complete(&self, header: &mut Option<ResponseHeader>) {
        *header = self.header(header.map_or(0, |header| header.revision));
    }

    /// Waits until this member has all writes that were acknowledged before the call.
    pub(crate) async fn read(&self) -> Result<(), Error> {
        let read = self.outlast_stall(|| async { Ok(self.node.read().await?) }).await;
        read.inspect_err(|_| match self.status().leader {
            Some(_) => self.counters.slow_reads.inc(),
            None => self.counters.failed_reads.inc(),
        })
    }

    /// Like [`read`](Self::read), but needs neither a disk nor a leader. It is for calls that etcd answers from memory.
    pub(crate) async fn read_unless_stalled(&self) -> Result<(), Error> {
        let mut read = pin!(self.read());
        while self.node.expects_leader() && !self.misses_ticks() && !self.health.condition().hangs()
        {
            if let Ok(read) = timeout(self.node.config().tick, &mut read).await {
                return read;
            }
        }
        Ok(())
    }

    /// Like [`in_time`](Self::in_time), but repeats `attempt` while this member's disk hangs.
    ///
    /// As in etcd, the wait lasts up to two request timeouts while the log hangs.
    /// It has no limit while the database hangs.
    pub(crate) async fn outlast_stall<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut is_first = true;
        loop {
            match self.in_time(attempt()).await.and_then(|answer| answer) {
                Err(Error::Timeout) if self.sickness() == Some(Sickness::HungDatabase) => {}
                Err(Error::Timeout) if is_first && self.health.condition().hangs() => {
                    is_first = false
                }
                answer => return answer,
            }
        }
    }

    /// Limits the time of a wait for the member. Its thread answers nobody while its disk hangs.
    pub(crate) async fn in_time<T>(&self, answer: impl Future<Output = T>) -> Result<T, Error> {
        timeout(self.timeout, answer).await.map_err(|_| Error::Timeout)
    }

    /// Waits between two rounds of a task.
    ///
    /// A period of whole seconds ends at the nearest whole second since the start, so that tasks share a wake-up.
    pub(crate) async fn pause(&self, period: Duration) {
        sleep(shared_pause(self.node.machine().now(), period)).await;
    }

    pub(crate) fn check_not_learner(&self) -> Result<(), Error> {
        if self.node.with_status(Status::is_learner) { Err(Error::Learner) } else { Ok(()) }
    }

    /// Fails if this member has started with a damaged file. Its users, leases and members may then be wrong too.
    pub(crate) const fn check_trusted(&self) -> Result<(), Error> {
        if self.is_suspect { Err(Error::Damaged) } else { Ok(()) }
    }

    /// Fails if this member must not serve its data.
    pub(crate) fn check_sound(&self) -> Result<(), Error> {
        if self.health.condition().is_damaged() { Err(Error::Damaged) } else { Ok(()) }
    }

    /// Returns the user for the entries that the member proposes by itself, if they need one.
    pub(crate) fn root(&self) -> Option<User> {
        self.state().auth_revision().map(|auth_revision| User { name: ROOT.into(), auth_revision })
    }

    /// Waits, without blocking the thread, while a slow write holds the store's lock.
    ///
    /// Call this before you read the store on a thread that serves clients.
    /// A blocked read would delay all lease renewals on that thread.
    pub(crate) async fn await_unlocked(&self) {
        while self.store().is_locked_for_long() {
            let (store, begin) = (self.store().clone(), Instant::now());
            // The box keeps the future of each call small. The wait fails only when the member stops.
            let _ = Box::pin(self.budgets.lock_waits.run(move || store.key_count())).await;
            // Stop after a short wait. If short writes follow each other, the lock may never be seen free.
            if begin.elapsed() < SHORT_LOCK {
                return;
            }
        }
    }

    /// Reads the store on a thread that may wait for a long write.
    pub(crate) async fn wait_for_store<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let store = self.store().clone();
        self.budgets.cold_reads.run(move || read(&store)).await
    }

    /// Returns the hash of the keys and values up to a revision.
    pub(crate) async fn hash_kv(&self, revision: i64) -> Result<HashKv, Error> {
        let store = self.store().clone();
        Ok(self.budgets.hashes.run(move || store.hash_kv(revision)).await??)
    }

    /// Returns the answer to `GET /version`, with `server` as the version of this member.
    pub(crate) fn versions(&self, server: &str) -> Value {
        let cluster = self.cluster();
        let text = |version: Option<ClusterVersion>, none: &str| {
            version.map_or_else(|| none.to_owned(), |version| version.to_string())
        };
        json!({
            "etcdserver": server,
            "etcdcluster": text(cluster.version, "not_decided"),
            "storage": text(cluster.storage_version(), "unknown"),
        })
    }
}

fn shared_pause(now: Duration, period: Duration) -> Duration {
    if period.is_zero() || period.subsec_nanos() != 0 {
        return period;
    }
    let end = now.saturating_add(period).saturating_add(Duration::from_millis(500));
    Duration::from_secs(end.as_secs()).saturating_sub(now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_of_whole_seconds_end_together() {
        let ms = Duration::from_millis;
        for (now, period, pause) in [
            (7002, 1000, 998),
            (7499, 1000, 501),
            (7500, 1000, 1500),
            (7002, 3000, 2998),
            (7002, 100, 100),
        ] {
            assert_eq!(shared_pause(ms(now), ms(period)), ms(pause));
        }
    }
}
