//! Reading the history for watches that are behind.

use super::pace::is_far;
use super::stream::{WatchStream, with_events};
use crate::error::Error;
use crate::hub::queue::{Client, Position, RESPONSE_BYTES, Watch};
use crate::hub::{Watcher, event};
use crate::key_range::End;
use crate::messages::{Event, ResponseHeader, WatchResponse};
use crate::read::decode;
use crate::revision::Revision;
use crate::row::{Row, deleted_pair, invalid_key};
use crate::state::{OnMiss, Saved, State, without_page};
use bytes::Bytes;
use std::sync::Arc;

/// How many changes are read at once.
const CHANGES_MAX: usize = 1000;

/// For how many watches the history is read at once.
const WATCHES_MAX: usize = 500;

/// A watch that is behind, and the events that were found for it.
struct Reader {
    id: i64,
    watch: Box<Watch>,
    /// The first revision that the watch needs.
    from: i64,
    events: Vec<Event>,
    /// The revision of the last event.
    revision: i64,
}

/// The changes of some whole revisions.
struct History {
    changes: Vec<Row>,
    /// The revision after them.
    next: i64,
}

impl WatchStream {
    /// Returns and clears the flag that asks the caller to pause.
    ///
    /// The stream sets the flag when a watch is far behind, but reads revisions faster than clients write them.
    pub fn take_pause(&self) -> bool {
        self.pace.take_pause()
    }

    /// Reads some history for the watches that are behind. Returns whether there were any.
    pub(super) fn catch_up(&self, on_miss: OnMiss) -> Result<bool, Error> {
        let mut readers = self.queue.lock().readers(self.revision());
        if readers.is_empty() {
            return Ok(false);
        }
        let state = self.shared().read();
        readers.retain(|reader| {
            let is_compacted = reader.from < state.compacted;
            if is_compacted {
                self.queue.lock().end_compacted(reader, state.compacted);
            }
            !is_compacted
        });
        let Some(from) = readers.iter().map(|reader| reader.from).min() else { return Ok(true) };
        let key = readers[0].key();
        if from > state.saved.revision {
            let history = state.unsaved_history(key.as_deref(), from)?;
            // No change can become visible until the watches are in the hub.
            self.advance(&readers, history.next, Some(&state));
            drop(state);
            collect(&mut readers, &history.changes)?;
        } else {
            let saved = state.saved.reading(on_miss);
            let revisions = key.map(|key| state.revisions(&key, from)).transpose()?;
            let step = self.pace.begin(from, state.revision);
            // Writes go on while the file is read.
            drop(state);
            let history = match revisions {
                Some(revisions) => saved.history_of(revisions),
                None => saved.history(from, step.end()),
            };
            // If the read fails, these watches stay first in the queue. Otherwise the blocking retry would serve other watches.
            let ids = readers.iter().map(|reader| reader.id);
            let history = history.inspect_err(|_| self.queue.lock().round.push(ids.collect()))?;
            collect(&mut readers, &history.changes)?;
            self.advance(&readers, history.next, None);
            self.pace.finish(step, history.next);
        }
        let mut client = self.queue.lock();
        // A watch may have lost its right during the read. A new watch with its id must not get these events.
        readers.retain(|reader| !reader.events.is_empty() && client.watch_of(reader).is_some());
        let responses = readers.into_iter().map(|it| with_events(it.id, it.revision, it.events));
        client.respond_first(responses.collect());
        Ok(true)
    }

    /// Moves watches on to revision `next`. They become live if `state` has nothing from there on.
    fn advance(&self, readers: &[Reader], next: i64, state: Option<&State>) {
        let current = state.map(|state| state.revision).filter(|current| next > *current);
        let mut hub = self.shared().hub();
        let client = &mut *self.queue.lock();
        for reader @ Reader { id, from, .. } in readers {
            let Some(watch) = client.watch_of(reader) else { continue };
            let Some(current) = current else {
                watch.position = Position::Behind(next.max(*from));
                continue;
            };
            // A watch that has read the whole history waits for the next revision. One that starts
            // later was behind only because it was interrupted.
            let start = if *from > current + 1 { *from } else { 0 };
            watch.position = Position::Live(start);
            client.behind.remove(id);
            hub.add(&reader.watch.range, Watcher { queue: self.queue.clone(), id: *id, start });
        }
    }
}

impl Reader {
    /// Returns the key, if it is a single one.
    fn key(&self) -> Option<Arc<[u8]>> {
        (self.watch.range.end == End::Single).then(|| self.watch.range.start.clone())
    }
}

