//! Reads ranges without delaying other requests.
//!
//! A short range is read at once if it is in memory. Any other is read on other threads. A range that is too
//! long for its budget, or has large values, is read while it is sent.
//!
//! A long read on a thread that serves clients would delay all other requests of that thread.
//! Streaming is slower than reading into memory. The member must read a streamed range twice, because gRPC
//! sends the total length first.

use super::encode::Prepared;
use super::read_ahead::read_ahead;
use crate::error::Error;
use crate::member::{Member, Permit, Share};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use prost::Message;
use prost::encoding::bytes::encoded_len_repeated;
use raftwire_mvcc::messages::{RangeRequest, RangeResponse, TxnRequest, TxnResponse};
use raftwire_mvcc::{EncodedRange, Error as StoreError, Hold, RangeReader, Store};
use std::convert::Infallible;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tracing::warn;

/// How long a response may delay compactions.
const HOLD_TIME: Duration = Duration::from_secs(10);

/// The field `kvs` of a response.
const PAIRS: u32 = 2;

/// Returns the response if the range is short.
pub(super) async fn short(
    member: &Member,
    request: &RangeRequest,
    share: &Share,
) -> Result<Option<RangeResponse>, Error> {
    // Each range begins here, also a long one.
    member.store().counts().ranges.add(1);
    let mut response =
        read_short(member, share, request, Store::range_if_cached, Store::range_if_short).await?;
    response.iter_mut().for_each(|response| member.complete(&mut response.header));
    Ok(response)
}

/// Answers a range that is not short, with one response.
pub(super) async fn long(
    member: &Arc<Member>,
    request: RangeRequest,
    share: &Share,
) -> Result<Prepared<RangeResponse>, Error> {
    let (place, this) = (share.responses.take(1).await, member.clone());
    let remote = share.remote;
    let read = move || {
        // If too many ranges are being read in parts, this one may still fit into memory.
        if this.store().has_large_pairs(&request)?
            && let Ok(range) = LongRange::read(&this, &request, Memory(None), remote)
        {
            return Ok(Long::Read(range));
        }
        let mut memory = Memory::take(&this);
        let opened = match this.store().encoded_range(&request, memory.bytes()) {
            Ok(Some(range)) => {
                let len = range.parts.iter().map(Bytes::len).sum();
                return Ok(Long::Encoded { range, len, permit: memory.keep(len) });
            }
            Ok(None) => LongRange::read(&this, &request, memory, remote),
            Err(StoreError::TooLong) => LongRange::read(&this, &request, Memory(None), remote),
            Err(error) => Err(error),
        };
        opened.map(Long::Read)
    };
    match read_long(member, read).await? {
        Long::Read(range) => LongRange { _place: place, ..range }.encode().await,
        Long::Encoded { range: EncodedRange { mut response, parts, .. }, len, permit } => {
            member.complete(&mut response.header);
            let held = (place, permit);
            let parts = stream::iter(parts).map(move |part| {
                // The stream holds the permits until it is dropped.
                let _ = &held;
                Ok(part)
            });
            Prepared::long(response.encoded_len() + len, &response, parts)
        }
    }
}

/// A long range that the store has opened.
enum Long {
    /// Its pairs are encoded, and have `len` bytes.
    Encoded {
        range: EncodedRange,
        len: usize,
        permit: Option<Permit>,
    },
    Read(LongRange),
}

/// The MiB that a long range may take while it is read.
struct Memory(Option<Permit>);

impl Memory {
    /// Reserves a quarter of the budget if that is free. Without it the range is read in parts, which is slower.
    fn take(member: &Member) -> Self {
        Self(member.budgets.range_mib.try_take(Self::mib_max(member)))
    }

    fn mib_max(member: &Member) -> usize {
        member.budgets.range_mib.size as usize / 4
    }

    fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, Permit::num_permits) << 20
    }

    /// Returns a permit for a response of `bytes`. The other reserved memory is freed when `self` is dropped.
    fn keep(&mut self, bytes: usize) -> Option<Permit> {
        let all = self.0.as_mut()?;
        all.split(((bytes >> 20) + 1).min(all.num_permits()))
    }
}

