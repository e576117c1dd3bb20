//! One request: what it has received, and what it still has to send.

use crate::connection::RateCheck;
use crate::inflow::Inflow;
use crate::{Handler, Reason, Reply};
use bytes::Bytes;
use futures_util::future::{AbortHandle, BoxFuture};
use http::{HeaderMap, Response, response};
use http_body::Body;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

/// A request that is received or answered.
pub(crate) struct Stream<H: Handler> {
    pub(crate) request: Incoming<H::Method>,
    pub(crate) inflow: Inflow,
    /// How many bytes a complete call needs for unpacking, while it waits for them.
    pub(crate) unpacked_bytes: usize,
    /// How many bytes of the body are missing, if the client has announced its length.
    pub(crate) length_left: Option<u64>,
    /// How much the client allows beyond its setting for all streams. Sending data lowers it.
    pub(crate) send_credit: i64,
    /// Data that was not sent.
    pub(crate) data: Bytes,
    /// How many bytes the account of the connection counts for `data`.
    pub(crate) unsent_bytes: usize,
    /// What follows `data`.
    pub(crate) next: Next<H::Body>,
    /// Whether the stream is in the queue of those that can send data.
    pub(crate) is_queued: bool,
    /// A complete call that has not begun.
    pub(crate) call: Option<(H::Method, Bytes)>,
    /// Whether the client has not read the whole response to a call.
    pub(crate) is_unread: bool,
    /// Drops what the handler still does for the request.
    pub(crate) abort: Option<AbortHandle>,
    /// When the client stops waiting for the response.
    pub(crate) deadline: Option<Instant>,
    /// Whether the client may read the response as slowly as it likes.
    pub(crate) is_subscription: bool,
    /// Whether the response is a [`Subscription`](crate::Subscription), for whose end no stop waits.
    pub(crate) is_endless: bool,
    pub(crate) rate_check: RateCheck,
}

impl<H: Handler> Stream<H> {
    /// Returns the code with which a limit ends the stream.
    pub(crate) const fn refusal(&self) -> Reason {
        // A client may repeat a call that has not begun.
        if matches!(self.request, Incoming::Call(_)) || self.call.is_some() {
            return Reason::RefusedStream;
        }
        Reason::EnhanceYourCalm
    }
}

/// The body of a request.
pub(crate) enum Incoming<M> {
    /// The body of a call is collected.
    Call(M),
    /// The handler reads the body. `None` is its end.
    Body(UnboundedSender<Option<Bytes>>),
    /// The rest is dropped.
    Ignored,
    Over,
}

/// What follows the data of a response.
pub(crate) enum Next<B> {
    Nothing,
    /// The trailers of a successful call.
    Success,
    Piece(Answer<B>),
}

/// A call that is being answered.
pub(crate) struct Call<B> {
    pub(crate) stream: u32,
    pub(crate) reply: BoxFuture<'static, Reply<B>>,
}

impl<B> Future for Call<B> {
    type Output = (u32, Reply<B>);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let reply = ready!(self.reply.as_mut().poll(cx));
        Poll::Ready((self.stream, reply))
    }
}

/// The answer to any other request.
pub(crate) enum Answer<B> {
    Response(BoxFuture<'static, Response<B>>),
    Body(B),
}

/// A piece of an answer.
pub(crate) enum Piece {
    Head { head: response::Parts, is_last: bool },
    Data(Bytes),
    Trailers(HeaderMap),
    End,
    Failed,
}

/// Waits for the next piece of an answer.
pub(crate) struct NextPiece<B> {
    pub(crate) stream: u32,
    /// `None` after the piece was returned.
    pub(crate) answer: Option<Answer<B>>,
}

impl<B: Body<Data = Bytes> + Unpin> Future for NextPiece<B> {
    type Output = Option<(u32, Answer<B>, Piece)>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let piece = match &mut self.answer {
            None => return Poll::Ready(None),
            Some(Answer::Response(response)) => {
                let (head, body) = ready!(response.as_mut().poll(cx)).into_parts();
                let is_last = body.is_end_stream();
                self.answer = Some(Answer::Body(body));
                Piece::Head { head, is_last }
            }
            Some(Answer::Body(body)) => match ready!(Pin::new(body).poll_frame(cx)) {
                None => Piece::End,
                Some(Err(_)) => Piece::Failed,
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => Piece::Data(data),
                    Err(frame) => frame.into_trailers().map_or(Piece::Failed, Piece::Trailers),
                },
            },
        };
        Poll::Ready(self.answer.take().map(|answer| (self.stream, answer, piece)))
    }
}
