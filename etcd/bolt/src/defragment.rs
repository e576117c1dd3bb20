//! Shrinks the file to the size of a freshly written copy. Other commits run between the steps.
//!
//! | phase | what its steps do |
//! |---|---|
//! | pack | [write half-empty leaves again](crate::pack), in the order of their keys |
//! | fill | move the last nodes of the file into the gaps before them |
//! | slide | if those gaps are too small: move all nodes in the order of their pages, so that the gaps join. Then fill again |
//! | cut | cut off the free end of the file |
//! | erase | [overwrite the remaining free pages](crate::erase) with zeros |
//!
//! Each step that moves nodes is an ordinary commit, so a crash loses nothing. It takes the lowest free pages. If no gap is large
//! enough, the file grows for a while.

use crate::Error;
use crate::batch::{Action, Change};
use crate::edit::Editor;
use crate::pack::pack;
use crate::page::{Content, u64_at};
use crate::space::Space;
use crate::store::Store;
use crate::tree::{Cursor, Tree, bucket_header, open_bucket};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;

/// The approximate number of bytes that one step writes. If the disk is full, the steps use the next smaller size.
///
/// Other commits wait during a step, and the file may temporarily grow by its size. But each step needs two syncs, and
/// any sync may be slow. With the first size, 60 MB of data take about as many syncs as in etcd.
pub(crate) const STEP_BYTES: [usize; 4] = [128 << 20, 8 << 20, 2 << 20, 1 << 20];
/// The free space that may remain is the used space divided by `SLACK_PARTS`, but at least `SLACK_BYTES_MIN`.
const SLACK_PARTS: u64 = 100;
const SLACK_BYTES_MIN: u64 = 256 << 10;
/// The most nodes in a plan, at about 150 bytes each. Making a plan reads all branches.
const PLAN_NODES_MAX: usize = 1 << 16;
/// Other commits make new gaps all the time. These limits make sure that a defragmentation ends.
const SHORT_FILLS_MAX: u32 = 8;
const SLIDES_MAX: u32 = 2;

/// The state of a defragmentation. See [`Database::defragment`](crate::Database::defragment).
#[derive(Debug, Default)]
pub struct Defragmentation {
    pub(crate) phase: Phase,
    /// The last commit before the first step.
    pub(crate) first_commit: u64,
    /// The nodes to move, by their first page. Other commits may have replaced some since.
    plan: BTreeMap<u64, Node>,
    /// How many fills since the last slide had a plan with all nodes that they could move.
    short_fills: u32,
    slides: u32,
    /// How often the disk was full.
    shortenings: usize,
}

/// The result of a step of a [`Defragmentation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The next step can follow at once.
    Advanced,
    /// Nothing has happened, because snapshots hold pages of older states.
    Blocked,
    /// The defragmentation has ended.
    Done,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The first commit frees the list of free pages that bbolt may have stored.
    #[default]
    Begin,
    /// Packing continues at this bucket and key.
    Pack(Bytes, Bytes),
    Fill,
    /// The nodes in these pages have not moved yet.
    Slide(Range<u64>),
    Cut,
    /// Overwrites the free pages with zeros, beginning at this page number.
    Erase(u64),
}

/// How to find a node.
#[derive(Debug)]
struct Node {
    bucket: Bytes,
    key: Bytes,
    /// Whether it is a leaf below a branch.
    is_leaf: bool,
}

/// A bucket at the top level, and the changes of this step for the branches above its leaves.
struct OpenBucket {
    tree: Tree,
    sequence: u64,
    changes: Vec<Change>,
}

type Buckets = BTreeMap<Bytes, OpenBucket>;

fn is_unchanged(buckets: &Buckets) -> bool {
    buckets.values().all(|bucket| bucket.changes.is_empty())
}

/// Returns how many free pages may stay in a file with `used` pages.
pub(crate) fn slack(used: u64, store: &Store) -> u64 {
    (used / SLACK_PARTS).max(SLACK_BYTES_MIN / store.page_bytes as u64)
}

