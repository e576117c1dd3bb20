//! An application's own calls between nodes.

use super::config::HostConfig;
use crate::error::{Error, ErrorKind};
use crate::format::{Coder, Format};
use bytes::Bytes;
use raftwire::transport::{CallError, call_address};
use std::fmt::{self, Display};
use std::time::Duration;

/// The name of a call between nodes, with the types of its request and its answer. Define it as a constant.
pub struct Method<Q, A> {
    pub(super) name: &'static str,
    pub(super) request: Coder<Q>,
    pub(super) answer: Coder<A>,
}

impl<Q, A> Method<Q, A> {
    /// Returns a method whose request and answer have a [`Format`]. Names that begin with `raftwire.` are reserved.
    #[must_use]
    pub const fn new<F: Format<Q> + Format<A>>(name: &'static str, format: F) -> Self {
        // A constant function cannot drop a value of an unknown type.
        std::mem::forget(format);
        Self { name, request: Coder::of::<F>(), answer: Coder::of::<F>() }
    }

    pub(super) fn encode(&self, node: &impl Display, request: &Q) -> Result<Bytes, Error> {
        self.request.encode_checked(request).map_err(|it| {
            self.unsent(ErrorKind::Invalid, node, format_args!("cannot encode the request: {it}"))
        })
    }

    pub(super) fn decode(
        &self,
        node: &impl Display,
        answer: Result<Bytes, CallError>,
    ) -> Result<A, Error> {
        let answer = answer.map_err(|it| {
            Error::new(ErrorKind::of_call(&it.kind), node, self.named(&it.kind), it.may_have_run)
                .followed_by(it.dial_details())
        })?;
        (self.answer.decode)(answer).map_err(|it| {
            Error::failed(node, self.named(format_args!("cannot decode the answer: {it}")))
        })
    }

    pub(super) fn unsent(
        &self,
        kind: ErrorKind,
        node: &impl Display,
        reason: impl Display,
    ) -> Error {
        Error::new(kind, node, self.named(reason), false)
    }

    fn named(&self, reason: impl Display) -> String {
        format!("call {:?}: {reason}", self.name)
    }
}

impl<Q, A> Clone for Method<Q, A> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Q, A> Copy for Method<Q, A> {}

impl<Q, A> fmt::Debug for Method<Q, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Method").field(&self.name).finish()
    }
}

impl HostConfig {
    /// Calls `method` at the host with this `HOST:PORT` or URL, before this node has a host.
    ///
    /// The caller needs to know neither id. So a node [without an id](Self::without_id) can ask for one. The call has the
    /// cluster, the TLS and the secret of these settings, and a connection of its own. It never sends a request twice.
    ///
    /// # Errors
    ///
    /// The address or a setting is invalid, the host cannot be reached, its handler has failed, or the timeout has passed.
    pub async fn call<Q, A>(
        &self,
        address: &str,
        method: Method<Q, A>,
        request: &Q,
        timeout: Duration,
    ) -> Result<A, Error> {
        let request = method.encode(&address, request)?;
        let (config, url) =
            self.for_call(address).map_err(|(kind, it)| method.unsent(kind, &address, it))?;
        method.decode(&address, call_address(config, &url, method.name, request, timeout).await)
    }
}
