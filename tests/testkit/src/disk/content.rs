//! The content of a file: the current bytes, the durable bytes, and the changes between the two.

use super::SECTOR_BYTES;
use fastrand::Rng;

#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    live: Vec<u8>,
    durable: Vec<u8>,
    /// The changes that are in `live` and not yet in `durable`, in order.
    pending: Vec<Change>,
}

#[derive(Clone, Debug)]
enum Change {
    Write {
        offset: usize,
        bytes: Vec<u8>,
        /// Whether this write is durable, although earlier changes are not.
        is_durable: bool,
    },
    Truncate(usize),
}

/// What a crash does to the pending changes of one file.
#[derive(Clone, Copy, Debug)]
enum Fate {
    Lost,
    Kept,
    /// Each sector is lost or kept.
    Torn,
}

impl Content {
    pub(super) fn durable(bytes: &[u8]) -> Self {
        Self { live: bytes.to_vec(), durable: bytes.to_vec(), pending: Vec::new() }
    }

    pub(super) fn live(&self) -> &[u8] {
        &self.live
    }

    pub(super) fn write(&mut self, offset: usize, bytes: &[u8], is_durable: bool) {
        write(&mut self.live, offset, bytes);
        if is_durable && self.pending.is_empty() {
            write(&mut self.durable, offset, bytes);
        } else {
            self.pending.push(Change::Write { offset, bytes: bytes.to_vec(), is_durable });
        }
    }

    pub(super) fn truncate(&mut self, len: usize) {
        self.live.resize(len, 0);
        self.pending.push(Change::Truncate(len));
    }

    pub(super) fn sync(&mut self) {
        for change in self.pending.drain(..) {
            match change {
                Change::Write { offset, bytes, .. } => write(&mut self.durable, offset, &bytes),
                Change::Truncate(len) => self.durable.resize(len, 0),
            }
        }
    }

    /// Makes a random part of the pending changes durable, as a failed sync does. A crash loses the
    /// others, but until then readers see them.
    pub(super) fn sync_partly(&mut self, random: &mut Rng) {
        let fate = [Fate::Lost, Fate::Kept, Fate::Torn, Fate::Torn][random.usize(..4)];
        for change in self.pending.drain(..) {
            let keeps = |random: &mut Rng| match fate {
                Fate::Lost => false,
                Fate::Kept => true,
                Fate::Torn => random.bool(),
            };
            match change {
                Change::Write { offset, bytes, is_durable: true } => {
                    write(&mut self.durable, offset, &bytes);
                }
                Change::Write { offset, bytes, is_durable: false } => {
                    for (offset, sector) in sectors(offset, &bytes) {
                        if keeps(random) {
                            write(&mut self.durable, offset, sector);
                        }
                    }
                }
                Change::Truncate(len) if keeps(random) => self.durable.resize(len, 0),
                Change::Truncate(_) => {}
            }
        }
    }

    /// Returns the file after a crash.
    pub(super) fn crashed(&self, random: &mut Rng) -> Self {
        let mut content = self.clone();
        content.sync_partly(random);
        Self::durable(&content.durable)
    }
}

fn write(file: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    if file.len() < end {
        file.resize(end, 0);
    }
    file[offset..end].copy_from_slice(bytes);
}

/// Splits a write at sector boundaries.
fn sectors(mut offset: usize, mut bytes: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    std::iter::from_fn(move || {
        let count = (SECTOR_BYTES - offset % SECTOR_BYTES).min(bytes.len());
        let (sector, rest) = bytes.split_at(count);
        let at = offset;
        (offset, bytes) = (offset + count, rest);
        (!sector.is_empty()).then_some((at, sector))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns all possible contents after a crash.
    fn outcomes(content: &Content) -> Vec<Vec<u8>> {
        let mut seen: Vec<_> =
            (0..200).map(|seed| content.crashed(&mut Rng::with_seed(seed)).durable).collect();
        seen.sort();
        seen.dedup();
        seen
    }

    #[test]
    fn a_sync_leaves_one_outcome() {
        let mut content = Content::default();
        content.write(500, b"across two sectors", false);
        content.truncate(510);
        content.sync();
        assert_eq!(outcomes(&content), [content.live().to_vec()]);
    }

    #[test]
    fn sectors_are_lost_one_by_one() {
        let mut content = Content::durable(&[0; 1536]);
        content.write(0, &[1; 1536], false);
        assert_eq!(outcomes(&content).len(), 8);
    }

    #[test]
    fn a_durable_write_covers_only_its_own_bytes() {
        let mut content = Content::durable(&[0; 1024]);
        content.write(0, &[1; 1024], false);
        content.write(512, &[2; 512], true);
        let outcomes = outcomes(&content);
        assert_eq!(outcomes.len(), 2);
        for outcome in outcomes {
            assert_eq!(outcome[512..], [2; 512]);
        }
    }

    #[test]
    fn a_later_sync_does_not_bring_back_lost_bytes() {
        let mut lost = 0;
        for seed in 0..100 {
            let mut content = Content::durable(&[0; 512]);
            content.write(0, &[1; 512], false);
            content.sync_partly(&mut Rng::with_seed(seed));
            content.sync();
            assert_eq!(content.live(), [1; 512]);
            lost += usize::from(content.durable == [0; 512]);
        }
        assert!(lost > 10, "{lost}");
    }
}
