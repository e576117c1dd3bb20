//! The requests that change the tree. The order of the checks decides which error a client gets.
//!
//! Source: etcd `server/etcdserver/apply_v2.go` and `api/v2store/store.go`.

use crate::error::{Code, Error};
use crate::event::{Action, Event, View};
use crate::path;
use crate::request::{Method, Release, Request};
use crate::store::{FIXED, Store};
use crate::tree::Node;
use std::sync::Arc;

/// The year 2000. A new node with an earlier expiration never expires.
const EXPIRATION_MIN: i64 = 946_684_800_000_000_000;

/// How much of a value the error of a comparison shows. No budget counts the memory of errors.
const SHOWN_BYTES_MAX: usize = 4 << 10;

type Outcome = Result<Arc<Event>, Error>;

/// A request with its clean path, and the time from which the TTLs in its event count.
#[derive(Clone, Copy)]
struct Write<'a> {
    action: Action,
    request: &'a Request,
    path: &'a [u8],
    now: i64,
}

impl Write<'_> {
    /// A creation ignores this option.
    fn is_refresh(&self) -> bool {
        self.request.is_refresh == Some(true) && self.action != Action::Create
    }
}

impl Store {
    /// Applies a request of the log. Returns `None` for a `SYNC`, and for an unknown method.
    ///
    /// The new tree depends only on the old one, the request and the release. The event counts its TTLs from `now`.
    pub fn apply(&mut self, request: &Request, release: Release, now: i64) -> Option<Outcome> {
        let method = request.method()?;
        let action = match (method, request.prev_exist, request.compares()) {
            (Method::Sync, ..) => {
                self.expire(request.time, now);
                return None;
            }
            (Method::QuorumGet, ..) => {
                return Some(self.read(&request.path, request.is_recursive, now));
            }
            (Method::Post, ..) | (Method::Put, Some(false), _) => Action::Create,
            (Method::Put, _, true) => Action::CompareAndSwap,
            (Method::Put, Some(true), false) => Action::Update,
            (Method::Put, None, false) => Action::Set,
            (Method::Delete, _, true) => Action::CompareAndDelete,
            (Method::Delete, _, false) => Action::Delete,
        };
        let in_order = (method == Method::Post)
            .then(|| [&request.path, format!("/{:020}", self.next_index()).as_bytes()].concat());
        let path = path::clean(in_order.as_deref().unwrap_or(&request.path));
        let write = Write { action, request, path: &path, now };
        let outcome = match action {
            Action::Create | Action::Set => self.create(write),
            Action::Update | Action::CompareAndSwap => self.update(write, release),
            _ => self.delete(write),
        };
        self.stats.count(action, outcome.as_ref().err().map(|error| error.code));
        if outcome.is_ok() {
            self.review_watchers(&path);
        }
        Some(outcome)
    }

    /// Creates a node and the directories above it. A set replaces a key.
    fn create(&mut self, write: Write<'_>) -> Outcome {
        let Write { action, request, path, now } = write;
        let old = match self.tree.root().find(path) {
            Ok(old) => Some(old),
            Err((Code::KeyNotFound, _)) if !write.is_refresh() => None,
            Err((code, cause)) => return Err(self.error(code, cause)),
        };
        self.check_writable(path)?;
        match old {
            Some(_) if action == Action::Create => return Err(self.error(Code::Exists, path)),
            Some(old) if old.is_dir() => return Err(self.error(Code::NotFile, path)),
            _ => {}
        }
        let value = match old {
            _ if request.is_dir => None,
            Some(old) if write.is_refresh() => old.value.clone(),
            // The request is a slice of a larger buffer, which the store must not keep alive.
            _ => Some(request.value[..].into()),
        };
        let path = old.map_or_else(|| path.into(), |old| old.path.clone());
        let mut node = Node::new(path, value, self.next_index());
        node.expiration = Some(request.expiration).filter(|time| *time >= EXPIRATION_MIN);
        let event = Event::new(action, View::new(&node, now), old.map(|old| View::new(old, now)));
        match old {
            Some(_) => self.tree.replace(node),
            None => self.tree.insert(node),
        }
        Ok(self.record(event, write.is_refresh(), None))
    }

