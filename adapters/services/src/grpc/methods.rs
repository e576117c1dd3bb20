//! Unary methods with names, whose messages serde encodes.

use super::{Call, Reply};
use crate::{BoxError, Shared, lock};
use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt};
use serde::{Serialize, de::DeserializeOwned};
use std::collections::BTreeMap;
use std::future::ready;
use std::io;
use std::marker::PhantomData;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tonic::codegen::BoxFuture;
use tonic::transport::server::Connected;
use tonic::transport::{Channel, Server};
use tonic::{Request, Status};

/// The header with the id of the caller.
const FROM: &str = "from";

pub trait Format: Clone + Default + Send + Sync + 'static {
    fn encode(value: &impl Serialize) -> Result<Bytes, BoxError>;

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, BoxError>;
}

#[derive(Clone, Default)]
pub struct Postcard;

impl Format for Postcard {
    fn encode(value: &impl Serialize) -> Result<Bytes, BoxError> {
        Ok(postcard::to_vec(value)?.into())
    }

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, BoxError> {
        Ok(postcard::from_bytes(bytes)?)
    }
}

#[derive(Clone, Default)]
pub struct Json;

impl Format for Json {
    fn encode(value: &impl Serialize) -> Result<Bytes, BoxError> {
        Ok(serde_json::to_vec(value)?.into())
    }

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, BoxError> {
        Ok(serde_json::from_slice(bytes)?)
    }
}

/// Calls the methods of one node.
#[derive(Clone)]
pub struct Client<F> {
    channel: Channel,
    prefix: String,
    from: Option<u64>,
    format: PhantomData<F>,
}

impl<F: Format> Client<F> {
    /// `prefix` is that of [`Routes::under`]. With `from`, the server counts the calls for that id.
    pub const fn new(channel: Channel, prefix: String, from: Option<u64>) -> Self {
        Self { channel, prefix, from, format: PhantomData }
    }

    /// Returns a client without a prefix. It connects to `HOST:PORT` when it is needed.
    pub fn lazy(address: &str, from: Option<u64>) -> Result<Self, BoxError> {
        let channel = Channel::from_shared(format!("http://{address}"))?.connect_lazy();
        Ok(Self::new(channel, String::new(), from))
    }

    pub fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: &str,
        request: &Q,
    ) -> impl Future<Output = Result<A, BoxError>> + use<F, Q, A> {
        let path = format!("{}/{method}", self.prefix);
        let answer = F::encode(request).map(|it| send(self.channel.clone(), path, self.from, it));
        async { F::decode(&answer?.await?) }
    }
}

/// Is not generic, so that tonic's client is compiled once for all programs.
fn send(
    channel: Channel,
    path: String,
    from: Option<u64>,
    body: Bytes,
) -> BoxFuture<Bytes, BoxError> {
    let mut request = Request::new(body);
    if let Some(from) = from {
        request.metadata_mut().insert(FROM, from.into());
    }
    Box::pin(async move { super::call(channel, path.try_into()?, request).await })
}

/// The methods of a server. All clones have the same methods.
#[derive(Clone, Default)]
pub struct Routes<F> {
    prefix: String,
    methods: Shared<BTreeMap<String, Method>>,
    format: PhantomData<F>,
}

struct Method {
    handler: Arc<dyn Fn(Bytes) -> BoxFuture<Bytes, BoxError> + Send + Sync>,
    /// How often each id has called.
    calls: BTreeMap<u64, u64>,
}

impl<F: Format> Routes<F> {
    /// Returns a clone that puts `prefix` before the names of its methods.
    pub fn under(&self, prefix: String) -> Self {
        Self { prefix, ..self.clone() }
    }

    /// Adds a method whose handler gets a clone of `state`.
    pub fn with<S, Q, A, R>(
        self,
        method: &str,
        state: &S,
        handler: impl Fn(S, Q) -> R + Send + Sync + 'static,
    ) -> Self
    where
        S: Clone + Send + Sync + 'static,
        Q: DeserializeOwned,
        A: Serialize,
        R: Future<Output = Result<A, BoxError>> + Send + 'static,
    {
        let state = state.clone();
        let handler = Arc::new(move |request: Bytes| -> BoxFuture<Bytes, BoxError> {
            let answer = F::decode(&request).map(|it| handler(state.clone(), it));
            Box::pin(async move { F::encode(&answer?.await?) })
        });
        let path = format!("{}/{method}", self.prefix);
        lock(&self.methods).insert(path, Method { handler, calls: BTreeMap::new() });
        self
    }

    /// Returns how often each id has called, by the path of the method.
    pub fn calls(&self) -> BTreeMap<String, BTreeMap<u64, u64>> {
        lock(&self.methods).iter().map(|(path, it)| (path.clone(), it.calls.clone())).collect()
    }

    pub fn serve<S: AsyncRead + AsyncWrite + Connected + Send + Unpin + 'static>(
        self,
        server: Server,
        incoming: BoxStream<'static, io::Result<S>>,
    ) -> BoxFuture<(), BoxError> {
        super::serve(server, incoming, move |call| route(&self.methods, call))
    }

    /// Serves TCP connections with tonic's default settings.
    pub fn serve_tcp(
        self,
        incoming: impl Stream<Item = io::Result<TcpStream>> + Send + 'static,
    ) -> BoxFuture<(), BoxError> {
        let incoming = incoming.map(|it| it.inspect(|socket| drop(socket.set_nodelay(true))));
        self.serve(Server::builder(), incoming.boxed())
    }
}

fn route(methods: &Shared<BTreeMap<String, Method>>, call: Call) -> Reply {
    let mut methods = lock(methods);
    let Some(method) = methods.get_mut(call.uri().path()) else {
        return Box::pin(ready(Ok(Status::not_found("there is no such method").into_http())));
    };
    if let Some(from) = call.headers().get(FROM).and_then(|it| it.to_str().ok()?.parse().ok()) {
        *method.calls.entry(from).or_default() += 1;
    }
    let handler = method.handler.clone();
    super::reply(call, move |request| handler(request))
}
