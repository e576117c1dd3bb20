//! What a request has done or read, and its JSON.

use crate::tree::{NODE_BYTES, Node, Step, Text};
use crate::{KEYS, json};
use bytes::Bytes;
use serde::Deserialize;
use std::sync::{Arc, OnceLock};

const SECOND: i64 = 1_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Action {
    Get,
    Create,
    Set,
    Update,
    Delete,
    CompareAndSwap,
    CompareAndDelete,
    Expire,
}

impl Action {
    const fn word(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Create => "create",
            Self::Set => "set",
            Self::Update => "update",
            Self::Delete => "delete",
            Self::CompareAndSwap => "compareAndSwap",
            Self::CompareAndDelete => "compareAndDelete",
            Self::Expire => "expire",
        }
    }
}

/// A node at the moment of an event, without its children.
#[derive(Clone, Debug)]
pub(crate) struct View {
    pub(crate) path: Text,
    pub(crate) value: Option<Text>,
    pub(crate) is_dir: bool,
    pub(crate) expiration: Option<i64>,
    /// The seconds that were left.
    pub(crate) ttl: i64,
    pub(crate) modified: u64,
    pub(crate) created: u64,
}

impl View {
    pub(crate) fn new(node: &Node, now: i64) -> Self {
        let left = node.expiration.map_or(0, |expiration| expiration.saturating_sub(now));
        Self {
            path: node.path.clone(),
            value: node.value.clone(),
            is_dir: node.is_dir(),
            expiration: node.expiration,
            ttl: left / SECOND + i64::from(left % SECOND > 0),
            modified: node.modified,
            created: node.created,
        }
    }

    fn bytes(&self) -> usize {
        let value = self.value.as_deref().unwrap_or_default();
        NODE_BYTES + json::text_bytes(&self.path) + json::text_bytes(value)
    }

    /// Writes the fields before the children. The path loses its `prefix`.
    fn begin(&self, out: &mut Vec<u8>, prefix: &str) {
        out.push(b'{');
        let key = self.path.strip_prefix(prefix.as_bytes()).unwrap_or(&self.path);
        if !key.is_empty() {
            json::text(json::field(out, "key"), key);
        }
        if let Some(value) = &self.value {
            json::text(json::field(out, "value"), value);
        }
        if self.is_dir {
            json::plain(json::field(out, "dir"), true);
        }
        if let Some(expiration) = self.expiration {
            json::time(json::field(out, "expiration"), expiration);
        }
        if self.ttl != 0 {
            json::plain(json::field(out, "ttl"), self.ttl);
        }
    }

    fn write(&self, out: &mut Vec<u8>, prefix: &str) {
        self.begin(out, prefix);
        end(out, self.modified, self.created);
    }
}

/// Writes the fields of a node after its children.
fn end(out: &mut Vec<u8>, modified: u64, created: u64) {
    for (name, index) in [("modifiedIndex", modified), ("createdIndex", created)] {
        if index != 0 {
            json::plain(json::field(out, name), index);
        }
    }
    out.push(b'}');
}

/// A directory that was read.
#[derive(Debug)]
pub(crate) struct Listing {
    pub(crate) dir: Arc<Node>,
    pub(crate) is_recursive: bool,
    pub(crate) now: i64,
}

impl Listing {
    fn walk(&self) -> impl Iterator<Item = Step<'_>> {
        self.dir.walk(if self.is_recursive { usize::MAX } else { 1 }, false)
    }

    fn write(&self, out: &mut Vec<u8>) {
        for (position, step) in self.walk().enumerate() {
            // Only the end of a node is a brace, because texts end with a quote.
            let follows_node = out.last() == Some(&b'}');
            match step {
                Step::Enter(node) => {
                    if follows_node {
                        out.push(b',');
                    } else if position > 0 {
                        json::field(out, "nodes").push(b'[');
                    }
                    View::new(node, self.now).begin(out, KEYS);
                }
                Step::Leave(node) => {
                    out.extend(follows_node.then_some(b']'));
                    end(out, node.modified, node.created);
                }
            }
        }
    }
}

