//! The stream of watches of one client.

use super::pace::CatchUpPace;
use crate::error::{Error, unless_missed};
use crate::hub::queue::{
    Change, Client, LeavesOut, NO_WATCH, Popped, Position, Progress, Queue, RESPONSE_BYTES, Watch,
};
use crate::hub::{Hub, Watcher};
use crate::key_range::{End, KeyRange};
use crate::messages::{
    Event, EventType, KeyValue, ResponseHeader, WatchCreateRequest, WatchFilter, WatchResponse,
};
use crate::read::{Content, Source, decode, find};
use crate::state::{OnMiss, State};
use crate::store::{Shared, Store};
use bytes::Bytes;
use prost::Message;
use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};

/// The watches of one client. They end when it is dropped.
///
/// One task takes the responses with [`poll_next`](Self::poll_next), in the order in which the client
/// must get them. Another may create and cancel watches meanwhile.
#[derive(Debug)]
pub struct WatchStream {
    pub(super) store: Store,
    pub(super) queue: Arc<Queue>,
    pub(super) pace: CatchUpPace,
}

impl Store {
    /// Creates a stream of watches.
    #[must_use]
    pub fn watch_stream(&self) -> WatchStream {
        let queue = Arc::new(Queue::new(self.shared.watch_reserve.clone()));
        WatchStream { store: self.clone(), queue, pace: CatchUpPace::default() }
    }

    /// Sets how much all streams together may queue beyond 4 MiB each, if their events are few but large. The default is 0.
    pub fn set_watch_reserve(&self, bytes: usize) {
        self.shared.watch_reserve.bytes_max.store(bytes, Ordering::Relaxed);
    }
}

impl WatchStream {
    /// Creates a watch. The client gets a response in any case.
    pub fn create(&self, request: &WatchCreateRequest) {
        self.update(|state, hub, client| {
            let mut response = WatchResponse {
                header: ResponseHeader::at(state.revision),
                watch_id: NO_WATCH,
                created: true,
                ..WatchResponse::default()
            };
            match Watch::new(request, client) {
                Ok(mut watch) => {
                    let id = client.choose_id(request.watch_id);
                    let start = request.start_revision;
                    if start == 0 || start > state.revision {
                        hub.add(&watch.range, Watcher { queue: self.queue.clone(), id, start });
                    } else {
                        client.behind.insert(id);
                        watch.position = Position::Behind(start);
                    }
                    client.watches.insert(id, Box::new(watch));
                    response.watch_id = id;
                }
                Err(reason) => (response.canceled, response.cancel_reason) = (true, reason.into()),
            }
            client.respond(response);
        });
    }

    /// Answers a request for a watch that the client may not have. The response keeps its place among the others.
    pub fn refuse(&self, reason: String) {
        self.update(|state, _, client| {
            client.respond(WatchResponse {
                header: ResponseHeader::at(state.revision),
                watch_id: NO_WATCH,
                created: true,
                canceled: true,
                cancel_reason: reason,
                ..WatchResponse::default()
            });
        });
    }

    /// Cancels a watch. The client gets a response if the watch exists.
    pub fn cancel(&self, id: i64) {
        self.update(|state, hub, client| self.end(state, hub, client, &[id], ""));
    }

    /// Cancels the watches for which `is_allowed` returns false, and drops their queued events.
    ///
    /// The function gets the `key` and the `range_end` of each watch. It must not call the store.
    pub fn cancel_unless(&self, is_allowed: impl Fn(&[u8], &[u8]) -> bool, reason: &str) {
        self.update(|state, hub, client| {
            let is_denied = |KeyRange { start, end }: &KeyRange<Arc<[u8]>>| match end {
                End::Single => !is_allowed(start, b""),
                End::Before(end) => !is_allowed(start, end),
                End::Open => !is_allowed(start, b"\0"),
            };
            let denied = client.watches.iter().filter(|(_, watch)| is_denied(&watch.range));
            let ids: Vec<_> = denied.map(|(id, _)| *id).collect();
            if !ids.is_empty() {
                self.end(state, hub, client, &ids, reason);
            }
        });
    }

    fn end(&self, state: &State, hub: &mut Hub, client: &mut Client, ids: &[i64], reason: &str) {
        for (id, watch) in client.remove(ids) {
            hub.remove(&watch.range, &self.queue, Some(id));
            client.respond(WatchResponse {
                header: ResponseHeader::at(state.revision),
                watch_id: id,
                canceled: true,
                cancel_reason: reason.into(),
                ..WatchResponse::default()
            });
        }
    }

    /// Tells the client the current revision, after all events up to there.
    ///
    /// The answer waits for watches that read the history. As in etcd, there is no answer if the client
    /// has no watch, or one that starts in the future.
    pub fn request_progress(&self) {
        self.update(|_, _, client| client.wants_progress = true);
    }

    /// Answers a request for progress that has waited for the history.
    fn answer_progress(&self) {
        if self.queue.lock().wants_progress {
            self.update(|_, _, _| {});
        }
    }

