//! Builds the values of a text in YAML, with its tags, aliases and merges.
//!
//! Source: go-yaml 2, `decode.go` and `resolve.go`.

use super::syntax;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use saphyr_parser::{Event, ScalarStyle, Tag};
use std::cell::Cell;
use std::collections::HashMap;
use std::rc::Rc;

/// How deep lists and mappings may be nested.
const LEVELS_MAX: usize = 10;
/// Each field has a copy of the keys above it.
const KEY_BYTES_MAX: usize = 100;
/// What a value counts beside its text. Those copies take up to this much.
const NODE_BYTES: usize = LEVELS_MAX * KEY_BYTES_MAX;
/// How many keys and values a file may have. etcd has about 130 settings.
const NODES_MAX: usize = 20_000;
/// How much all aliases may stand for. A few lines of them can stand for terabytes.
const ALIAS_BYTES_MAX: usize = 4 << 20;

pub(super) struct Node {
    pub(super) value: Value,
    /// Whether an alias refers to it.
    pub(super) is_aliased: Cell<bool>,
    /// Its size and its depth, with all aliases written out.
    bytes: usize,
    levels: usize,
}

pub(super) enum Value {
    Null,
    /// The text of a number or a switch too. The type of its setting says how to read it.
    Text(String),
    List(Vec<Rc<Node>>),
    /// In the order in which etcd assigns the keys. A key may stand several times.
    Mapping(Vec<Pair>),
}

#[derive(Clone)]
pub(super) struct Pair {
    pub(super) key: String,
    pub(super) line: usize,
    pub(super) node: Rc<Node>,
    /// Whether it comes from a merge with `<<`.
    pub(super) is_merged: bool,
}

/// A list or a mapping whose end is still to come.
struct Open {
    value: Value,
    anchor: usize,
    /// The key whose value comes next, and its line.
    key: Option<(Key, usize)>,
}

enum Key {
    Name(String),
    Merge,
}

#[derive(Default)]
struct Builder {
    documents: Vec<Rc<Node>>,
    open: Vec<Open>,
    anchors: HashMap<usize, Rc<Node>>,
    alias_bytes: usize,
    nodes: usize,
}

/// Returns the documents. Each is a mapping, or null.
pub(super) fn documents(text: &str) -> Result<Vec<Rc<Node>>, String> {
    let mut builder = Builder::default();
    syntax::read(text, |event, line| {
        builder.take(event, line).map_err(|why| format!("line {line} {why}"))
    })?;
    Ok(builder.documents)
}

const NO_PAIR: &str = "is not of the form `key: value`. A plain space follows the colon, and a comment \
    begins with #";

