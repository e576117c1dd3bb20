//! A client of etcd's API.

use crate::requests::{decode_pair, put_request, range_request, watch_request};
use futures_util::{Stream, StreamExt, stream};
use prost::Message;
use prost::bytes::Bytes;
use raftwire_etcd::messages::*;
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{
    PutRequest, PutResponse, RangeRequest, RangeResponse, WatchResponse,
};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

/// A method is named by its full path. Methods of the package `etcdserverpb` also have a short form, such as `KV/Put`.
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
    pub async fn call<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        path: &'static str,
        request: Q,
    ) -> Result<A, Status> {
        let (path, codec) = (whole_path(path), ProstCodec::<Q, A>::default());
        Ok(self.grpc().await?.unary(self.request(request), path, codec).await?.into_inner())
    }

    /// Opens a stream with these requests, which stays open.
    pub async fn open<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        path: &'static str,
        requests: Vec<Q>,
    ) -> Streaming<A> {
        self.try_open(path, stream::iter(requests).chain(stream::pending())).await.unwrap()
    }

    /// Opens a bidirectional stream. The client closes its sending side when `requests` ends.
    pub async fn try_open<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        path: &'static str,
        requests: impl Stream<Item = Q> + Send + 'static,
    ) -> Result<Streaming<A>, Status> {
        let (path, codec) = (whole_path(path), ProstCodec::<Q, A>::default());
        Ok(self.grpc().await?.streaming(self.request(requests), path, codec).await?.into_inner())
    }

    /// Sends a request, and returns the stream of responses.
    pub async fn open_with_one<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        path: &'static str,
        request: Q,
    ) -> Streaming<A> {
        self.try_open_with_one(path, request).await.unwrap()
    }

    /// Does what [`open_with_one`](Self::open_with_one) does, for a call that may be refused.
    pub async fn try_open_with_one<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        path: &'static str,
        request: Q,
    ) -> Result<Streaming<A>, Status> {
        let (path, codec) = (whole_path(path), ProstCodec::<Q, A>::default());
        let mut client = self.grpc().await?;
        Ok(client.server_streaming(self.request(request), path, codec).await?.into_inner())
    }
}

/// Shorthands for frequent calls.
impl Client {
    pub async fn put(&self, put: PutRequest) -> Result<PutResponse, Status> {
        self.call("KV/Put", put).await
    }

    pub async fn set(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<PutResponse, Status> {
        self.put(put_request(key, value)).await
    }

    /// Returns a client on the same connection that also sends this metadata, such as a `token`.
    pub fn with(&self, name: &'static str, value: &str) -> Self {
        let mut client = self.clone();
        client.metadata.insert(name, value.parse().unwrap());
        client
    }

    /// Creates a watch, and closes the client's half of the stream.
    pub async fn watch(&self, key: &'static str) -> Streaming<WatchResponse> {
        let mut watch: Streaming<WatchResponse> =
            self.open_with_one("Watch/Watch", watch_request(key, 0)).await;
        assert!(watch.message().await.unwrap().unwrap().created);
        watch
    }

    pub async fn grant(&self, id: i64, ttl: i64) -> Result<LeaseGrantResponse, Status> {
        self.call("Lease/LeaseGrant", LeaseGrantRequest { id, ttl }).await
    }

    /// Returns the new time to live of a lease.
    pub async fn renew(&self, id: i64) -> Result<i64, Status> {
        let request = LeaseKeepAliveRequest { id };
        let renewed: LeaseKeepAliveResponse = self.call("Lease/LeaseKeepAlive", request).await?;
        Ok(renewed.ttl)
    }

    pub async fn range(
        &self,
        key: &'static str,
        serializable: bool,
    ) -> Result<RangeResponse, Status> {
        self.read(RangeRequest { serializable, ..range_request(key, "") }).await
    }

    pub async fn read(&self, range: RangeRequest) -> Result<RangeResponse, Status> {
        self.call("KV/Range", range).await
    }

    pub async fn get(&self, key: &'static str) -> Option<KeyValue> {
        self.range(key, false).await.unwrap().kvs.first().map(decode_pair)
    }

    pub async fn members(&self, linearizable: bool) -> Result<MembersResponse, Status> {
        self.call("Cluster/MemberList", MemberListRequest { linearizable }).await
    }

    pub async fn hash(&self, revision: i64) -> Result<HashKvResponse, Status> {
        self.call("Maintenance/HashKV", HashKvRequest { revision }).await
    }
}

fn whole_path(path: &'static str) -> PathAndQuery {
    match path.starts_with('/') {
        true => PathAndQuery::from_static(path),
        false => format!("/etcdserverpb.{path}").parse().unwrap(),
    }
}
