//! The stream on which a client renews its leases.

use super::decode::Requests;
use crate::auth::Caller;
use crate::error::Error;
use crate::member::Member;
use crate::messages::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use crate::peer::Renewer;
use crate::state::auth::Right;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

/// How many requests of one stream are renewed together. Their ids take 8 KiB.
const STREAM_IDS_MAX: usize = 1024;

/// The renewals of one client. The responses are in the order of the requests.
struct KeepAlive {
    member: Arc<Member>,
    renewer: Arc<Renewer>,
    caller: Caller,
    requests: Requests<LeaseKeepAliveRequest>,
    /// The leases of the requests without a response.
    ids: Vec<i64>,
    /// How the requests have ended.
    end: Option<Result<(), Error>>,
}

pub(super) fn responses(
    member: Arc<Member>,
    renewer: Arc<Renewer>,
    caller: Caller,
    requests: Requests<LeaseKeepAliveRequest>,
) -> impl Stream<Item = Result<LeaseKeepAliveResponse, Error>> + Send {
    let client = KeepAlive { member, renewer, caller, requests, ids: Vec::new(), end: None };
    let batches = stream::try_unfold(client, |mut client| async {
        let responses = client.next().await?;
        Ok::<_, Error>(responses.map(|batch| (stream::iter(batch.map(Ok)), client)))
    });
    batches.try_flatten()
}

impl KeepAlive {
    /// Returns the next responses, or `None` after the last one.
    async fn next(
        &mut self,
    ) -> Result<Option<impl Iterator<Item = LeaseKeepAliveResponse> + use<>>, Error> {
        poll_fn(|context| self.poll_requests(context)).await;
        if self.ids.is_empty() {
            return self.end.take().transpose().map(|_| None);
        }
        // As in etcd, the revision is from before the renewal.
        let header = self.member.current_header();
        let ttls = self.renewer.renew(&self.ids).await?;
        let rest = self.ids.split_off(ttls.len().min(self.ids.len()));
        let renewed = std::mem::replace(&mut self.ids, rest).into_iter().zip(ttls);
        Ok(Some(renewed.map(move |(id, ttl)| LeaseKeepAliveResponse { header, id, ttl })))
    }

    /// Returns the id of a lease if the caller may write all its keys.
    fn allowed(&self, id: i64) -> Result<i64, Error> {
        let (member, store) = (&self.member, self.member.store());
        self.caller.check(member, |access| access.check_lease(store, Right::Write, id)).map(|_| id)
    }

    /// Takes the requests that have arrived. Waits only if there is nothing to renew.
    fn poll_requests(&mut self, context: &mut Context<'_>) -> Poll<()> {
        while self.end.is_none() && self.ids.len() < STREAM_IDS_MAX {
            match self.requests.poll_next_unpin(context) {
                Poll::Ready(Some(request)) => match request.and_then(|it| self.allowed(it.id)) {
                    Ok(id) => self.ids.push(id),
                    Err(error) => self.end = Some(Err(error)),
                },
                Poll::Ready(None) => self.end = Some(Ok(())),
                Poll::Pending if self.ids.is_empty() => return Poll::Pending,
                Poll::Pending => break,
            }
        }
        Poll::Ready(())
    }
}
