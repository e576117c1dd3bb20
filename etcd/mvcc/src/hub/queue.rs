//! The watches of one client, and the queue of responses to it.

use crate::key_range::KeyRange;
use crate::lock::{AtomicUsize, Mutex, MutexGuard, lock};
use crate::messages::{Event, EventType, ResponseHeader, WatchResponse};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::task::Waker;

/// The size of queued events from which the watches of a client fall behind.
///
/// The events of the revision that exceeds it are still queued. The queue counts shared bytes in
/// full, although several queues may refer to the same event.
const QUEUE_BYTES_MAX: usize = 4 << 20;

/// A queue with fewer revisions than this may grow further, into the [`Reserve`].
///
/// etcd queues 128 responses of any size for a stream, and has a few more in transit. The client gets them even after a compaction.
const RESERVED_REVISIONS: usize = 136;

/// An event of at least this size counts against the [`Reserve`] only once, even if many queues hold it.
const SHARED_BYTES_MIN: usize = 16 << 10;

/// What an event takes in the queue, without the bytes that it refers to.
const EVENT_BYTES: usize = size_of::<Item>();

/// The id in responses that concern no watch, or all of them.
pub(crate) const NO_WATCH: i64 = -1;

/// The watches of one client, and what it has not received yet.
#[derive(Debug)]
pub(crate) struct Queue(Mutex<Client>);

/// The memory that the events of all queues together may take beyond [`QUEUE_BYTES_MAX`] each.
///
/// The event that exceeds the reserve may belong to a fast client. So the hub chooses which queue must drop events.
#[derive(Debug, Default)]
pub(crate) struct Reserve {
    pub(crate) bytes_max: AtomicUsize,
    taken_bytes: AtomicUsize,
    /// The charge for the last large event. The hub gives an event to all its queues before it takes the next one.
    last: Mutex<Weak<Charge>>,
    /// The queues that have ever used the reserve.
    users: Mutex<Vec<Weak<Queue>>>,
}

impl Reserve {
    /// Returns by how much the queues exceed the reserve.
    pub(super) fn overdrawn_bytes(&self) -> usize {
        self.taken_bytes.load(Relaxed).saturating_sub(self.bytes_max.load(Relaxed))
    }

    pub(super) fn users(&self) -> Vec<Arc<Queue>> {
        lock(&self.users).iter().filter_map(Weak::upgrade).collect()
    }

    fn add_user(&self, queue: &Arc<Queue>) {
        let mut users = lock(&self.users);
        if users.len() == users.capacity() {
            users.retain(|user| user.strong_count() > 0);
            let count = users.len();
            users.reserve(count);
        }
        users.push(Arc::downgrade(queue));
    }
}

/// Counts a large event against the reserve, once for all queues that refer to it.
#[derive(Debug)]
struct Charge {
    reserve: Arc<Reserve>,
    /// The encoded key and value. Events are compared by this address, so the memory must not be freed and reused.
    pair: Bytes,
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.reserve.taken_bytes.fetch_sub(self.pair.len(), Relaxed);
    }
}

/// The part of the reserve that one queue has taken.
#[derive(Debug, Default)]
struct Share {
    reserve: Arc<Reserve>,
    /// Whether the queue is among the users of the reserve.
    is_listed: bool,
    /// The large events with their revisions, oldest first, and their size.
    charges: VecDeque<(i64, Arc<Charge>)>,
    charged_bytes: usize,
    /// The bytes that the queue has taken from the reserve, not counting `charges`.
    bytes: usize,
}

impl Share {
    fn charge(&mut self, revision: i64, pair: &Bytes) {
        let mut last = lock(&self.reserve.last);
        let shared = last.upgrade().filter(|it| it.pair.as_ptr_range() == pair.as_ptr_range());
        let charge = shared.unwrap_or_else(|| {
            self.reserve.taken_bytes.fetch_add(pair.len(), Relaxed);
            Arc::new(Charge { reserve: self.reserve.clone(), pair: pair.clone() })
        });
        *last = Arc::downgrade(&charge);
        self.charges.push_back((revision, charge));
        self.charged_bytes += pair.len();
    }

    /// Releases the large events from a revision on.
    fn release_from(&mut self, first: i64) {
        while let Some((_, newest)) = self.charges.pop_back_if(|(revision, _)| *revision >= first) {
            self.charged_bytes -= newest.pair.len();
        }
    }

    /// Grows or shrinks this share of the reserve to match the size of the queue.
    fn fit(&mut self, queue_bytes: usize) {
        let excess = queue_bytes.saturating_sub(QUEUE_BYTES_MAX);
        while self.charged_bytes > excess
            && let Some((_, oldest)) = self.charges.pop_front()
        {
            self.charged_bytes -= oldest.pair.len();
        }
        let bytes = excess - self.charged_bytes;
        if bytes != self.bytes {
            // The sum wraps around if the share shrinks.
            self.reserve.taken_bytes.fetch_add(bytes.wrapping_sub(self.bytes), Relaxed);
            self.bytes = bytes;
        }
    }

