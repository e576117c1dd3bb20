//! An application's own calls between nodes.

use super::SharedHost;
use super::config::HostConfig;
use crate::error::{Error, ErrorKind};
use crate::format::{BoxError, Coder, Format};
use crate::wire::id::NodeId;
use bytes::Bytes;
use raftwire::transport::{CallError, call_address};
use std::fmt::{self, Display};
use std::time::Duration;

/// The name of a call between nodes, with the types of its request and its answer. Define it as a constant.
pub struct Method<Q, A> {
    name: &'static str,
    request: Coder<Q>,
    answer: Coder<A>,
}

impl<Q, A> Method<Q, A> {
    /// Returns a method whose request and answer have a [`Format`]. Names that begin with `raftwire.` are reserved.
    #[must_use]
    pub const fn new<F: Format<Q> + Format<A>>(name: &'static str, format: F) -> Self {
        // A constant function cannot drop a value of an unknown type.
        std::mem::forget(format);
        Self { name, request: Coder::of::<F>(), answer: Coder::of::<F>() }
    }

    fn encode(&self, node: &impl Display, request: &Q) -> Result<Bytes, Error> {
        self.request.encode_checked(request).map_err(|it| {
            self.unsent(ErrorKind::Invalid, node, format_args!("cannot encode the request: {it}"))
        })
    }

    fn decode(&self, node: &impl Display, answer: Result<Bytes, CallError>) -> Result<A, Error> {
        let answer = answer.map_err(|it| {
            Error::new(ErrorKind::of_call(&it.kind), node, self.named(&it.kind), it.may_have_run)
                .followed_by(it.dial_details())
        })?;
        (self.answer.decode)(answer).map_err(|it| {
            Error::failed(node, self.named(format_args!("cannot decode the answer: {it}")))
        })
    }

    fn unsent(&self, kind: ErrorKind, node: &impl Display, reason: impl Display) -> Error {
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

impl SharedHost {
    pub(crate) fn answer<Q: 'static, A: 'static, F>(
        &self,
        method: Method<Q, A>,
        handler: impl Fn(Q) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Result<A, BoxError>> + Send + 'static,
    {
        self.transport.answer_calls(method.name, move |call| {
            let answer = (method.request.decode)(call.request).map(&handler);
            async move {
                let answer =
                    answer.map_err(|it| format!("cannot decode the request: {it}"))?.await?;
                let answer = method.answer.encode_checked(&answer);
                Ok(answer.map_err(|error| format!("cannot encode the answer: {error}"))?)
            }
        });
    }

    pub(crate) async fn call<I: NodeId, Q, A>(
        &self,
        node: &I,
        method: Method<Q, A>,
        request: &Q,
        timeout: Duration,
    ) -> Result<A, Error> {
        let request = method.encode(node, request)?;
        let member =
            self.directory.reach(node).map_err(|it| method.unsent(it.kind, node, it.reason))?;
        if self.is_old_peer(member) {
            return Err(Error::old_peer(node));
        }
        match self.transport.call(member, method.name, request, timeout).await {
            Err(error) if self.has_met_old_peer(&error) => Err(Error::old_peer(node)),
            answer => method.decode(node, answer),
        }
    }

    pub(crate) fn add_node<I: NodeId>(&self, node: &I, address: &str) -> Result<(), Error> {
        let added = self.directory.set(node, address);
        let added = added.and_then(|()| self.directory.reach(node));
        added.map(drop).map_err(|fault| Error::new(fault.kind, node, fault.reason, false))
    }
}
