//! Sorts the permissions of a role exactly as Go's `sort.Sort` does.
//!
//! etcd sorts them by their first key, and that sort is not stable. The order of equal keys matters, because a grant
//! can replace only the first permission with its key. The algorithm is pattern-defeating quicksort, with the
//! constants of Go 1.19 and newer.

use crate::messages::KeyPermission;
use std::ops::Range;

/// Up to this length, insertion sort does all the work.
const SHORT: usize = 12;
/// From this length on, the pivot has nine samples, and a few misplaced items are moved directly.
const LONG: usize = 50;

/// Sorts permissions. `shifts` are those of Go's xorshift generator.
pub(super) fn sort(items: &mut [KeyPermission], shifts: [u32; 3]) {
    let len = items.len();
    Sorter { items, shifts }.sort(0..len, usize::BITS - len.leading_zeros());
}

struct Sorter<'a> {
    items: &'a mut [KeyPermission],
    shifts: [u32; 3],
}

impl Sorter<'_> {
    fn is_less(&self, left: usize, right: usize) -> bool {
        self.items[left].key < self.items[right].key
    }

    /// Sorts the items in `part` with quicksort. After `attempts` splits into very unequal halves, it uses heapsort.
    fn sort(&mut self, mut part: Range<usize>, mut attempts: u32) {
        let (mut was_even, mut was_split) = (true, true);
        while part.len() > SHORT {
            if attempts == 0 {
                return self.heapsort(part);
            }
            if !was_even {
                self.shuffle_middle(&part);
                attempts -= 1;
            }
            let (pivot, looks_sorted) = self.choose_pivot(&part);
            if was_even && was_split && looks_sorted && self.move_misplaced(&part) {
                return;
            }
            let is_smallest = part.start > 0 && !self.is_less(part.start - 1, pivot);
            self.items.swap(part.start, pivot);
            if is_smallest {
                part.start = self.split(&part, |it, at| !it.is_less(part.start, at)).0;
                continue;
            }
            let (right, has_moved) = self.split(&part, |it, at| it.is_less(at, part.start));
            self.items.swap(part.start, right - 1);
            let (left, right) = (part.start..right - 1, right..part.end);
            // Go counts the pivot with the right side.
            let shorter = left.len().min(right.len() + 1);
            (was_even, was_split) = (shorter >= part.len() / 8, !has_moved);
            let (short, long) =
                if left.len() <= right.len() { (left, right) } else { (right, left) };
            self.sort(short, attempts);
            part = long;
        }
        // Like insertion sort, this is stable.
        self.items[part].sort_by(|left, right| left.key.cmp(&right.key));
    }

    /// Splits the items after the first one. Returns where the right side begins, and whether an item has moved.
    fn split(
        &mut self,
        part: &Range<usize>,
        is_left: impl Fn(&Self, usize) -> bool,
    ) -> (usize, bool) {
        let (mut open, mut has_moved) = (part.start + 1..part.end, false);
        while !open.is_empty() {
            if is_left(self, open.start) {
                open.start += 1;
            } else if is_left(self, open.end - 1) {
                self.items.swap(open.start, open.end - 1);
                (open, has_moved) = (open.start + 1..open.end - 1, true);
            } else {
                open.end -= 1;
            }
        }
        (open.start, has_moved)
    }

    /// Returns the median of some samples, and whether they are in order. Reverses a part that descends.
    fn choose_pivot(&mut self, part: &Range<usize>) -> (usize, bool) {
        let mut swaps = 0;
        let mut median = |mut samples: [usize; 3]| {
            for first in [0, 1, 0] {
                if self.is_less(samples[first + 1], samples[first]) {
                    samples.swap(first, first + 1);
                    swaps += 1;
                }
            }
            samples[1]
        };
        let mut samples = [1, 2, 3].map(|quarter| part.start + part.len() / 4 * quarter);
        if part.len() >= LONG {
            samples = samples.map(|at| median([at - 1, at, at + 1]));
        }
        let pivot = median(samples);
        if swaps == 4 * 3 {
            self.items[part.clone()].reverse();
            return (part.end - 1 - (pivot - part.start), true);
        }
        (pivot, swaps == 0)
    }

    /// Moves up to five misplaced pairs of a long part. Returns whether it has found the part sorted.
    fn move_misplaced(&mut self, part: &Range<usize>) -> bool {
        let mut at = part.start + 1;
        for _ in 0..5 {
            let Some(next) = (at..part.end).find(|at| self.is_less(*at, at - 1)) else {
                return true;
            };
            if part.len() < LONG {
                return false;
            }
            at = next;
            self.items.swap(at, at - 1);
            self.carry((part.start + 1..at).rev());
            self.carry(at + 1..part.end);
        }
        false
    }

    /// Swaps each of these items with the one before it, until two are in order.
    fn carry(&mut self, positions: impl Iterator<Item = usize>) {
        for at in positions {
            if !self.is_less(at, at - 1) {
                break;
            }
            self.items.swap(at, at - 1);
        }
    }

    /// Swaps three items in the middle with others, which only the length determines.
    fn shuffle_middle(&mut self, part: &Range<usize>) {
        let (len, middle) = (part.len() as u64, part.start + part.len() / 4 * 2);
        let mut random = len;
        for at in middle - 1..=middle + 1 {
            random ^= random << self.shifts[0];
            random ^= random >> self.shifts[1];
            random ^= random << self.shifts[2];
            let other = (random & (u64::MAX >> len.leading_zeros())) % len;
            self.items.swap(at, part.start + usize::try_from(other).unwrap_or(0));
        }
    }

    fn heapsort(&mut self, part: Range<usize>) {
        let sift_down = |heap: &mut [KeyPermission], mut root: usize| {
            while 2 * root + 1 < heap.len() {
                let left = 2 * root + 1;
                let is_right = heap.get(left + 1).is_some_and(|right| heap[left].key < right.key);
                let child = left + usize::from(is_right);
                if heap[root].key >= heap[child].key {
                    break;
                }
                heap.swap(root, child);
                root = child;
            }
        };
        let items = &mut self.items[part];
        (0..items.len() / 2).rev().for_each(|root| sift_down(items, root));
        for end in (1..items.len()).rev() {
            items.swap(0, end);
            sift_down(&mut items[..end], 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::ClusterVersion;

    const SHIFTS: [u32; 3] = ClusterVersion::NEWEST.shifts_of_go();

    fn permission(number: i32, keys: i32) -> KeyPermission {
        let key = vec![u8::try_from(number * number / 7 % keys).unwrap()].into();
        KeyPermission { perm_type: number, key, ..Default::default() }
    }

    #[test]
    fn equal_keys_get_the_order_that_go_gives_them() {
        // Go 1.26 computes these sums over the order after each of 200 grants.
        for (keys, expected) in [(2, 2_408_801_258), (5, 2_654_832_540), (31, 1_878_470_068)] {
            let (mut items, mut sum) = (Vec::new(), 0_u32);
            for number in 0..200 {
                items.push(permission(number, keys));
                sort(&mut items, SHIFTS);
                for item in &items {
                    sum = sum.wrapping_mul(31).wrapping_add(item.perm_type.unsigned_abs());
                }
            }
            assert_eq!(sum, expected, "{keys} keys");
        }
    }

    #[test]
    fn sorts_any_order() {
        let mut random = fastrand::Rng::with_seed(7);
        for (len, attempts) in (0..120).zip((0..4).cycle()) {
            let mut items: Vec<_> = (0..len).map(|number| permission(number, 251)).collect();
            random.shuffle(&mut items);
            for _ in 0..2 {
                let all = 0..items.len();
                Sorter { items: &mut items, shifts: SHIFTS }.sort(all, attempts);
                assert!(items.is_sorted_by_key(|it| &it.key), "{len}");
                items.reverse();
            }
        }
    }
}