    /// Returns whether there is a reserve at all.
    fn may_grow(&self) -> bool {
        self.reserve.bytes_max.load(Relaxed) > 0
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.fit(0);
    }
}

#[derive(Debug, Default)]
pub(crate) struct Client {
    /// Boxed, because a map reserves room for eleven.
    pub(crate) watches: BTreeMap<i64, Box<Watch>>,
    /// The watches that are behind.
    pub(crate) behind: BTreeSet<i64>,
    /// The groups of watch ids that wait for their turn to read the history.
    ///
    /// The stream serves the last group first, and refills the list from `behind` when the list is empty.
    pub(crate) round: Vec<Vec<i64>>,
    /// The id to try first for a watch whose client does not choose one.
    pub(crate) next_id: i64,
    /// Whether a request for progress waits for the watches that are behind.
    pub(crate) wants_progress: bool,
    items: VecDeque<Item>,
    /// `bytes` is the size of all items. `response_bytes` counts only the responses.
    bytes: usize,
    response_bytes: usize,
    share: Share,
    /// The value of `bytes` when the queue was last found to hold fewer than [`RESERVED_REVISIONS`] revisions.
    counted_bytes: usize,
    /// The last revision with an event for this client, and whether the queue was full then.
    revision: i64,
    was_full: bool,
    /// Whether the client has asked for a response since the last call of `stalled_bytes`.
    has_popped: bool,
    /// The revision of the store when the client last asked for a response.
    popped_at: i64,
    pub(crate) waker: Option<Waker>,
}

/// A watch.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    pub(crate) range: KeyRange<Arc<[u8]>>,
    pub(crate) position: Position,
    pub(crate) leaves_out: LeavesOut,
    pub(crate) prev_kv: bool,
    pub(crate) fragment: bool,
    pub(crate) progress: Progress,
}

/// Where a watch gets its next event from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Position {
    /// From the hub. The client wants events from this revision on. 0 is the next one.
    Live(i64),
    /// From the history at this revision.
    Behind(i64),
}

/// The kinds of events that the client does not want.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LeavesOut {
    pub(crate) puts: bool,
    pub(crate) deletions: bool,
}

/// Whether a client wants to know the revision when there are no events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Unwanted,
    /// There was no event since the last notification.
    Quiet,
    /// There was one.
    Active,
}

#[derive(Debug)]
enum Item {
    Change(Change),
    Response(Box<WatchResponse>),
}

/// An event for a watch.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) watch: i64,
    pub(crate) revision: i64,
    pub(crate) event: Event,
}

/// What [`Client::pop`] returns.
pub(crate) enum Popped {
    Response(Box<WatchResponse>),
    /// All events of one or more revisions.
    Changes(Vec<Change>),
}

impl Queue {
    pub(crate) fn new(reserve: Arc<Reserve>) -> Self {
        let share = Share {
            reserve,
            is_listed: false,
            charges: VecDeque::new(),
            charged_bytes: 0,
            bytes: 0,
        };
        Self(Mutex::new(Client { share, ..Client::default() }))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Client> {
        lock(&self.0)
    }

    /// Queues an event for a live watch. If the queue is full, the watch falls behind, and this
    /// returns `false`. Sets `overdrawn` if the event exceeds the reserve.
    pub(super) fn push(
        self: &Arc<Self>,
        watch: i64,
        revision: i64,
        event: &Event,
        wakers: &mut Vec<Waker>,
        overdrawn: &mut Option<Arc<Reserve>>,
    ) -> bool {
        let client = &mut *self.lock();
        // A watch gets all events of a revision from the queue, or all from the history.
        if client.revision != revision {
            client.revision = revision;
            client.was_full = client.is_full() && !client.may_use_reserve();
        }
        let Some(state) = client.watches.get_mut(&watch) else { return false };
        if client.was_full {
            state.position = Position::Behind(revision);
            client.behind.insert(watch);
            return false;
        }
        if !state.leaves_out.contains(event) {
            if event.kv.len() >= SHARED_BYTES_MIN && client.is_full() {
                client.share.charge(revision, &event.kv);
            }
            client.push(Item::Change(Change { watch, revision, event: event.clone() }));
            wakers.extend(client.waker.take());
            if client.reserved_bytes() > 0 && client.share.may_grow() {
                let Share { reserve, is_listed, .. } = &mut client.share;
                if !std::mem::replace(is_listed, true) {
                    reserve.add_user(self);
                }
                if reserve.overdrawn_bytes() > 0 {
                    overdrawn.get_or_insert_with(|| reserve.clone());
                }
            }
        }
        true
    }

    /// Makes a live watch read the history from `revision` on.
    pub(super) fn fall_behind(&self, watch: i64, revision: i64, wakers: &mut Vec<Waker>) {
        let client = &mut *self.lock();
        if let Some(state) = client.watches.get_mut(&watch) {
            state.position = Position::Behind(revision);
            client.behind.insert(watch);
        }
        wakers.extend(client.waker.take());
    }
}

impl Client {
    pub(crate) fn is_full(&self) -> bool {
        self.bytes > QUEUE_BYTES_MAX
    }

