//! Decides as etcd does whether a user may name a range whose end is not after its first key.
//!
//! Such a range has no keys, but a refusal fails its whole transaction. etcd looks for a permission with the first key
//! in a red-black tree, and skips each subtree whose root lies between the end and the key. So the answer depends on
//! the shape of the tree.

use super::rights::End;
use crate::state::cluster_version::ClusterVersion;
use bytes::Bytes;

struct Node {
    /// An empty first key counts as the largest one.
    begin: End,
    end: End,
    /// The left and the right child.
    children: [Option<usize>; 2],
    is_red: bool,
}

#[derive(Default)]
pub(super) struct Tree {
    nodes: Vec<Node>,
    root: Option<usize>,
}

impl Tree {
    /// Builds the tree of some permissions. Their order matters.
    pub(super) fn new(ranges: impl Iterator<Item = (Bytes, End)>, version: ClusterVersion) -> Self {
        let mut tree = Self::default();
        for (key, end) in ranges {
            let begin = if key.is_empty() { End::Never } else { End::Before(key) };
            tree.insert(Node { begin, end, children: [None; 2], is_red: true }, version);
        }
        tree
    }

    /// Returns whether etcd's search finds a permission with the key.
    pub(super) fn finds(&self, key: &[u8], range_end: &[u8]) -> bool {
        let mut open = Vec::from_iter(self.root);
        while let Some(Node { begin, end, children, .. }) = open.pop().map(|at| &self.nodes[at]) {
            if begin.is_after(key) {
                open.extend(children[0]);
            } else if end.is_after(key) {
                return true;
            } else if !begin.reaches(range_end) {
                open.extend(children.iter().flatten());
            }
        }
        false
    }

    fn insert(&mut self, node: Node, version: ClusterVersion) {
        // Each step has a node, and the side on which the path goes on.
        let (mut path, mut next) = (Vec::new(), self.root);
        while let Some(at) = next {
            let other = &self.nodes[at];
            let is_tie = node.begin == other.begin && version.orders_permissions_by_end();
            let is_left = if is_tie { node.end < other.end } else { node.begin < other.begin };
            path.push((at, usize::from(!is_left)));
            next = other.children[usize::from(!is_left)];
        }
        self.nodes.push(node);
        self.attach(path.last().copied(), self.nodes.len() - 1);
        self.balance(path);
    }

    /// Restores the rules of the colours after a red node was added at the end of the path.
    fn balance(&mut self, mut path: Vec<(usize, usize)>) {
        while let Some((parent, side)) = path.pop().filter(|(at, _)| self.nodes[*at].is_red)
            && let Some((grandparent, outer)) = path.pop()
        {
            self.nodes[grandparent].is_red = true;
            let uncle = self.nodes[grandparent].children[1 - outer];
            if let Some(uncle) = uncle.filter(|at| self.nodes[*at].is_red) {
                (self.nodes[parent].is_red, self.nodes[uncle].is_red) = (false, false);
                continue;
            }
            if side != outer {
                self.rotate(Some((grandparent, outer)), parent, side);
            }
            let top = self.rotate(path.last().copied(), grandparent, outer);
            self.nodes[top].is_red = false;
            break;
        }
        if let Some(root) = self.root {
            self.nodes[root].is_red = false;
        }
    }

    /// Lifts the child on one side of a node into the node's place, and returns that child.
    fn rotate(&mut self, place: Option<(usize, usize)>, at: usize, side: usize) -> usize {
        let Some(child) = self.nodes[at].children[side] else { return at };
        self.nodes[at].children[side] = self.nodes[child].children[1 - side].replace(at);
        self.attach(place, child);
        child
    }

    fn attach(&mut self, place: Option<(usize, usize)>, node: usize) {
        match place {
            Some((parent, side)) => self.nodes[parent].children[side] = Some(node),
            None => self.root = Some(node),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permission_without_keys_hides_the_others_from_an_empty_range() {
        // etcd 3.4.23 stores the second permission. Then it refuses the range from `k` to `k`.
        let range =
            |(key, end): (&'static str, &'static str)| (key.into(), End::Before(end.into()));
        let ranges = [("a", "z"), ("k", "k"), ("x", "y")].into_iter().map(range);
        let tree = Tree::new(ranges, ClusterVersion::of_minor(4));
        assert!(super::super::rights::is_backwards(b"k", b"k"));
        assert!(!tree.finds(b"k", b"k") && tree.finds(b"j", b"j"));
    }

    #[test]
    fn finds_what_the_tree_of_etcd_finds() {
        // etcd's package `adt` gives these sums over the answers for each pair of keys, after each of 40 permissions.
        for (minor, expected) in [(6, 1_204_600_003), (7, 1_976_016_642)] {
            let range = |number: u32| {
                let begin = u8::try_from(1 + number * number / 3 % 29).unwrap();
                let end = begin + 1 + u8::try_from(number * 5 % 3).unwrap();
                (Bytes::from(vec![begin]), End::Before(vec![end].into()))
            };
            let mut sum = 0_u32;
            for count in 1..=40 {
                let tree = Tree::new((0..count).map(range), ClusterVersion::of_minor(minor));
                for (key, end) in (1..32).flat_map(|key| (1..key).map(move |end| (key, end))) {
                    sum = sum.wrapping_mul(31).wrapping_add(tree.finds(&[key], &[end]).into());
                }
            }
            assert_eq!(sum, expected, "3.{minor}");
        }
    }
}
