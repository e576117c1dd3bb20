//! A client of etcd's API.

#![allow(clippy::missing_errors_doc, reason = "each error is the status of a call")]

use futures_util::{StreamExt, stream};
use prost::Message;
use raftwire_etcd::messages::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, WatchOperation, WatchRequest,
};
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{
    PutRequest, PutResponse, RangeRequest, RangeResponse, WatchCreateRequest, WatchResponse,
};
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
        self.try_open_with_one(path, request).await.unwrap()
    }

    /// Does what [`open_with_one`](Self::open_with_one) does, for a call that may be refused.
    pub async fn try_open_with_one<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        path: &'static str,
        request: Q,
    ) -> Result<Streaming<A>, Status> {
        let (path, codec) = (PathAndQuery::from_static(path), ProstCodec::<Q, A>::default());
        let mut client = self.grpc().await?;
        Ok(client.server_streaming(self.request(request), path, codec).await?.into_inner())
    }
}

/// Shorthands for frequent calls.
impl Client {
    pub async fn put(&self, put: PutRequest) -> Result<PutResponse, Status> {
        self.call("/etcdserverpb.KV/Put", put).await
    }

    pub fn requiring_leader(&self) -> Self {
        let mut client = self.clone();
        client.metadata.insert("hasleader", "true".parse().unwrap());
        client
    }

    /// Creates a watch, and closes the client's half of the stream.
    pub async fn watch(&self, key: &'static str) -> Streaming<WatchResponse> {
        let create = WatchCreateRequest { key: key.into(), ..Default::default() };
        let create = WatchRequest { operation: Some(WatchOperation::Create(create)) };
        let mut watch: Streaming<WatchResponse> =
            self.open_with_one("/etcdserverpb.Watch/Watch", create).await;
        assert!(watch.message().await.unwrap().unwrap().created);
        watch
    }

    /// Returns the new time to live of a lease.
    pub async fn renew(&self, id: i64) -> Result<i64, Status> {
        let request = LeaseKeepAliveRequest { id };
        let renewed: LeaseKeepAliveResponse =
            self.call("/etcdserverpb.Lease/LeaseKeepAlive", request).await?;
        Ok(renewed.ttl)
    }

    pub async fn range(
        &self,
        key: &'static str,
        serializable: bool,
    ) -> Result<RangeResponse, Status> {
        let request = RangeRequest { key: key.into(), serializable, ..Default::default() };
        self.call("/etcdserverpb.KV/Range", request).await
    }

    pub async fn get(&self, key: &'static str) -> Option<KeyValue> {
        let found = self.range(key, false).await.unwrap();
        Some(KeyValue::decode(found.kvs.into_iter().next()?).unwrap())
    }
}
