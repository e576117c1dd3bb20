//! The hosts with their members, and what all tasks of a run share. These tasks run on one thread of host 0.
//!
//! ```text
//! events   checks the typed events of the members
//! host     starts, kills and restarts one member, and judges why it ends
//! grpc     a connection to a member
//! http     single requests of HTTP/1.0
//! client   calls any member, and reports to the ledger
//! ```

mod client;
pub(crate) mod events;
pub(crate) mod grpc;
mod host;
pub(crate) mod http;

pub(crate) use client::{Client, ROOT};
pub(crate) use host::{DATABASE, Host, peer_url};

use crate::judge::ledger::Ledger;
use crate::machine::scheduler::now;
use crate::machine::{ms, one_of, up_to};
use crate::plan::Plan;
use crate::promise::Promise;
use std::cell::{Cell, RefCell, RefMut};
use std::time::Duration;
use tokio::task::spawn_local;
use tokio::time::sleep;

pub(crate) struct Cluster {
    pub(crate) plan: Plan,
    ledger: RefCell<Ledger>,
    /// All hosts that have ever had a member.
    hosts: RefCell<Vec<&'static Host>>,
    last_number: Cell<i64>,
    /// The newest lease to which any client may attach keys, or 0.
    pub(crate) common_lease: Cell<i64>,
    pub(crate) needs_login: Cell<bool>,
    /// When the clients began.
    pub(crate) begin: Cell<Duration>,
    /// Whether the clients shall end.
    pub(crate) is_ending: Cell<bool>,
}

impl Cluster {
    pub(crate) fn new(plan: Plan) -> &'static Self {
        let (ledger, hosts, last_number, common_lease, needs_login, begin, is_ending) =
            Default::default();
        Box::leak(Box::new(Self {
            plan,
            ledger,
            hosts,
            last_number,
            common_lease,
            needs_login,
            begin,
            is_ending,
        }))
    }

    pub(crate) fn ledger(&self) -> RefMut<'_, Ledger> {
        self.ledger.borrow_mut()
    }

    /// Returns a positive number that no other call gets.
    pub(crate) fn unique(&self) -> i64 {
        self.last_number.set(self.last_number.get() + 1);
        self.last_number.get()
    }

    /// Returns the hosts of the current members.
    pub(crate) fn hosts(&self) -> Vec<&'static Host> {
        self.hosts.borrow().iter().copied().filter(|host| !host.is_gone.get()).collect()
    }

    pub(crate) fn any_host(&self) -> &'static Host {
        one_of(&self.hosts())
    }

    pub(crate) fn next_host(&self) -> u8 {
        u8::try_from(self.hosts.borrow().len() + 1).unwrap()
    }

    /// Starts a member on the [next host](Self::next_host). `members` has the hosts for `--initial-cluster`.
    pub(crate) fn add_host(&'static self, members: &[u8], state: &str) -> &'static Host {
        let host = &*Box::leak(Box::new(Host::new(&self.plan, self.next_host(), members, state)));
        self.hosts.borrow_mut().push(host);
        spawn_local(host.supervise());
        host
    }

    /// Sleeps `factor` times as long as a client's normal pause. Returns false if the client must stop.
    pub(crate) async fn pause(&self, factor: u32) -> bool {
        // Changes of members can make a run much longer than planned.
        let usual = if now() > self.begin.get() + self.plan.span + ms(3000) {
            ms(500)
        } else {
            self.plan.pause_max
        };
        sleep(up_to(usual * factor)).await;
        !self.is_ending.get()
    }
}

/// Repeats an attempt until it has a result.
pub(crate) async fn retry<T>(mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    loop {
        if let Some(result) = attempt().await {
            return result;
        }
        sleep(ms(200)).await;
    }
}

/// Fails the run unless a condition becomes true in time.
#[track_caller]
pub(crate) fn until(
    limit: Duration,
    what: &str,
    mut holds: impl AsyncFnMut() -> bool,
) -> impl Future<Output = ()> {
    retry_within(limit, what, async move || holds().await.then_some(()))
}

/// Retries an attempt until it returns a result. Fails the run on a timeout.
#[track_caller]
pub(crate) fn retry_within<T>(
    limit: Duration,
    what: &str,
    attempt: impl AsyncFnMut() -> Option<T>,
) -> impl Future<Output = T> {
    within(limit, what, retry(attempt))
}

/// Fails the run unless `work` ends in time.
#[track_caller]
pub(crate) fn within<T>(
    limit: Duration,
    what: &str,
    work: impl Future<Output = T>,
) -> impl Future<Output = T> {
    Promise::Recovery.within(limit, what, work)
}
