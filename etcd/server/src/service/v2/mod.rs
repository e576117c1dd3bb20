//! The v2 API, without its HTTP.
//!
//! ```text
//! pending   counts what the writes in progress may add
//! keys      reads, writes and watches keys
//! members   the members, and the statistics
//! accounts  users and roles, as the store has them
//! auth      changes users and roles
//! listing   lists users and roles
//! access    finds the user of a request, and checks the rights
//! ```

mod access;
mod accounts;
pub(crate) mod auth;
mod keys;
mod listing;
mod members;
mod pending;

pub(crate) use access::{Credentials, LastPassword, WatchRight};
pub(crate) use accounts::from_json;
pub(crate) use keys::{Answer, unauthorized};

use super::cluster::Cluster;
use crate::error::Error;
use crate::member::{Member, propose};
use crate::peer::LeaderClient;
use crate::state::{Proposal, Reply};
use pending::Pending;
use raftwire_v2::{Code, Event, LimitError, Request, Store};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, MutexGuard};
use tokio::sync::Semaphore;

/// How many long lists are prepared at a time. Each keeps an old version of its directories alive.
const LONG_LISTS: usize = 2;

/// The v2 API of a member.
#[derive(Debug)]
pub(crate) struct V2 {
    pub(crate) member: Arc<Member>,
    cluster: Cluster,
    /// Whether this process has made sure that the directories for users and roles exist.
    has_auth_dirs: AtomicBool,
    long_lists: Arc<Semaphore>,
    pending: Pending,
}

/// Why a request has no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("{0}")]
    Store(#[from] raftwire_v2::Error),
    #[error("{0}")]
    Member(#[from] Error),
    #[error("{0}")]
    Limit(#[from] LimitError),
    /// A request about members, users or roles is invalid. `status` is that of HTTP.
    #[error("{message}")]
    Refused { status: u16, message: String },
}

impl Failure {
    pub(crate) fn refused(status: u16, message: impl Into<String>) -> Self {
        Self::Refused { status, message: message.into() }
    }

    fn has_code(&self, code: Code) -> bool {
        matches!(self, Self::Store(error) if error.code == code)
    }
}

impl V2 {
    pub(super) fn new(member: Arc<Member>, leader: Arc<LeaderClient>) -> Self {
        let cluster = Cluster { member: member.clone(), leader };
        let long_lists = Arc::new(Semaphore::new(LONG_LISTS));
        let pending = Pending::new(member.timeout);
        Self { member, cluster, has_auth_dirs: AtomicBool::new(false), long_lists, pending }
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        self.member.state().v2.lock()
    }

    /// Executes a request through the log.
    ///
    /// As in etcd, the alarms and the quota of the database do not apply.
    async fn propose(&self, request: Arc<Request>) -> Result<Arc<Event>, Failure> {
        self.check_index(&request)?;
        let admitted = self.pending.admit(&self.store(), &request)?;
        let applied = propose(&self.member, None, Proposal::V2(request)).await;
        admitted.end();
        // etcd's v2 API answers "request timed out" even if the write was never proposed.
        let applied =
            applied.map_err(|it| if it == Error::NeverProposed { Error::Timeout } else { it });
        let (_, Reply::V2(answer)) = applied? else { return Err(Error::UnexpectedReply.into()) };
        Ok(answer?)
    }

    /// Refuses a write after which the members could have different keys.
    fn check_index(&self, request: &Request) -> Result<(), raftwire_v2::Error> {
        let is_unsafe = request.depends_on_index() && self.store().has_made_up_index();
        let node = &self.member.node;
        if !is_unsafe || node.with_status(|it| it.voters.len() + it.learners.len()) <= 1 {
            return Ok(());
        }
        let cause = "POST and prevIndex need the same v2 index on all members, and a snapshot of raftwire \
            0.1.0 has lost it. Compare with prevValue, or restore all members from a backup and write the v2 keys again";
        Err(raftwire_v2::Error::new(Code::InvalidField, cause))
    }
}
