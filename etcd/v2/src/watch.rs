//! The watchers. A write only queues a pointer to its event for each of them, so a slow one delays nobody.

use crate::event::Event;
use crate::history::EVENTS_MAX;
use crate::path;
use crate::request::Request;
use crate::store::Store;
use crate::tree::{Node, Text};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

/// After events of this size, the streams end that have not taken the events of the round before.
///
/// So all streams together keep at most twice as many bytes alive.
const ROUND_BYTES: usize = 32 << 20;

/// Receives the events of a path. Pass it to [`Store::unwatch`](crate::Store::unwatch) when its client leaves.
#[derive(Debug)]
pub struct Watcher {
    path: Text,
    start_index: u64,
    inbox: Arc<Mutex<Inbox>>,
}

#[derive(Debug, Default)]
struct Inbox {
    events: VecDeque<Arc<Event>>,
    waker: Option<Waker>,
    /// Whether no further event will arrive.
    is_closed: bool,
    has_fallen_behind: bool,
}

impl Watcher {
    /// Returns a watcher that gets only an event of the history. As in etcd, a stream then stays silent.
    pub(crate) fn of_past(event: Arc<Event>, is_stream: bool, start_index: u64) -> Self {
        let path = event.node.path.clone();
        let inbox = Inbox { events: [event].into(), is_closed: !is_stream, ..Inbox::default() };
        Self { path, start_index, inbox: Arc::new(Mutex::new(inbox)) }
    }

    /// Returns the index that the store had when the watcher began.
    #[must_use]
    pub const fn start_index(&self) -> u64 {
        self.start_index
    }

    /// Returns whether the store has ended the stream, because its events were not taken.
    #[must_use]
    pub fn has_fallen_behind(&self) -> bool {
        lock(&self.inbox).has_fallen_behind
    }

    /// Takes the next event. No event is ever skipped.
    ///
    /// Returns `None` after the only event, or if a stream has fallen far behind, or if the store was dropped.
    pub fn poll_next(&self, context: &Context<'_>) -> Poll<Option<Arc<Event>>> {
        let mut inbox = lock(&self.inbox);
        match inbox.events.pop_front() {
            None if !inbox.is_closed => {
                inbox.waker = Some(context.waker().clone());
                Poll::Pending
            }
            event => Poll::Ready(event),
        }
    }
}

/// The store's end of a watcher. Dropping it ends the watcher.
#[derive(Debug)]
struct Subscriber {
    inbox: Arc<Mutex<Inbox>>,
    is_recursive: bool,
    is_stream: bool,
    since: u64,
    right: Option<Right>,
}

/// Returns whether the users and roles in a store allow a watcher.
pub(crate) struct Right(pub(crate) Box<dyn Fn(&Store) -> bool + Send + Sync>);

impl fmt::Debug for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Right")
    }
}

impl Subscriber {
    /// Queues an event for a watcher. Returns whether the watcher still wants further events.
    fn send(&self, event: &Arc<Event>) -> bool {
        let mut inbox = lock(&self.inbox);
        if inbox.events.len() >= EVENTS_MAX {
            (inbox.events, inbox.has_fallen_behind) = (VecDeque::new(), true);
            return false;
        }
        inbox.events.push_back(event.clone());
        inbox.is_closed = !self.is_stream;
        wake(inbox);
        self.is_stream
    }

    /// Empties the queue if it has an event up to `index`. Returns whether the watcher stays.
    fn has_passed(&self, index: u64) -> bool {
        let mut inbox = lock(&self.inbox);
        let has_passed = inbox.events.front().is_none_or(|event| event.index > index);
        if !has_passed {
            (inbox.events, inbox.has_fallen_behind) = (VecDeque::new(), true);
        }
        has_passed
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let mut inbox = lock(&self.inbox);
        inbox.is_closed = true;
        wake(inbox);
    }
}