    /// Tells the client the current revision for each watch that asked for it, and that had no event
    /// since the last call.
    ///
    /// etcd calls it every 10 minutes by default.
    pub fn notify_progress(&self) {
        self.update(|state, _, client| {
            let mut quiet = Vec::new();
            for (id, watch) in &mut client.watches {
                match watch.progress {
                    Progress::Quiet if watch.is_current(state.revision) => quiet.push(*id),
                    Progress::Active => watch.progress = Progress::Quiet,
                    Progress::Quiet | Progress::Unwanted => {}
                }
            }
            quiet.into_iter().for_each(|id| client.respond_progress(id, state.revision));
        });
    }

    /// Changes the watches while no change of a key can become visible.
    pub(super) fn update(&self, update: impl FnOnce(&State, &mut Hub, &mut Client)) {
        let waker = {
            let state = self.shared().read();
            let mut hub = self.shared().hub();
            let mut client = self.queue.lock();
            update(&state, &mut hub, &mut client);
            client.answer_progress(state.revision);
            if client.is_idle() { None } else { client.waker.take() }
        };
        waker.into_iter().for_each(Waker::wake);
    }

    /// Returns the numbers of the watches, of those that read the history, and of the queued events.
    #[must_use]
    pub fn load(&self) -> [usize; 3] {
        let client = self.queue.lock();
        [client.watches.len(), client.behind.len(), client.events()]
    }

    /// Returns whether the stream has any watch.
    #[must_use]
    pub fn has_watches(&self) -> bool {
        !self.queue.lock().watches.is_empty()
    }

