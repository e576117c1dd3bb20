//! The older `msgapp` stream, which is the only one that a member of etcd 2.0 offers.
//!
//! That stream carries the messages of one term, and the request names the term. A follower that has accepted an
//! append knows the term of the leader. At a new term either of them ends the stream, and the follower dials again.
//!
//! `codec::msgapp` has the frames. No other file of the transport checks the feature `etcd-2`.
//!
//! Source: etcd 2.2.5, `rafthttp/stream.go:291-329` (`streamReader.run`) and `377-387` (`updateMsgAppTerm`).

use super::identity::{Identity, RAFT_TERM};
use super::response::HttpResponse;
use super::stream_codec::StreamCodec;
use crate::http::RequestHead;
use crate::transport::{ConnectionError, StreamKind, Version};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::Poll;
use tokio::sync::Notify;

#[cfg(feature = "etcd-2")]
pub(crate) use crate::codec::msgapp::{Decoder, Encoder};
#[cfg(not(feature = "etcd-2"))]
pub(crate) use absent::{Codec as Decoder, Encoder};

const IS_ON: bool = cfg!(feature = "etcd-2");

/// The first release without the stream. Members that accept only newer ones do not offer it either.
const FIRST_WITHOUT: Version = Version::new(2, 3, 0);

/// Returns the codec for a request `GET /raft/stream/NAME/FROM`, or `None` if it asks for another stream.
///
/// The error is the response to an invalid term. etcd 2.2.5 panics instead (`stream.go:189-191`).
///
/// Source: etcd 2.0.5, `rafthttp/http.go:114-169`.
pub(crate) fn requested_codec(
    name: &str,
    request: &RequestHead,
    identity: &Identity,
) -> Option<Result<StreamCodec, HttpResponse>> {
    if !IS_ON || !name.is_empty() || identity.version_min.is_at_least(&FIRST_WITHOUT) {
        return None;
    }
    let term = request.headers.get(RAFT_TERM).and_then(|term| std::str::from_utf8(term).ok());
    // Rust accepts a plus sign, and Go does not.
    let term = term.filter(|term| !term.starts_with('+')).and_then(|term| term.parse().ok());
    Some(match term {
        Some(term) => Ok(StreamCodec::Etcd2 { term }),
        None => Err(HttpResponse::error(400, "invalid term field")),
    })
}

/// The highest term in which this member has answered the appends of a peer. 0 if there is none.
#[derive(Debug, Default)]
pub(crate) struct LeaderTerm {
    term: AtomicU64,
    raised: Notify,
}

impl LeaderTerm {
    /// Records an answer to an append.
    #[inline]
    pub(crate) fn record(&self, term: u64) {
        if IS_ON && term > self.term.load(Relaxed) {
            self.term.fetch_max(term, Relaxed);
            self.raised.notify_waiters();
        }
    }

    /// Returns the codec to ask for after a request for a stream has failed with `error`.
    pub(crate) fn fallback(&self, error: &ConnectionError, own: &Identity) -> Option<StreamCodec> {
        let term = self.term.load(Relaxed);
        let lacks_stream = matches!(error, ConnectionError::Unsupported(StreamKind::MsgApp));
        let accepts_2_0 = Version::UNREPORTED.is_at_least(&own.version_min);
        (lacks_stream && accepts_2_0 && term > 0).then_some(StreamCodec::Etcd2 { term })
    }

    /// Runs the `delivery` of any stream. A stream of etcd 2 ends early once its term has passed.
    pub(crate) async fn limit(
        &self,
        codec: StreamCodec,
        delivery: impl Future<Output = ConnectionError>,
    ) -> ConnectionError {
        let StreamCodec::Etcd2 { term } = codec else { return delivery.await };
        let (mut delivery, mut passed) = (pin!(delivery), pin!(self.above(term)));
        poll_fn(|cx| match delivery.as_mut().poll(cx) {
            Poll::Pending => passed.as_mut().poll(cx).map(|()| ConnectionError::Aborted),
            // An idle etcd 2.0 sends nothing, so its silence is no failure.
            Poll::Ready(ConnectionError::ReadTimeout(_)) => Poll::Ready(ConnectionError::Aborted),
            ended => ended,
        })
        .await
    }

    async fn above(&self, term: u64) {
        loop {
            // Created before the check, so that no change is missed.
            let raised = self.raised.notified();
            if self.term.load(Relaxed) > term {
                return;
            }
            raised.await;
        }
    }
}

/// Stands in for `codec::msgapp`. The type has no values, so the compiler removes all code that uses it.
#[cfg(not(feature = "etcd-2"))]
mod absent {
    use crate::buf::{Need, ReceiveBuffer, WriteQueue};
    use crate::codec::{CodecConfig, Frame};
    use crate::error::{DecodeError, EncodeError};
    use std::convert::Infallible;
    use std::marker::PhantomData;

    #[derive(Debug)]
    pub(crate) struct Codec<M>(Infallible, PhantomData<fn() -> M>);

    pub(crate) type Encoder = Codec<()>;

    impl<M> Codec<M> {
        pub(crate) fn new(_: CodecConfig, _: u64) -> Self {
            unreachable!("only the feature etcd-2 chooses this codec")
        }

        pub(crate) fn encode<T>(&self, _: &T, _: &mut WriteQueue) -> Result<(), EncodeError> {
            match self.0 {}
        }

        pub(crate) fn decode(&self, _: &ReceiveBuffer) -> Result<Option<Frame<M>>, DecodeError> {
            match self.0 {}
        }

        pub(crate) fn finish(&self, _: &ReceiveBuffer) -> Result<(), DecodeError> {
            match self.0 {}
        }

        pub(crate) fn needed(&self) -> Need {
            match self.0 {}
        }

        pub(crate) fn is_within_entries(&self) -> bool {
            match self.0 {}
        }
    }
}
