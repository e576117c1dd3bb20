//! The store, and all that does not change its tree.

use crate::dump::{Dump, LoadError, Loaded, load};
use crate::error::{Code, Error};
use crate::event::{Action, Event, Listing, View};
use crate::history::History;
use crate::request::{Method, Request};
use crate::stats::Stats;
use crate::tree::{NODE_BYTES, Node, Tree};
use crate::watch::{Right, Watcher, Watchers};
use crate::{AUTH, KEYS, json, path};
use std::sync::Arc;

/// The directory of the members.
const CLUSTER: &str = "/0";

/// The directories that exist from the start. No request changes them.
pub(crate) const FIXED: [&str; 3] = ["/", CLUSTER, KEYS];

/// How many levels a new key may have. etcd can load a snapshot with so many.
const NEW_LEVELS_MAX: usize = 1000;

/// The limit for the levels of a new key times its length. Each directory on the way keeps its whole path.
const NEW_PATHS_BYTES_MAX: usize = 2 << 20;

/// How long the JSON of all nodes may become.
const BYTES_MAX: usize = 256 << 20;

/// How long the JSON of the users and roles may become in a full store. Without authentication, anybody can add them.
const AUTH_BYTES_MAX: usize = 32 << 20;

/// Why a member must not propose a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LimitError {
    /// The path has too many levels.
    #[error("the key has more than {NEW_LEVELS_MAX} levels")]
    Depth,
    /// The directories on the path would take too much memory.
    #[error("the levels of the key times its length exceed {} MiB: shorten it", NEW_PATHS_BYTES_MAX >> 20)]
    Paths,
    /// The store would become too large together with the writes that are not applied yet.
    #[error("the writes in progress may fill the v2 store: try again later")]
    Busy,
    /// The store would become too large.
    #[error("the v2 store would take more than {} MiB as JSON: delete keys", BYTES_MAX >> 20)]
    Full,
}

/// A tree of keys with its history and its watchers.
#[derive(Debug)]
pub struct Store {
    pub(crate) tree: Tree,
    /// The index of the last event.
    pub(crate) index: u64,
    pub(crate) history: History,
    pub(crate) watchers: Watchers,
    pub(crate) stats: Stats,
    has_made_up_index: bool,
}

impl Default for Store {
    /// Returns a store with the empty directories `/0` and `/1`.
    fn default() -> Self {
        let root = Node::new(b"/"[..].into(), None, 0);
        let (history, stats) = (History::default(), Stats::default());
        Self::with(Loaded { root, history, index: 0, has_made_up_index: false, stats })
    }
}

impl Store {
    /// Reads the JSON of a [`Dump`], or that of etcd.
    ///
    /// # Errors
    ///
    /// The data is no such JSON, or has more than [`path::LEVELS_MAX`] levels.
    pub fn load(json: &[u8]) -> Result<Self, LoadError> {
        load(json).map(Self::with)
    }

    fn with(Loaded { mut root, history, index, has_made_up_index, stats }: Loaded) -> Self {
        for dir in [CLUSTER, KEYS].map(|path| Node::new(path.as_bytes().into(), None, 0)) {
            root.children.entry(dir.path.clone()).or_insert_with(|| Arc::new(dir));
        }
        let (tree, watchers) = (Tree::new(root), Watchers::default());
        Self { tree, index, history, watchers, stats, has_made_up_index }
    }

    /// Returns the store of this moment, without its watchers.
    #[must_use]
    pub fn dump(&self) -> Dump {
        let (root, history) = (self.tree.root().clone(), self.history.clone());
        Dump {
            root,
            history,
            index: self.index,
            has_made_up_index: self.has_made_up_index,
            stats: self.stats,
            bytes: self.dump_bytes(),
        }
    }

    /// Returns about how long the keys and the history are in the JSON of a [`Dump`].
    #[must_use]
    pub const fn dump_bytes(&self) -> usize {
        self.tree.bytes() + self.history.bytes()
    }

    /// Returns whether the store descends from a dump without a history, as raftwire 0.1.0 wrote it.
    ///
    /// Such a dump always has the index 1. So the members of one cluster may count differently.
    #[must_use]
    pub const fn has_made_up_index(&self) -> bool {
        self.has_made_up_index
    }

    /// Reads a key or a directory, and counts the read. TTLs count from `now`.
    ///
    /// # Errors
    ///
    /// The path does not exist.
    pub fn read(&mut self, path: &[u8], is_recursive: bool, now: i64) -> Result<Arc<Event>, Error> {
        let found = self.read_again(path, is_recursive, now);
        self.stats.count(Action::Get, found.as_ref().err().map(|error| error.code));
        found
    }

    /// Does what [`read`](Self::read) does, but does not count.
    ///
    /// # Errors
    ///
    /// The path does not exist.
    pub fn read_again(
        &self,
        path: &[u8],
        is_recursive: bool,
        now: i64,
    ) -> Result<Arc<Event>, Error> {
        let node = self.find(&path::clean(path))?;
        let mut event = Event::new(Action::Get, View::new(node, now), None);
        event.index = self.index;
        event.listing = node.is_dir().then(|| Listing { dir: node.clone(), is_recursive, now });
        Ok(Arc::new(event))
    }

    /// Does what [`read`](Self::read) does, but returns only the value of the key at a clean path.
    pub fn read_value(&mut self, path: &[u8]) -> Option<&[u8]> {
        let found = self.tree.root().find(path);
        self.stats.count(Action::Get, found.as_ref().err().map(|(code, _)| *code));
        found.ok()?.value.as_deref()
    }

    /// Returns the value of the key at a clean path.
    #[must_use]
    pub fn value(&self, path: &[u8]) -> Option<&[u8]> {
        self.tree.root().find(path).ok()?.value.as_deref()
    }

