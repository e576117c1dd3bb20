//! Reads the versions of all keys from the file, on several threads.
//!
//! The threads read the spans of the file round-robin. The caller gets the results in file order.

use crate::error::Error;
use crate::index::{Latest, Version};
use crate::messages::KeyValue;
use crate::read::decode;
use crate::revision::Revision;
use crate::row::invalid_key;
use crate::schema;
use bytes::Bytes;
use raftwire_bolt::Bucket;
use std::mem;
use std::num::NonZero;
use std::ops::Bound;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

/// How many threads read. With more, they would only wait for the index.
const READERS_MAX: usize = 4;

/// The size of a span of the file.
const SPAN_BYTES: usize = if cfg!(test) { 8 << 10 } else { 16 << 20 };

/// The most versions in a batch.
const BATCH_VERSIONS: usize = if cfg!(test) { 50 } else { 100_000 };

/// The smallest batch that is sorted. For a smaller batch, sorting costs more time than it saves.
const SORTED_VERSIONS_MIN: usize = BATCH_VERSIONS / 10;

/// Keys with their versions. The versions of a key are in the order of their revisions.
struct Batch {
    versions: Vec<(Box<[u8]>, Version)>,
    ends_span: bool,
}

/// The first key of a span, and the first one after it.
type Span<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// Calls `add` with each version and its key. The versions of a key come in the order of their revisions.
pub(crate) fn for_each(rows: &Bucket, mut add: impl FnMut(&[u8], Version)) -> Result<(), Error> {
    // A put and a deletion with the same revision must be in the same span, so that its reader finds the conflict.
    let without_mark = |key: &Bytes| match Revision::decode(key) {
        Some((revision, _)) => Ok(revision.key(false)),
        None => Err(invalid_key(key)),
    };
    let dividers = rows.dividers(SPAN_BYTES)?;
    let dividers = dividers.iter().map(without_mark).collect::<Result<Vec<_>, _>>()?;
    let starts =
        [Bound::Unbounded].into_iter().chain(dividers.iter().map(|it| Bound::Included(&it[..])));
    let ends = dividers.iter().map(|it| Bound::Excluded(&it[..])).chain([Bound::Unbounded]);
    let spans: Vec<Span<'_>> = starts.zip(ends).collect();
    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    let count = processors.min(READERS_MAX).min(spans.len());
    thread::scope(|scope| {
        let (mut readers, mut threads) = (Vec::new(), Vec::new());
        for first in 0..count {
            let (sender, batches) = sync_channel(1);
            let mut own = spans.iter().skip(first).step_by(count);
            let read = move || {
                if let Err(error) = own.try_for_each(|span| read_span(rows, *span, &sender)) {
                    // Sending fails if another span had an error before.
                    let _ = sender.send(Err(error));
                }
            };
            let thread = thread::Builder::new().spawn_scoped(scope, read);
            threads.push(thread.map_err(|error| Error::Failed(format!("no thread: {error}")))?);
            readers.push(batches);
        }
        let added = readers.iter().cycle().take(spans.len()).try_for_each(|batches| {
            loop {
                let Batch { versions, ends_span } = batches.recv().map_err(|_| has_ended())??;
                versions.into_iter().for_each(|(key, version)| add(&key, version));
                if ends_span {
                    return Ok(());
                }
            }
        });
        drop(readers);
        // A thread that has panicked has closed its channel, so `added` has an error.
        threads.into_iter().for_each(|thread| drop(thread.join()));
        added
    })
}

fn has_ended() -> Error {
    Error::Failed("a thread that loads the database has ended".into())
}

fn read_span(
    rows: &Bucket,
    span: Span<'_>,
    batches: &SyncSender<Result<Batch, Error>>,
) -> Result<(), Error> {
    let send = |mut versions: Vec<(Box<[u8]>, Version)>, ends_span| {
        // The index adds neighbouring keys faster. The versions of a key stay in order.
        if versions.len() >= SORTED_VERSIONS_MIN {
            versions.sort_by(|(a, _), (b, _)| a.cmp(b));
        }
        batches.send(Ok(Batch { versions, ends_span })).map_err(|_| has_ended())
    };
    let (mut last, mut versions) = (None, Vec::new());
    for row in rows.range(span) {
        let (key, value) = row?;
        let (revision, deleted) = Revision::decode(&key).ok_or_else(|| invalid_key(&key))?;
        let mut pair = decode(&value)?;
        // `etcdutl snapshot restore --bump-revision` writes an empty row. As in etcd, it counts as a
        // put of the empty key, which no request can read.
        if value.is_empty() {
            (pair.create_revision, pair.mod_revision, pair.version) =
                (revision.main, revision.main, 1);
        }
        // A put and a deletion could have the same revision, because their keys differ.
        let is_valid = last.replace(revision) < Some(revision)
            && (deleted
                || pair.mod_revision == revision.main
                    && (1..=revision.main).contains(&pair.create_revision)
                    && pair.version > 0);
        if !is_valid {
            let reason = "the revisions contradict each other";
            return Err(Error::Invalid { bucket: schema::KEY, key: key.to_vec(), reason });
        }
        let version = if deleted {
            Version::deleted(revision)
        } else {
            let KeyValue { create_revision, mod_revision, version, lease, .. } = pair;
            let latest = Latest { create_revision, mod_revision, version, lease };
            Version { revision, latest, crc: crc32c::crc32c(&value) }
        };
        // The key must not keep the memory of the value.
        versions.push((pair.key[..].into(), version));
        if versions.len() == BATCH_VERSIONS {
            send(mem::take(&mut versions), false)?;
        }
    }
    send(versions, true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{delete, empty_store, put};
    use std::collections::BTreeMap;

    #[test]
    fn the_versions_of_each_key_come_once_and_in_order() {
        let (store, mut expected) = (empty_store(), BTreeMap::<_, Vec<_>>::new());
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..3000 {
            let (key, before) = (Bytes::from(vec![random.u8(..40)]), store.revision());
            if random.u8(..5) == 0 {
                delete(&store, key.clone(), "");
            } else {
                put(&store, key.clone(), if random.u8(..50) == 0 { 5000 } else { 10 });
            }
            if store.revision() > before {
                expected.entry(key.to_vec()).or_default().push(store.revision());
            }
        }
        let rows = store.freeze().snapshot().unwrap().bucket(b"key").unwrap().unwrap();
        assert!(rows.dividers(SPAN_BYTES).unwrap().len() > 2 * READERS_MAX);
        let mut found = BTreeMap::<_, Vec<_>>::new();
        let add =
            |key: &[u8], it: Version| found.entry(key.to_vec()).or_default().push(it.revision.main);
        for_each(&rows, add).unwrap();
        assert_eq!(found, expected);
    }
}
