//! Hashes by which members compare their states.

use crate::index::Summary;
use crate::revision::Revision;
use crate::survivors::{Run, Survivors};
use std::collections::VecDeque;
use std::sync::Arc;

/// For how many revisions a store remembers its running hash.
///
/// Members compare their hashes at a revision that both have, so this is how far one may be behind.
const RECENT_MAX: usize = 1 << 16;

/// A hash of all keys and values, at every revision.
///
/// It is a sum over the pairs that exist, so a change only subtracts the old pair and adds the new
/// one. It depends on nothing else: not on compactions, nor on how the member got its state.
#[derive(Debug, Default)]
pub(crate) struct RunningHash {
    sum: u64,
    /// The hashes of the last revisions, the newest at the end.
    recent: VecDeque<u64>,
}

impl RunningHash {
    /// Adds the [hash](hash_of) of one or more pairs.
    pub(crate) fn add(&mut self, hash: u64) {
        self.sum = self.sum.wrapping_add(hash);
    }

    pub(crate) fn subtract(&mut self, hash: u64) {
        self.sum = self.sum.wrapping_sub(hash);
    }

    pub(crate) fn finish_revision(&mut self) {
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(self.sum);
    }

    /// Returns the hash `age` revisions before the last one, if it is still known.
    pub(crate) fn before(&self, age: usize) -> Option<u64> {
        self.recent.get(self.recent.len().checked_sub(age + 1)?).copied()
    }
}

/// Returns the part of a key in the running hash.
///
/// This spreads the CRC-32C of the pair over 64 bits, so that sums do not collide. It is the last step
/// of SplitMix64.
pub(crate) fn hash_of(pair: Option<Summary>) -> u64 {
    let Some(Summary { crc, .. }) = pair else { return 0 };
    let mut bits = u64::from(crc).wrapping_add(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

/// The hash of the rows up to a revision.
#[derive(Clone, Debug)]
pub(crate) struct RowsHash {
    /// `None` if it is not computed yet.
    pub(crate) hash: Option<u32>,
    pub(crate) last: i64,
    /// The revision of the previous compaction. Older rows are hashed only if they are visible at `last`.
    pub(crate) compacted: i64,
    /// Whether a deletion at `last` counts as a visible key, as in etcd.
    pub(crate) is_compaction: bool,
    /// Makes the compaction at `last` and later ones wait until the hash is computed.
    pub(crate) reader: Option<Arc<()>>,
    pub(crate) replacements: u64,
}

/// The computation of a [`RowsHash`] in steps.
#[derive(Debug)]
pub(crate) struct Hashing {
    pub(crate) target: RowsHash,
    /// `None` before the first step.
    pub(crate) selection: Option<Selection>,
    /// The last row so far.
    pub(crate) position: Revision,
    pub(crate) hash: u32,
    /// The runs after `position` that the previous compaction has kept.
    pub(crate) known: VecDeque<Run>,
    /// Whether a step has ended while it read the rows of the first known run.
    pub(crate) is_inside_run: bool,
    /// The runs up to `position` that this compaction keeps. `None` if this hash does not collect them.
    pub(crate) survivors: Option<Survivors>,
}

/// What the index says about the rows of a hash. Both lists are in order.
#[derive(Debug)]
pub(crate) struct Selection {
    /// The old rows that are not hashed.
    pub(crate) hidden: Vec<Revision>,
    /// The visible rows that are newer than the previous compaction. Empty if the hash collects no survivors.
    pub(crate) new: Vec<Revision>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_running_hash_depends_on_the_pairs_alone() {
        let pair = |crc| hash_of(Some(Summary { lease: 0, crc }));
        let (mut hash, mut other) = (RunningHash::default(), RunningHash::default());
        for crc in [1, 2, 3] {
            hash.add(pair(crc));
        }
        hash.subtract(pair(2));
        other.add(pair(3));
        other.add(pair(1));
        assert_eq!(hash.sum, other.sum);
        // A sum of the checksums themselves would be the same for these.
        let [mut low, mut high] = [RunningHash::default(), RunningHash::default()];
        [1, 4].into_iter().for_each(|crc| low.add(pair(crc)));
        [2, 3].into_iter().for_each(|crc| high.add(pair(crc)));
        assert_ne!(low.sum, high.sum);
    }
}
