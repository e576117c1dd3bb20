//! Packs the items of neighbouring leaves into fewer pages, for a [defragmentation](crate::defragment).

use crate::Error;
use crate::ahead::Ahead;
use crate::batch::{Action, Change};
use crate::edit::{Editor, split};
use crate::page::{HEADER_BYTES, Item, Page};
use crate::store::Store;
use crate::tree::{Cursor, Tree};
use bytes::Bytes;

/// Leaves are packed in stretches of this size. The last leaf of each stretch may stay almost empty.
const STRETCH_BYTES: usize = 1 << 20;
/// A stretch is written again only if that saves more than its size divided by this number.
const SAVING_PARTS: usize = 64;
/// The largest leaf for two values. Larger values lose less than 2 % in leaves of their own.
const PAIR_BYTES_MAX: usize = 256 << 10;
/// A step reads up to this many times as much as it may write.
const READ_FACTOR: usize = 4;

/// Packs the leaves from the key `from` on, until it has written about `step_bytes`. The root must be a branch.
///
/// Adds the changes of the branches to `above`. Returns the key to go on with, or `None` at the end of the tree.
pub(crate) fn pack(
    editor: &mut Editor<'_>,
    store: &Store,
    tree: &Tree,
    from: &[u8],
    step_bytes: usize,
    above: &mut Vec<Change>,
) -> Result<Option<Bytes>, Error> {
    let (mut cursor, mut ahead) = (Cursor::seek(store, tree, 0, from)?, Ahead::default());
    let (mut read_bytes, mut written_bytes, mut has_next) = (0, 0, true);
    while has_next && written_bytes < step_bytes && read_bytes < READ_FACTOR * step_bytes {
        let (mut leaves, mut old_pages) = (Vec::new(), 0);
        while has_next && old_pages * store.page_bytes < STRETCH_BYTES {
            let leaf = cursor.check_keys(ahead.leaf(store, tree, &cursor)?)?;
            let key = cursor.key().unwrap_or_default();
            // The editor joins neighbouring branches when it writes them.
            if tree.levels > 1 && cursor.begun_parent().is_some_and(|it| is_sparse(it, store)) {
                above.push(Change { key: key.clone(), action: Action::Move });
            }
            old_pages += leaf.pages as usize;
            leaves.push((key, leaf));
            has_next = cursor.step(store, tree, true)?;
        }
        let items: Vec<_> = leaves.iter().flat_map(|(_, leaf)| leaf.items()).collect();
        let (pages, ends) = best_split(&items, store.page_bytes);
        read_bytes += old_pages * store.page_bytes;
        if pages + old_pages / SAVING_PARTS < old_pages {
            editor.replace_leaves(&leaves, &items, &ends, above)?;
            written_bytes += pages * store.page_bytes;
        }
    }
    Ok(cursor.key().filter(|_| has_next))
}

fn is_sparse(branch: &Page, store: &Store) -> bool {
    4 * branch.items().map(|item| item.size()).sum::<usize>() < 3 * store.page_bytes
}

/// Returns the pages that the items need, and the end of each leaf.
///
/// The leaves are those of an ordinary commit, unless bbolt's kind of leaves needs fewer pages. bbolt fills a single
/// page, or gives a leaf two items. Two values of 5 KiB then take three pages, and not four.
fn best_split(items: &[Item], page_bytes: usize) -> (usize, Vec<usize>) {
    let mut offsets = vec![0];
    for item in items {
        offsets.push(offsets[offsets.len() - 1] + item.size());
    }
    let bytes = |start: usize, end: usize| HEADER_BYTES + offsets[end] - offsets[start];
    let pages = |start, end| bytes(start, end).div_ceil(page_bytes);
    // For each item: the fewest pages for it and all later ones, and the end of its leaf in that case.
    let mut best = vec![(0, items.len()); items.len() + 1];
    for start in (0..items.len()).rev() {
        let page_end = offsets[start] + page_bytes - HEADER_BYTES;
        let full = (offsets.partition_point(|offset| *offset <= page_end) - 1).max(start + 1);
        best[start] = (pages(start, full) + best[full].0, full);
        let pair = start + 2;
        if full < pair && pair <= items.len() && bytes(start, pair) <= PAIR_BYTES_MAX {
            best[start] = best[start].min((pages(start, pair) + best[pair].0, pair));
        }
    }
    let usual = split(items, page_bytes, true);
    let starts = [0].into_iter().chain(usual.iter().copied());
    let usual_pages: usize = starts.zip(&usual).map(|(start, end)| pages(start, *end)).sum();
    if usual_pages <= best[0].0 {
        return (usual_pages, usual);
    }
    let next = |start: &usize| (*start < items.len()).then(|| best[*start].1);
    (best[0].0, std::iter::successors(next(&0), next).collect())
}
