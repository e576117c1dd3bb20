//! Decodes the requests of clients in bounded memory.
//!
//! An empty element of a list has 2 bytes on the wire, and up to a hundred times as many once it is
//! decoded. So the elements are counted first.

use crate::error::Error;
use crate::member::{Member, Permit, Share};
use crate::state::txn::{LEVELS_USUAL, TxnSize, decode_txn};
use crate::state::wire::{Malformed, fields};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use prost::Message;
use raftwire_mvcc::messages::TxnRequest;

/// How many fields a request may have, unless it is a transaction. Only addresses are repeated there.
const FIELDS_MAX: usize = 256;

/// The operations and conditions of all levels of a transaction may be so many times `--max-txn-ops`.
const PARTS_PER_OP: usize = 256;
/// A transaction with up to so many operations and conditions never waits.
const PARTS_FREE: usize = 8;

/// The encoded requests of a call.
pub(crate) enum Input {
    One(Bytes),
    /// The stream may be polled after its end.
    Many(BoxStream<'static, Result<Bytes, Error>>),
}

/// The requests of a stream. They may be polled after their end.
pub(super) type Requests<Q> = BoxStream<'static, Result<Q, Error>>;

/// The argument type of a service function whose request is the protobuf message `Q`.
pub(super) trait Request<Q>: Sized {
    fn from_client(message: Bytes) -> Result<Self, Error>;
}

impl Input {
    /// Returns the first request.
    pub(super) async fn one<Q, R: Request<Q>>(self) -> Result<R, Error> {
        R::from_client(match self {
            Self::One(message) => message,
            Self::Many(mut messages) => messages.next().await.ok_or(Error::NoMessage)??,
        })
    }

    pub(super) fn many<Q: Message + Default + 'static>(self) -> Requests<Q> {
        let messages = match self {
            Self::One(message) => stream::iter([Ok(message)]).boxed(),
            Self::Many(messages) => messages,
        };
        messages.map(|message| Q::from_client(message?)).boxed()
    }
}

impl<Q: Message + Default> Request<Q> for Q {
    fn from_client(message: Bytes) -> Result<Self, Error> {
        if message.len() > 2 * FIELDS_MAX && fields(&message).nth(FIELDS_MAX).is_some() {
            return Err(Error::TooManyFields { max: FIELDS_MAX });
        }
        Q::decode(message).map_err(|error| Error::Malformed { cause: error.to_string() })
    }
}

/// A transaction that is not decoded yet.
pub(super) struct EncodedTxn(Bytes);

impl Request<TxnRequest> for EncodedTxn {
    fn from_client(message: Bytes) -> Result<Self, Error> {
        Ok(Self(message))
    }
}

impl EncodedTxn {
    /// Decodes it once there is room. Keep the permits as long as the transaction.
    pub(super) async fn decode(
        self,
        member: &Member,
        share: &Share,
    ) -> Result<(TxnRequest, [Option<Permit>; 2]), Error> {
        let malformed = |error: Malformed| Error::Malformed { cause: error.to_string() };
        let TxnSize { parts, levels, list_max, .. } = TxnSize::of(&self.0).map_err(malformed)?;
        let ops_max = member.config.txn_ops_max;
        if list_max > ops_max
            || parts > ops_max.saturating_mul(PARTS_PER_OP)
            || levels > LEVELS_USUAL
        {
            return Err(Error::TooManyOperations);
        }
        let mut permits = [None, None];
        if parts > PARTS_FREE {
            let all = &member.budgets.txn_parts;
            let taken = async { [share.txn_parts.take(parts).await, all.take(parts).await] };
            permits = member.in_time(taken).await.map_err(|_| Error::TooManyRequests)?;
        }
        Ok((decode_txn(&self.0, &self.0).map_err(malformed)?, permits))
    }
}