/// All watchers of a store.
#[derive(Debug, Default)]
pub(crate) struct Watchers {
    /// The watchers by their path, and by the address of their inbox.
    all: BTreeMap<Text, BTreeMap<usize, Subscriber>>,
    round_bytes: usize,
    /// The last index of the round before.
    round_index: u64,
}

impl Watchers {
    pub(crate) fn add(&mut self, path: Text, request: &Request, start_index: u64) -> Watcher {
        let (inbox, Request { is_recursive, is_stream, since, .. }) = (Arc::default(), request);
        let subscriber = Subscriber {
            inbox: Arc::clone(&inbox),
            is_recursive: *is_recursive,
            is_stream: *is_stream,
            since: *since,
            right: None,
        };
        self.all.entry(path.clone()).or_default().insert(Arc::as_ptr(&inbox).addr(), subscriber);
        Watcher { path, start_index, inbox }
    }

    pub(crate) fn remove(&mut self, watcher: &Watcher) {
        self.change(&watcher.path, |same| drop(same.remove(&Arc::as_ptr(&watcher.inbox).addr())));
    }

    pub(crate) fn require(&mut self, watcher: &Watcher, right: Right) {
        let (same, id) = (self.all.get_mut(&watcher.path), Arc::as_ptr(&watcher.inbox).addr());
        if let Some(subscriber) = same.and_then(|same| same.get_mut(&id)) {
            subscriber.right = Some(right);
        }
    }

    /// Ends the watchers that the users and roles in `store` do not allow.
    pub(crate) fn review(&mut self, store: &Store) {
        self.all.retain(|_, same| {
            same.retain(|_, it| it.right.as_ref().is_none_or(|Right(allows)| allows(store)));
            !same.is_empty()
        });
    }

    pub(crate) fn count(&self) -> usize {
        self.all.values().map(BTreeMap::len).sum()
    }

    /// Passes an event to its watchers. `removed` is the node that the event has removed.
    ///
    /// As in etcd, a stream on exactly that node gets the event twice.
    pub(crate) fn notify(&mut self, event: &Arc<Event>, removed: Option<&Node>) {
        if self.all.is_empty() {
            return;
        }
        for node in removed.into_iter().flat_map(Node::all) {
            self.send(&node.path, event, true);
        }
        let changed = &*event.node.path;
        for watched in [&b"/"[..]].into_iter().chain(path::steps(changed)) {
            let rest = path::below(watched, changed).unwrap_or_default();
            if !rest.windows(2).any(|pair| pair == b"/_") {
                self.send(watched, event, watched == changed);
            }
        }
        self.round_bytes += event.bytes;
        if self.round_bytes >= ROUND_BYTES {
            let index = std::mem::replace(&mut self.round_index, event.index);
            self.round_bytes = 0;
            self.all.retain(|_, same| {
                same.retain(|_, subscriber| subscriber.has_passed(index));
                !same.is_empty()
            });
        }
    }

    /// Sends an event to the watchers of one path. Unless `is_direct`, only the recursive ones get it.
    fn send(&mut self, path: &[u8], event: &Arc<Event>, is_direct: bool) {
        let wants = |it: &Subscriber| (is_direct || it.is_recursive) && event.index >= it.since;
        self.change(path, |same| same.retain(|_, it| !wants(it) || it.send(event)));
    }

    fn change(&mut self, path: &[u8], change: impl FnOnce(&mut BTreeMap<usize, Subscriber>)) {
        let Some(same) = self.all.get_mut(path) else { return };
        change(same);
        if same.is_empty() {
            self.all.remove(path);
        }
    }
}

fn wake(mut inbox: MutexGuard<'_, Inbox>) {
    let waker = inbox.waker.take();
    drop(inbox);
    waker.into_iter().for_each(Waker::wake);
}

fn lock(inbox: &Mutex<Inbox>) -> MutexGuard<'_, Inbox> {
    inbox.lock().unwrap_or_else(PoisonError::into_inner)
}
