//! Clients with streams: watchers, and owners of a lease.

use std::time::Instant;

use bytes::Bytes;
use futures_util::future::try_join_all;
use prost::Message;
use raftwire_etcd::messages::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    WatchOperation, WatchRequest,
};
use raftwire_mvcc::messages::{KeyValue, WatchCreateRequest, WatchResponse};

use super::clients::{Keys, Run, key};
use crate::bench::error::TrialError;
use crate::grpc::{Call, Channel, frame};

/// The time to live of leases. None ends during a run.
const SECONDS: i64 = 3600;

/// A client that puts one key, and clients that watch it.
pub(super) struct Watchers {
    keys: Keys,
    /// One stream for each connection.
    streams: Vec<Watching>,
}

/// The watchers of a connection, which share a stream.
struct Watching {
    call: Call,
    /// For each watcher, the number of the last put that it has received.
    seen: Vec<u64>,
}

impl Watchers {
    /// Spreads so many watchers over the connections.
    pub(super) async fn start(
        keys: Keys,
        channels: &[Channel],
        watchers: usize,
    ) -> Result<Self, TrialError> {
        let key = Bytes::from(key(0));
        let streams = channels.iter().enumerate().map(|(at, channel)| {
            let here = (at..watchers).step_by(channels.len()).len();
            Watching::start(channel, key.clone(), here)
        });
        Ok(Self { streams: try_join_all(streams).await?, keys })
    }

    /// Puts a value, and waits until all watchers have it.
    pub(super) async fn operate(&mut self, began: Instant, run: &Run) -> Result<(), TrialError> {
        let received = self.streams.iter_mut().map(|stream| stream.receive(began, run));
        tokio::try_join!(self.keys.put(0, run), try_join_all(received)).map(drop)
    }
}

impl Watching {
    async fn start(channel: &Channel, key: Bytes, watchers: usize) -> Result<Self, TrialError> {
        let create = |watch_id| {
            let create = WatchCreateRequest { key: key.clone(), watch_id, ..Default::default() };
            frame(&WatchRequest { operation: Some(WatchOperation::Create(create)) })
        };
        let mut call = channel.method("Watch/Watch")?.open(create(1), false).await?;
        let mut seen = vec![0];
        loop {
            let created = response(&mut call).await?;
            if !created.created || created.canceled {
                return Err(TrialError::Wrong(format!("no watch was created: {created:?}")));
            }
            if seen.len() == watchers {
                return Ok(Self { call, seen });
            }
            seen.push(0);
            call.send(create(seen.len() as i64))?;
        }
    }

    /// Receives one event for each watcher, the next one after its last.
    async fn receive(&mut self, began: Instant, run: &Run) -> Result<(), TrialError> {
        for _ in 0..self.seen.len() {
            let response = response(&mut self.call).await?;
            run.record(began);
            let at = usize::try_from(response.watch_id - 1).ok();
            let seen = at.and_then(|at| self.seen.get_mut(at));
            match (seen, put_of(&response)) {
                (Some(seen), Some(put)) if put == *seen + 1 => *seen = put,
                _ => return Err(TrialError::Wrong(format!("not the next event: {response:?}"))),
            }
        }
        Ok(())
    }
}

/// Returns the number of the put that the only event is about.
fn put_of(response: &WatchResponse) -> Option<u64> {
    let [event] = &response.events[..] else { return None };
    let pair = KeyValue::decode(event.kv.clone()).ok()?;
    pair.value.first_chunk().copied().map(u64::from_le_bytes)
}

async fn response(call: &mut Call) -> Result<WatchResponse, String> {
    WatchResponse::decode(call.next().await?).map_err(|error| error.to_string())
}

/// A client that keeps a lease alive.
pub(super) struct Lease {
    id: i64,
    request: Bytes,
    call: Call,
}

impl Lease {
    /// Grants a lease through `leader`, and keeps it alive through `member`.
    pub(super) async fn start(leader: &Channel, member: &Channel) -> Result<Self, TrialError> {
        let grant = LeaseGrantRequest { ttl: SECONDS, id: 0 };
        let LeaseGrantResponse { id, .. } = leader.ask("Lease/LeaseGrant", &grant).await?;
        let request = frame(&LeaseKeepAliveRequest { id });
        let call = member.method("Lease/LeaseKeepAlive")?.open(request.clone(), false).await?;
        let mut lease = Self { id, request, call };
        lease.receive().await?;
        Ok(lease)
    }

    pub(super) async fn operate(&mut self, began: Instant, run: &Run) -> Result<(), TrialError> {
        self.call.send(self.request.clone())?;
        self.receive().await?;
        run.record(began);
        Ok(())
    }

    async fn receive(&mut self) -> Result<(), TrialError> {
        let response = LeaseKeepAliveResponse::decode(self.call.next().await?);
        match response.map_err(|error| error.to_string())? {
            LeaseKeepAliveResponse { id, ttl: SECONDS, .. } if id == self.id => Ok(()),
            other => Err(TrialError::Wrong(format!("the lease was not renewed: {other:?}"))),
        }
    }
}