    fn may_use_reserve(&mut self) -> bool {
        // Do not count the same items again. Otherwise a watch that filters out most events would slow down every write.
        if self.counted_bytes == self.bytes {
            return self.share.may_grow();
        }
        let mut last = 0;
        let begins_revision = |item: &&Item| match item {
            Item::Change(change) => std::mem::replace(&mut last, change.revision) != last,
            Item::Response(_) => true,
        };
        let may_grow = self.share.may_grow()
            && self.items.iter().filter(begins_revision).nth(RESERVED_REVISIONS - 1).is_none();
        self.counted_bytes = if may_grow { self.bytes } else { 0 };
        may_grow
    }

    /// Returns the size of the queued events, which the stream could read again from the history.
    /// Only these count against the limits that all streams share.
    const fn change_bytes(&self) -> usize {
        self.bytes - self.response_bytes
    }

    /// Returns how much of the queue the reserve covers.
    pub(super) const fn reserved_bytes(&self) -> usize {
        self.change_bytes().saturating_sub(QUEUE_BYTES_MAX)
    }

    /// Returns the size of the queued events, times the revisions for which the client has left them unread.
    ///
    /// A ranking by size alone would miss stalled clients that have short queues.
    /// A ranking by age alone would miss a client that has stalled recently with a very long queue.
    pub(super) fn burden(&self, revision: i64) -> u64 {
        let first = self.changes().next().map_or(revision, |(change, _)| change.revision);
        let age = revision.abs_diff(first.max(self.popped_at)) + 1;
        age.saturating_mul(self.change_bytes() as u64)
    }

    /// Returns the queued events with their sizes.
    fn changes(&self) -> impl DoubleEndedIterator<Item = (&Change, usize)> {
        self.items.iter().filter_map(|item| match item {
            Item::Change(change) => Some((change, item.bytes())),
            Item::Response(_) => None,
        })
    }

    fn fit_share(&mut self) {
        self.share.fit(self.change_bytes());
    }

    fn count(&mut self, item: &Item) {
        self.bytes += item.bytes();
        self.response_bytes += item.response_bytes();
        self.fit_share();
    }

    fn push(&mut self, item: Item) {
        self.count(&item);
        self.items.push_back(item);
    }

    fn retain(&mut self, mut keeps: impl FnMut(&Item) -> bool) {
        self.items.retain(|item| {
            let is_kept = keeps(item);
            if !is_kept {
                self.bytes -= item.bytes();
                self.response_bytes -= item.response_bytes();
            }
            is_kept
        });
        self.fit_share();
    }

    pub(crate) fn respond(&mut self, response: WatchResponse) {
        self.push(Item::Response(Box::new(response)));
    }

