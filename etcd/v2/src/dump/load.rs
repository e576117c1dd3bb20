//! Reads the JSON of a store. It follows the nesting of the nodes by itself, because `serde_json` would recurse.

use super::{MADE_UP_INDEX, NEVER};
use crate::event::{Action, Event, View};
use crate::history::{EVENTS_MAX, History};
use crate::path::LEVELS_MAX;
use crate::stats::Stats;
use crate::tree::{Node, Text};
use jiff::Timestamp;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::sync::Arc;

/// The data is no dump of a store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid dump of the v2 store at byte {offset}: {reason}")]
pub struct LoadError {
    offset: usize,
    reason: &'static str,
}

/// The contents of a dump.
pub(crate) struct Loaded {
    pub(crate) root: Node,
    pub(crate) history: History,
    pub(crate) index: u64,
    pub(crate) has_made_up_index: bool,
    pub(crate) stats: Stats,
}

pub(crate) fn load(json: &[u8]) -> Result<Loaded, LoadError> {
    let mut reader = Reader { rest: json, path_bytes_left: json.len() };
    reader.store().map_err(|reason| LoadError { offset: json.len() - reader.rest.len(), reason })
}

type Read<T> = Result<T, &'static str>;

struct Reader<'a> {
    rest: &'a [u8],
    /// etcd writes each whole path, so all paths together are shorter than their dump.
    path_bytes_left: usize,
}

impl<'a> Reader<'a> {
    fn store(&mut self) -> Read<Loaded> {
        let (mut root, mut history, mut index, mut stats) = (None, None, 0, None);
        let mut is_marked = false;
        self.expect(b'{')?;
        while let Some(name) = self.name()? {
            match &*name {
                "Root" => root = Some(self.tree()?),
                "WatcherHub" => history = self.value::<Option<Hub>>()?.map(Hub::history),
                "CurrentIndex" => index = self.value()?,
                MADE_UP_INDEX => is_marked = self.value()?,
                "Stats" => stats = self.value()?,
                _ => self.value::<IgnoredAny>().map(drop)?,
            }
        }
        let root = root.filter(|root| root.is_dir() && root.expiration.is_none());
        let root = root.ok_or("the root is missing, or is no lasting directory")?;
        if !self.rest.trim_ascii().is_empty() {
            return Err("data follows the dump");
        }
        let has_made_up_index = is_marked || history.is_none();
        let (history, stats) =
            (history.transpose()?.unwrap_or_default(), stats.unwrap_or_default());
        Ok(Loaded { root, history, index, has_made_up_index, stats })
    }

    fn tree(&mut self) -> Read<Node> {
        let (mut node, mut parents) = (self.begin_node(b"/"[..].into())?, Vec::<Node>::new());
        let mut is_among_children = false;
        loop {
            match (self.name()?, is_among_children) {
                (Some(name), true) => {
                    let child = self.begin_node(child_path(&node, &name, parents.len())?)?;
                    parents.push(std::mem::replace(&mut node, child));
                    is_among_children = false;
                }
                (None, true) => is_among_children = false,
                (Some(name), false) => is_among_children = self.node_field(&mut node, &name)?,
                (None, false) => {
                    let Some(parent) = parents.pop() else { return Ok(node) };
                    let child = std::mem::replace(&mut node, parent);
                    node.children.insert(child.path.clone(), Arc::new(child));
                    is_among_children = true;
                }
            }
        }
    }

    /// Returns a key without a value. It becomes a directory if it has the field `Children`.
    fn begin_node(&mut self, path: Text) -> Read<Node> {
        let left = self.path_bytes_left.checked_sub(path.len());
        self.path_bytes_left = left.ok_or("the nodes lack their paths")?;
        self.expect(b'{')?;
        Ok(Node::new(path, Some(Text::default()), 0))
    }

