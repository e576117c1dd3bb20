//! Finds the watches of a key.

pub(crate) mod queue;

use crate::key_range::{End, KeyRange};
use crate::messages::{Event, EventType, KeyValue};
use crate::row::{PAIRS_BYTES, Row};
use crate::unsaved::Unsaved;
use bytes::Bytes;
use interavl::IntervalTree;
use prost::Message;
use queue::{Client, Position, Queue, Reserve};
use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::task::Waker;

/// All live watches, by what they watch.
#[derive(Debug, Default)]
pub(crate) struct Hub {
    keys: HashMap<Arc<[u8]>, Watchers>,
    ranges: IntervalTree<Edge, Watchers>,
}

/// The watches of one key or range, in the order of [`position`].
type Watchers = VecDeque<Watcher>;

/// A live watch.
#[derive(Clone, Debug)]
pub(crate) struct Watcher {
    pub(crate) queue: Arc<Queue>,
    pub(crate) id: i64,
    /// The first revision that the client wants, or 0 for the next one.
    pub(crate) start: i64,
}

/// An end of a range.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Edge {
    Key(Arc<[u8]>),
    /// After all keys.
    Last,
}

impl Hub {
    pub(crate) fn add(&mut self, range: &KeyRange<Arc<[u8]>>, watcher: Watcher) {
        let watchers = match edges(range) {
            None => self.keys.entry(range.start.clone()).or_default(),
            Some(edges) => self.ranges.entry(edges).or_default(),
        };
        // Most keys have a single watch, and a vector would reserve memory for four.
        watchers.reserve_exact(usize::from(watchers.is_empty()));
        let (Ok(at) | Err(at)) = position(watchers, &watcher.queue, watcher.id);
        watchers.insert(at, watcher);
    }

    /// Removes a watch of a client. Without an `id`, removes all its watches of the range.
    pub(crate) fn remove(
        &mut self,
        range: &KeyRange<Arc<[u8]>>,
        queue: &Arc<Queue>,
        id: Option<i64>,
    ) {
        let remove = |watchers: &mut Watchers| match id.map(|id| position(watchers, queue, id)) {
            Some(Ok(at)) => drop(watchers.remove(at)),
            Some(Err(_)) => {}
            None => watchers.retain(|watcher| !Arc::ptr_eq(&watcher.queue, queue)),
        };
        if let Some(edges) = edges(range) {
            self.update_range(&edges, remove);
        } else if let Some(watchers) = self.keys.get_mut(&range.start) {
            remove(watchers);
            if watchers.is_empty() {
                self.keys.remove(&range.start);
            }
        }
    }

    fn update_range(&mut self, edges: &Range<Edge>, update: impl FnOnce(&mut Watchers)) {
        let Some(watchers) = self.ranges.get_mut(edges) else { return };
        update(watchers);
        if watchers.is_empty() {
            self.ranges.remove(edges);
        }
    }

    /// Removes all watches. They must read the history from `revision` on.
    pub(crate) fn interrupt(&mut self, revision: i64, wakers: &mut Vec<Waker>) {
        let Self { keys, ranges } = std::mem::take(self);
        for watcher in keys.values().chain(ranges.iter().map(|(_, watchers)| watchers)).flatten() {
            watcher.queue.fall_behind(watcher.id, revision.max(watcher.start), wakers);
        }
    }

    /// Removes the watches of deleted keys, which are in ascending order. There are too many to
    /// queue their events here, so these watches must read the history from `revision` on.
    pub(crate) fn interrupt_keys(
        &mut self,
        revision: i64,
        deleted: &[Box<[u8]>],
        wakers: &mut Vec<Waker>,
    ) {
        let mut interrupt = |watchers: &Watchers| {
            for watcher in watchers {
                watcher.queue.fall_behind(watcher.id, revision.max(watcher.start), wakers);
            }
        };
        if self.keys.len() < deleted.len() {
            self.keys.retain(|key, watchers| {
                let is_deleted = deleted.binary_search_by(|other| (**other).cmp(key)).is_ok();
                if is_deleted {
                    interrupt(watchers);
                }
                !is_deleted
            });
        } else {
            for key in deleted {
                self.keys.remove(&**key).iter().for_each(&mut interrupt);
            }
        }
        let has_deleted = |edges: &Range<Edge>| {
            let first = deleted.partition_point(|key| edges.start.is_after(key));
            deleted.get(first).is_some_and(|key| edges.end.is_after(key))
        };
        let ranges = self.ranges.iter().map(|(edges, _)| edges).filter(|edges| has_deleted(edges));
        for edges in ranges.cloned().collect::<Vec<_>>() {
            self.ranges.remove(&edges).iter().for_each(&mut interrupt);
        }
    }