impl Builder {
    fn take(&mut self, event: Event<'_>, line: usize) -> Result<(), String> {
        if self.nodes > NODES_MAX {
            return Err(format!("is beyond the limit of {NODES_MAX} keys and values"));
        }
        match event {
            Event::Scalar(text, style, anchor, tag) => {
                let is_plain = style == ScalarStyle::Plain && tag.is_none();
                let value = scalar(&text, is_plain, tag.as_deref())?;
                let node = self.finish(value, anchor);
                let is_merge = text == "<<" && (is_plain || is_core(tag.as_deref(), "merge"));
                match self.open.last_mut().filter(|open| open.needs_key()) {
                    Some(open) if is_merge => open.key = Some((Key::Merge, line)),
                    Some(_) if is_plain => {
                        check_plain_key(&text).and_then(|()| self.add(node, line))?
                    }
                    _ => self.add(node, line)?,
                }
            }
            Event::Alias(anchor) => {
                let node = self.anchors.get(&anchor).ok_or("has an alias inside of its anchor")?;
                self.alias_bytes += node.bytes;
                if self.alias_bytes > ALIAS_BYTES_MAX {
                    return Err("has an alias too many: the aliases stand for over 4 MiB".into());
                }
                self.check_levels(node.levels)?;
                node.is_aliased.set(true);
                self.add(node.clone(), line)?;
            }
            Event::SequenceStart(..) if self.open.is_empty() => return Err(NO_PAIR.into()),
            Event::SequenceStart(anchor, _) => self.begin(Value::List(Vec::new()), anchor)?,
            Event::MappingStart(anchor, _) => self.begin(Value::Mapping(Vec::new()), anchor)?,
            Event::SequenceEnd | Event::MappingEnd => {
                let Open { value, anchor, .. } = self.open.pop().ok_or(NO_PAIR)?;
                let node = self.finish(value, anchor);
                self.add(node, line)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn begin(&mut self, value: Value, anchor: usize) -> Result<(), &'static str> {
        if self.open.last().is_some_and(Open::needs_key) {
            return Err(NO_PAIR);
        }
        self.check_levels(1)?;
        self.open.push(Open { value, anchor, key: None });
        Ok(())
    }

    const fn check_levels(&self, more: usize) -> Result<(), &'static str> {
        if self.open.len() + more > LEVELS_MAX { Err("is nested too deeply") } else { Ok(()) }
    }

    fn finish(&mut self, value: Value, anchor: usize) -> Rc<Node> {
        let add = |(bytes, levels): (usize, usize), node: &Rc<Node>| {
            (bytes.saturating_add(node.bytes), levels.max(node.levels + 1))
        };
        let (bytes, levels) = match &value {
            Value::Null => (NODE_BYTES, 0),
            Value::Text(text) => (NODE_BYTES + text.len(), 0),
            Value::List(items) => items.iter().fold((NODE_BYTES, 1), add),
            Value::Mapping(pairs) => pairs.iter().map(|it| &it.node).fold((NODE_BYTES, 1), add),
        };
        let node = Rc::new(Node { value, is_aliased: Cell::new(false), bytes, levels });
        self.nodes += 1;
        // The parser counts the anchors from 1.
        if anchor > 0 {
            self.anchors.insert(anchor, node.clone());
        }
        node
    }

    /// Adds a complete node to the list or the mapping around it.
    fn add(&mut self, node: Rc<Node>, line: usize) -> Result<(), &'static str> {
        let Some(Open { value, key, .. }) = self.open.last_mut() else {
            if !matches!(node.value, Value::Null | Value::Mapping(_)) {
                return Err(NO_PAIR);
            }
            self.documents.push(node);
            return Ok(());
        };
        match (value, key.take(), &node.value) {
            (Value::List(items), ..) => items.push(node),
            (Value::Mapping(pairs), Some((Key::Name(key), line)), _) => {
                pairs.push(Pair { key, line, node, is_merged: false });
            }
            // The first mapping of a list has the last word.
            (Value::Mapping(pairs), Some((Key::Merge, _)), Value::List(items)) => {
                items.iter().rev().try_for_each(|item| merge(pairs, item))?;
            }
            (Value::Mapping(pairs), Some((Key::Merge, _)), _) => merge(pairs, &node)?,
            (_, _, Value::Text(name)) if name.len() > KEY_BYTES_MAX => {
                return Err("has a key that is too long");
            }
            (_, _, Value::Text(name)) => *key = Some((Key::Name(name.clone()), line)),
            _ => return Err(NO_PAIR),
        }
        Ok(())
    }
}

impl Open {
    const fn needs_key(&self) -> bool {
        matches!(self.value, Value::Mapping(_)) && self.key.is_none()
    }
}

fn merge(pairs: &mut Vec<Pair>, node: &Node) -> Result<(), &'static str> {
    let Value::Mapping(more) = &node.value else {
        return Err("merges something without keys. Write `<<: *NAME`, or `<<: [*A, *B]`");
    };
    pairs.extend(more.iter().map(|pair| Pair { is_merged: true, ..pair.clone() }));
    Ok(())
}

/// Refuses what comes from a comment in JSON, an indentation without real spaces, or a missing space.
fn check_plain_key(text: &str) -> Result<(), &'static str> {
    // The error lacks the key, because a password may follow a colon that lacks its space.
    match text.bytes().all(|it| matches!(it, b' '..=b'~') && !b":\"".contains(&it)) {
        true => Ok(()),
        false => Err("has a key that is no name. Indent with spaces, and put one after the colon"),
    }
}

fn scalar(text: &str, is_plain: bool, tag: Option<&Tag>) -> Result<Value, &'static str> {
    let is_null = matches!(text, "" | "~" | "null" | "Null" | "NULL");
    if is_core(tag, "null") && !is_null {
        return Err("has a value after !!null");
    }
    if is_null && (is_plain || is_core(tag, "null")) {
        return Ok(Value::Null);
    }
    if !is_core(tag, "binary") {
        return Ok(Value::Text(text.to_owned()));
    }
    let bytes = STANDARD.decode(text.replace(['\r', '\n'], ""));
    let bytes = bytes.map_err(|_| "has no base64 after !!binary")?;
    // Go's JSON replaces each invalid byte.
    let chunks = bytes.utf8_chunks();
    let texts = chunks.map(|it| it.valid().to_owned() + &"\u{fffd}".repeat(it.invalid().len()));
    Ok(Value::Text(texts.collect()))
}

/// Returns whether a tag is `!!name`, in either of its spellings.
fn is_core(tag: Option<&Tag>, name: &str) -> bool {
    let whole = tag.map(|tag| format!("{}{}", tag.handle, tag.suffix));
    whole.is_some_and(|it| it.strip_prefix("tag:yaml.org,2002:") == Some(name))
}
