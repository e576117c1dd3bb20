//! The methods that read ranges.
//!
//! A short range is read at once. A long one is read on other threads, so that it does not delay other
//! requests. If it has more than 128 MiB, it is read while it is sent.

use super::grpc::Encoded;
use super::share::Share;
use super::{Api, ApiError};
use crate::messages::RangeStreamResponse;
use bytes::Bytes;
use futures_util::stream;
use prost::Message;
use prost::encoding::bytes::encoded_len_repeated;
use raftwire_mvcc::messages::{RangeRequest, RangeResponse, TxnRequest};
use raftwire_mvcc::{Error, Hold, RangeReader};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, oneshot};
use tokio::time::timeout;
use tonic::{Code, Status};

/// How many long ranges are read at the same time. Other processors serve short requests.
static READING: Semaphore = Semaphore::const_new(2);

/// The most that is read at once for a response, in MiB. Reading in parts takes two to four times as long.
const WHOLE_MIB_MAX: u32 = 128;

/// The most that a transaction may read, in MiB. Its response cannot be read in parts.
const TXN_MIB_MAX: u32 = 256;

const TXN_TOO_LONG: ApiError = ApiError::Other(
    Code::ResourceExhausted,
    "etcdserver: the transaction reads more than 256 MiB, use separate range requests",
);

/// The memory for all responses that are read at once, in MiB.
static MEMORY: Semaphore = Semaphore::const_new(4 * WHOLE_MIB_MAX as usize);

/// How many other responses are read in parts. Each takes 256 KiB, and one more value.
static PARTS: Semaphore = Semaphore::const_new(256);

/// How long a response may delay compactions.
const HOLD_TIME: Duration = Duration::from_secs(10);

/// The field `kvs` of a response.
const PAIRS: u32 = 2;

/// The pairs of a long range.
struct LongRange {
    reader: RangeReader,
    /// The encoded length of the pairs, if they are all in memory.
    len: Option<usize>,
    /// A permit of [`MEMORY`] or [`PARTS`].
    _permit: Option<SemaphorePermit<'static>>,
    /// A permit of the connection's [`Share`].
    _place: Option<OwnedSemaphorePermit>,
    /// Compactions may go on when this is dropped.
    _end: Option<oneshot::Sender<Infallible>>,
}

impl Api {
    /// Answers a request of this member itself, which is for few keys.
    pub(super) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, ApiError> {
        match self.short_range(&request).await? {
            Some(response) => Ok(response),
            None => {
                let store = self.store().clone();
                let mut response = read_long(move || store.range(&request)).await?;
                self.complete(&mut response.header);
                Ok(response)
            }
        }
    }

    /// Answers a request of a client.
    pub(super) async fn encoded_range(
        self: Arc<Self>,
        request: RangeRequest,
        share: Share,
    ) -> Result<Encoded, ApiError> {
        if !request.serializable {
            self.check_not_learner()?;
        }
        match self.short_range(&request).await? {
            Some(response) => Encoded::whole(&response),
            None => {
                let (range, response) = self.long_range(request, share).await?;
                range.encode(&response).await
            }
        }
    }

    pub(super) async fn range_stream(
        self: Arc<Self>,
        request: RangeRequest,
        share: Share,
    ) -> Result<Encoded, ApiError> {
        let unsupported = |text| ApiError::Other(Code::Unimplemented, text);
        if request.has_custom_order() {
            return Err(unsupported("RangeStream does not support custom sort orders"));
        }
        if request.has_revision_filters() {
            return Err(unsupported("RangeStream does not support revision filters"));
        }
        let part = |response| RangeStreamResponse { response: Some(response) };
        if let Some(response) = self.short_range(&request).await? {
            return Encoded::whole(&part(response));
        }
        let range = self.long_range(request, share).await?;
        let parts = stream::try_unfold(Some(range), move |rest| async move {
            let Some((range, last)) = rest else { return Ok(None) };
            let (kvs, range) = range.next_part().await?;
            Ok(Some(if range.reader.is_at_end() {
                (part(RangeResponse { kvs, ..last }), None)
            } else {
                (part(RangeResponse { kvs, ..Default::default() }), Some((range, last)))
            }))
        });
        Ok(Encoded::stream(parts))
    }

