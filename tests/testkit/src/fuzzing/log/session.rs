//! Lets the log's own writer follow a recipe, and damages the segments.

use super::SEGMENT_BYTES;
use crate::FaultDisk;
use crate::wal::{append, create, entry, fault_disk, hard_state, options, origin, snapshot};
use raftwire::fuzzing::Choices;
use raftwire::raftpb::{Entry, HardState};
use raftwire_storage::wal::SnapshotRecord;

const SECTOR_BYTES: usize = 512;

/// A log, and what a replay from its last snapshot must return.
pub(super) struct Session {
    pub(super) disk: FaultDisk,
    pub(super) from: SnapshotRecord,
    pub(super) entries: Vec<Entry>,
    pub(super) state: HardState,
}

pub(super) fn write(choices: &mut Choices<'_>) -> Session {
    let disk = fault_disk(0);
    let mut wal = create(&disk, options(SEGMENT_BYTES)).expect("there is room");
    let (mut from, mut entries, mut state) = (origin(), Vec::<Entry>::new(), hard_state(1, 0, 0));
    for _ in 0..=choices.below(32) {
        let mut last = from.index + entries.len() as u64;
        let uncommitted = last - state.commit;
        match choices.below(16) {
            kind @ 0..10 => {
                // A new leader replaces entries.
                if kind >= 8 {
                    state =
                        hard_state(state.term + distance(choices), choices.number(), state.commit);
                    last -= choices.number().min(uncommitted);
                    entries.retain(|entry| entry.index <= last);
                }
                let len = choices.pick(&[0, 0, SECTOR_BYTES - 64, 2000]) + choices.length(4096);
                let entry = entry(state.term, last + 1, choices.payload(len));
                append(&mut wal, &entry);
                entries.push(entry);
            }
            10..14 => state.commit += choices.number().min(uncommitted),
            14 => {
                let Some(at) = entries.iter().find(|it| it.index == state.commit) else { continue };
                from = snapshot(at.term, at.index);
                wal.append_snapshot(&from);
            }
            // A leader sends a snapshot.
            _ => {
                state.commit = last + distance(choices);
                from = snapshot(state.term, state.commit);
                wal.append_snapshot(&from);
            }
        }
        entries.retain(|entry| entry.index > from.index);
        wal.set_hard_state(state);
        if choices.one_in(2) {
            wal.sync().expect("the disk is good");
        }
    }
    wal.set_hard_state(state);
    wal.close().expect("the disk is good");
    Session { disk, from, entries, state }
}

/// Returns an increment for a term or an index. The sum of all increments in a session cannot overflow.
fn distance(choices: &mut Choices<'_>) -> u64 {
    choices.number().clamp(1, 1 << 58)
}

/// Damages one segment, as a crash or a bad disk would.
pub(super) fn damage(choices: &mut Choices<'_>, disk: &FaultDisk) {
    let mut paths = disk.files();
    paths.retain(|path| path.extension().is_some_and(|kind| kind == "wal"));
    let path = &paths[choices.below(paths.len())];
    let mut bytes = disk.contents(path).expect("the disk lists it");
    let written = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let at = choices.below(written);
    match choices.below(5) {
        0 => bytes.truncate(at),
        1 => bytes[at - at % SECTOR_BYTES..].fill(0),
        2 => bytes.chunks_mut(SECTOR_BYTES).nth(at / SECTOR_BYTES).unwrap_or_default().fill(0),
        // Frames begin at multiples of 8.
        _ => {
            let mut rest = bytes.split_off(at - at % 8);
            choices.damage(&mut rest);
            bytes.extend(rest);
        }
    }
    disk.put(path, &bytes);
}
