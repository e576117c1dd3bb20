//! The service `KV`. Other services reach the keys only through it.

use super::decode::EncodedTxn;
use super::encode::Prepared;
use super::range::{self, LongRange};
use crate::auth::{Allowed, Caller};
use crate::error::Error;
use crate::member::alarms::check_quota;
use crate::member::{Member, OnLoss, propose_with};
use crate::messages::{CompactionRequest, CompactionResponse, RangeStreamResponse};
use crate::state::auth::Right;
use crate::state::txn::guard_revisions;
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
    on_loss: OnLoss,
}

impl Kv {
    pub(super) const fn new(member: Arc<Member>) -> Self {
        Self { member, on_loss: OnLoss::Repeat }
    }

    /// Returns a service that sends each write to one leader only.
    pub(super) fn once(&self) -> Self {
        Self { member: self.member.clone(), on_loss: OnLoss::Fail }
    }

    pub(super) async fn put(
        &self,
        caller: &Caller,
        request: PutRequest,
    ) -> Result<PutResponse, Error> {
        request.check()?;
        let reply = self.write(caller, request.cost(), Operation::Put(request)).await?;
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
        let reply = self.write(caller, 0, Operation::DeleteRange(request)).await?;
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
        let allowed = self.begin_read(caller, &request).await?;
        let response = match range::short(&self.member, &request, &caller.share).await? {
            Some(response) => Prepared::whole(&response),
            None => range::long(&self.member, request, &caller.share).await,
        };
        allowed.confirm(&self.member).and(response)
    }

    /// Answers another service, which asks for few keys.
    pub(super) async fn range_of_few(
        &self,
        caller: &Caller,
        request: RangeRequest,
    ) -> Result<RangeResponse, Error> {
        let allowed = self.begin_read(caller, &request).await?;
        let response = range::few(&self.member, request, &caller.share).await;
        allowed.confirm(&self.member).and(response)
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
        let allowed = self.begin_read(caller, &request).await?;
        let responses = match range::short(&self.member, &request, &caller.share).await? {
            Some(response) => stream::iter([Ok(response)]).left_stream(),
            None => LongRange::open(&self.member, request, &caller.share)
                .await?
                .into_stream()
                .right_stream(),
        };
        // The revision of the range is fixed by now.
        allowed.confirm(&self.member)?;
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
        let member = &self.member;
        member.check_sound()?;
        let allowed = caller.check(member, |access| access.check_txn(member.store(), &request))?;
        let response = range::txn(member, request, &caller.share).await;
        allowed.confirm(member).and(response)
    }

    /// Executes a transaction through the log.
    pub(super) async fn write_txn(
        &self,
        caller: &Caller,
        mut request: TxnRequest,
    ) -> Result<TxnResponse, Error> {
        request.check(self.member.config.txn_ops_max)?;
        let (successes, failures) = (request.success.len(), request.failure.len());
        if self.member.state().rules().ignores_failed_ranges() {
            guard_revisions(&mut request);
        }
        let reply = self.write(caller, request.cost(), Operation::Txn(request)).await?;
        let Reply::Txn(mut response) = reply else { return Err(Error::UnexpectedReply) };
        response.responses.truncate(if response.succeeded { successes } else { failures });
        self.member.complete(&mut response.header);
        Ok(response)
    }

    pub(super) async fn compact(
        &self,
        caller: &Caller,
        request: CompactionRequest,
    ) -> Result<CompactionResponse, Error> {
        let member = &self.member;
        let reply = self.write(caller, 0, Operation::Compaction(request)).await?;
        let Reply::Done { revision } = reply else { return Err(Error::UnexpectedReply) };
        if request.physical {
            wait_for_compaction(member).await?;
        }
        Ok(CompactionResponse { header: member.header(revision) })
    }

    /// Executes an operation through the log, where each member checks the caller's rights. `cost` counts against
    /// the quota.
    pub(super) async fn write(
        &self,
        caller: &Caller,
        cost: u64,
        operation: Operation,
    ) -> Result<Reply, Error> {
        let member = &self.member;
        member.check_sound()?;
        check_quota(member, cost).await?;
        let mut user = caller.user(member)?;
        if member.state().check_proposal(&operation, user.as_ref()).is_err() {
            // This member may not have applied a new right or the end of an alarm yet. The box keeps the future of each put small.
            Box::pin(member.read()).await?;
            user = caller.user(member)?;
            member.state().check_proposal(&operation, user.as_ref())?;
        }
        Ok(propose_with(member, user.as_ref(), operation.into(), self.on_loss).await?.1)
    }

    /// Catches up if the range is linearizable. Then the caller's rights are the newest too, and are checked.
    async fn begin_read(&self, caller: &Caller, range: &RangeRequest) -> Result<Allowed, Error> {
        range.check()?;
        if !range.serializable {
            self.member.read().await?;
        }
        self.member.check_sound()?;
        caller.check(&self.member, |access| access.check(Right::Read, &range.key, &range.range_end))
    }
}

/// Waits until the versions are gone that a compaction has made unreadable.
pub(super) async fn wait_for_compaction(member: &Member) -> Result<(), Error> {
    while member.store().is_compacting() {
        if tokio::time::timeout(COMPACTION_POLL, member.node.ended()).await.is_ok() {
            return Err(Error::Stopped);
        }
        member.await_unlocked().await;
    }
    // The pages are free only once the last removals are in the file.
    let store = member.store().clone();
    Ok(member.budgets.long_reads.run(move || store.commit()).await??)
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
