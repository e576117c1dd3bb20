//! The JSON of a whole store, which is the data of etcd's snapshots.

mod load;

pub use load::LoadError;
pub(crate) use load::{Loaded, load};

use crate::history::{EVENTS_MAX, History};
use crate::json::{field, plain, text, time};
use crate::stats::Stats;
use crate::tree::{Node, Step};
use std::sync::Arc;

/// etcd's time for a node without a TTL.
const NEVER: &str = "0001-01-01T00:00:00Z";

/// The field for [`Store::has_made_up_index`](crate::Store::has_made_up_index). etcd ignores it.
const MADE_UP_INDEX: &str = "RaftwireMadeUpIndex";

/// A store at one moment. It shares its nodes with the store, so taking it is fast.
#[derive(Debug)]
pub struct Dump {
    pub(crate) root: Arc<Node>,
    pub(crate) history: History,
    pub(crate) index: u64,
    pub(crate) has_made_up_index: bool,
    pub(crate) stats: Stats,
    /// The estimated size of the keys and the history in the JSON, in bytes.
    pub(crate) bytes: usize,
}

impl Dump {
    /// Gives the key at a clean path this value, without an event or a new index.
    pub fn correct(&mut self, path: &str, value: &str) {
        let (path, value, index) = (path.as_bytes(), value.as_bytes(), self.index);
        if self.root.find(path).is_ok_and(|node| node.value.as_deref() == Some(value)) {
            return;
        }
        let node = Node::new(path.into(), Some(value.into()), index);
        if let Some(siblings) = self.root.parent_mut(path, |dir| Node::new(dir.into(), None, index))
        {
            siblings.insert(node.path.clone(), Arc::new(node));
        }
    }

    /// Returns the JSON, with the same bytes as etcd in the time zone UTC.
    #[must_use]
    pub fn to_json(&self) -> Vec<u8> {
        // Allocate once, to avoid copies. The extra 16 KiB hold the statistics and the unused slots of the history.
        let mut json = Vec::with_capacity(self.bytes + (16 << 10));
        let out = &mut json;
        out.extend(b"{\"Root\":");
        for (position, step) in self.root.walk(usize::MAX, true).enumerate() {
            match step {
                Step::Enter(node) => write_node(out, node, position > 0),
                Step::Leave(node) => out.extend(if node.is_dir() { "}}" } else { "}" }.bytes()),
            }
        }
        write_history(field(out, "WatcherHub"), &self.history);
        plain(field(out, "CurrentIndex"), self.index);
        plain(field(out, "Stats"), self.stats.json());
        plain(field(out, "CurrentVersion"), 2);
        if self.has_made_up_index {
            plain(field(out, MADE_UP_INDEX), true);
        }
        json.push(b'}');
        json
    }
}

/// Writes a node up to its first child.
fn write_node(out: &mut Vec<u8>, node: &Node, has_name: bool) {
    if has_name {
        out.extend((out.last() == Some(&b'}')).then_some(b','));
        text(out, node.name());
        out.push(b':');
    }
    out.push(b'{');
    text(field(out, "Path"), &node.path);
    plain(field(out, "CreatedIndex"), node.created);
    plain(field(out, "ModifiedIndex"), node.modified);
    match node.expiration {
        Some(expiration) => time(field(out, "ExpireTime"), expiration),
        None => text(field(out, "ExpireTime"), NEVER.as_bytes()),
    }
    text(field(out, "Value"), node.value.as_deref().unwrap_or_default());
    field(out, "Children").extend(if node.is_dir() { "{" } else { "null" }.bytes());
}

fn write_history(out: &mut Vec<u8>, history: &History) {
    let (front, size) = (history.front, history.events.len());
    out.extend(br#"{"EventHistory":{"Queue":{"Events":"#);
    for place in 0..EVENTS_MAX {
        out.push(if place == 0 { b'[' } else { b',' });
        match history.events.get((place + EVENTS_MAX - front) % EVENTS_MAX) {
            Some(event) => event.save(out),
            None => out.extend(b"null"),
        }
    }
    out.push(b']');
    let back = (front + size) % EVENTS_MAX;
    for (name, number) in
        [("Size", size), ("Front", front), ("Back", back), ("Capacity", EVENTS_MAX)]
    {
        plain(field(out, name), number);
    }
    out.push(b'}');
    plain(field(out, "StartIndex"), history.first_index());
    plain(field(out, "LastIndex"), history.last_index());
    out.extend(b"}}");
}