    /// Answers a transaction that only reads.
    pub(super) async fn read_txn(
        self: Arc<Self>,
        request: TxnRequest,
        share: Share,
    ) -> Result<Encoded, ApiError> {
        match self.store().read_txn_if_short(&request) {
            Err(Error::TooLong | Error::Replaced) => {}
            response => {
                let mut response = response?;
                self.complete(&mut response.header);
                return Encoded::whole(&response);
            }
        }
        let place = Arc::new(share.place().await);
        read_long(move || {
            // With less room, a smaller response is still possible.
            let mut sizes = (0..=TXN_MIB_MAX.ilog2()).map(|halvings| TXN_MIB_MAX >> halvings);
            let mut memory =
                sizes.find_map(|mib| MEMORY.try_acquire_many(mib).ok()).ok_or(Error::TooLong)?;
            let mib = memory.num_permits();
            let mut response = match self.store().read_txn(&request, mib << 20) {
                Err(Error::TooLong) if mib == TXN_MIB_MAX as usize => return Ok(Err(TXN_TOO_LONG)),
                response => response?,
            };
            self.complete(&mut response.header);
            let permit = memory.split(((response.encoded_len() >> 20) + 1).min(mib));
            Ok(Encoded::holding(&response, (permit, place.clone())))
        })
        .await?
    }

    /// Returns the response if reading takes little time.
    async fn short_range(&self, request: &RangeRequest) -> Result<Option<RangeResponse>, ApiError> {
        request.check()?;
        if !request.serializable {
            self.read().await?;
        }
        match self.store().range_if_short(request) {
            Err(Error::TooLong | Error::Replaced) => Ok(None),
            response => {
                let mut response = response?;
                self.complete(&mut response.header);
                Ok(Some(response))
            }
        }
    }

    /// Returns the pairs, and the response without them.
    async fn long_range(
        &self,
        request: RangeRequest,
        share: Share,
    ) -> Result<(LongRange, RangeResponse), ApiError> {
        let place = share.place().await;
        let store = self.store().clone();
        let open = move || {
            let mut memory = MEMORY.try_acquire_many(WHOLE_MIB_MAX).ok();
            let bytes_max = if memory.is_some() { (WHOLE_MIB_MAX as usize) << 20 } else { 0 };
            let (reader, hold) = store.range_reader(&request, bytes_max)?;
            let len = hold.is_none().then(|| encoded_len_repeated(PAIRS, reader.in_memory()));
            let _permit = match &hold {
                Some(_) => Some(PARTS.try_acquire().map_err(|_| Error::TooLong)?),
                None => {
                    let mib = (reader.memory_bytes() >> 20) + 1;
                    memory.as_mut().and_then(|all| all.split(mib.min(WHOLE_MIB_MAX as usize)))
                }
            };
            Ok(LongRange { reader, len, _permit, _place: None, _end: hold.map(limit) })
        };
        let range = LongRange { _place: place, ..read_long(open).await? };
        let mut response = range.reader.response().clone();
        self.complete(&mut response.header);
        Ok((range, response))
    }
}

/// Drops `hold` after [`HOLD_TIME`], or earlier if the caller drops the returned sender.
fn limit(hold: Arc<Hold>) -> oneshot::Sender<Infallible> {
    let (end, ended) = oneshot::channel();
    tokio::spawn(async move {
        let _ = timeout(HOLD_TIME, ended).await;
        drop(hold);
    });
    end
}

impl LongRange {
    async fn next_part(mut self) -> Result<(Vec<Bytes>, Self), ApiError> {
        if self.len.is_some() {
            return Ok((self.reader.next_part()?, self));
        }
        // If the store is replaced, the reader goes on with the new one.
        Api::run_in_turn(&READING, move || Ok((self.reader.next_part()?, self))).await?
    }

    /// Encodes a response. `head` has all fields except the pairs.
    async fn encode(self, head: &RangeResponse) -> Result<Encoded, ApiError> {
        let len = match self.len {
            Some(len) => len,
            None => encoded_len(self.reader.clone()).await?,
        };
        let parts = stream::try_unfold(self, |range| async {
            if range.reader.is_at_end() {
                return Ok::<_, Status>(None);
            }
            let (kvs, range) = range.next_part().await?;
            // The pairs of several responses in a row are one list.
            let part = RangeResponse { kvs, ..Default::default() }.encode_to_vec();
            Ok(Some((Bytes::from(part), range)))
        });
        Encoded::parts(head.encoded_len() + len, head, parts)
    }
}

/// Returns the encoded length of all pairs. It reads them once for this, and the response reads them again.
async fn encoded_len(mut reader: RangeReader) -> Result<usize, ApiError> {
    let mut len = 0;
    while !reader.is_at_end() {
        let read =
            move || Ok::<_, Error>((encoded_len_repeated(PAIRS, &reader.next_part()?), reader));
        let part;
        (part, reader) = Api::run_in_turn(&READING, read).await??;
        len += part;
    }
    Ok(len)
}

/// Reads much of the store in turn with others. Begins again if a leader replaces the store.
async fn read_long<T: Send + 'static>(
    read: impl Fn() -> Result<T, Error> + Send + 'static,
) -> Result<T, ApiError> {
    let read = move || {
        loop {
            match read() {
                Err(Error::Replaced) => {}
                result => return result,
            }
        }
    };
    Ok(Api::run_in_turn(&READING, read).await??)
}