impl Defragmentation {
    /// Writes the nodes of the next step. Returns the new root of `top`, the tree of the buckets, if a commit is needed.
    pub(crate) fn step(
        &mut self,
        editor: &mut Editor<'_>,
        store: &Store,
        top: &Tree,
        has_free_list: bool,
    ) -> Result<Option<u64>, Error> {
        let mut buckets = open_buckets(store, top)?;
        match &self.phase {
            Phase::Begin => {
                self.phase = Phase::Pack(Bytes::new(), Bytes::new());
                return has_free_list.then(|| editor.change_tree(top, Vec::new())).transpose();
            }
            Phase::Pack(name, key) => {
                self.phase = pack_next(editor, store, &mut buckets, name, key, self.step_bytes())?;
                if is_unchanged(&buckets) {
                    return Ok(None);
                }
            }
            Phase::Fill => self.fill(editor, store, &mut buckets)?,
            Phase::Slide(pages) => self.slide(editor, store, &mut buckets, pages.clone())?,
            Phase::Cut | Phase::Erase(_) => return Ok(None),
        }
        // Skip the commit if this step has moved no node, because a commit costs two syncs.
        // A commit is still needed if the root page is near the end of the file, or to store the final file size.
        if is_unchanged(&buckets) && top.root.id < editor.space().used() && self.phase != Phase::Cut
        {
            return Ok(None);
        }
        let mut roots = Vec::new();
        for (key, OpenBucket { tree, sequence, changes }) in buckets {
            if !changes.is_empty() {
                let root = editor.change_from_level(&tree, 1, changes)?;
                roots.push(Change { key, action: Action::Put(bucket_header(root, sequence)) });
            }
        }
        let root = editor.change_tree(top, roots)?;
        // This step has written nodes into pages that must still slide. The plan lacks them, so make a new one.
        if let Phase::Slide(pages) = &self.phase
            && editor.written.iter().any(|(page, _)| pages.contains(page))
        {
            self.plan.clear();
        }
        Ok(Some(root))
    }

    /// Begins again with smaller steps, which need less free space. Returns false if they are the smallest already.
    pub(crate) fn shorten_steps(&mut self) -> bool {
        *self = Self { shortenings: self.shortenings + 1, ..Self::default() };
        self.shortenings < STEP_BYTES.len()
    }

    fn step_bytes(&self) -> usize {
        STEP_BYTES[self.shortenings.min(STEP_BYTES.len() - 1)]
    }

    fn fill(
        &mut self,
        editor: &mut Editor<'_>,
        store: &Store,
        buckets: &mut Buckets,
    ) -> Result<(), Error> {
        let (used, end) = (editor.space().used(), editor.space().end());
        if end.saturating_sub(used) <= slack(used, store) {
            self.phase = Phase::Cut;
            return Ok(());
        }
        let is_new_plan = self.plan.is_empty();
        if is_new_plan {
            self.plan = plan(store, buckets, &(used..end), true)?;
            self.short_fills += u32::from(self.plan.len() < PLAN_NODES_MAX);
        }
        let (mut bytes, mut is_stuck) = (0, false);
        while bytes < self.step_bytes()
            && let Some((page, node)) = self.plan.pop_last()
        {
            let fits = |space: &Space, count| space.find(count).is_some_and(|gap| gap < page);
            match node.relocate(page, editor, store, buckets, fits)? {
                Some(moved) => bytes += moved,
                None => {
                    // No gap fits this node, so moving the nodes before it would not shorten the file.
                    self.plan.clear();
                    is_stuck = true;
                }
            }
        }
        self.short_fills += u32::from(is_stuck && !is_new_plan);
        if is_new_plan && bytes == 0 || self.short_fills > SHORT_FILLS_MAX && self.plan.is_empty() {
            (self.short_fills, self.slides) = (0, self.slides + 1);
            let space = editor.space();
            let skipped = usize::try_from(slack(used, store) / 2).unwrap_or(usize::MAX);
            let first = (0..end).filter(|page| !space.is_used(*page)).nth(skipped);
            self.phase = match first.filter(|_| self.slides <= SLIDES_MAX) {
                Some(first) => Phase::Slide(first..end),
                None => Phase::Cut,
            };
        }
        Ok(())
    }

    fn slide(
        &mut self,
        editor: &mut Editor<'_>,
        store: &Store,
        buckets: &mut Buckets,
        mut pages: Range<u64>,
    ) -> Result<(), Error> {
        if self.plan.is_empty() {
            self.plan = plan(store, buckets, &pages, false)?;
        }
        let (mut bytes, has_ended) = (0, self.plan.is_empty());
        while bytes < self.step_bytes()
            && let Some((page, node)) = self.plan.pop_first()
        {
            bytes += node.relocate(page, editor, store, buckets, |_, _| true)?.unwrap_or(0);
            pages.start = page + 1;
        }
        self.phase = if has_ended { Phase::Fill } else { Phase::Slide(pages) };
        Ok(())
    }
}