/// Returns a response that has few keys, although the range may have many.
pub(super) async fn few(
    member: &Member,
    request: RangeRequest,
    share: &Share,
) -> Result<RangeResponse, Error> {
    if let Some(response) = short(member, &request, share).await? {
        return Ok(response);
    }
    let store = member.store().clone();
    let mut response = read_long(member, move || store.range(&request)).await?;
    member.complete(&mut response.header);
    Ok(response)
}

/// Answers a transaction that only reads. It may take half of the budget, because it cannot be sent in parts.
pub(super) async fn txn(
    member: &Arc<Member>,
    request: TxnRequest,
    share: &Share,
) -> Result<Prepared<TxnResponse>, Error> {
    let short =
        read_short(member, share, &request, Store::read_txn_if_cached, Store::read_txn_if_short);
    if let Some(mut response) = short.await? {
        member.complete(&mut response.header);
        return Prepared::whole(&response);
    }
    let (place, this) = (Arc::new(share.responses.take(1).await), member.clone());
    read_long(member, move || {
        let budget = &this.budgets.range_mib;
        // A transaction can read the largest value that a client can write, even if that takes the whole budget.
        let message_mib = u32::try_from((this.message_bytes_max >> 20) + 1).unwrap_or(u32::MAX);
        let mib_max = (budget.size / 2).max(message_mib);
        // With less room, a smaller response is still possible.
        let mut sizes = (0..=mib_max.ilog2()).map(|halvings| (mib_max >> halvings) as usize);
        let (mib, mut memory) =
            sizes.find_map(|mib| Some((mib, budget.try_take(mib)?))).ok_or(StoreError::TooLong)?;
        let mut response = match this.store().read_txn(&request, mib.saturating_mul(1 << 20)) {
            Err(StoreError::TooLong) if mib == mib_max as usize => {
                return Ok(Err(Error::TxnTooLong { mib: mib_max }));
            }
            response => response?,
        };
        this.complete(&mut response.header);
        let permit = memory.split(((response.encoded_len() >> 20) + 1).min(memory.num_permits()));
        Ok(Prepared::holding(&response, (permit, place.clone())))
    })
    .await?
}

/// Reads with `cached`, or with `blocking` on another thread if that needs the disk. Returns `None` for a
/// long read.
async fn read_short<Q: Clone + Send + 'static, A: Send + 'static>(
    member: &Member,
    share: &Share,
    request: &Q,
    cached: impl FnOnce(&Store, &Q) -> Result<Option<A>, StoreError>,
    blocking: fn(&Store, &Q) -> Result<A, StoreError>,
) -> Result<Option<A>, Error> {
    member.await_unlocked().await;
    let response = match cached(member.store(), request).transpose() {
        Some(response) => response,
        None => {
            let _place = share.cold_reads.take(1).await;
            let (store, request) = (member.store().clone(), request.clone());
            member.budgets.cold_reads.run(move || blocking(&store, &request)).await?
        }
    };
    match response {
        Err(StoreError::TooLong | StoreError::Replaced) => Ok(None),
        response => Ok(Some(response?)),
    }
}

/// Reads much of the store in turn with others. Begins again if a leader replaces the store.
async fn read_long<T: Send + 'static>(
    member: &Member,
    read: impl Fn() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, Error> {
    let read = move || {
        loop {
            match read() {
                Err(StoreError::Replaced) => {}
                result => return result,
            }
        }
    };
    let result = member.budgets.long_reads.run(read).await?;
    if matches!(result, Err(StoreError::TooLong)) {
        // Responses that their clients do not read now have to make room.
        member.budgets.note_refused_range();
    }
    Ok(result?)
}

/// The pairs of a long range.
pub(super) struct LongRange {
    member: Arc<Member>,
    reader: RangeReader,
    /// The encoded length of the pairs, if they are all in memory.
    len: Option<usize>,
    /// Its part of the member's budgets.
    _permit: Option<Permit>,
    /// Its part of the connection's [`Share`].
    _place: Option<Permit>,
    /// Compactions may go on when this is dropped.
    _end: Option<oneshot::Sender<Infallible>>,
}

impl LongRange {
    pub(super) async fn open(
        member: &Arc<Member>,
        request: RangeRequest,
        share: &Share,
    ) -> Result<Self, Error> {
        let (place, this) = (share.responses.take(1).await, member.clone());
        let remote = share.remote;
        let read = move || Self::read(&this, &request, Memory::take(&this), remote);
        Ok(Self { _place: place, ..read_long(member, read).await? })
    }

