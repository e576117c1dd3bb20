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
    #[doc(hidden)]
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
            let history = history.inspect_err(|_| self.queue.lock().next_reader = readers[0].id)?;
            collect(&mut readers, &history.changes)?;
            self.advance(&readers, history.next, None);
            self.pace.finish(step, history.next);
        }
        let readers = readers.into_iter().filter(|reader| !reader.events.is_empty());
        let responses =
            readers.map(|reader| with_events(reader.id, reader.revision, reader.events));
        self.queue.lock().respond_first(responses.collect());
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
    ///
    /// The index knows the revisions of a key. Ranges need all changes, so they share them.
    /// Range watches that are far behind form a separate group, so that their pauses do not delay the other watches.
    fn readers(&mut self, current: i64) -> Vec<Reader> {
        // The queue may have earlier events of a watch that has just fallen behind.
        if !self.is_empty() {
            return Vec::new();
        }
        let ids = self.behind.range(self.next_reader..).chain(&self.behind).take(self.behind.len());
        let (mut readers, mut skipped): (Vec<Reader>, _) = (Vec::new(), None);
        for id in ids {
            let Some(watch) = self.watches.get(id) else { continue };
            let Position::Behind(from) = watch.position else { continue };
            let watch = watch.clone();
            let reader = Reader { id: *id, watch, from, events: Vec::new(), revision: 0 };
            let is_key = reader.key().is_some();
            let fits =
                |first: &Reader| !is_key && is_far(first.from, current) == is_far(from, current);
            if readers.first().is_none_or(fits) {
                readers.push(reader);
            } else {
                skipped = skipped.or(Some(*id));
            }
            if readers.len() == WATCHES_MAX || readers[0].key().is_some() {
                break;
            }
        }
        let after = readers.last().map_or(0, |reader| reader.id.saturating_add(1));
        self.next_reader = skipped.unwrap_or(after);
        readers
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
        self.remove(reader.id);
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