impl Node {
    /// Writes the node at `page` to the lowest free pages, with the same items.
    ///
    /// Returns the written bytes, or `None` if `allows` refuses the node's number of pages.
    fn relocate(
        self,
        page: u64,
        editor: &mut Editor<'_>,
        store: &Store,
        buckets: &mut Buckets,
        allows: impl Fn(&Space, u32) -> bool,
    ) -> Result<Option<usize>, Error> {
        let Some(OpenBucket { tree, changes, .. }) = buckets.get_mut(&self.bucket) else {
            return Ok(Some(0));
        };
        let cursor = Cursor::seek(store, tree, 0, &self.key)?;
        let node = match self.is_leaf {
            true if cursor.page() == Some(page) => {
                cursor.check_keys(cursor.node_once(store, tree)?)?
            }
            false if tree.root.id == page || cursor.branches().any(|it| it == page) => {
                store.page(page, tree.end)?
            }
            // A commit has replaced the node.
            _ => return Ok(Some(0)),
        };
        if !allows(editor.space(), node.pages) {
            return Ok(None);
        }
        let bytes = node.pages as usize * store.page_bytes;
        if self.is_leaf {
            let items: Vec<_> = node.items().collect();
            let leaves = [(cursor.key().unwrap_or_default(), node)];
            editor.replace_leaves(&leaves, &items, &[items.len()], changes)?;
        } else {
            // This writes all branches above the key.
            changes.push(Change { key: self.key, action: Action::Move });
        }
        Ok(Some(bytes))
    }
}

/// Packs some leaves of the first bucket from `name` on. Returns the next phase.
fn pack_next(
    editor: &mut Editor<'_>,
    store: &Store,
    buckets: &mut Buckets,
    name: &Bytes,
    key: &[u8],
    step_bytes: usize,
) -> Result<Phase, Error> {
    let mut later = buckets.range_mut(name.clone()..);
    let Some((found, bucket)) = later.find(|(_, bucket)| bucket.tree.levels > 0) else {
        return Ok(Phase::Fill);
    };
    let from = if found == name { key } else { &[] };
    Ok(match pack(editor, store, &bucket.tree, from, step_bytes, &mut bucket.changes)? {
        Some(key) => Phase::Pack(found.clone(), key),
        // Appending a zero byte gives the smallest bucket name after this one.
        None => Phase::Pack([&found[..], &[0]].concat().into(), Bytes::new()),
    })
}

/// Returns the nodes that begin in `pages`. If they are too many, returns only the first ones, or the last ones.
fn plan(
    store: &Store,
    buckets: &Buckets,
    pages: &Range<u64>,
    keeps_last: bool,
) -> Result<BTreeMap<u64, Node>, Error> {
    let mut plan = BTreeMap::new();
    for (name, OpenBucket { tree, .. }) in buckets {
        let mut add = |page: u64, key: &[u8], is_leaf| {
            if pages.contains(&page) {
                let key = Bytes::copy_from_slice(key);
                plan.insert(page, Node { bucket: name.clone(), key, is_leaf });
            }
            if plan.len() > PLAN_NODES_MAX {
                drop(if keeps_last { plan.pop_first() } else { plan.pop_last() });
            }
        };
        // The nodes of the second level name the leaves.
        let mut cursor = Cursor::seek(store, tree, tree.levels.min(1), &[])?;
        loop {
            let (node, key) = (cursor.node(store, tree)?, cursor.key().unwrap_or_default());
            cursor.branches().chain([node.id]).for_each(|page| add(page, &key, false));
            if !node.is_leaf {
                (0..node.count).for_each(|index| add(node.child(index), node.key(index), true));
            }
            if !cursor.step(store, tree, true)? {
                break;
            }
        }
    }
    Ok(plan)
}

fn open_buckets(store: &Store, top: &Tree) -> Result<Buckets, Error> {
    let (mut cursor, mut buckets) = (Cursor::seek(store, top, 0, &[])?, Buckets::new());
    loop {
        let leaf = cursor.node(store, top)?;
        for item in leaf.items() {
            let Content::Bucket(header) = item.content else {
                let problem = "a value outside of all buckets";
                return Err(Error::InvalidPage { page: leaf.id, problem });
            };
            let tree = open_bucket(store, &header, top.end)?;
            let sequence = u64_at(&header, 8);
            buckets.insert(item.key, OpenBucket { tree, sequence, changes: Vec::new() });
        }
        if !cursor.step(store, top, true)? {
            return Ok(buckets);
        }
    }
}
