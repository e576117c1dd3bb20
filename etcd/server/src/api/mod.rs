//! etcd's v3 API: gRPC and HTTP on one port.
//!
//! ```text
//! listener   accepts connections
//! router     finds the method for a path
//! admission  refuses requests to a learner, and those that require a missing leader
//! grpc       encodes and decodes the messages
//! gzip       unpacks them
//! decode     counts the parts of a request before it is decoded
//! share      what one connection may take of the budgets
//! kv, range, watch, lease, cluster, maintenance, election, http, health, metrics     the methods
//! propose    passes requests to the log
//! quorum     refuses changes of the members that would endanger the quorum
//! leader     forwards requests that only the leader can answer
//! peers      answers the HTTP requests of other members
//! stop       ends the service
//! error      the texts and codes that clients of etcd expect
//! ```

mod admission;
mod cluster;
mod decode;
mod election;
mod error;
mod grpc;
mod gzip;
mod health;
mod http;
mod kv;
mod leader;
mod lease;
mod listener;
mod maintenance;
mod metrics;
mod peers;
mod propose;
mod quorum;
mod range;
mod router;
mod share;
mod stop;
mod watch;

pub use error::ApiError;
pub(crate) use http::respond;
pub use listener::serve;
pub(crate) use listener::{accept, serve_http1};
pub use peers::PeerHandler;

use crate::peer_client::PeerClient;
use crate::server::{Server, message_bytes_max};
use metrics::GrpcMetrics;
use raftwire::MemberId;
use raftwire_consensus::{ProposeError, ReadError, Status};
use raftwire_http2::Limits;
use raftwire_mvcc::Store;
use raftwire_mvcc::messages::ResponseHeader;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The etcd release that clients see. They choose features by it.
pub const ETCD_VERSION: &str = "3.7.4";

/// The methods of the API.
#[derive(Debug)]
pub struct Api {
    /// The member.
    pub server: Server,
    /// The id of the member.
    pub id: MemberId,
    /// The id of the cluster.
    pub cluster_id: u64,
    /// How many learners the cluster may have.
    pub learners_max: usize,
    /// Whether to refuse changes of the members that would endanger the quorum.
    pub protects_quorum: bool,
    /// How long a request may take.
    pub timeout: Duration,
    /// How often a watch without events learns the current revision.
    pub progress_period: Duration,
    /// The quota for the database, in bytes.
    pub quota_bytes: u64,
    /// How long a client may be silent before it gets a ping. Zero turns pings off.
    pub(crate) keepalive_interval: Duration,
    /// How long a client may stay silent after a ping. Zero turns pings off.
    pub(crate) keepalive_timeout: Duration,
    /// How many requests may be open on a connection. Zero stands for the default of 10 000.
    pub(crate) streams_max: u32,
    /// The other limits for connections, with the memory that they share.
    limits: Limits,
    /// The maximum size of a client's message.
    message_bytes_max: usize,
    /// How many operations a transaction may have.
    pub(crate) txn_ops_max: usize,
    /// A permit for each operation and condition of the transactions that may be open.
    txn_parts: Arc<Semaphore>,
    /// A permit for each byte of the large requests that may stay open for any time.
    lasting_bytes: Arc<Semaphore>,
    peers: PeerClient,
    /// A permit for each byte of the large requests that may be on their way.
    large_requests: Arc<Semaphore>,
    /// Tells listeners and connections to accept nothing new.
    stopping: CancellationToken,
    /// Ends the streams that require a leader.
    leaderless: Notify,
    /// Counts the open calls.
    calls: TaskTracker,
    /// Counts the requests of clients.
    grpc: Arc<GrpcMetrics>,
}

impl Api {
    /// Returns the API of a member, with etcd's default settings.
    #[must_use]
    pub fn new(server: Server) -> Self {
        let (config, limits) = (server.node.config(), Limits::default());
        Self {
            id: config.id,
            cluster_id: config.cluster.0,
            learners_max: 1,
            protects_quorum: true,
            timeout: config.request_timeout,
            progress_period: Duration::from_secs(600),
            quota_bytes: 2 << 30,
            keepalive_interval: limits.ping_interval,
            keepalive_timeout: limits.ping_timeout,
            streams_max: limits.streams_max,
            limits,
            message_bytes_max: message_bytes_max(config),
            txn_ops_max: raftwire_mvcc::TXN_OPS_MAX,
            txn_parts: Arc::new(Semaphore::new(decode::PARTS_MAX as usize)),
            lasting_bytes: Arc::new(Semaphore::new(admission::LASTING_BYTES_MAX)),
            peers: PeerClient::new(config.tls.clone()),
            large_requests: Arc::new(Semaphore::new(propose::LARGE_BYTES_MAX as usize)),
            stopping: CancellationToken::new(),
            leaderless: Notify::new(),
            calls: TaskTracker::new(),
            grpc: Arc::default(),
            server,
        }
    }

    fn store(&self) -> &Store {
        self.server.node.machine().store()
    }

    fn status(&self) -> Status {
        self.server.node.status()
    }

    /// Returns the header of a response.
    fn header(&self, revision: i64) -> Option<ResponseHeader> {
        let (cluster_id, member_id) = (self.cluster_id, self.id.0);
        let raft_term = self.server.node.with_status(|status| status.term);
        Some(ResponseHeader { cluster_id, member_id, revision, raft_term })
    }

    /// Completes a header of the store, which has only a revision.
    fn complete(&self, header: &mut Option<ResponseHeader>) {
        *header = self.header(header.map_or(0, |header| header.revision));
    }

    /// Waits until this member has all writes that were acknowledged before the call.
    pub(crate) async fn read(&self) -> Result<(), ApiError> {
        Ok(self.in_time(self.server.node.read()).await??)
    }

    /// Runs work that reads much of the database, on a thread that may block.
    async fn run_blocking<T: Send + 'static>(
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        Ok(spawn_blocking(work).await.map_err(|_| ReadError::Stopped)?)
    }

    /// Waits for a permit, and then runs such work.
    ///
    /// A connection does not poll its calls while its client does not read. If a call waited for the
    /// permit itself, it could get one and never return it. So a new task waits.
    async fn run_in_turn<T: Send + 'static>(
        permits: &'static Semaphore,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let mut task = JoinSet::new();
        task.spawn(async {
            let permit = permits.acquire().await;
            Self::run_blocking(move || {
                let _permit = permit;
                work()
            })
            .await
        });
        task.join_next().await.and_then(Result::ok).unwrap_or(Err(ReadError::Stopped.into()))
    }

    /// Limits the time of a wait for the member. Its thread answers nobody while its disk hangs.
    pub(crate) async fn in_time<T>(
        &self,
        answer: impl Future<Output = T>,
    ) -> Result<T, ProposeError> {
        timeout(self.timeout, answer).await.map_err(|_| ProposeError::Timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn a_caller_that_does_not_go_on_keeps_no_permit() {
        static PERMITS: Semaphore = Semaphore::const_new(1);
        let (end, ended) = std::sync::mpsc::channel::<()>();
        let mut first = Box::pin(Api::run_in_turn(&PERMITS, move || ended.recv()));
        assert!((&mut first).now_or_never().is_none());
        let mut second = Box::pin(Api::run_in_turn(&PERMITS, || ()));
        assert!((&mut second).now_or_never().is_none());
        drop(end);
        assert!(Api::run_in_turn(&PERMITS, || 3).await.is_ok_and(|three| three == 3));
    }
}