    /// Returns the names in the directory at a clean path, with the hidden ones.
    pub fn names<'a>(&'a self, dir: &[u8]) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let dir = self.tree.root().find(dir).ok();
        dir.into_iter().flat_map(|dir| dir.children.values()).map(|child| child.name())
    }

    /// Starts a watcher with the path and the options of a request.
    ///
    /// # Errors
    ///
    /// The history no longer has the first index that the request wants.
    pub fn watch(&mut self, request: &Request) -> Result<Watcher, Error> {
        let (path, first) = (path::clean(&request.path), self.history.first_index());
        let since = if request.since == 0 { self.next_index() } else { request.since };
        if since < first {
            let cause = format!("the requested history has been cleared [{first}/{since}]");
            return Err(self.error(Code::Cleared, cause));
        }
        Ok(match self.history.find(&path, request.is_recursive, since) {
            Some(event) => Watcher::of_past(event.clone(), request.is_stream, self.index),
            None => self.watchers.add((*path).into(), request, self.index),
        })
    }

    /// Calls `is_allowed` after each change of users or roles, and ends the watcher if it returns false.
    ///
    /// The watcher still gets the events from before that change.
    pub fn watch_while(
        &mut self,
        watcher: &Watcher,
        is_allowed: impl Fn(&Self) -> bool + Send + Sync + 'static,
    ) {
        self.watchers.require(watcher, Right(Box::new(is_allowed)));
    }

    /// Ends the watchers that have lost their rights by a change of `path`.
    pub(crate) fn review_watchers(&mut self, path: &[u8]) {
        if path::below(AUTH.as_bytes(), path).is_some() {
            let mut watchers = std::mem::take(&mut self.watchers);
            watchers.review(self);
            self.watchers = watchers;
        }
    }

    /// Ends a watcher. It may have ended already, or belong to another store.
    pub fn unwatch(&mut self, watcher: &Watcher) {
        self.watchers.remove(watcher);
    }

    /// Returns the JSON of `/v2/stats/store`.
    pub fn stats_json(&mut self) -> String {
        self.stats.watchers = self.watchers.count();
        self.stats.json()
    }

    /// Returns whether a key or a directory has a TTL.
    #[must_use]
    pub fn has_ttls(&self) -> bool {
        self.tree.next_expiration().is_some()
    }

    /// Returns whether there are keys, directories, users or roles. etcd 3.6 does not start with them.
    #[must_use]
    pub fn has_user_data(&self) -> bool {
        self.tree.root().children.values().any(|dir| match &*dir.path {
            path if path == CLUSTER.as_bytes() => false,
            // The lists of users and roles stay when they are empty.
            path if path == AUTH.as_bytes() => {
                dir.children.values().any(|it| !it.children.is_empty())
            }
            _ => !dir.children.is_empty(),
        })
    }

    /// Checks a request before it is proposed. [`apply`](Self::apply) has no limits, because etcd has none.
    ///
    /// Returns how many bytes the request may add. `pending_bytes` is that sum for the requests that are not applied yet.
    ///
    /// # Errors
    ///
    /// The request would make the tree too deep or too large.
    pub fn check_limits(
        &self,
        request: &Request,
        pending_bytes: usize,
    ) -> Result<usize, LimitError> {
        let may_create = request.may_create();
        let sets_value = request.method() == Some(Method::Put) && !request.value.is_empty();
        if !may_create && !sets_value {
            return Ok(0);
        }
        let value_bytes = json::text_bytes(&request.value);
        let added = value_bytes + if may_create { new_nodes_bytes(&request.path)? } else { 0 };
        let wanted = added.saturating_add(pending_bytes);
        // Locks and registrations must be renewable in a full store.
        let is_shorter = |old: &[u8]| value_bytes <= json::text_bytes(old);
        let room = BYTES_MAX.saturating_sub(self.tree.bytes());
        if wanted <= room
            || self.value(&request.path).is_some_and(is_shorter)
            || self.fits_auth(&request.path, wanted)
        {
            return Ok(added);
        }
        Err(if added <= room { LimitError::Busy } else { LimitError::Full })
    }

    /// Returns whether a path belongs to the users and roles, and these have room for more `bytes`.
    fn fits_auth(&self, path: &[u8], bytes: usize) -> bool {
        let dir = AUTH.as_bytes();
        if path != dir && path::below(dir, path).is_none() {
            return false;
        }
        let nodes = self.tree.root().find(dir).into_iter().flat_map(|dir| dir.all());
        let mut sizes = std::iter::once(bytes).chain(nodes.map(Node::bytes));
        sizes.try_fold(AUTH_BYTES_MAX, usize::checked_sub).is_some()
    }

    pub(crate) fn find(&self, path: &[u8]) -> Result<&Arc<Node>, Error> {
        self.tree.root().find(path).map_err(|(code, cause)| self.error(code, cause))
    }

    pub(crate) const fn next_index(&self) -> u64 {
        self.index.saturating_add(1)
    }

    pub(crate) fn error(&self, code: Code, cause: impl Into<Vec<u8>>) -> Error {
        Error { code, cause: cause.into(), index: self.index }
    }
}

/// Returns an upper bound for the JSON of a new key without its value. Each directory on the way may be new.
fn new_nodes_bytes(path: &[u8]) -> Result<usize, LimitError> {
    // Clients do not see the first level.
    let (levels, path_bytes) = (path::levels(path), json::text_bytes(path));
    if levels > NEW_LEVELS_MAX + 1 {
        return Err(LimitError::Depth);
    }
    if levels.saturating_mul(path_bytes) > NEW_PATHS_BYTES_MAX {
        return Err(LimitError::Paths);
    }
    Ok((levels + 1) * (NODE_BYTES + path_bytes))
}
