//! Reading keys at one revision.

use crate::error::Error;
use crate::key_range::{End, KeyRange};
use crate::messages::{
    KeyValue, RangeRequest, RangeResponse, ResponseHeader, SortOrder, SortTarget,
};
use crate::revision::Revision;
use crate::schema;
use crate::state::{OnMiss, Saved, State};
use bytes::Bytes;
use prost::Message;
use std::cmp::Ordering;
use std::mem;

/// How many keys a reader looks at before it releases the lock, so that writes can go on.
pub(crate) const KEYS_PER_LOCK: usize = 1000;

/// What a pair takes in memory besides its bytes.
pub(crate) const PAIR_BYTES: usize = 64;

/// After this many pairs from the file, a reader estimates the size of the others.
const SAMPLED_PAIRS: usize = 32;

/// Where requests read: the store, or a transaction that sees its own changes.
pub(crate) trait Source {
    /// Returns the revision that the requests see.
    fn revision(&self) -> i64;

    /// Returns the lowest revision that the requests can see.
    fn compacted(&self) -> i64;

    /// Reads the state. The store is locked meanwhile. Fails if the state was replaced.
    fn with<T>(&self, read: impl FnOnce(&State) -> T) -> Result<T, Error>;

    /// Counts what a request reads. Fails if that is more than it may.
    fn spend(&self, _keys: usize, _bytes: usize) -> Result<(), Error> {
        Ok(())
    }

    /// Announces that the request will read about `bytes` more. The source may fail now if that exceeds its limit.
    fn expect(&self, _bytes: usize) -> Result<(), Error> {
        Ok(())
    }

    /// Returns what the requests do if a pair is not in memory.
    fn on_miss(&self) -> OnMiss {
        OnMiss::Wait
    }
}

/// What [`find`] returns of each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// The stored pair.
    Pair,
    /// The pair without its value. Usually the index has all of it.
    WithoutValue,
}

/// The keys of a range at one revision.
#[derive(Debug, Default)]
pub(crate) struct Found {
    /// The pairs, each an encoded [`KeyValue`], in the order of their keys.
    pub(crate) pairs: Vec<Bytes>,
    /// The number of keys in the range, including those beyond the limit.
    pub(crate) count: i64,
    /// The revision and the position in `pairs` of each pair that still has to be read from the file.
    pub(crate) in_file: Vec<(Revision, usize)>,
    /// The file, if it has some of the pairs.
    pub(crate) saved: Option<Saved>,
}

impl Found {
    /// Reads the missing pairs from the file. It reads them in file order, so that it reads each page once.
    fn read_file(&mut self, source: &impl Source) -> Result<(), Error> {
        let Some(mut saved) = self.saved.take().map(Saved::into_pairs) else { return Ok(()) };
        self.in_file.sort_unstable();
        let (count, mut bytes) = (self.in_file.len(), 0);
        for (read, (revision, position)) in (1..).zip(mem::take(&mut self.in_file)) {
            let pair = saved.get(revision, false)?;
            source.spend(0, pair.len())?;
            bytes += pair.len();
            if read == SAMPLED_PAIRS {
                source.expect((bytes / read).saturating_mul(count - read))?;
            }
            self.pairs[position] = pair;
        }
        Ok(())
    }
}

/// Returns the keys of a range at a revision, but not more than `pairs_max` pairs.
pub(crate) fn find(
    source: &impl Source,
    range: &KeyRange<&[u8]>,
    revision: i64,
    pairs_max: usize,
    content: Content,
) -> Result<Found, Error> {
    let mut found = locate(source, range, revision, pairs_max, content)?;
    found.read_file(source)?;
    Ok(found)
}

/// Does what [`find`] does, but does not read the file.
pub(crate) fn locate(
    source: &impl Source,
    range: &KeyRange<&[u8]>,
    revision: i64,
    pairs_max: usize,
    content: Content,
) -> Result<Found, Error> {
    let mut found = Found::default();
    let mut after: Option<Vec<u8>> = None;
    let (mut keys_seen, mut bytes) = (0, 0);
    loop {
        after = source.with(|state| {
            let mut last = None;
            for span in state.index.spans(range, after.as_deref()) {
                for (at, history) in span.histories.iter().enumerate() {
                    let Some(version) = state.version_at(history, revision) else { continue };
                    found.count += 1;
                    if found.pairs.len() == pairs_max {
                        continue;
                    }
                    found.pairs.push(match (content, version.latest) {
                        (Content::WithoutValue, Some(latest)) => latest
                            .without_value(span.key(at).to_vec().into())
                            .encode_to_vec()
                            .into(),
                        _ => state.unsaved_pair(version.revision).cloned().unwrap_or_else(|| {
                            found.in_file.push((version.revision, found.pairs.len()));
                            Bytes::new()
                        }),
                    });
                    bytes += PAIR_BYTES + found.pairs.last().map_or(0, Bytes::len);
                }
                keys_seen += span.histories.len();
                if keys_seen >= KEYS_PER_LOCK {
                    last = Some(span.key(span.histories.len() - 1).to_vec());
                    break;
                }
            }
            found.saved =
                (!found.in_file.is_empty()).then(|| state.saved.reading(source.on_miss()));
            last
        })?;
        source.spend(mem::take(&mut keys_seen), mem::take(&mut bytes))?;
        if after.is_none() {
            return Ok(found);
        }
    }
}

/// Returns the pair of one key.
pub(crate) fn find_one(source: &impl Source, key: &[u8]) -> Result<Option<Bytes>, Error> {
    let range = KeyRange { start: key, end: End::Single };
    Ok(find(source, &range, source.revision(), 1, Content::Pair)?.pairs.pop())
}

