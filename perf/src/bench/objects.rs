//! Objects as Kubernetes stores them, and what a cluster must hold of each.

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::Range;

use bytes::Bytes;
use futures_util::future::try_join_all;
use prost::Message;
use raftwire_mvcc::messages::{
    Compare, CompareTarget, KeyValue, Operand, PutRequest, PutResponse, RangeRequest, Request,
    RequestOp, ResponseHeader, TxnRequest, TxnResponse,
};

use super::error::TrialError;
use super::values::Values;
use crate::grpc::{Channel, Method, frame};

pub(crate) const OBJECT_BYTES: u32 = 4 << 10;

/// The range of all keys.
pub(crate) const PREFIX: &str = "/registry/pods/";
pub(crate) const PREFIX_END: &str = "/registry/pods0";

const OBJECTS_PER_NAMESPACE: usize = 200;
const NUMBER_DIGITS: usize = 9;

/// Each value begins with the number of its object and its version.
const STAMP_BYTES: usize = 16;

/// How many transactions [`Objects::write`] has in flight.
const WRITERS: usize = 64;

/// The state of an object. Both are 0 before the first put.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) revision: i64,
    pub(crate) version: i64,
}

/// The objects of one cluster, as the responses to their puts describe them.
#[derive(Debug)]
pub(crate) struct Objects {
    stored: Vec<Cell<Stored>>,
    /// The highest revision of all objects.
    revision: Cell<i64>,
    /// What follows the stamp in each repeated value.
    filler: Vec<u8>,
    values: Values,
}

impl Objects {
    /// Describes objects that are not stored yet.
    pub(crate) fn new(count: usize, values: Values, seed: u64) -> Self {
        let mut filler = vec![0; OBJECT_BYTES as usize - STAMP_BYTES];
        fastrand::Rng::with_seed(seed).fill(&mut filler);
        Self { stored: vec![Cell::default(); count], revision: Cell::new(0), filler, values }
    }

    pub(crate) fn count(&self) -> usize {
        self.stored.len()
    }

    pub(crate) fn revision(&self) -> i64 {
        self.revision.get()
    }

    pub(crate) fn stored(&self, number: usize) -> Stored {
        self.stored[number].get()
    }

    /// Puts each `step`th object of a range, with `at_once` objects in a transaction.
    pub(crate) async fn write(
        &self,
        member: &Channel,
        numbers: Range<usize>,
        step: usize,
        at_once: usize,
    ) -> Result<(), TrialError> {
        let numbers: Vec<usize> = numbers.step_by(step).collect();
        let numbers = &numbers;
        let writer = |first| async move {
            let mut txn = member.method("KV/Txn")?;
            for numbers in numbers.chunks(at_once).skip(first).step_by(WRITERS) {
                self.update(&mut txn, numbers).await?;
            }
            Ok::<_, TrialError>(())
        };
        try_join_all((0..WRITERS).map(writer)).await.map(drop)
    }

    /// Puts objects if their `mod_revision` is the known one, and otherwise reads them.
    pub(crate) async fn update(
        &self,
        txn: &mut Method,
        numbers: &[usize],
    ) -> Result<(), TrialError> {
        let mut request = TxnRequest::default();
        for &number in numbers {
            let put = self.next_put(number);
            request.compare.push(Compare {
                target: CompareTarget::Mod.into(),
                key: put.key.clone(),
                operand: Some(Operand::ModRevision(self.stored(number).revision)),
                ..Compare::default()
            });
            let read = RangeRequest { key: put.key.clone(), ..RangeRequest::default() };
            request.failure.push(RequestOp { request: Some(Request::Range(read)) });
            request.success.push(RequestOp { request: Some(Request::Put(put)) });
        }
        let response = TxnResponse::decode(txn.call(frame(&request)).await?)?;
        if !response.succeeded || response.responses.len() != numbers.len() {
            let key = key(numbers[0]);
            return Err(TrialError::Wrong(format!(
                "a transaction on {key} failed without a conflict"
            )));
        }
        numbers.iter().try_for_each(|number| self.record(*number, response.header))
    }

    /// Puts an object without a comparison.
    pub(crate) async fn put(&self, put: &mut Method, number: usize) -> Result<(), TrialError> {
        let response = PutResponse::decode(put.call(frame(&self.next_put(number))).await?)?;
        self.record(number, response.header)
    }

    fn next_put(&self, number: usize) -> PutRequest {
        let value = self.value(number, self.stored(number).version + 1);
        PutRequest { key: key(number).into(), value, ..PutRequest::default() }
    }