    /// Changes the value and the TTL of a node that exists.
    fn update(&mut self, write: Write<'_>, release: Release) -> Outcome {
        let Write { action, request, path, now } = write;
        self.check_writable(path)?;
        let old = self.find(path)?;
        if old.is_dir() && (action == Action::CompareAndSwap || !request.value.is_empty()) {
            return Err(self.error(Code::NotFile, path));
        }
        if old.is_dir() && release == Release::V3_5 {
            let cause = [b"nodePath ", path, b" : Not a file ()"].concat();
            return Err(Error::new(Code::Internal, cause));
        }
        self.compare(old, request)?;
        let keeps_value = old.is_dir() || write.is_refresh();
        let value = if keeps_value { old.value.clone() } else { Some(request.value[..].into()) };
        let mut node = Node::new(old.path.clone(), value, self.next_index());
        node.created = old.created;
        node.expiration = Some(request.expiration).filter(|time| *time != 0);
        let event = Event::new(action, View::new(&node, now), Some(View::new(old, now)));
        // Only the event has the new index of a directory.
        if old.is_dir() {
            node.modified = old.modified;
        }
        self.tree.replace(node);
        Ok(self.record(event, write.is_refresh(), None))
    }

    fn delete(&mut self, Write { action, request, path, now }: Write<'_>) -> Outcome {
        if action == Action::Delete {
            self.check_writable(path)?;
        }
        let old = self.find(path)?.clone();
        let takes_dir = action == Action::Delete && (request.is_dir || request.is_recursive);
        if old.is_dir() && !takes_dir {
            return Err(self.error(Code::NotFile, path));
        }
        if !old.children.is_empty() && !request.is_recursive {
            return Err(self.error(Code::NotEmpty, path));
        }
        self.compare(&old, request)?;
        Ok(self.remove(action, &old, now))
    }

    /// Removes the nodes that expire up to `time`. Each gets an index of its own.
    fn expire(&mut self, time: i64, now: i64) {
        while let Some((_, path)) = self.tree.next_expiration().filter(|(at, _)| *at <= time) {
            let Ok(node) = self.find(path).cloned() else { return };
            self.remove(Action::Expire, &node, now);
            self.stats.count(Action::Expire, None);
        }
    }

    fn remove(&mut self, action: Action, node: &Node, now: i64) -> Arc<Event> {
        let (previous, modified) = (View::new(node, now), self.next_index());
        let gone = View { value: None, expiration: None, ttl: 0, modified, ..previous.clone() };
        self.tree.remove(node);
        self.record(Event::new(action, gone, Some(previous)), false, Some(node))
    }

    /// Takes the next index for an event, and passes the event on.
    fn record(&mut self, mut event: Event, is_refresh: bool, removed: Option<&Node>) -> Arc<Event> {
        (self.index, event.is_refresh) = (event.index, is_refresh);
        let event = Arc::new(event);
        self.history.push(event.clone());
        if !is_refresh {
            self.watchers.notify(&event, removed);
        }
        event
    }

    fn check_writable(&self, path: &[u8]) -> Result<(), Error> {
        let is_fixed = FIXED.iter().any(|fixed| fixed.as_bytes() == path);
        if is_fixed { Err(self.error(Code::ReadOnly, "/")) } else { Ok(()) }
    }

    /// Checks the value and the index that a request expects, if any.
    fn compare(&self, node: &Node, request: &Request) -> Result<(), Error> {
        let (value, mut failures) = (node.value.as_deref().unwrap_or_default(), Vec::new());
        if !request.prev_value.is_empty() && request.prev_value != value {
            let (expected, found) = (shown(&request.prev_value), shown(value));
            failures.push([b"[", &expected[..], b" != ", &found[..], b"]"].concat());
        }
        if request.prev_index != 0 && request.prev_index != node.modified {
            failures.push(format!("[{} != {}]", request.prev_index, node.modified).into());
        }
        match failures.is_empty() {
            true => Ok(()),
            false => Err(self.error(Code::CompareFailed, failures.join(&b' '))),
        }
    }
}

/// Cuts a long value between two characters, and marks the cut.
fn shown(value: &[u8]) -> Vec<u8> {
    if value.len() <= SHOWN_BYTES_MAX {
        return value.to_vec();
    }
    // A character of UTF-8 has up to three further bytes.
    let end = (SHOWN_BYTES_MAX - 3..=SHOWN_BYTES_MAX).rfind(|at| value[*at] & 0xc0 != 0x80);
    [&value[..end.unwrap_or(SHOWN_BYTES_MAX)], b"..."].concat()
}
