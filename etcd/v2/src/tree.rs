//! The keys and directories.
//!
//! Readers and dumps share the nodes with the tree. A write copies only the shared directories on its path.

use crate::error::Code;
use crate::{json, path};
use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::fmt;
use std::sync::Arc;

/// An upper bound for the JSON of a node in a dump or a response, without its texts.
pub(crate) const NODE_BYTES: usize = 170;

pub(crate) type Text = Arc<[u8]>;

/// The contents of a directory, by their whole paths.
pub(crate) type Children = BTreeMap<Text, Arc<Node>>;

/// A key or a directory.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) path: Text,
    pub(crate) created: u64,
    pub(crate) modified: u64,
    pub(crate) expiration: Option<i64>,
    /// It is `None` for a directory.
    pub(crate) value: Option<Text>,
    pub(crate) children: Children,
}

/// A step of [`Node::walk`].
pub(crate) enum Step<'a> {
    Enter(&'a Node),
    Leave(&'a Node),
}

impl Node {
    pub(crate) const fn new(path: Text, value: Option<Text>, index: u64) -> Self {
        let children = Children::new();
        Self { path, created: index, modified: index, expiration: None, value, children }
    }

    pub(crate) const fn is_dir(&self) -> bool {
        self.value.is_none()
    }

    pub(crate) fn name(&self) -> &[u8] {
        path::split(&self.path).1
    }

    /// Returns an upper bound for the JSON of this node, without its children.
    pub(crate) fn bytes(&self) -> usize {
        let texts = [&self.path, self.name(), self.value.as_deref().unwrap_or_default()];
        NODE_BYTES + texts.into_iter().map(json::text_bytes).sum::<usize>()
    }

    /// Visits this node and those up to `levels_max` levels below it, in the order of their names.
    pub(crate) fn walk(
        &self,
        levels_max: usize,
        shows_hidden: bool,
    ) -> impl Iterator<Item = Step<'_>> {
        let mut open: Vec<(&Self, btree_map::Values<'_, Text, Arc<Self>>)> = Vec::new();
        let mut first = Some(self);
        std::iter::from_fn(move || {
            let descends = open.len() <= levels_max;
            let next = first.take().or_else(|| {
                let (_, children) = open.last_mut().filter(|_| descends)?;
                children.find(|it| shows_hidden || !it.name().starts_with(b"_")).map(|it| &**it)
            });
            let Some(node) = next else { return open.pop().map(|(node, _)| Step::Leave(node)) };
            open.push((node, node.children.values()));
            Some(Step::Enter(node))
        })
    }

    /// Returns this node and all below it.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Self> {
        // A key needs no stack, and so no allocation.
        let below = self.children.values().flat_map(|child| child.walk(usize::MAX, true));
        std::iter::once(self).chain(below.filter_map(Step::entered))
    }

    /// Finds a clean path below this root. The error has the part of the path that is at fault.
    pub(crate) fn find<'a, 'p>(
        self: &'a Arc<Self>,
        path: &'p [u8],
    ) -> Result<&'a Arc<Self>, (Code, &'p [u8])> {
        path::steps(path).try_fold(self, |node, step| match node.children.get(step) {
            Some(child) => Ok(child),
            None if node.is_dir() => Err((Code::KeyNotFound, step)),
            None => Err((Code::NotDirectory, path::split(step).0)),
        })
    }

    /// Returns the parent directory of a normalized path. Calls `new` to create each missing directory on the way.
    pub(crate) fn parent_mut<'a>(
        self: &'a mut Arc<Self>,
        path: &[u8],
        mut new: impl FnMut(&[u8]) -> Self,
    ) -> Option<&'a mut Children> {
        let mut children = &mut Arc::make_mut(self).children;
        for step in path::steps(path::split(path).0) {
            if !children.get(step).is_some_and(|child| child.is_dir()) {
                let dir = new(step);
                children.insert(dir.path.clone(), Arc::new(dir));
            }
            children = &mut Arc::make_mut(children.get_mut(step)?).children;
        }
        Some(children)
    }
}

impl<'a> Step<'a> {
    pub(crate) const fn entered(self) -> Option<&'a Node> {
        if let Self::Enter(node) = self { Some(node) } else { None }
    }
}

impl Drop for Node {
    /// The compiler's code would take a frame of the stack for each level.
    fn drop(&mut self) {
        let mut rest = Vec::from_iter(std::mem::take(&mut self.children).into_values());
        while let Some(node) = rest.pop() {
            if let Some(mut node) = Arc::into_inner(node) {
                rest.extend(std::mem::take(&mut node.children).into_values());
            }
        }
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Node({})", self.path.escape_ascii())
    }
}

/// All nodes, with their size and their times.
#[derive(Debug)]
pub(crate) struct Tree {
    root: Arc<Node>,
    /// The paths of the nodes with a TTL, in the order in which they expire.
    expirations: BTreeSet<(i64, Text)>,
    /// The sum of [`Node::bytes`].
    bytes: usize,
}

impl Tree {
    pub(crate) fn new(root: Node) -> Self {
        let expirations = root.all().filter_map(expiration).collect();
        Self { expirations, bytes: root.all().map(Node::bytes).sum(), root: Arc::new(root) }
    }

    pub(crate) const fn root(&self) -> &Arc<Node> {
        &self.root
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the node that expires first, and its time.
    pub(crate) fn next_expiration(&self) -> Option<&(i64, Text)> {
        self.expirations.first()
    }

    /// Adds a node that does not exist. Its path must not lead through a key.
    pub(crate) fn insert(&mut self, node: Node) {
        let (bytes, index) = (&mut self.bytes, node.modified);
        let new_dir = |path: &[u8]| {
            let dir = Node::new(path.into(), None, index);
            *bytes += dir.bytes();
            dir
        };
        let Some(siblings) = self.root.parent_mut(&node.path, new_dir) else { return };
        self.bytes += node.bytes();
        self.expirations.extend(expiration(&node));
        siblings.insert(node.path.clone(), Arc::new(node));
    }

    /// Replaces a node that exists, but keeps its children.
    pub(crate) fn replace(&mut self, mut node: Node) {
        let root = Arc::make_mut(&mut self.root);
        let old = path::steps(&node.path)
            .try_fold(root, |dir, step| dir.children.get_mut(step).map(Arc::make_mut));
        let Some(old) = old else { return };
        self.bytes = self.bytes - old.bytes() + node.bytes();
        expiration(old).map(|it| self.expirations.remove(&it));
        self.expirations.extend(expiration(&node));
        node.children = std::mem::take(&mut old.children);
        *old = node;
    }

    /// Removes a node of this tree, and all below it.
    pub(crate) fn remove(&mut self, node: &Node) {
        for gone in node.all() {
            self.bytes -= gone.bytes();
            expiration(gone).map(|it| self.expirations.remove(&it));
        }
        let siblings = self.root.parent_mut(&node.path, |it| Node::new(it.into(), None, 0));
        siblings.and_then(|siblings| siblings.remove(&node.path));
    }
}

fn expiration(node: &Node) -> Option<(i64, Text)> {
    Some((node.expiration?, node.path.clone()))
}
