//! An HTTP/2 server for gRPC, made for calls with one small message each way.
//!
//! ```text
//! socket ─▶ frame ─▶ connection ─▶ Handler::call     a call: one message in, one message out
//!                        │    └──▶ Handler::answer   any other request
//!                        └ stream   the state of one request
//! request, hpack, huffman           header fields
//! limits, budget, inflow            what a client can make the server hold
//! ```
//!
//! One task serves a connection, with all its calls and streams. So the answers to many calls leave in one write, and
//! a call costs a tenth of what it costs with `hyper` and `tonic`.
//!
//! A client can make this server hold a limited number of bytes, for a limited time. See [`Limits`].

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod body;
mod budget;
mod connection;
mod frame;
mod hpack;
mod huffman;
mod inflow;
mod limits;
mod request;
mod stream;

pub use body::{BodyError, RequestBody};
pub use budget::{Budget, Reserved, Stalled};
pub use connection::serve;
pub use frame::Reason;
pub use hpack::Field;
pub use limits::{Download, Limits, Resource, Subscription};
pub use request::parse_timeout;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use std::io;
use thiserror::Error;

/// The first bytes of a client that speaks HTTP/2.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Answers the requests of a connection.
pub trait Handler: Send {
    /// A gRPC method with one request and one response.
    type Method: Send;
    /// The body of a response to any other request.
    type Body: http_body::Body<Data = Bytes> + Send + Unpin + 'static;

    /// Returns the longest body of a call, and the longest gRPC message of a stream, in bytes.
    ///
    /// If a client sends or announces more, the handler gets the beginning, and has to refuse it.
    fn call_bytes_max(&self) -> usize;

    /// Returns how many bytes a call holds after it has unpacked `body`, which has gRPC's flag for compression.
    ///
    /// The call begins once the budget has room for them.
    fn unpacked_bytes(&self, _body: &[u8]) -> usize {
        0
    }

    /// Returns the method that `path` names, unless its requests are a stream.
    ///
    /// `fields` has the metadata of the call.
    fn method(&self, path: &[u8], fields: &[Field]) -> Option<Self::Method>;

    /// Returns whether a call begins before the other calls that wait on its connection.
    fn is_first(&self, _method: &Self::Method) -> bool {
        false
    }

    /// Calls a method.
    fn call(&self, method: Self::Method, body: Bytes) -> BoxFuture<'static, Reply<Self::Body>>;

    /// Answers any other request. Its field `host` has the `:authority`.
    ///
    /// If its content type is that of gRPC, each frame of its body has whole messages. Only the last frame may end
    /// with the beginning of a message, which the client has cut off or which is too long.
    fn answer(&self, request: Request<RequestBody>) -> BoxFuture<'static, Response<Self::Body>>;

    /// Returns whether other requests lack a resource. A stalled request that may hold it then ends.
    ///
    /// By default, [`Limits::stall_timeout`] always applies.
    fn is_scarce(&self, _resource: Resource) -> bool {
        true
    }

    /// Tells a server that stops whether the client still waits for answers. A [`Subscription`] does not count.
    fn set_owes_answers(&mut self, _owes_answers: bool) {}
}

/// The answer to a call: the body of a successful response, or any other response.
pub type Reply<B> = Result<Bytes, Response<B>>;

/// Why a connection has ended early.
#[derive(Debug, Error)]
pub enum Error {
    /// The socket failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The client violated the protocol, or a limit.
    #[error("the client sent {what} ({reason:?})")]
    Protocol {
        /// The code that the client gets.
        reason: Reason,
        /// What was wrong.
        what: &'static str,
    },
}
