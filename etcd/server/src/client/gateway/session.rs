//! What the calls of the gateway share, and the memory that they may take.

use crate::auth::Connection;
use crate::client::pressure::Pressure;
use crate::error::Error;
use crate::member::Permit;
use crate::messages::DESCRIPTORS;
use crate::mutex::lock;
use crate::service::{Dispatcher, MethodId};
use crate::state::ClusterVersion;
use futures_util::future::{BoxFuture, poll_immediate};
use prost_reflect::{DescriptorPool, MethodDescriptor};
use raftwire_http2::Reserved;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::Poll;
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;

/// Longer input is converted on another thread. This much takes less than a millisecond.
const INLINE_BYTES_MAX: usize = 16 << 10;

/// How many bytes of long requests a connection may hold. A single request may be longer.
const REQUEST_BYTES_MAX: u32 = 16 << 20;

/// How many requests of a connection may wait for memory. Each holds a frame of up to 16 KiB.
const WAITING_REQUESTS_MAX: usize = 256;

/// How many responses may be on their way from the services to a connection, which counts them from then on.
const RESPONSES_MAX: usize = 4;

/// The gateway of a member.
#[derive(Debug)]
pub(in crate::client) struct Gateway {
    pub(super) dispatcher: Arc<Dispatcher>,
    /// Counts the calls on WebSockets that have an end. A member that stops waits for them.
    pub(super) calls: TaskTracker,
    pub(super) pressure: Pressure,
    /// Most members never get a request in JSON, and never decode the descriptors.
    descriptors: OnceLock<Option<DescriptorPool>>,
}

impl Gateway {
    pub(in crate::client) fn new(
        dispatcher: Arc<Dispatcher>,
        calls: TaskTracker,
        pressure: Pressure,
    ) -> Self {
        Self { dispatcher, calls, pressure, descriptors: OnceLock::new() }
    }

    pub(super) fn descriptor(&self, method: MethodId) -> Result<MethodDescriptor, Error> {
        let (row, pool) = (
            method.row(),
            self.descriptors.get_or_init(|| DescriptorPool::decode(DESCRIPTORS).ok()),
        );
        let service = pool.as_ref().and_then(|pool| pool.get_service_by_name(row.service));
        let found = service.and_then(|it| it.methods().find(|method| method.name() == row.name));
        found.ok_or_else(|| Error::UnknownMethod { path: format!("/{}/{}", row.service, row.name) })
    }

    /// Returns the version of the cluster, which decides the form of errors.
    pub(super) fn version(&self) -> ClusterVersion {
        self.dispatcher.member.state().rules()
    }

    /// Runs a conversion of `bytes`, without delaying other clients.
    pub(super) async fn convert<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        if bytes <= INLINE_BYTES_MAX {
            return Ok(work());
        }
        self.dispatcher.member.budgets.conversions.run(work).await
    }
}

/// The memory for one long request.
pub(super) type RequestMemory = (Option<Permit>, Reserved);

/// The gateway for one connection.
pub(in crate::client) struct Session {
    pub(super) gateway: Arc<Gateway>,
    pub(in crate::client) connection: Connection,
    pub(super) address: Option<SocketAddr>,
    request_bytes: Arc<Semaphore>,
    waiting_requests: Semaphore,
    responses: Arc<Semaphore>,
    /// The call that goes on after the connection has become a WebSocket.
    upgraded: Mutex<Option<BoxFuture<'static, ()>>>,
}

impl Session {
    /// Returns whether a new call of any client would have to wait.
    pub(in crate::client) fn lacks_calls(&self) -> bool {
        self.gateway.pressure.is_on_gateway()
    }

    pub(in crate::client) fn new(gateway: Arc<Gateway>, address: Option<SocketAddr>) -> Self {
        Self {
            // Any web page can make a browser send its certificate. So a certificate names no user here.
            connection: Connection::new(&gateway.dispatcher.member, None).at(address),
            gateway,
            address,
            request_bytes: Arc::new(Semaphore::new(REQUEST_BYTES_MAX as usize)),
            waiting_requests: Semaphore::new(WAITING_REQUESTS_MAX),
            responses: Arc::new(Semaphore::new(RESPONSES_MAX)),
            upgraded: Mutex::default(),
        }
    }

    /// Stores the call that serves a WebSocket after the upgrade, and returns the one stored before. That call keeps
    /// the session alive, so replace it with `None` when the connection ends.
    pub(in crate::client) fn replace_upgraded(
        &self,
        call: Option<BoxFuture<'static, ()>>,
    ) -> Option<BoxFuture<'static, ()>> {
        std::mem::replace(&mut lock(&self.upgraded), call)
    }

    /// Waits for the memory of a long request.
    pub(super) async fn reserve(&self, bytes: usize) -> Result<RequestMemory, Error> {
        let _waiting = self.waiting_requests.try_acquire().map_err(|_| Error::NoRoom)?;
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX).min(REQUEST_BYTES_MAX);
        let own = self.request_bytes.clone().acquire_many_owned(permits).await.ok();
        Ok((own, self.gateway.pressure.memory.reserve(bytes).await))
    }

    /// Returns whether others lack what an incomplete request holds. `has_room` tells whether it is long.
    pub(super) fn is_request_in_the_way(&self, has_room: bool) -> bool {
        let pressure = &self.gateway.pressure;
        let lacks_memory = pressure.is_on_requests() || self.request_bytes.available_permits() == 0;
        (has_room && lacks_memory) || pressure.places.are_scarce() || pressure.is_on_gateway()
    }

    /// Polls `response` only while the connection may hold one more response. Returns the permit for that, too.
    pub(super) async fn with_place<F: Future>(&self, response: F) -> (F::Output, Option<Permit>) {
        let mut response = pin!(response);
        loop {
            let place = self.responses.clone().acquire_owned().await.ok();
            if let Some(output) = poll_immediate(&mut response).await {
                return (output, place);
            }
            drop(place);
            // `response` wakes the task.
            let mut polls = [Poll::Pending].into_iter();
            poll_fn(|_| polls.next().unwrap_or(Poll::Ready(()))).await;
        }
    }
}