    /// Reads all pairs if they fit into `memory`. Blocks the thread.
    fn read(
        member: &Arc<Member>,
        request: &RangeRequest,
        mut memory: Memory,
        remote: impl Display + Send + 'static,
    ) -> Result<Self, StoreError> {
        let (reader, hold) = member.store().range_reader(request, memory.bytes())?;
        let len = hold.is_none().then(|| encoded_len_repeated(PAIRS, reader.in_memory()));
        let _permit = match &hold {
            Some(_) => Some(member.budgets.ranges_in_parts.try_take(1).ok_or(StoreError::TooLong)?),
            None => memory.keep(reader.memory_bytes()),
        };
        let _end = hold.map(|hold| limit(hold, member.store().clone(), remote));
        let member = member.clone();
        Ok(Self { member, reader, len, _permit, _place: None, _end })
    }

    /// Returns one response.
    async fn encode(mut self) -> Result<Prepared<RangeResponse>, Error> {
        let head = self.head();
        let len = match self.len {
            Some(len) => len,
            None => encoded_len(&self.member, self.reader.clone()).await?,
        };
        let (budget, mib) = (&self.member.budgets.range_mib, (len >> 20) + 1);
        let fits = self.len.is_none() && mib <= Memory::mib_max(&self.member);
        let room = fits.then(|| budget.try_take(mib)).flatten().map(|it| (it, self._place.take()));
        let parts = stream::try_unfold(self, |range| async {
            if range.reader.is_at_end() {
                return Ok(None);
            }
            let (parts, range) = range.next(RangeReader::next_encoded).await?;
            Ok::<_, Error>(Some((stream::iter(parts).map(Ok), range)))
        });
        let parts = match room {
            Some(room) => read_ahead(parts.try_flatten(), room).left_stream(),
            None => parts.try_flatten().right_stream(),
        };
        Prepared::long(head.encoded_len() + len, &head, parts)
    }

    /// Returns the range as several responses. Only the last one has the header and the count.
    pub(super) fn into_stream(self) -> impl Stream<Item = Result<RangeResponse, Error>> {
        stream::try_unfold(Some((self.head(), self)), |rest| async {
            let Some((last, range)) = rest else { return Ok(None) };
            let (kvs, range) = range.next(RangeReader::next_part).await?;
            Ok(Some(if range.reader.is_at_end() {
                (RangeResponse { kvs, ..last }, None)
            } else {
                (RangeResponse { kvs, ..Default::default() }, Some((last, range)))
            }))
        })
    }

    /// Returns the response without its pairs.
    fn head(&self) -> RangeResponse {
        let mut response = self.reader.response().clone();
        self.member.complete(&mut response.header);
        response
    }

    async fn next(
        mut self,
        read: fn(&mut RangeReader) -> Result<Vec<Bytes>, StoreError>,
    ) -> Result<(Vec<Bytes>, Self), Error> {
        if self.len.is_some() {
            return Ok((read(&mut self.reader)?, self));
        }
        // If the store is replaced, the reader goes on with the new one.
        let permits = self.member.budgets.long_reads.clone();
        permits.run(move || Ok((read(&mut self.reader)?, self))).await?
    }
}

/// Drops `hold` after [`HOLD_TIME`], or earlier if the caller drops the returned sender.
fn limit(
    hold: Arc<Hold>,
    store: Store,
    remote: impl Display + Send + 'static,
) -> oneshot::Sender<Infallible> {
    let (end, ended) = oneshot::channel();
    tokio::spawn(async move {
        if timeout(HOLD_TIME, ended).await.is_err() && store.is_compacting() {
            warn!("remote-addr" = %remote, "a compaction no longer waits for a client that reads a range slowly");
        }
        drop(hold);
    });
    end
}

/// Returns the encoded length of all pairs. It reads the small ones for this, and the response reads them again.
async fn encoded_len(member: &Member, mut reader: RangeReader) -> Result<usize, Error> {
    let mut len = 0;
    while !reader.is_at_end() {
        let read = move || Ok::<_, StoreError>((reader.skip_encoded()?, reader));
        let part;
        (part, reader) = member.budgets.long_reads.run(read).await??;
        len += part;
    }
    Ok(len)
}