/// The result of a request.
#[derive(Debug)]
pub struct Event {
    pub(crate) action: Action,
    pub(crate) node: View,
    pub(crate) previous: Option<View>,
    pub(crate) is_refresh: bool,
    pub(crate) listing: Option<Listing>,
    /// The index of the store after the request.
    pub(crate) index: u64,
    /// An upper bound for the JSON, without the listing.
    pub(crate) bytes: usize,
    shared_json: OnceLock<Bytes>,
}

impl Event {
    pub(crate) fn new(action: Action, node: View, previous: Option<View>) -> Self {
        let (index, bytes) =
            (node.modified, node.bytes() + previous.as_ref().map_or(0, View::bytes));
        let shared_json = OnceLock::new();
        Self { action, node, previous, is_refresh: false, listing: None, index, bytes, shared_json }
    }

    /// Returns the index of the store after the request.
    #[must_use]
    pub const fn index(&self) -> u64 {
        self.index
    }

    /// Returns the value of the key, if the request has read or written one.
    #[must_use]
    pub fn value(&self) -> Option<&[u8]> {
        self.node.value.as_deref()
    }

    /// Returns whether the request has created a key or a directory.
    #[must_use]
    pub fn is_created(&self) -> bool {
        self.action == Action::Create || (self.action == Action::Set && self.previous.is_none())
    }

    /// Returns whether the request has read a directory. The event then keeps that version of the directory alive.
    #[must_use]
    pub const fn is_listing(&self) -> bool {
        self.listing.is_some()
    }

    /// Returns the names in the directory that was read, in order and without the hidden ones.
    pub fn names(&self) -> impl Iterator<Item = &[u8]> {
        let children = self.listing.iter().flat_map(|listing| listing.dir.walk(1, false));
        children.filter_map(Step::entered).skip(1).map(Node::name)
    }

    /// Returns an upper bound for the length of [`to_json`](Self::to_json), unless that is above `max`.
    #[must_use]
    pub fn json_bytes(&self, max: usize) -> Option<usize> {
        let nodes = self.listing.iter().flat_map(Listing::walk).filter_map(Step::entered);
        let mut sizes = std::iter::once(self.bytes).chain(nodes.map(Node::bytes));
        sizes.try_fold(0, |sum, bytes| Some(sum + bytes).filter(|sum| *sum <= max))
    }

    /// Returns the line of JSON for a client.
    #[must_use]
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.bytes);
        self.write(&mut out, KEYS);
        out.extend(b"}\n");
        out
    }

    /// Returns what [`to_json`](Self::to_json) does. All watchers share one copy.
    #[must_use]
    pub fn shared_json(&self) -> Bytes {
        self.shared_json.get_or_init(|| self.to_json().into()).clone()
    }

    /// Returns the line for a client with `noValueOnSuccess`, if the request has stored a value.
    #[must_use]
    pub fn json_without_nodes(&self) -> Option<String> {
        let stores = matches!(
            self.action,
            Action::Set | Action::Create | Action::Update | Action::CompareAndSwap
        );
        stores.then(|| format!("{{\"action\":\"{}\"}}\n", self.action.word()))
    }

    /// Writes the event as the history in a dump has it.
    pub(crate) fn save(&self, out: &mut Vec<u8>) {
        self.write(out, "");
        if self.is_refresh {
            json::plain(json::field(out, "refresh"), true);
        }
        out.push(b'}');
    }

    /// Writes all but the last brace.
    fn write(&self, out: &mut Vec<u8>, prefix: &str) {
        out.push(b'{');
        json::text(json::field(out, "action"), self.action.word().as_bytes());
        match &self.listing {
            Some(listing) => listing.write(json::field(out, "node")),
            None => self.node.write(json::field(out, "node"), prefix),
        }
        if let Some(previous) = &self.previous {
            previous.write(json::field(out, "prevNode"), prefix);
        }
    }
}
