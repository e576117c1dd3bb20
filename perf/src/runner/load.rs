//! The clients. Each has a connection to one member, and at most one put in flight.
//!
//! A client never repeats a put, and each put has a key of its own. So every acknowledged write can
//! be checked at the end.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use prost::Message;
use raftwire_launcher::log::printable;
use raftwire_mvcc::messages::{PutRequest, PutResponse};
use tokio::time::{Instant, sleep_until, timeout};

use super::timeline::{MEMBERS, Put, Timeline};
use crate::grpc::{Method, frame};
use crate::member::Member;
use crate::member::wait::patiently;

/// A put fails after this time. That is how a client notices a put that an old leader has dropped.
const PUT_TIME_MAX: Duration = Duration::from_secs(2);
/// The pause after a failed put. etcd's client waits as long before it tries again.
const FAILURE_PAUSE: Duration = Duration::from_millis(25);

const VALUE_BYTES: usize = 256;
/// About how much of the disk a put takes on each member, in the log and in the database.
pub(crate) const STORED_BYTES: u64 = 1024;

/// Returns the key of a client's put. The keys of a client are in the order of its puts.
pub(super) fn key(client: usize, count: usize) -> Bytes {
    format!("{client:03}/{count:012}").into()
}

/// Returns the value that belongs to a key.
pub(super) fn value(key: &[u8]) -> Bytes {
    key.iter().copied().cycle().take(VALUE_BYTES).collect()
}

pub(crate) struct Load {
    clients_per_member: usize,
    rate: u32,
    put_time_max: Duration,
    is_stopped: Cell<bool>,
}

impl Load {
    pub(crate) fn new(clients_per_member: usize, rate: u32) -> Self {
        Self { clients_per_member, rate, put_time_max: PUT_TIME_MAX, is_stopped: Cell::new(false) }
    }

    /// Sets the time after which a put fails.
    pub(crate) fn waiting_for(self, put_time_max: Duration) -> Self {
        Self { put_time_max, ..self }
    }

    pub(crate) fn clients(&self) -> usize {
        self.clients_per_member * MEMBERS
    }

    /// Lets each client finish its put, and then ends [`run`](Self::run).
    pub(crate) fn stop(&self) {
        self.is_stopped.set(true);
    }

    pub(crate) async fn run(
        &self,
        members: &[Member],
        timeline: &RefCell<Timeline>,
    ) -> Result<(), String> {
        let clients = (0..self.clients()).zip(members.iter().cycle());
        let clients = clients.map(|(client, member)| self.run_client(client, member, timeline));
        try_join_all(clients).await.map(drop)
    }

    async fn run_client(
        &self,
        client: usize,
        member: &Member,
        timeline: &RefCell<Timeline>,
    ) -> Result<(), String> {
        let period = Duration::from_secs_f64(self.clients() as f64 / f64::from(self.rate));
        let (mut method, mut due) = (connect(member).await?, Instant::now());
        for count in 0.. {
            // Random pauses keep the clients out of step. A late client does not catch up.
            due = Instant::now().max(due + period.mul_f64(2.0 * fastrand::f64()));
            sleep_until(due).await;
            if self.is_stopped.get() {
                break;
            }
            // Like etcd's client, this one waits for a connection before it sends a request.
            if !method.is_open().await {
                method = connect(member).await?;
            }
            let key = key(client, count);
            let request = frame(&PutRequest { value: value(&key), key, ..PutRequest::default() });
            let began = timeline.borrow().now();
            let answer = timeout(self.put_time_max, method.call(request)).await;
            let time = began..timeline.borrow().now();
            let answer =
                answer.unwrap_or_else(|_| Err(format!("no answer in {:?}", self.put_time_max)));
            let outcome = answer.and_then(revision_in).map_err(|why| printable(&why).into());
            if outcome.is_err() {
                due = Instant::now() + FAILURE_PAUSE;
            }
            timeline.borrow_mut().record(Put { client, time, outcome });
        }
        Ok(())
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (clients, rate) = (self.clients(), self.rate);
        write!(f, "{clients} clients put {VALUE_BYTES} bytes, up to {rate} times per second in all")
    }
}

async fn connect(member: &Member) -> Result<Method, String> {
    let failure = format!("member {} does not serve clients", member.number);
    patiently(&failure, async || member.connect().await?.0.method("KV/Put")).await
}

fn revision_in(answer: Bytes) -> Result<i64, String> {
    let answer = PutResponse::decode(answer).map_err(|error| error.to_string())?;
    Ok(answer.header.ok_or("the answer has no header")?.revision)
}