    /// Returns the id for a new watch. 0 means that the client does not choose one.
    pub(crate) fn choose_id(&mut self, id: i64) -> i64 {
        if id != 0 {
            return id;
        }
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Queues responses before all others.
    pub(crate) fn respond_first(&mut self, responses: Vec<WatchResponse>) {
        for response in responses.into_iter().rev() {
            let item = Item::Response(Box::new(response));
            self.count(&item);
            self.items.push_front(item);
        }
    }

    /// Answers a request for progress, once no watch is behind.
    pub(crate) fn answer_progress(&mut self, revision: i64) {
        if !self.wants_progress || !self.behind.is_empty() {
            return;
        }
        self.wants_progress = false;
        let mut watches = self.watches.values();
        if watches.len() > 0 && watches.all(|watch| watch.is_current(revision)) {
            self.respond_progress(NO_WATCH, revision);
        }
    }

    /// Tells the client the current revision. `watch` is -1 for all its watches.
    pub(crate) fn respond_progress(&mut self, watch: i64, revision: i64) {
        let response = WatchResponse {
            header: ResponseHeader::at(revision),
            watch_id: watch,
            ..WatchResponse::default()
        };
        // Clients ask for this often, and need only the last answer.
        if let Some(Item::Response(last)) = self.items.back_mut()
            && last.watch_id == watch
            && is_progress(last)
        {
            **last = response;
            return;
        }
        self.respond(response);
    }

    /// Takes the next response, or the events of revisions up to `revision`.
    pub(crate) fn pop(&mut self, revision: i64) -> Option<Popped> {
        let mut changes: Vec<Change> = Vec::new();
        let mut bytes = 0;
        (self.has_popped, self.popped_at) = (true, revision);
        while let Some(item) = self.items.front() {
            match (item, changes.last()) {
                (Item::Response(_), Some(_)) => break,
                // The store is still adding events of this revision.
                (Item::Change(change), _) if change.revision > revision => break,
                (Item::Change(change), Some(last))
                    if change.revision != last.revision && bytes > RESPONSE_BYTES =>
                {
                    break;
                }
                _ => {}
            }
            bytes += item.bytes();
            match self.items.pop_front() {
                Some(Item::Change(change)) => changes.push(change),
                Some(Item::Response(response)) => {
                    self.bytes -= bytes;
                    self.response_bytes -= bytes;
                    return Some(Popped::Response(response));
                }
                None => {}
            }
        }
        self.bytes -= bytes;
        self.fit_share();
        if self.items.is_empty() {
            // Most watches are idle most of the time.
            self.items = VecDeque::new();
        }
        (!changes.is_empty()).then_some(Popped::Changes(changes))
    }

    /// Returns the size of the queued events outside the reserve, or 0 if the client has asked for a response since the last call.
    pub(crate) fn stalled_bytes(&mut self) -> usize {
        if std::mem::take(&mut self.has_popped) {
            0
        } else {
            self.change_bytes() - self.reserved_bytes()
        }
    }

    /// Drops the events of the last revisions, at least `bytes` of them. Returns the first dropped revision of each watch.
    pub(super) fn drop_events(&mut self, bytes: usize) -> BTreeMap<i64, i64> {
        let (mut first, mut found) = (i64::MAX, 0);
        for (change, size) in self.changes().rev() {
            (first, found) = (change.revision, found + size);
            if found >= bytes {
                break;
            }
        }
        self.share.release_from(first);
        let (mut dropped, mut wants_progress) = (BTreeMap::new(), self.wants_progress);
        self.retain(|item| match item {
            Item::Change(change) if change.revision >= first => {
                dropped.entry(change.watch).or_insert(change.revision);
                false
            }
            // A report of progress would tell the client that it has got the dropped events.
            Item::Response(response) if is_progress(response) && !dropped.is_empty() => {
                wants_progress |= response.watch_id == NO_WATCH;
                response.watch_id != NO_WATCH && !dropped.contains_key(&response.watch_id)
            }
            _ => true,
        });
        self.wants_progress = wants_progress;
        self.items.shrink_to_fit();
        dropped
    }

    /// Removes watches and their queued events. The ids must be in ascending order.
    pub(crate) fn remove(&mut self, ids: &[i64]) -> Vec<(i64, Box<Watch>)> {
        let stays = |id| ids.binary_search(&id).is_err();
        self.retain(|item| match item {
            Item::Change(change) => stays(change.watch),
            Item::Response(response) => response.events.is_empty() || stays(response.watch_id),
        });
        let remove = |id: &i64| {
            self.behind.remove(id);
            self.watches.remove_entry(id)
        };
        ids.iter().filter_map(remove).collect()
    }

    /// Returns the number of queued events.
    pub(crate) fn events(&self) -> usize {
        let events = |item: &Item| match item {
            Item::Change(_) => 1,
            Item::Response(response) => response.events.len(),
        };
        self.items.iter().map(events).sum()
    }

    /// Returns whether the queue is empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns whether there is nothing to send.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_empty() && self.behind.is_empty()
    }
}

impl Watch {
    /// Returns whether the client has got all events up to `revision`, or has them in its queue. etcd
    /// reports no progress of a watch that starts later.
    pub(crate) fn is_current(&self, revision: i64) -> bool {
        matches!(self.position, Position::Live(start) if start <= revision)
    }
}

/// The size from which a response has no events of further revisions.
pub(crate) const RESPONSE_BYTES: usize = 1 << 20;

fn is_progress(response: &WatchResponse) -> bool {
    response.events.is_empty() && !response.created && !response.canceled
}

impl Item {
    fn response_bytes(&self) -> usize {
        if matches!(self, Self::Response(_)) { self.bytes() } else { 0 }
    }

    fn bytes(&self) -> usize {
        EVENT_BYTES
            + match self {
                Self::Change(change) => change.event.kv.len(),
                Self::Response(response) => {
                    let pairs = response.events.iter().map(|event| event.kv.len() + EVENT_BYTES);
                    size_of::<WatchResponse>() + pairs.sum::<usize>()
                }
            }
    }
}

impl LeavesOut {
    pub(crate) fn contains(self, event: &Event) -> bool {
        match event.r#type() {
            EventType::Put => self.puts,
            EventType::Delete => self.deletions,
        }
    }
}
