//! The way of each request from a transport to its method: admission, the call, and the metrics.

use super::decode::Input;
use super::encode::{Encoded, PREFIX_BYTES, ResponseBytes, count_messages};
use super::health::Check;
use super::scrape;
use super::services::Services;
use super::table::{Kind, Method, MethodId, Priority, ServedBy};
use super::v2::V2;
use crate::auth::Caller;
use crate::error::Error;
use crate::member::{Member, Permit};
use crate::metrics::{Answering, Metrics};
use crate::peer::LeaderClient;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Poll, ready};
use tokio_util::task::TaskTracker;

/// The size from which a request of low priority counts. A smaller one never reserves memory of its connection.
const LASTING_BYTES_MIN: usize = 2 << 10;

/// What a transport knows about a request before it reads the messages.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Metadata {
    /// The client prefers an error to waiting for a leader, so that it can try another member.
    pub(crate) requires_leader: bool,
    pub(crate) has_invalid_version: bool,
    /// The N of a client that has the version 3.N of the API.
    pub(crate) minor_version: Option<u8>,
    /// A gateway has forwarded the request. Its certificate says nothing about the caller.
    pub(crate) is_from_gateway: bool,
    /// The bytes that have arrived.
    pub(crate) received_bytes: usize,
    /// The further bytes that a compressed request takes after it is unpacked.
    pub(crate) unpacked_bytes: usize,
    /// The address of the client, for the log.
    pub(crate) address: Option<SocketAddr>,
}

impl Method {
    /// Returns whether a call may wait for any time, as one for a lock does.
    pub(crate) fn may_last(&self) -> bool {
        self.priority == Priority::Low
    }

    /// Returns whether a call goes before the others when the member is overloaded.
    pub(crate) fn is_first(&self) -> bool {
        self.priority == Priority::First
    }
}

/// Passes requests to the services of a member.
#[derive(Debug)]
pub(crate) struct Dispatcher {
    pub(crate) member: Arc<Member>,
    pub(crate) v2: V2,
    services: Arc<Services>,
    metrics: Metrics,
    /// Counts the open gRPC streams.
    streams: TaskTracker,
}

impl Dispatcher {
    pub(crate) fn new(member: Arc<Member>, leader: Arc<LeaderClient>) -> Self {
        let metrics =
            scrape::register(&member).expect("the names of the metrics are valid and differ");
        let v2 = V2::new(member.clone(), leader.clone());
        let services = Arc::new(Services::new(&member, leader));
        Self { services, v2, metrics, member, streams: TaskTracker::new() }
    }

    pub(crate) fn has_streams(&self) -> bool {
        !self.streams.is_empty()
    }

    /// Calls a method. `read` returns its requests, and runs only if the call is admitted.
    pub(crate) fn call<R: FnOnce() -> Result<Input, Error>>(
        &self,
        method: MethodId,
        caller: Caller,
        metadata: Metadata,
        read: R,
    ) -> impl Future<Output = Result<Encoded, Error>> + use<R> {
        let (mut answering, method) =
            (self.metrics.begin(method.position(), metadata.minor_version), method.row());
        answering.call.received_bytes = metadata.received_bytes;
        answering.call.address = metadata.address;
        let caller = if metadata.is_from_gateway { caller.without_certificate() } else { caller };
        let running = self.admit(method, metadata).and_then(|permit| {
            let input = match read()? {
                Input::One(request) => {
                    answering.received(&request);
                    Input::One(request)
                }
                Input::Many(requests) => Input::Many(answering.receive_all(requests)),
            };
            Ok(((method.run)(self.services.clone(), caller, input), permit))
        });
        let end = (method.kind != Kind::Unary && metadata.requires_leader)
            .then(|| loss_of_leader(self.member.clone()).boxed());
        let open = (method.kind != Kind::Unary).then(|| self.streams.token());
        async move {
            let (answer, permit) = match running {
                Ok((running, permit)) => (running.await, permit),
                Err(error) => (Err(error), None),
            };
            match answer {
                Ok(Encoded::Stream(parts)) => {
                    return Ok(Encoded::Stream(follow(parts, answering, (permit, open), end)));
                }
                Ok(Encoded::Whole(ref message)) => answering.sent(1, message.len() - PREFIX_BYTES),
                Ok(Encoded::Long { bytes, .. }) => answering.sent(1, bytes - PREFIX_BYTES),
                Err(_) => {}
            }
            answering.ended(answer.as_ref().err());
            answer
        }
    }

    /// Runs a check of the health.
    pub(crate) async fn probe(&self, check: Check) -> Result<(), Error> {
        self.services.health.probe(check).await
    }

    /// Returns all metrics in the text format of Prometheus.
    pub(crate) fn scrape(&self) -> prometheus::Result<String> {
        self.metrics.text(&scrape::readings(&self.member))
    }

    /// Checks a request against the row of its method. Keep the permit as long as the request.
    fn admit(&self, method: &Method, metadata: Metadata) -> Result<Option<Permit>, Error> {
        if method.served_by == ServedBy::Voters {
            self.member.check_not_learner()?;
        }
        if metadata.has_invalid_version {
            return Err(Error::InvalidApiVersion);
        }
        if metadata.requires_leader && !self.member.node.expects_leader() {
            return Err(Error::NoLeader);
        }
        let bytes = metadata.received_bytes + metadata.unpacked_bytes;
        if method.priority != Priority::Low || bytes < LASTING_BYTES_MIN {
            return Ok(None);
        }
        self.member.budgets.lasting_bytes.try_take(bytes).map(Some).ok_or(Error::TooManyRequests)
    }
}

async fn loss_of_leader(member: Arc<Member>) -> Error {
    member.leaderless.notified().await;
    Error::NoLeader
}

/// Counts the responses of a stream, and ends the stream with the error from `end`.
///
/// The returned stream holds `guards` until it is dropped.
fn follow(
    mut parts: ResponseBytes,
    mut answering: Answering,
    guards: impl Send + 'static,
    mut end: Option<BoxFuture<'static, Error>>,
) -> ResponseBytes {
    let mut has_ended = false;
    let parts = stream::poll_fn(move |context| {
        let _guards = &guards;
        if has_ended {
            return Poll::Ready(None);
        }
        let part = match end.as_mut().map(|end| end.poll_unpin(context)) {
            Some(Poll::Ready(error)) => Some(Err(error)),
            _ => ready!(parts.poll_next_unpin(context)),
        };
        match &part {
            Some(Ok(messages)) => {
                let count = count_messages(messages);
                answering.sent(count, messages.len() - count * PREFIX_BYTES);
            }
            Some(Err(error)) => answering.ended(Some(error)),
            None => answering.ended(None),
        }
        has_ended = !matches!(part, Some(Ok(_)));
        Poll::Ready(part)
    });
    parts.boxed()
}
