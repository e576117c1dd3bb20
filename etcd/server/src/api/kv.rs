//! The service `KV`, except what only reads.

use super::decode::EncodedTxn;
use super::grpc::Encoded;
use super::share::Share;
use super::{Api, ApiError};
use crate::kv::{Operation, Reply};
use crate::messages::{CompactionRequest, CompactionResponse};
use raftwire_consensus::ProposeError;
use raftwire_mvcc::is_read_only;
use raftwire_mvcc::messages::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, Request,
    RequestOp, TxnRequest, TxnResponse,
};
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;

/// How often a physical compaction checks whether the old versions are gone.
const COMPACTION_POLL: Duration = Duration::from_millis(10);

impl Api {
    pub(super) async fn put(self: Arc<Self>, request: PutRequest) -> Result<PutResponse, ApiError> {
        request.check()?;
        self.check_quota(request.cost())?;
        let Reply::Put(mut response) = self.propose(Operation::Put(request)).await? else {
            return Err(ApiError::UNEXPECTED);
        };
        self.complete(&mut response.header);
        Ok(response)
    }

    pub(super) async fn delete_range(
        self: Arc<Self>,
        request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, ApiError> {
        request.check()?;
        let operation = Operation::DeleteRange(request);
        let Reply::DeleteRange(mut response) = self.propose(operation).await? else {
            return Err(ApiError::UNEXPECTED);
        };
        self.complete(&mut response.header);
        Ok(response)
    }

    /// Answers a transaction of a client.
    pub(super) async fn encoded_txn(
        self: Arc<Self>,
        request: EncodedTxn,
        share: Share,
    ) -> Result<Encoded, ApiError> {
        let (request, _permits) = self.decode_txn(request, &share).await?;
        if !is_read_only(&request) {
            return Encoded::whole(&self.clone().txn(request).await?);
        }
        request.check(self.txn_ops_max)?;
        if !all_ranges(&request, |range| range.serializable) {
            self.read().await?;
        }
        self.clone().read_txn(request, share).await
    }

    /// Executes a transaction through the log.
    pub(super) async fn txn(self: Arc<Self>, request: TxnRequest) -> Result<TxnResponse, ApiError> {
        request.check(self.txn_ops_max)?;
        self.check_quota(request.cost())?;
        let Reply::Txn(mut response) = self.propose(Operation::Txn(request)).await? else {
            return Err(ApiError::UNEXPECTED);
        };
        self.complete(&mut response.header);
        Ok(response)
    }

    pub(super) async fn compact(
        self: Arc<Self>,
        request: CompactionRequest,
    ) -> Result<CompactionResponse, ApiError> {
        let Reply::Done { revision } = self.propose(Operation::Compaction(request)).await? else {
            return Err(ApiError::UNEXPECTED);
        };
        while request.physical && self.store().is_compacting() {
            if self.server.node.since_tick() > self.timeout {
                return Err(ProposeError::Timeout.into());
            }
            tokio::time::sleep(COMPACTION_POLL).await;
        }
        Ok(CompactionResponse { header: self.header(revision) })
    }

    /// Refuses a request for which the database has no room.
    pub(super) fn check_quota(&self, cost: u64) -> Result<(), ApiError> {
        if self.store().has_room(cost, self.quota_bytes) {
            return Ok(());
        }
        Err(ApiError::Other(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded"))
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
