//! An application's own calls between nodes.

use crate::error::Error;
use crate::format::{BoxError, Coder, Format};
use crate::host::Host;
use crate::id::NodeId;
use std::fmt;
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

#[doc(hidden)]
impl Host {
    pub fn answer<Q: 'static, A: 'static, F>(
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
                let answer = (method.answer.encode)(&answer);
                Ok(answer.map_err(|error| format!("cannot encode the answer: {error}"))?)
            }
        });
    }

    pub async fn call<I: NodeId, Q, A>(
        &self,
        node: &I,
        Method { name, request: requests, answer: answers }: Method<Q, A>,
        request: &Q,
        timeout: Duration,
    ) -> Result<A, Error> {
        let failed = |reason: &dyn fmt::Display, may_have_run| {
            Error::new(node, format_args!("call {name:?}: {reason}"), may_have_run)
        };
        let request = (requests.encode)(request)
            .map_err(|error| failed(&format_args!("cannot encode the request: {error}"), false))?;
        let member = self.directory.reach(node).map_err(|fault| failed(&fault, false))?;
        let answer = self.transport.call(member, name, request, timeout).await;
        (answers.decode)(answer.map_err(|error| failed(&error.kind, error.may_have_run))?)
            .map_err(|error| failed(&format_args!("cannot decode the answer: {error}"), true))
    }

    pub fn add_node<I: NodeId>(&self, node: &I, address: &str) -> Result<(), Error> {
        let added = self.directory.set(node, address);
        let added = added.and_then(|()| self.directory.reach(node));
        added.map(drop).map_err(|fault| Error::new(node, fault, false))
    }
}
