//! Decodes the requests of clients in bounded memory.
//!
//! An empty element of a list has 2 bytes on the wire, and up to a hundred times as many once it is
//! decoded. So the elements are counted first.

use super::share::Share;
use super::{Api, ApiError};
use crate::kv::txn::{LEVELS_USUAL, TxnSize, decode_txn};
use crate::kv::wire::fields;
use bytes::Bytes;
use prost::Message;
use raftwire_consensus::ProposeError;
use raftwire_mvcc::Error;
use raftwire_mvcc::messages::TxnRequest;
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Code, Status};

/// How many fields a request may have, unless it is a transaction. Only addresses are repeated there.
const FIELDS_MAX: usize = 256;

/// The operations and conditions of all levels of a transaction may be so many times `--max-txn-ops`.
const PARTS_PER_OP: usize = 256;
/// A transaction with up to so many operations and conditions never waits.
const PARTS_FREE: usize = 8;
/// How many operations and conditions the open transactions may have together. Each takes up to 512 bytes.
pub(super) const PARTS_MAX: u32 = 1 << 17;

const MALFORMED: ApiError =
    ApiError::Other(Code::Internal, "grpc: error unmarshalling request: malformed protobuf");

/// The request of a method.
pub(super) trait FromClient: Sized {
    fn from_client(message: Bytes) -> Result<Self, Status>;
}

impl<Q: Message + Default> FromClient for Q {
    fn from_client(message: Bytes) -> Result<Self, Status> {
        if message.len() > 2 * FIELDS_MAX && fields(&message).nth(FIELDS_MAX).is_some() {
            let text = format!("grpc: the request has more than {FIELDS_MAX} fields");
            return Err(Status::invalid_argument(text));
        }
        let invalid =
            |error| Status::internal(format!("grpc: error unmarshalling request: {error}"));
        Q::decode(message).map_err(invalid)
    }
}

/// A transaction for [`Api::decode_txn`].
pub(super) struct EncodedTxn(Bytes);

impl FromClient for EncodedTxn {
    fn from_client(message: Bytes) -> Result<Self, Status> {
        Ok(Self(message))
    }
}

impl Api {
    /// Decodes a transaction once there is room for it. Keep the permits as long as the transaction.
    pub(super) async fn decode_txn(
        &self,
        EncodedTxn(message): EncodedTxn,
        share: &Share,
    ) -> Result<(TxnRequest, [Option<OwnedSemaphorePermit>; 2]), ApiError> {
        let TxnSize { parts, levels, list_max, .. } =
            TxnSize::of(&message).map_err(|_| MALFORMED)?;
        let parts_max = self.txn_ops_max.saturating_mul(PARTS_PER_OP);
        if list_max > self.txn_ops_max || parts > parts_max || levels > LEVELS_USUAL {
            return Err(Error::TooManyOperations.into());
        }
        let mut permits = [None, None];
        if parts > PARTS_FREE {
            let parts = u32::try_from(parts).unwrap_or(u32::MAX).min(PARTS_MAX);
            let (share, all) = (share.clone(), self.txn_parts.clone());
            let acquired =
                async { [share.txn_parts(parts).await, all.acquire_many_owned(parts).await.ok()] };
            permits = self.in_time(acquired).await.map_err(|_| ProposeError::TooManyRequests)?;
        }
        Ok((decode_txn(&message, &message).map_err(|_| MALFORMED)?, permits))
    }
}