    /// Returns whether the client should read before it sends further requests.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.queue.lock().is_full()
    }

    /// Returns the next response, or wakes the task when there may be one.
    ///
    /// # Errors
    ///
    /// The database cannot be read.
    pub fn poll_next(&self, context: &mut Context<'_>) -> Poll<Result<WatchResponse, Error>> {
        self.poll(context, OnMiss::Wait)
    }

    /// Does what [`poll_next`](Self::poll_next) does, but never waits for the disk.
    ///
    /// Returns `None` if the next response needs a row that is not in memory. The stream keeps its
    /// place, and does not wake the task. Call [`next`](Self::next) once on a thread that may block,
    /// send its response if it has one, and poll again.
    ///
    /// # Errors
    ///
    /// The database cannot be read.
    pub fn poll_cached(
        &self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Option<WatchResponse>, Error>> {
        self.poll(context, OnMiss::Fail).map(unless_missed)
    }

    fn poll(&self, context: &Context<'_>, on_miss: OnMiss) -> Poll<Result<WatchResponse, Error>> {
        let mut response = self.take(on_miss)?;
        // Other tasks may run after each part of the history.
        if response.is_none() && self.catch_up(on_miss)? {
            self.answer_progress();
            response = self.take(on_miss)?;
        }
        if let Some(response) = response {
            return Poll::Ready(Ok(response));
        }
        // No revision is half in the queue while this lock is held. Otherwise nothing would wake the
        // task when the rest is there.
        let state = self.shared().read();
        let mut client = self.queue.lock();
        if client.is_idle() {
            client.waker = Some(context.waker().clone());
        } else {
            drop((client, state));
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }

    /// Returns the next response, if there is one.
    ///
    /// # Errors
    ///
    /// The database cannot be read.
    pub fn next(&self) -> Result<Option<WatchResponse>, Error> {
        loop {
            let response = self.take(OnMiss::Wait)?;
            if response.is_some() || !self.catch_up(OnMiss::Wait)? {
                return Ok(response);
            }
            self.answer_progress();
        }
    }

    /// Takes the next response from the queue.
    fn take(&self, on_miss: OnMiss) -> Result<Option<WatchResponse>, Error> {
        loop {
            let popped = self.queue.lock().pop(self.revision());
            match popped {
                Some(Popped::Response(response)) if response.events.is_empty() => {
                    return Ok(Some(*response));
                }
                Some(Popped::Response(response)) => {
                    let response = self.complete(*response, on_miss)?;
                    if response.is_some() {
                        return Ok(response);
                    }
                }
                Some(Popped::Changes(changes)) => self.respond(changes),
                None => return Ok(None),
            }
        }
    }

    /// Queues the responses with these events, before all others.
    fn respond(&self, mut changes: Vec<Change>) {
        // The order of the events of each watch stays.
        changes.sort_by_key(|change| change.watch);
        let mut responses: Vec<WatchResponse> = Vec::new();
        for Change { watch, revision, event } in changes {
            match responses.last_mut().filter(|last| last.watch_id == watch) {
                Some(last) => {
                    last.header = ResponseHeader::at(revision);
                    last.events.push(event);
                }
                None => responses.push(with_events(watch, revision, vec![event])),
            }
        }
        self.queue.lock().respond_first(responses);
    }

    /// Adds the previous pairs to a response with events, unless the watch was canceled.
    ///
    /// If the response becomes too large, its last events go back to the queue. Only fragments end
    /// within a revision. After a miss, the whole response goes back.
    fn complete(
        &self,
        mut response: WatchResponse,
        on_miss: OnMiss,
    ) -> Result<Option<WatchResponse>, Error> {
        let id = response.watch_id;
        let (prev_kv, fragment) = match self.queue.lock().watches.get_mut(&id) {
            None => return Ok(None),
            Some(watch) => {
                if watch.progress == Progress::Quiet {
                    watch.progress = Progress::Active;
                }
                (watch.prev_kv, watch.fragment)
            }
        };
        if !prev_kv && !fragment && response.encoded_len() <= RESPONSE_BYTES {
            return Ok(Some(response));
        }
        let fragment_bytes = self.shared().options.watch_fragment_bytes;
        let mut events = mem::take(&mut response.events).into_iter();
        let (mut bytes, mut last) = (response.encoded_len() + 2, 0);
        while let Some(event) = events.as_slice().first() {
            let (mut event, pair) = (event.clone(), decode(&event.kv)?);
            if prev_kv {
                event.prev_kv = match self.previous(&event, &pair, on_miss) {
                    Err(error) if error.is_miss() => {
                        // Drop the previous pairs before the response is queued again. The queue's limit does not count them.
                        response.events.iter_mut().for_each(|event| event.prev_kv = None);
                        response.events.extend(events);
                        self.queue.lock().respond_first(vec![response]);
                        return Err(error);
                    }
                    previous => previous?,
                };
            }
            let event_bytes = prost::encoding::message::encoded_len(11, &event);
            let ends_revision = last != pair.mod_revision && bytes > RESPONSE_BYTES;
            let is_full = ends_revision || fragment && bytes + event_bytes >= fragment_bytes;
            if is_full && !response.events.is_empty() {
                let rest = with_events(
                    id,
                    response.header.map_or(0, |header| header.revision),
                    events.collect(),
                );
                self.queue.lock().respond_first(vec![rest]);
                response.header = ResponseHeader::at(last);
                response.fragment = !ends_revision;
                break;
            }
            (bytes, last) = (bytes + event_bytes, pair.mod_revision);
            response.events.push(event);
            events.next();
        }
        Ok(Some(response))
    }

    /// Reads the pair before an event. Returns `None` if there is none, or if it is compacted.
    fn previous(
        &self,
        event: &Event,
        pair: &KeyValue,
        on_miss: OnMiss,
    ) -> Result<Option<Bytes>, Error> {
        let is_new = event.r#type() == EventType::Put && pair.create_revision == pair.mod_revision;
        let view = self.store.view().reading(on_miss);
        let revision = pair.mod_revision - 1;
        if is_new || revision < view.compacted() {
            return Ok(None);
        }
        let range = KeyRange { start: &pair.key[..], end: End::Single };
        match find(&view, &range, revision, 1, Content::Pair) {
            // A leader has sent another database meanwhile. The watch goes on with that one.
            Err(Error::Replaced) => self.previous(event, pair, on_miss),
            found => Ok(found?.pairs.pop()),
        }
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.store.shared
    }

    pub(super) fn revision(&self) -> i64 {
        self.shared().revision.load(Ordering::Acquire)
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        let watches = mem::take(&mut self.queue.lock().watches);
        // Each removal looks at all watches of its range. Writes go on between two removals.
        let ranges: BTreeSet<_> = watches.into_values().map(|watch| watch.range).collect();
        for range in &ranges {
            self.shared().hub().remove(range, &self.queue, None);
        }
    }
}

impl Watch {
    /// Creates a live watch. Returns why the request is invalid.
    fn new(request: &WatchCreateRequest, client: &Client) -> Result<Self, &'static str> {
        // etcd takes the lowest key for an empty one.
        let key = if request.key.is_empty() { &b"\0"[..] } else { &request.key };
        let range = KeyRange::new(key, &request.range_end);
        if request.start_revision < 0 {
            return Err("etcdserver: mvcc: required revision has been compacted");
        }
        if range.bounds().is_none() {
            return Err("mvcc: watcher range is empty");
        }
        if request.watch_id != 0 && client.watches.contains_key(&request.watch_id) {
            return Err("mvcc: duplicate watch ID provided on the WatchStream");
        }
        let has = |filter: WatchFilter| request.filters.contains(&filter.into());
        Ok(Self {
            range: range.to_shared(),
            position: Position::Live(request.start_revision),
            leaves_out: LeavesOut {
                puts: has(WatchFilter::NoPut),
                deletions: has(WatchFilter::NoDelete),
            },
            prev_kv: request.prev_kv,
            fragment: request.fragment,
            progress: if request.progress_notify { Progress::Quiet } else { Progress::Unwanted },
        })
    }
}

/// Returns a response with events, but without previous pairs.
pub(super) fn with_events(watch_id: i64, revision: i64, events: Vec<Event>) -> WatchResponse {
    let header = ResponseHeader::at(revision);
    WatchResponse { header, watch_id, events, ..WatchResponse::default() }
}
