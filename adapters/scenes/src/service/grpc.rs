//! The rival: unary calls of tonic over one kept channel to each node. The messages are postcard.

use super::port::Dialer;
use super::{Setup, address_of};
use futures_util::{FutureExt, StreamExt, TryFutureExt, stream};
use hyper_util::rt::TokioIo;
use raftwire::transport::BoxSocket;
use raftwire_services::grpc::{self, Postcard};
use raftwire_services::{Shared, lock};
use std::collections::BTreeMap;
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tonic::codegen::{BoxFuture, Service, http};
use tonic::transport::server::Connected;
use tonic::transport::{Channel, Endpoint, Server};

/// Together they find a dead peer as fast as the read timeout of raftwire does. So calls need no deadline.
const PING_INTERVAL: Duration = Duration::from_secs(2);
const PING_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) type Client = grpc::Client<Postcard>;
pub(super) type Routes = grpc::Routes<Postcard>;

/// The channels of a process. Each connects when it is needed, and again after a failure.
#[derive(Clone)]
pub(super) struct Channels(Dialer, Shared<BTreeMap<u64, Channel>>);

impl Channels {
    pub(super) fn new(setup: &Setup) -> Self {
        Self(Dialer::new(setup), Shared::default())
    }

    pub(super) fn client(&self, node: u64, group: u64) -> Client {
        let connect = || {
            let endpoint = Endpoint::from_shared(format!("http://{}", address_of(node)));
            (endpoint.expect("a valid address").http2_keep_alive_interval(PING_INTERVAL))
                .keep_alive_timeout(PING_TIMEOUT)
                .keep_alive_while_idle(true)
                .connect_with_connector_lazy(self.0.clone())
        };
        let channel = lock(&self.1).entry(node).or_insert_with(connect).clone();
        Client::new(channel, prefix(node, group), None)
    }
}

/// A path names the node, so that no other node at its address takes the request.
pub(super) fn prefix(node: u64, group: u64) -> String {
    format!("/{node}/{group}")
}

impl Service<http::Uri> for Dialer {
    type Response = TokioIo<BoxSocket>;
    type Error = io::Error;
    type Future = BoxFuture<Self::Response, io::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: http::Uri) -> Self::Future {
        self.clone().connect(uri.host().unwrap_or_default().to_owned()).map_ok(TokioIo::new).boxed()
    }
}

/// Starts the server, and returns the queue for its connections.
pub(super) fn serve(routes: Routes) -> UnboundedSender<BoxSocket> {
    let (sender, mut sockets) = unbounded_channel::<BoxSocket>();
    let incoming = stream::poll_fn(move |cx| sockets.poll_recv(cx));
    let incoming = incoming.map(|socket| Ok(Box::new(socket) as Box<dyn Accepted>));
    let server = Server::builder().http2_keepalive_interval(Some(PING_INTERVAL));
    let server = server.http2_keepalive_timeout(Some(PING_TIMEOUT));
    tokio::spawn(routes.serve(server, incoming.boxed()));
    sender
}

/// A socket with the trait that tonic's server asks for.
trait Accepted: AsyncRead + AsyncWrite + Send + Unpin {}

impl Accepted for BoxSocket {}

impl Connected for Box<dyn Accepted> {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}
