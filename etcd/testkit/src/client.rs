//! A client of etcd's API.

use futures_util::{StreamExt, stream};
use prost::Message;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

#[derive(Clone, Debug)]
pub struct Client {
    channel: Channel,
    pub url: String,
    /// Sent with each request.
    pub metadata: MetadataMap,
}

impl Client {
    /// Connects with the first request. Must be called on a runtime.
    pub fn new(address: &str) -> Self {
        let url = format!("http://{address}");
        let channel = Endpoint::from_shared(url.clone()).unwrap().connect_lazy();
        Self { channel, url, metadata: MetadataMap::new() }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        Request::from_parts(self.metadata.clone(), Default::default(), message)
    }

    async fn grpc(&self) -> Result<tonic::client::Grpc<Channel>, Status> {
        let mut client = tonic::client::Grpc::new(self.channel.clone())
            .max_decoding_message_size(usize::MAX)
            .max_encoding_message_size(usize::MAX);
        client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(client)
    }

    /// Sends a request, and returns the response.
    ///
    /// # Errors
    ///
    /// Returns the status of a call that failed.
    pub async fn call<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        path: &'static str,
        request: Q,
    ) -> Result<A, Status> {
        let (path, codec) = (PathAndQuery::from_static(path), ProstCodec::<Q, A>::default());
        Ok(self.grpc().await?.unary(self.request(request), path, codec).await?.into_inner())
    }

    /// Opens a stream with these requests, which stays open.
    pub async fn open<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        path: &'static str,
        requests: Vec<Q>,
    ) -> Streaming<A> {
        let (path, codec) = (PathAndQuery::from_static(path), ProstCodec::<Q, A>::default());
        let requests = self.request(stream::iter(requests).chain(stream::pending()));
        self.grpc().await.unwrap().streaming(requests, path, codec).await.unwrap().into_inner()
    }

    /// Sends a request, and returns the stream of responses.
    pub async fn open_with_one<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        path: &'static str,
        request: Q,
    ) -> Streaming<A> {
        let (path, codec) = (PathAndQuery::from_static(path), ProstCodec::<Q, A>::default());
        let mut client = self.grpc().await.unwrap();
        client.server_streaming(self.request(request), path, codec).await.unwrap().into_inner()
    }
}
