//! The service `KV`. Other services reach the keys only through it.

use super::decode::EncodedTxn;
use super::encode::Prepared;
use super::range::{self, LongRange};
use crate::auth::Caller;
use crate::error::Error;
use crate::member::{Member, propose};
use crate::messages::{CompactionRequest, CompactionResponse, RangeStreamResponse};
use crate::state::{Operation, Reply};
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use raftwire_mvcc::is_read_only;
use raftwire_mvcc::messages::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    Request, RequestOp, TxnRequest, TxnResponse,
};
use std::sync::Arc;
use std::time::Duration;

/// How often a physical compaction checks whether the old versions are gone.
const COMPACTION_POLL: Duration = Duration::from_millis(10);

#[derive(Clone, Debug)]
pub(super) struct Kv {
    pub(super) member: Arc<Member>,
}

impl Kv {
    pub(super) async fn put(
        &self,
        caller: &Caller,
        request: PutRequest,
    ) -> Result<PutResponse, Error> {
        request.check()?;
        self.member.check_quota(request.cost())?;
        let reply = propose(&self.member, caller.user(), Operation::Put(request)).await?;
        let Reply::Put(mut response) = reply else { return Err(Error::UnexpectedReply) };
        self.member.complete(&mut response.header);
        Ok(response)
    }

    pub(super) async fn delete_range(
        &self,
        caller: &Caller,
        request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Error> {
        request.check()?;
        let reply = propose(&self.member, caller.user(), Operation::DeleteRange(request)).await?;
        let Reply::DeleteRange(mut response) = reply else { return Err(Error::UnexpectedReply) };
        self.member.complete(&mut response.header);
        Ok(response)
    }

    pub(super) async fn range(
        &self,
        caller: &Caller,
        request: RangeRequest,
    ) -> Result<Prepared<RangeResponse>, Error> {
        if !request.serializable {
            self.member.check_not_learner()?;
        }
        match range::short(&self.member, &request, &caller.share).await? {
            Some(response) => Prepared::whole(&response),
            None => LongRange::open(&self.member, request, &caller.share).await?.encode().await,
        }
    }

    /// Answers another service, which asks for few keys.
    pub(super) async fn range_of_few(
        &self,
        caller: &Caller,
        request: RangeRequest,
    ) -> Result<RangeResponse, Error> {
        range::few(&self.member, request, &caller.share).await
    }

    pub(super) async fn range_stream(
        &self,
        caller: &Caller,
        request: RangeRequest,
    ) -> Result<impl Stream<Item = Result<RangeStreamResponse, Error>> + use<>, Error> {
        if request.has_custom_order() {
            return Err(Error::StreamOrder);
        }
        if request.has_revision_filters() {
            return Err(Error::StreamFilters);
        }
        let responses = match range::short(&self.member, &request, &caller.share).await? {
            Some(response) => stream::iter([Ok(response)]).left_stream(),
            None => LongRange::open(&self.member, request, &caller.share)
                .await?
                .into_stream()
                .right_stream(),
        };
        Ok(responses.map_ok(|response| RangeStreamResponse { response: Some(response) }))
    }

    pub(super) async fn txn(
        &self,
        caller: &Caller,
        request: EncodedTxn,
    ) -> Result<Prepared<TxnResponse>, Error> {
        let (request, _permits) = request.decode(&self.member, &caller.share).await?;
        if !is_read_only(&request) {
            return Prepared::whole(&self.write_txn(caller, request).await?);
        }
        request.check(self.member.config.txn_ops_max)?;
        if !all_ranges(&request, |range| range.serializable) {
            self.member.read().await?;
        }
        range::txn(&self.member, request, &caller.share).await
    }

    /// Executes a transaction through the log.
    pub(super) async fn write_txn(
        &self,
        caller: &Caller,
        request: TxnRequest,
    ) -> Result<TxnResponse, Error> {
        request.check(self.member.config.txn_ops_max)?;
        self.member.check_quota(request.cost())?;
        let reply = propose(&self.member, caller.user(), Operation::Txn(request)).await?;
        let Reply::Txn(mut response) = reply else { return Err(Error::UnexpectedReply) };
        self.member.complete(&mut response.header);
        Ok(response)
    }

    pub(super) async fn compact(
        &self,
        caller: &Caller,
        request: CompactionRequest,
    ) -> Result<CompactionResponse, Error> {
        let member = &self.member;
        let reply = propose(member, caller.user(), Operation::Compaction(request)).await?;
        let Reply::Done { revision } = reply else { return Err(Error::UnexpectedReply) };
        while request.physical && member.store().is_compacting() {
            if member.server.node.since_tick() > member.timeout {
                return Err(Error::Timeout);
            }
            tokio::time::sleep(COMPACTION_POLL).await;
        }
        Ok(CompactionResponse { header: member.header(revision) })
    }
}

/// Returns whether a condition is true for all ranges of a transaction that only reads.
fn all_ranges(request: &TxnRequest, condition: fn(&RangeRequest) -> bool) -> bool {
    let all = |ops: &[RequestOp]| {
        ops.iter().all(|op| match &op.request {
            Some(Request::Range(range)) => condition(range),
            Some(Request::Txn(txn)) => all_ranges(txn, condition),
            _ => false,
        })
    };
    all(&request.success) && all(&request.failure)
}