impl Client {
    /// Returns some of the watches that are behind: either one of a single key, or only ranges.
    fn readers(&mut self, current: i64) -> Vec<Reader> {
        // The queue may have earlier events of a watch that has just fallen behind.
        if !self.is_empty() {
            return Vec::new();
        }
        loop {
            if self.round.is_empty() {
                self.round = self.plan_round(current);
            }
            let Some(ids) = self.round.pop() else { return Vec::new() };
            let readers = ids.iter().filter_map(|&id| {
                let (watch, from) = self.late_watch(id)?;
                Some(Reader {
                    id,
                    watch: watch.clone().into(),
                    from,
                    events: Vec::new(),
                    revision: 0,
                })
            });
            // The client may have canceled a range watch, and reused its id for a single-key watch.
            // Skip the new watch, because a single-key watch cannot share a read with other watches.
            let readers: Vec<_> =
                readers.filter(|it| ids.len() == 1 || it.key().is_none()).collect();
            if !readers.is_empty() {
                return readers;
            }
        }
    }

    /// Divides the watches that are behind into groups that read the history together.
    ///
    /// A single-key watch reads alone, because the index lists the revisions of its key.
    /// Range watches must scan all changes, so they share one scan.
    /// Range watches that are far behind get separate groups, so that they do not delay other range watches.
    fn plan_round(&self, current: i64) -> Vec<Vec<i64>> {
        let (mut groups, mut near, mut far) = (Vec::new(), Vec::new(), Vec::new());
        for &id in &self.behind {
            match self.late_watch(id) {
                Some((watch, _)) if watch.range.end == End::Single => groups.push(vec![id]),
                Some((_, from)) if is_far(from, current) => far.push(id),
                Some(_) => near.push(id),
                None => {}
            }
        }
        groups.extend(near.chunks(WATCHES_MAX).chain(far.chunks(WATCHES_MAX)).map(Vec::from));
        groups.sort_unstable_by(|a, b| b.cmp(a));
        groups
    }

    /// Returns a watch that is behind, and the first revision that it needs.
    fn late_watch(&self, id: i64) -> Option<(&Watch, i64)> {
        let watch = self.watches.get(&id)?;
        let Position::Behind(from) = watch.position else { return None };
        Some((watch, from))
    }

    /// Returns the watch of a reader, unless the client has canceled it. Another watch may have its id by now.
    fn watch_of(&mut self, reader: &Reader) -> Option<&mut Watch> {
        let watch = self.watches.get_mut(&reader.id)?;
        Arc::ptr_eq(&watch.range.start, &reader.watch.range.start).then_some(watch)
    }

    fn end_compacted(&mut self, reader: &Reader, compact_revision: i64) {
        if self.watch_of(reader).is_none() {
            return;
        }
        self.remove(&[reader.id]);
        self.respond(WatchResponse {
            // etcd has no revision here either.
            header: ResponseHeader::at(0),
            watch_id: reader.id,
            canceled: true,
            compact_revision,
            ..WatchResponse::default()
        });
    }
}

/// Adds the events of changes to the watches that want them.
fn collect(readers: &mut [Reader], changes: &[Row]) -> Result<(), Error> {
    for change in changes {
        let key = decode(&change.pair)?.key;
        let (event, revision) = (event(change, &key), change.revision.main);
        for reader in &mut *readers {
            let Reader { watch, from, events, .. } = reader;
            if revision >= *from && watch.range.contains(&key) && !watch.leaves_out.contains(&event)
            {
                events.push(event.clone());
                reader.revision = revision;
            }
        }
    }
    Ok(())
}

impl State {
    /// Returns changes that are not in the file, of one key or of all.
    fn unsaved_history(&self, key: Option<&[u8]>, from: i64) -> Result<History, Error> {
        let end = self.revision + 1;
        if let Some(key) = key {
            let found = self.revisions_since(key, from);
            let changes = found.filter_map(|(revision, deleted)| {
                let put = || self.unsaved_pair(revision).cloned();
                let pair = if deleted { deleted_pair(key) } else { put()? };
                Some(Ok(Row { revision, deleted, pair }))
            });
            return History::take(changes, end);
        }
        let changes = self.all_unsaved().flat_map(|unsaved| unsaved.since(from));
        History::take(changes.map(Ok), end)
    }