    /// Queues the events of all changes of a revision.
    pub(crate) fn notify(&mut self, changes: &Unsaved, revision: i64, wakers: &mut Vec<Waker>) {
        let has_ranges = self.ranges.max_interval_end().is_some();
        if self.keys.is_empty() && !has_ranges {
            return;
        }
        let mut overdrawn = None;
        for change in changes.since(revision) {
            let Ok(pair) = KeyValue::decode(change.pair.clone()) else { continue };
            let event = event(&change, &pair.key);
            let mut push = |watcher: &Watcher| {
                revision < watcher.start
                    || watcher.queue.push(watcher.id, revision, &event, wakers, &mut overdrawn)
            };
            if let Some(watchers) = self.keys.get_mut(&*pair.key) {
                watchers.retain(&mut push);
                if watchers.is_empty() {
                    self.keys.remove(&*pair.key);
                }
            }
            if has_ranges {
                let key = Edge::Key(pair.key[..].into());
                let mut found = Vec::new();
                for (edges, _) in self.ranges.iter_contains(&(key.clone()..key.clone())) {
                    // The tree also returns ranges that end at the key.
                    if edges.end != key {
                        found.push(edges.clone());
                    }
                }
                for edges in found {
                    self.update_range(&edges, |watchers| watchers.retain(&mut push));
                }
            }
        }
        if let Some(reserve) = overdrawn {
            self.reclaim(&reserve, revision);
        }
    }

    /// Drops events until the rest fit into the reserve. It begins with the clients that have the largest and oldest backlog.
    fn reclaim(&mut self, reserve: &Reserve, revision: i64) {
        let mut users = reserve.users();
        users.sort_by_cached_key(|queue| Reverse(queue.lock().burden(revision)));
        for queue in users {
            let mut bytes = reserve.overdrawn_bytes();
            if bytes == 0 {
                return;
            }
            let client = &mut *queue.lock();
            while reserve.overdrawn_bytes() > 0 && client.reserved_bytes() > 0 {
                self.drop_events(&queue, client, bytes.min(client.reserved_bytes()));
                // Dropping an event frees nothing while another queue has it too.
                bytes = bytes.saturating_mul(2);
            }
        }
    }

    /// Drops at least `bytes` of a client's newest events. Their watches must read them from the history.
    pub(crate) fn drop_events(&mut self, queue: &Arc<Queue>, client: &mut Client, bytes: usize) {
        for (id, revision) in client.drop_events(bytes) {
            let Some(watch) = client.watches.get_mut(&id) else { continue };
            if let Position::Live(_) = watch.position {
                self.remove(&watch.range, queue, Some(id));
            }
            watch.position = Position::Behind(revision);
            client.behind.insert(id);
        }
    }
}

impl Edge {
    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(edge) => **edge > *key,
            Self::Last => true,
        }
    }
}

/// Returns where a watch is, or where it belongs. Ids usually grow, so a new watch is near the end.
fn position(watchers: &Watchers, queue: &Arc<Queue>, id: i64) -> Result<usize, usize> {
    watchers.binary_search_by_key(&(id, Arc::as_ptr(queue)), |it| (it.id, Arc::as_ptr(&it.queue)))
}

/// Returns the ends of a range, or `None` for a single key.
fn edges(range: &KeyRange<Arc<[u8]>>) -> Option<Range<Edge>> {
    let end = match &range.end {
        End::Single => return None,
        End::Before(end) => Edge::Key(end.clone()),
        End::Open => Edge::Last,
    };
    Some(Edge::Key(range.start.clone())..end)
}

/// Returns the event of a change. It refers to the bytes of the stored pair.
pub(crate) fn event(change: &Row, key: &Bytes) -> Event {
    if !change.deleted {
        // A client may keep the event for long. A small pair would keep its neighbours in memory.
        let kv = match change.pair.len() {
            0..PAIRS_BYTES => Bytes::copy_from_slice(&change.pair),
            _ => change.pair.clone(),
        };
        return Event { r#type: EventType::Put.into(), kv, prev_kv: None };
    }
    let (key, mod_revision) = (key.clone(), change.revision.main);
    let kv = KeyValue { key, mod_revision, ..KeyValue::default() }.encode_to_vec().into();
    Event { r#type: EventType::Delete.into(), kv, prev_kv: None }
}
