//! Reads a range straight into the bytes of its response.

use crate::error::Error;
use crate::key_range::KeyRange;
use crate::messages::{RangeRequest, RangeResponse, ResponseHeader};
use crate::pair_buffer::PairBuffer;
use crate::read::{self, Content, Found, Source, check_revision, locate};
use crate::state::Saved;
use crate::store::{Limits, Store};
use bytes::Bytes;

/// Up to this many pairs of at least this size are read in the order of their keys. They seldom share a page,
/// and each is then copied only once.
const DIRECT_PAIRS_MAX: usize = 2000;
const DIRECT_BYTES_MIN: usize = 1 << 10;

/// The response to a range, whose pairs are encoded already.
#[derive(Debug)]
pub struct EncodedRange {
    /// The response without its pairs.
    pub response: RangeResponse,
    /// The field `kvs`, in parts of about 256 KiB. They may follow the encoded `response`.
    pub parts: Vec<Bytes>,
}

impl Store {
    /// Reads a range and encodes its pairs in one pass. Use it for a range with a limit and large values.
    ///
    /// Returns `None` if the request sorts, filters or leaves out values, or if its pairs are many or small.
    /// [`range_reader`](Self::range_reader) is better for those, because it reads in the order of the file.
    ///
    /// # Errors
    ///
    /// As for [`range`](Self::range). [`Error::TooLong`] if the pairs have more than `bytes_max`.
    pub fn encoded_range(
        &self,
        request: &RangeRequest,
        bytes_max: usize,
    ) -> Result<Option<EncodedRange>, Error> {
        if !read::is_divisible(request) {
            return Ok(None);
        }
        let view = self.view().limited(Limits { keys: usize::MAX, bytes: bytes_max });
        let revision = request.revision_or(view.revision);
        check_revision(&view, revision)?;
        let range = KeyRange::new(&request.key, &request.range_end);
        let pairs_max = request.pairs_max().unwrap_or(usize::MAX).min(DIRECT_PAIRS_MAX + 1);
        let found = locate(&view, &range, revision, pairs_max, Content::Pair)?;
        if !is_read_directly(&found)? {
            return Ok(None);
        }
        let Found { pairs, count, in_file, saved } = found;
        let (header, more) = (ResponseHeader::at(view.revision), count > pairs.len() as i64);
        let (mut in_file, mut saved) =
            (in_file.into_iter().peekable(), saved.map(Saved::into_pairs));
        let mut parts = PairBuffer::default();
        for (position, mut pair) in pairs.into_iter().enumerate() {
            if let Some((saved, (revision, _))) =
                saved.as_mut().zip(in_file.next_if(|(_, at)| *at == position))
            {
                pair = saved.get_in_page(revision, false)?;
                view.spend(0, pair.len())?;
            }
            parts.push(&pair);
        }
        let response = RangeResponse { header, kvs: Vec::new(), more, count };
        Ok(Some(EncodedRange { response, parts: parts.finish() }))
    }
}

/// Returns whether to read the pairs in key order. The size of the first pair is the estimate for all pairs.
fn is_read_directly(found: &Found) -> Result<bool, Error> {
    match (&found.saved, found.in_file.first()) {
        _ if found.pairs.len() > DIRECT_PAIRS_MAX => Ok(false),
        (Some(saved), Some((first, _))) => {
            Ok(saved.clone().into_pairs().get_in_page(*first, false)?.len() >= DIRECT_BYTES_MIN)
        }
        _ => Ok(true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{empty_store, put, range};
    use prost::Message;
    use std::assert_matches;

    #[test]
    fn many_or_small_pairs_are_left_to_the_reader() {
        for (keys, bytes) in [(DIRECT_PAIRS_MAX + 1, DIRECT_BYTES_MIN), (9, 10)] {
            let store = empty_store();
            (0..keys).for_each(|key| put(&store, format!("{key:05}"), bytes));
            store.commit().unwrap();
            assert!(store.encoded_range(&range("0", "1"), usize::MAX).unwrap().is_none());
        }
    }

    #[test]
    fn the_parts_complete_the_response() {
        for (keys, sizes) in [(300, &[4096][..]), (40, &[2000, 10, 300_000])] {
            let store = empty_store();
            // The order of the file is not that of the keys, and a third of the pairs is not in the file.
            for (number, bytes) in (0..keys).zip(sizes.iter().cycle()) {
                put(&store, format!("{:05}", number * 7 % keys), *bytes);
                if number == keys * 2 / 3 {
                    store.commit().unwrap();
                }
            }
            let all = range("0", "1");
            for (limit, revision) in
                [(0, 0), (1, 0), (keys - 1, 0), (keys, 0), (-1, keys / 2), (9, 1)]
            {
                let request = RangeRequest { limit, revision, ..all.clone() };
                let found = store.encoded_range(&request, usize::MAX).unwrap().unwrap();
                let bytes = [found.response.encode_to_vec(), found.parts.concat()].concat();
                assert_eq!(RangeResponse::decode(&*bytes).unwrap(), store.range(&request).unwrap());
            }
            assert_matches!(store.encoded_range(&all, 100_000), Err(Error::TooLong));
            let future = RangeRequest { revision: keys + 2, ..all.clone() };
            assert_matches!(store.encoded_range(&future, 0), Err(Error::FutureRevision));
            let keys_only = RangeRequest { keys_only: true, ..all };
            assert!(store.encoded_range(&keys_only, usize::MAX).unwrap().is_none());
        }
    }
}
