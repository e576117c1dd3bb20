//! The body of a request that is not a call.

use bytes::Bytes;
use http_body::{Body, Frame};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use thiserror::Error;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};

/// The body of a request, as it arrives.
#[derive(Debug)]
pub struct RequestBody {
    pub(crate) stream: u32,
    /// `None` is the end.
    pub(crate) data: UnboundedReceiver<Option<Bytes>>,
    /// Tells the connection how many bytes were taken, so that the client may send more.
    pub(crate) taken: UnboundedSender<(u32, usize)>,
    pub(crate) is_over: bool,
}

/// The client has canceled the request, or the connection has ended.
#[derive(Clone, Copy, Debug, Error)]
#[error("the client has canceled the request")]
pub struct BodyError;

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        let data = ready!(self.data.poll_recv(cx));
        self.is_over = !matches!(data, Some(Some(_)));
        Poll::Ready(match data {
            Some(Some(data)) => {
                // The connection may have ended.
                let _ = self.taken.send((self.stream, data.len()));
                Some(Ok(Frame::data(data)))
            }
            Some(None) => None,
            None => Some(Err(BodyError)),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.is_over
    }
}