    /// Reads the value of a field. Returns whether the children of the node follow.
    fn node_field(&mut self, node: &mut Node, name: &str) -> Read<bool> {
        match name {
            "CreatedIndex" => node.created = self.value()?,
            "ModifiedIndex" => node.modified = self.value()?,
            "ExpireTime" => node.expiration = nanos(&self.value::<String>()?)?,
            "Value" if !node.is_dir() => node.value = Some(text(self.value()?)),
            "Children" if self.take(b'{') => {
                node.value = None;
                return Ok(true);
            }
            "Children" => self.value()?,
            _ => self.value::<IgnoredAny>().map(drop)?,
        }
        Ok(false)
    }

    /// Reads the next name in an object, or its end.
    fn name(&mut self) -> Read<Option<String>> {
        if self.take(b'}') {
            return Ok(None);
        }
        self.take(b',');
        let name = self.value()?;
        self.expect(b':').map(|()| Some(name))
    }

    fn value<T: Deserialize<'a>>(&mut self) -> Read<T> {
        let mut values = serde_json::Deserializer::from_slice(self.rest).into_iter();
        let value = values.next().and_then(Result::ok).ok_or("a value is missing or invalid")?;
        self.rest = self.rest.get(values.byte_offset()..).unwrap_or_default();
        Ok(value)
    }

    fn expect(&mut self, byte: u8) -> Read<()> {
        self.take(byte).then_some(()).ok_or("an object is malformed")
    }

    fn take(&mut self, byte: u8) -> bool {
        self.rest.trim_ascii_start().strip_prefix(&[byte]).map(|rest| self.rest = rest).is_some()
    }
}

fn child_path(parent: &Node, name: &str, level: usize) -> Read<Text> {
    if matches!(name, "" | "." | "..") || name.contains('/') {
        return Err("a name is invalid");
    }
    if level > LEVELS_MAX {
        return Err("the directories are nested too deeply");
    }
    let dir = if level == 0 { &[][..] } else { &parent.path };
    Ok([dir, b"/", name.as_bytes()].concat().into())
}

fn text(text: String) -> Text {
    text.into_bytes().into()
}

/// Reads a time with any offset from UTC.
fn nanos(time: &str) -> Read<Option<i64>> {
    if time == NEVER {
        return Ok(None);
    }
    let nanos = time.parse::<Timestamp>().ok().and_then(|it| it.as_nanosecond().try_into().ok());
    nanos.map(Some).ok_or("a time is invalid")
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Hub {
    event_history: SavedHistory,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct SavedHistory {
    queue: Ring,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Ring {
    events: Vec<Option<Box<SavedEvent>>>,
    size: usize,
    front: usize,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SavedEvent {
    action: Action,
    node: SavedView,
    prev_node: Option<SavedView>,
    #[serde(default)]
    refresh: bool,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct SavedView {
    key: String,
    value: Option<String>,
    dir: bool,
    expiration: Option<String>,
    ttl: i64,
    modified_index: u64,
    created_index: u64,
}

impl Hub {
    fn history(self) -> Read<History> {
        let Ring { mut events, size, front } = self.event_history.queue;
        if front >= events.len().max(1) {
            return Err("the history begins outside of its ring");
        }
        events.rotate_left(front);
        let mut history = History::default();
        history.front = front % EVENTS_MAX;
        for saved in events.into_iter().take(size).flatten() {
            let previous = saved.prev_node.map(SavedView::view).transpose()?;
            let mut event = Event::new(saved.action, saved.node.view()?, previous);
            event.is_refresh = saved.refresh;
            history.push(Arc::new(event));
        }
        Ok(history)
    }
}

impl SavedView {
    fn view(self) -> Read<View> {
        Ok(View {
            path: text(self.key),
            value: self.value.map(text),
            is_dir: self.dir,
            expiration: nanos(self.expiration.as_deref().unwrap_or(NEVER))?,
            ttl: self.ttl,
            modified: self.modified_index,
            created: self.created_index,
        })
    }
}
