//! Unary methods on tonic. Each message is one string, so the build needs no `protoc`.

use futures_util::{Stream, StreamExt};
use std::convert::Infallible;
use std::task::{Context, Poll};
use tokio::net::TcpStream;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::transport::{Channel, Server};
use tonic::{Request, Response, Status, body::Body, server::UnaryService};
use tonic_prost::ProstCodec;

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

pub fn channel(address: &str) -> Result<Channel> {
    Ok(Channel::from_shared(format!("http://{address}"))?.connect_lazy())
}

pub async fn call(channel: &Channel, method: &str, body: String) -> Result<String> {
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await?;
    let path = format!("/register/{method}").parse()?;
    Ok(client.unary(Request::new(body), path, ProstCodec::default()).await?.into_inner())
}

pub trait Methods: Clone + Send + Sync + 'static {
    fn answer(&self, method: &str, body: String) -> impl Future<Output = Result<String>> + Send;
}

/// Runs tonic's server in the background.
pub fn spawn_server(
    methods: impl Methods,
    incoming: impl Stream<Item = std::io::Result<TcpStream>> + Send + 'static,
) {
    let incoming = incoming.map(|it| it.inspect(|socket| drop(socket.set_nodelay(true))));
    tokio::spawn(Server::builder().serve_with_incoming(Router(methods), incoming.boxed()));
}

#[derive(Clone)]
struct Router<M>(M);

impl<M: Methods> Service<http::Request<Body>> for Router<M> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::result::Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let method = Method(self.0.clone(), request.uri().path().replace("/register/", ""));
        let mut server = tonic::server::Grpc::new(ProstCodec::default());
        Box::pin(async move { Ok(server.unary(method, request).await) })
    }
}

struct Method<M>(M, String);

impl<M: Methods> UnaryService<String> for Method<M> {
    type Response = String;
    type Future = BoxFuture<Response<String>, Status>;

    fn call(&mut self, request: Request<String>) -> Self::Future {
        let (methods, name) = (self.0.clone(), self.1.clone());
        Box::pin(async move {
            if name == "stop" {
                std::process::exit(0);
            }
            let answer = methods.answer(&name, request.into_inner()).await;
            answer.map(Response::new).map_err(Status::from_error)
        })
    }
}