/// Checks that a request may read at `revision`. 0 is the current one.
///
/// Range requests take negative revisions for 0, but transactions check them here, as in etcd.
pub(crate) fn check_revision(source: &impl Source, revision: i64) -> Result<(), Error> {
    if revision > source.revision() {
        return Err(Error::FutureRevision);
    }
    if revision != 0 && revision < source.compacted() {
        return Err(Error::Compacted);
    }
    Ok(())
}

/// Answers a request.
pub(crate) fn range(source: &impl Source, request: &RangeRequest) -> Result<RangeResponse, Error> {
    let current = source.revision();
    let (revision, limit) = (request.revision_or(current), request.pairs_max());
    check_revision(source, revision)?;
    let pairs_max = match limit {
        _ if request.count_only => 0,
        // One more shows whether there are more.
        Some(limit) if !needs_all(request) => limit.saturating_add(1),
        _ => usize::MAX,
    };
    // The index does not have the values that a request may sort by.
    let needs_values = !request.keys_only || request.sort_target() == SortTarget::Value;
    let content = if needs_values { Content::Pair } else { Content::WithoutValue };
    let range = KeyRange::new(&request.key, &request.range_end);
    let Found { mut pairs, count, .. } = find(source, &range, revision, pairs_max, content)?;
    if selects(request) {
        pairs = select(request, &pairs)?;
    }
    let more = limit.is_some_and(|limit| pairs.len() > limit);
    pairs.truncate(limit.unwrap_or(usize::MAX));
    if request.keys_only {
        for pair in &mut pairs {
            let decoded = decode(pair)?;
            // etcd takes these pairs from its index, which has no leases.
            let lease = if needs_values { decoded.lease } else { 0 };
            *pair = KeyValue { value: Bytes::new(), lease, ..decoded }.encode_to_vec().into();
        }
    }
    Ok(RangeResponse { header: ResponseHeader::at(current), kvs: pairs, more, count })
}

/// Returns whether the response has the stored pairs in the order of their keys. It can then be read in parts.
pub(crate) fn is_divisible(request: &RangeRequest) -> bool {
    !request.keys_only && !request.count_only && !selects(request)
}

/// Returns whether a request filters or sorts the pairs, which the index returns in the order of their keys.
pub(crate) fn selects(request: &RangeRequest) -> bool {
    needs_all(request) || request.sort_target() != SortTarget::Key
}

/// Returns whether a request must look at all keys of the range before it applies the limit.
///
/// Without a sort order, etcd applies the limit first, even if there is a sort target.
fn needs_all(request: &RangeRequest) -> bool {
    request.has_custom_order() || request.has_revision_filters()
}

impl RangeRequest {
    /// Returns the revision that the request names, or `current` if it names none.
    pub(crate) const fn revision_or(&self, current: i64) -> i64 {
        if self.revision <= 0 { current } else { self.revision }
    }

    /// Returns the limit of the request, if it has one.
    pub(crate) fn pairs_max(&self) -> Option<usize> {
        usize::try_from(self.limit).ok().filter(|limit| *limit > 0)
    }

    /// Returns whether the request has a sort order other than ascending keys.
    #[must_use]
    pub fn has_custom_order(&self) -> bool {
        match self.sort_order() {
            SortOrder::None => false,
            SortOrder::Ascend => self.sort_target() != SortTarget::Key,
            SortOrder::Descend => true,
        }
    }

    /// Returns whether the request leaves out pairs by their revisions.
    #[must_use]
    pub fn has_revision_filters(&self) -> bool {
        [
            self.min_mod_revision,
            self.max_mod_revision,
            self.min_create_revision,
            self.max_create_revision,
        ] != [0; 4]
    }
}

/// Applies the filters and the order of a request.
fn select(request: &RangeRequest, pairs: &[Bytes]) -> Result<Vec<Bytes>, Error> {
    let is_within =
        |revision, min, max| (min == 0 || revision >= min) && (max == 0 || revision <= max);
    let mut selected = Vec::new();
    for pair in pairs {
        let decoded = decode(pair)?;
        let (modified, created) = (decoded.mod_revision, decoded.create_revision);
        if is_within(modified, request.min_mod_revision, request.max_mod_revision)
            && is_within(created, request.min_create_revision, request.max_create_revision)
        {
            selected.push((decoded, pair.clone()));
        }
    }
    let compare: fn(&KeyValue, &KeyValue) -> Ordering = match request.sort_target() {
        SortTarget::Key => |a, b| a.key.cmp(&b.key),
        SortTarget::Version => |a, b| a.version.cmp(&b.version),
        SortTarget::Create => |a, b| a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => |a, b| a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => |a, b| a.value.cmp(&b.value),
    };
    match request.sort_order() {
        SortOrder::Descend => selected.sort_by(|(a, _), (b, _)| compare(b, a)),
        SortOrder::None | SortOrder::Ascend => selected.sort_by(|(a, _), (b, _)| compare(a, b)),
    }
    Ok(selected.into_iter().map(|(_, pair)| pair).collect())
}

/// Decodes a stored pair. The key and the value refer to its bytes.
pub(crate) fn decode(pair: &Bytes) -> Result<KeyValue, Error> {
    KeyValue::decode(pair.clone()).map_err(|_| Error::Invalid {
        bucket: schema::KEY,
        key: pair[..pair.len().min(64)].to_vec(),
        reason: "not a key-value pair",
    })
}
