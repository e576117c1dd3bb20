//! Renews leases.

use super::forward::ASK_AGAIN;
use crate::api::grpc::Requests;
use crate::api::leader::led;
use crate::api::{Api, ApiError};
use crate::messages::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use raftwire_mvcc::Error;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::Status;

/// How many requests of one stream are renewed together. Their ids take 8 KiB.
const STREAM_IDS_MAX: usize = 1024;

/// The renewals of one client. The responses are in the order of the requests.
struct KeepAlive {
    api: Arc<Api>,
    requests: Requests<LeaseKeepAliveRequest>,
    /// The leases of the requests without a response.
    ids: Vec<i64>,
    /// How the requests have ended.
    end: Option<Result<(), Status>>,
}

impl Api {
    pub(in crate::api) fn keep_leases_alive(
        self: Arc<Self>,
        requests: Requests<LeaseKeepAliveRequest>,
    ) -> impl Stream<Item = Result<LeaseKeepAliveResponse, Status>> + Send {
        let client = KeepAlive { api: self, requests, ids: Vec::new(), end: None };
        let batches = stream::try_unfold(client, |mut client| async {
            let responses = client.next().await?;
            Ok::<_, Status>(responses.map(|batch| (stream::iter(batch.map(Ok)), client)))
        });
        batches.try_flatten()
    }

    /// Renews leases at the leader. Returns the times to live of the first ones, and at least one.
    async fn renew(self: &Arc<Self>, ids: &[i64]) -> Result<Vec<i64>, ApiError> {
        let decided = |mut ttls: Vec<i64>| {
            ttls.truncate(ttls.iter().take_while(|ttl| **ttl >= 0).count());
            Some(ttls).filter(|ttls| !ttls.is_empty())
        };
        let here = || async { decided(self.renew_here(ids).await?).ok_or(ApiError::NotLeader) };
        let there = || async { decided(self.forward_renewals(ids).await?).map(Ok) };
        self.here_or_there(here, there).await
    }

    /// Renews leases if this member is the leader. Returns the time to live of each.
    ///
    /// An unknown lease gets 0. An expired one gets [`ASK_AGAIN`], because it lives on if another member
    /// leads before it is revoked.
    ///
    /// A leader that was paused or cut off does not know that it was replaced. So it answers only if a
    /// quorum has confirmed it within the last tick. No election is that fast.
    pub(in crate::api) async fn renew_here(&self, ids: &[i64]) -> Result<Vec<i64>, ApiError> {
        let (node, store) = (&self.server.node, self.store());
        let term = node.with_status(led).ok_or(ApiError::NotLeader)?;
        let asked = node.machine().now();
        let must_confirm =
            store.must_confirm_leases(term, asked).map_err(|_| ApiError::NotLeader)?;
        // The leases must not expire while the quorum is asked.
        let ttls = self.renew_in_memory(ids, asked)?;
        // A follower may have applied the grant of an unknown lease before this member.
        if !must_confirm && !ttls.contains(&0) {
            return Ok(ttls);
        }
        self.confirm_term(term).await?;
        // Without `check_quorum`, a follower votes for another member at any time.
        let config = node.config();
        let valid_for = if config.check_quorum { config.tick } else { Duration::ZERO };
        store.confirm_leases(term, asked, valid_for);
        self.renew_in_memory(ids, node.machine().now())
    }

    fn renew_in_memory(&self, ids: &[i64], now: Duration) -> Result<Vec<i64>, ApiError> {
        let renew = |id: &i64| match self.store().renew_lease(*id, now) {
            Err(Error::NotPrimary) => Err(ApiError::NotLeader),
            Err(Error::LeaseExpired) => Ok(ASK_AGAIN),
            Err(Error::LeaseNotFound) => Ok(0),
            renewed => Ok(renewed?),
        };
        ids.iter().map(renew).collect()
    }
}

impl KeepAlive {
    /// Returns the next responses, or `None` after the last one.
    async fn next(
        &mut self,
    ) -> Result<Option<impl Iterator<Item = LeaseKeepAliveResponse> + use<>>, Status> {
        poll_fn(|context| self.poll_requests(context)).await;
        if self.ids.is_empty() {
            return self.end.take().transpose().map(|_| None);
        }
        // As in etcd, the revision is from before the renewal.
        let header = self.api.header(self.api.store().revision());
        let ttls = self.api.renew(&self.ids).await?;
        let rest = self.ids.split_off(ttls.len().min(self.ids.len()));
        let renewed = std::mem::replace(&mut self.ids, rest).into_iter().zip(ttls);
        Ok(Some(renewed.map(move |(id, ttl)| LeaseKeepAliveResponse { header, id, ttl })))
    }

    /// Takes the requests that have arrived. Waits only if there is nothing to renew.
    fn poll_requests(&mut self, context: &mut Context<'_>) -> Poll<()> {
        while self.end.is_none() && self.ids.len() < STREAM_IDS_MAX {
            match self.requests.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(request))) => self.ids.push(request.id),
                Poll::Ready(Some(Err(status))) => self.end = Some(Err(status)),
                Poll::Ready(None) => self.end = Some(Ok(())),
                Poll::Pending if self.ids.is_empty() => return Poll::Pending,
                Poll::Pending => break,
            }
        }
        Poll::Ready(())
    }
}
