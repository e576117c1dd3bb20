//! The benchmark's gRPC service on tonic. Its only method either streams in both directions, or is unary.

use std::net::TcpListener;

use futures_util::Stream;
use futures_util::stream::BoxStream;
use raftwire_embedded::tuned::tuned_server;
use raftwire_services::grpc::{self, Call, Coding, Reply};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;

use super::node::Outcome;
use super::socket;

pub(super) const ABOUT: &str = "Streams of gRPC, with the settings of the part stream. Messages that \
    wait are written together, and received payloads are not copied again. openraft's appends are \
    one stream in each direction. raft-rs's messages are one stream to each node. With many groups, one \
    message of gRPC has all that a pass over the groups sends to that node.";

pub(super) const PATH: &str = "/raftwire.bench.Raft/Call";

/// Opens a call, and returns its answers. They end at the first error.
pub(super) async fn open<C: Coding>(
    channel: Channel,
    requests: impl Stream<Item = C::Message> + Send + 'static,
) -> Outcome<BoxStream<'static, C::Message>> {
    grpc::open::<C>(channel, PathAndQuery::from_static(PATH), requests).await
}

pub(super) fn serve(
    listener: TcpListener,
    reply: impl Fn(Call) -> Reply + Clone + Send + Sync + 'static,
) -> Outcome<()> {
    tokio::spawn(grpc::serve(tuned_server(), socket::accept(listener)?, reply));
    Ok(())
}
