//! Causes events in a cluster of real processes.
//!
//! Three commands use this module. `replace` swaps the members' programs. `bench failover` makes the leader fail.
//! `scenes` injects random faults. One thread runs the events and the clients.
//!
//! | job | files |
//! |---|---|
//! | name and cause the events | `event.rs`, `cause.rs` |
//! | inject faults into disks and network links | `disk.rs`, `strace.rs`, `switch.rs` |
//! | put keys, record the puts, and check them | `load.rs`, `timeline.rs`, `check.rs` |
//! | send JSON commands to a child process, such as the Go clients | `helper.rs` |
//! | the errors, and their exit status | `error.rs` |

mod cause;
pub(crate) mod check;
pub(crate) mod disk;
pub(crate) mod error;
pub(crate) mod event;
pub(crate) mod helper;
pub(crate) mod load;
pub(crate) mod strace;
pub(crate) mod switch;
pub(crate) mod timeline;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use prost::Message;
use raftwire_mvcc::messages::{RangeRequest, RangeResponse};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use crate::bench::scratch::Scratch;
use crate::member::wait::{make_leader, repeat, while_alive};
use crate::member::{Member, Program};
pub(crate) use cause::client_of;
use error::RunError;
use event::Event;
use helper::Helper;
use switch::Switch;
use timeline::MEMBERS;

/// No run reaches this quota.
pub(crate) const QUOTA: &str = "--quota-backend-bytes=68719476736";
/// The interval for polling a member. A shorter interval would take processor time from the members.
pub(crate) const POLL: Duration = Duration::from_millis(100);
pub(crate) const SET_UP_TIME_MAX: Duration = Duration::from_secs(30);
const CALL_TIME_MAX: Duration = Duration::from_secs(3);

/// A cluster, and the means to cause events in it.
pub(crate) struct Runner<'a> {
    /// The founders, and then the member that joins, if there is one.
    pub(crate) members: Vec<Member>,
    /// The program under test.
    program: &'a Program,
    /// The program that a replacement may put back.
    pub(crate) etcd: Option<&'a Program>,
    /// The simulated network, which can cut links. It is `None` if the members run on loopback.
    pub(crate) switch: Option<Arc<Switch>>,
    /// etcd's Go client, which bursts and jobs need.
    pub(crate) clients: Option<Mutex<Helper>>,
    /// Whether an event goes on after a member has failed to stop. Otherwise that is an error.
    pub(crate) tolerates_exits: bool,
    /// One lock for each member. It keeps two events from changing the same member at the same time.
    turns: Vec<Mutex<()>>,
}

impl<'a> Runner<'a> {
    /// Returns a runner for members that do not run yet.
    pub(crate) fn new(members: Vec<Member>, program: &'a Program) -> Self {
        let turns = members.iter().map(|_| Mutex::default()).collect();
        Self {
            members,
            program,
            etcd: None,
            switch: None,
            clients: None,
            tolerates_exits: false,
            turns,
        }
    }

    /// Starts a new cluster of `founder` on loopback, and waits until its first member leads.
    pub(crate) async fn found(
        founder: &Program,
        program: &'a Program,
        scratch: &Scratch,
    ) -> Result<Self, RunError> {
        let members = Member::founders(MEMBERS as u64, scratch.path(), "http", &[QUOTA.into()])?;
        members.iter().try_for_each(|member| member.start(founder).map(drop))?;
        while_alive(&members, make_leader(&members, 0)).await?;
        Ok(Self::new(members, program))
    }

    /// Causes each event at its time, and returns when all are over.
    pub(crate) async fn play(&self, events: &[Event]) -> Result<(), RunError> {
        let play = async |(place, event): (u32, &Event)| {
            // Events with the same time begin in the same order in each run.
            sleep(event.at + place * POLL).await;
            let lasting = self.begin(event.member, event.kind).await?;
            sleep(event.length).await;
            self.end(lasting).await
        };
        try_join_all((0..).zip(events).map(play)).await.map(drop)
    }

    /// Sends a JSON command to the Go clients. `clients.go` defines its fields.
    pub(crate) async fn order(&self, order: &Value) -> Result<Value, RunError> {
        let clients = self.clients.as_ref().ok_or_else(|| lacks("Go clients"))?;
        clients.lock().await.ask(order).await
    }
}

fn lacks(what: &str) -> RunError {
    RunError::Setup(format!("an event needs {what}, and this run has none"))
}

/// Repeats an attempt until it succeeds. Returns the last error when the time is up.
pub(crate) async fn within<T>(
    time: Duration,
    attempt: impl AsyncFn() -> Result<T, String>,
) -> Result<T, String> {
    repeat(time, POLL, attempt).await
}

/// Calls a member on a new connection, so that no client's back-off adds to a measured time.
async fn call<T: Message + Default>(
    member: &Member,
    method: &str,
    request: &impl Message,
) -> Result<T, String> {
    let call = async { member.connect().await?.0.ask(method, request).await };
    let answer = timeout(CALL_TIME_MAX, call).await.unwrap_or_else(|_| Err("no answer".into()));
    answer.map_err(|error| format!("{method} at member {}: {error}", member.number))
}

/// Reads a key, and returns the revision of the answer.
pub(crate) async fn revision(member: &Member, serializable: bool) -> Result<i64, String> {
    let request = RangeRequest { key: "\0".into(), serializable, ..RangeRequest::default() };
    let answer: RangeResponse = call(member, "KV/Range", &request).await?;
    Ok(answer.header.ok_or("a range has no header")?.revision)
}