    pub(crate) fn value(&self, number: usize, version: i64) -> Bytes {
        [&stamp(number, version)[..], &self.filler(number, version)].concat().into()
    }

    fn filler(&self, number: usize, version: i64) -> Cow<'_, [u8]> {
        let mut filler = Cow::from(&self.filler);
        if self.values != Values::Repeated {
            self.values.vary(filler.to_mut(), number, version.unsigned_abs());
        }
        filler
    }

    fn record(&self, number: usize, header: Option<ResponseHeader>) -> Result<(), TrialError> {
        let (old, revision) = (self.stored(number), header.map_or(0, |header| header.revision));
        if revision <= old.revision {
            let what = format!("a put of {} has revision {revision}, after {old:?}", key(number));
            return Err(TrialError::Wrong(what));
        }
        self.stored[number].set(Stored { revision, version: old.version + 1 });
        self.revision.set(self.revision().max(revision));
        Ok(())
    }

    /// Decodes a pair, and checks that its value belongs to its key and its version.
    ///
    /// Returns the number of the object, and the state that the pair claims.
    pub(crate) fn identify(&self, pair: Bytes) -> Result<(usize, Stored), TrialError> {
        let KeyValue { key: name, mod_revision, version, value, .. } = KeyValue::decode(pair)?;
        let digits = name.last_chunk::<NUMBER_DIGITS>().and_then(|it| str::from_utf8(it).ok());
        let number = digits.and_then(|digits| digits.parse().ok()).filter(|&number| {
            number < self.count()
                && name == key(number)
                && value.strip_prefix(&stamp(number, version))
                    == Some(&*self.filler(number, version))
        });
        let wrong =
            || TrialError::Wrong(format!("nobody has put version {version} of {name:?} like this"));
        Ok((number.ok_or_else(wrong)?, Stored { revision: mod_revision, version }))
    }

    /// Checks that a pair is the newest version of an object.
    pub(crate) fn expect(&self, pair: Bytes, number: usize) -> Result<(), TrialError> {
        let found = self.identify(pair)?;
        if found.0 == number && found.1 == self.stored(number) {
            return Ok(());
        }
        Err(TrialError::Wrong(format!("a read returned {found:?}, not the newest {}", key(number))))
    }
}

/// Returns the key of an object. The keys are sorted like the numbers.
pub(crate) fn key(number: usize) -> String {
    format!("{PREFIX}namespace-{:06}/pod-{number:0NUMBER_DIGITS$}", number / OBJECTS_PER_NAMESPACE)
}

fn stamp(number: usize, version: i64) -> [u8; STAMP_BYTES] {
    ((number as u128) << 64 | u128::from(version.unsigned_abs())).to_be_bytes()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns an encoded pair with the right value.
    pub(crate) fn pair(objects: &Objects, number: usize, revision: i64, version: i64) -> Bytes {
        let (key, value) = (key(number).into(), objects.value(number, version));
        let pair = KeyValue { key, value, mod_revision: revision, version, ..KeyValue::default() };
        pair.encode_to_vec().into()
    }

    /// Returns objects that were each put once, at the revisions 2, 3, and so on.
    pub(crate) fn stored(count: usize) -> Objects {
        let objects = Objects::new(count, Values::Repeated, 1);
        for (number, revision) in (0..count).zip(2..) {
            let header = ResponseHeader { revision, ..ResponseHeader::default() };
            objects.record(number, Some(header)).unwrap();
        }
        objects
    }

    #[test]
    fn keys_are_sorted_and_within_the_prefix() {
        assert_eq!(key(4711), "/registry/pods/namespace-000023/pod-000004711");
        let keys = [0, 9, 10, 199, 200, 199_999_999].map(key);
        assert!(keys.is_sorted() && PREFIX < &*keys[0] && &*keys[5] < PREFIX_END);
    }

    #[test]
    fn refuses_a_pair_that_is_old_damaged_or_of_another_object() {
        let objects = stored(3);
        objects.expect(pair(&objects, 1, 3, 1), 1).unwrap();
        for (number, revision, version) in [(2, 4, 1), (1, 2, 1), (1, 3, 2), (3, 3, 1)] {
            assert!(objects.expect(pair(&objects, number, revision, version), 1).is_err());
        }
        let mut damaged = pair(&objects, 1, 3, 1).to_vec();
        damaged[2000] ^= 1;
        assert!(objects.expect(damaged.into(), 1).is_err());
    }
}