    /// Returns revisions of a key that are in the file, and the revision after them.
    fn revisions(&self, key: &[u8], from: i64) -> Result<History, Error> {
        let end = self.saved.revision + 1;
        let found = self.revisions_since(key, from);
        let changes = found
            .take_while(|(revision, _)| revision.main < end)
            .map(|(revision, deleted)| Ok(Row { revision, deleted, pair: Bytes::new() }));
        History::take(changes, end)
    }
}

impl Saved {
    /// Reads the changes of some revisions.
    fn history_of(&self, revisions: History) -> Result<History, Error> {
        let mut pairs = self.clone().into_pairs();
        let changes = revisions.changes.into_iter().map(|Row { revision, deleted, .. }| {
            Ok(Row { revision, deleted, pair: pairs.get(revision, deleted)? })
        });
        History::take(changes, revisions.next)
    }

    /// Reads all changes from the revision `from` on, and before `stop`.
    fn history(&self, from: i64, stop: i64) -> Result<History, Error> {
        let first = Revision { main: from, sub: 0 }.key(false);
        let rows = self.rows.range(&first[..]..).map(|row| {
            let (key, pair) = row?;
            let (revision, deleted) = Revision::decode(&key).ok_or_else(|| invalid_key(&key))?;
            Ok(Row { revision, deleted, pair: without_page(pair) })
        });
        History::take_before(stop, rows, self.revision + 1)
    }
}

impl History {
    /// Takes whole revisions until they are large enough. `end` is the revision after all changes.
    fn take(changes: impl Iterator<Item = Result<Row, Error>>, end: i64) -> Result<Self, Error> {
        Self::take_before(i64::MAX, changes, end)
    }

    /// Takes whole revisions until they are large enough, or until the revision `stop`.
    ///
    /// The result always has the first revision of `changes`.
    fn take_before(
        stop: i64,
        changes: impl Iterator<Item = Result<Row, Error>>,
        end: i64,
    ) -> Result<Self, Error> {
        let (mut taken, mut bytes): (Vec<Row>, _) = (Vec::new(), 0);
        for change in changes {
            let change = change?;
            let main = change.revision.main;
            let is_new = taken.last().is_some_and(|last| last.revision.main != main);
            if is_new && (main >= stop || taken.len() >= CHANGES_MAX || bytes >= RESPONSE_BYTES) {
                return Ok(Self { changes: taken, next: main });
            }
            bytes += change.pair.len();
            taken.push(change);
        }
        Ok(Self { changes: taken, next: end })
    }
}

#[cfg(test)]
mod tests {
    use crate::fixtures::{empty_store, put};
    use crate::messages::WatchCreateRequest;
    use crate::watch::WatchStream;

    fn watch(stream: &WatchStream, watch_id: i64, (end, start_revision): (&'static str, i64)) {
        let (key, range_end) = ("a".into(), end.into());
        stream.create(&WatchCreateRequest {
            key,
            range_end,
            start_revision,
            watch_id,
            ..Default::default()
        });
        assert!(stream.next().unwrap().unwrap().created);
    }

    #[test]
    fn each_watch_reads_once_in_a_round_and_ranges_share_their_reads() {
        let store = empty_store();
        (0..9).for_each(|_| put(&store, "a", 0));
        let stream = store.watch_stream();
        // At revision 10 005, only the first range watch is far behind. The third watch has a single key.
        let kinds = [("b", 2), ("b", 9), ("", 2)];
        (1..=3000).zip(kinds.iter().cycle()).for_each(|(id, kind)| watch(&stream, id, *kind));
        for _ in 0..2 {
            let round = (0..2 + 2 + 1000).flat_map(|_| stream.queue.lock().readers(10_005));
            let mut ids: Vec<_> = round.map(|reader| reader.id).collect();
            ids.sort_unstable();
            assert!(ids.into_iter().eq(1..=3000));
        }
    }

    #[test]
    fn a_key_that_takes_the_id_of_a_range_reads_alone() {
        let store = empty_store();
        put(&store, "a", 0);
        let stream = store.watch_stream();
        (1..).zip(["", "b", "b"]).for_each(|(id, end)| watch(&stream, id, (end, 2)));
        let next = || stream.queue.lock().readers(2).iter().map(|it| it.id).collect::<Vec<_>>();
        assert_eq!(next(), [1]);
        stream.cancel(2);
        assert!(stream.next().unwrap().unwrap().canceled);
        watch(&stream, 2, ("", 2));
        assert_eq!([next(), next(), next()], [[3], [1], [2]]);
    }
}
