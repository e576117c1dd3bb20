//! The fuzz target of the log's reader.
//!
//! A fuzzer cannot find valid CRCs. So half of the inputs describe records, from which the target
//! builds segments and then damages them. An input can also be a recipe for a member's whole history.

mod session;

use super::{put_bytes, put_number};
use crate::FaultDisk;
use crate::wal::{DIR, append, fault_disk, options, origin, shared};
use raftwire::fuzzing::{Choices, Env};
use raftwire::raftpb::{Entry, HardState, Wire};
use raftwire_storage::wal::{
    Record, RecordKind, Replay, SegmentName, SnapshotRecord, Wal, WalError, WalReader,
    usable_snapshots,
};
use std::path::Path;

const SEGMENT_BYTES: u64 = 4096;

/// Three segments cover all cases: the first, the last, and one between them.
const SEGMENTS_MAX: usize = 3;

/// The first byte of the input selects the format of the rest: segments (see [`cut`]) or records
/// (see [`build`]).
///
/// Reading must not allocate more than a piece and a multiple of the input. If a log can be opened,
/// opening it again must give the same state without another repair. A new log with the same
/// records must also give this state.
pub(super) fn read(input: &[u8], env: &Env) {
    if let Some(choices) = Choices::of(input) {
        return generated(choices, env);
    }
    let (mode, rest) = split(input);
    let segments = if mode % 2 == 0 { cut(rest) } else { build(rest) };
    let disk = FaultDisk::new(0);
    for (sequence, segment) in (0..).zip(&segments) {
        let name = SegmentName { sequence, index: sequence };
        disk.put(&Path::new(DIR).join(name.to_string()), segment);
    }
    check(&disk, env);
}

/// The log of a recipe must give exactly the state that was written.
fn generated(mut choices: Choices<'_>, env: &Env) {
    let session::Session { disk, from, entries, state } = session::write(&mut choices);
    let replay = open(&disk.copy(), &from).expect("the log is valid");
    assert_eq!((replay.entries, replay.hard_state, replay.repaired), (entries, state, None));
    for _ in 0..choices.below(3) {
        session::damage(&mut choices, &disk);
    }
    check(&disk, env);
}

fn check(disk: &FaultDisk, env: &Env) {
    let bytes: usize =
        disk.files().iter().filter_map(|path| Some(disk.contents(path)?.len())).sum();
    let mut records = Vec::new();
    let peak = (env.peak_of)(&mut || records = records_of(disk));
    // This covers the segments, and 100 bytes for each record of at least 8 bytes, in a list that
    // doubles its size.
    let peak_max = 48 * bytes + (16 << 10);
    assert!(peak <= peak_max, "{peak} bytes allocated, {peak_max} expected at most");

    let origin = origin();
    let usable = usable_snapshots(disk, Path::new(DIR)).unwrap_or_default();
    for from in usable.iter().chain([&origin]) {
        // Opening a log changes the disk.
        let disk = disk.copy();
        let Ok(first) = open(&disk, from) else { continue };
        let again = open(&disk, from).unwrap_or_else(|error| panic!("it opened before: {error}"));
        assert_eq!(again.repaired, None);
        assert_eq!(again.metadata, first.metadata);
        assert_eq!(again.hard_state, first.hard_state);
        assert_eq!(again.entries, first.entries);
        assert_eq!(records_of(&disk), records, "no record is lost or appears");
        if *from == origin {
            rewrite(&records, &first);
        }
    }
}

fn split(bytes: &[u8]) -> (u8, &[u8]) {
    bytes.split_first().map_or((0, &[]), |(first, rest)| (*first, rest))
}

fn open(disk: &FaultDisk, from: &SnapshotRecord) -> Result<Replay, WalError> {
    Wal::open(shared(disk), Path::new(DIR), from, options(SEGMENT_BYTES), &mut Err)
        .map(|(_, replay)| replay)
}

fn records_of(disk: &FaultDisk) -> Vec<Record> {
    let Ok(mut reader) = WalReader::open(disk, Path::new(DIR)) else { return Vec::new() };
    std::iter::from_fn(|| reader.next_record().ok().flatten()).collect()
}

/// Writes the records of a log to a new one, and compares the two.
fn rewrite(records: &[Record], held: &Replay) {
    let (disk, dir, options) = (fault_disk(0), Path::new(DIR), options(SEGMENT_BYTES));
    let mut wal = Wal::create(shared(&disk), dir, held.metadata, options, &[], Default::default())
        .expect("there is room");
    for record in records {
        match record.kind {
            RecordKind::ENTRY => {
                append(&mut wal, &Entry::decode(&record.data).expect("it was replayed"));
            }
            RecordKind::HARD_STATE => {
                let state = HardState::decode(&record.data).expect("it was replayed");
                wal.set_hard_state(state);
                wal.sync().expect("the disk is good");
            }
            _ => {}
        }
    }
    wal.close().expect("the disk is good");
    let again = open(&disk, &origin()).expect("it was written");
    assert_eq!((again.metadata, again.repaired), (held.metadata, None));
    assert_eq!(again.entries, held.entries);
    // A hard state of zeros is never written.
    if held.hard_state != HardState::default() {
        assert_eq!(again.hard_state, held.hard_state);
    }
}

/// Splits the input into segments: their number, then the length and the bytes of each.
fn cut(input: &[u8]) -> Vec<Vec<u8>> {
    let (count, mut rest) = split(input);
    let mut segments = Vec::new();
    for _ in 1..usize::from(count) % SEGMENTS_MAX + 1 {
        let Some((length, behind)) = rest.split_first_chunk() else { break };
        let count = usize::from(u16::from_le_bytes(*length)).min(behind.len());
        let (segment, behind) = behind.split_at(count);
        segments.push(segment.to_vec());
        rest = behind;
    }
    segments.push(rest.to_vec());
    segments
}

/// Builds segments from records. The first 4 bytes say how to damage the result.
///
/// Each record is a byte with its kind, the length of its data, and the data. High values of the
/// first byte begin a new segment.
fn build(input: &[u8]) -> Vec<Vec<u8>> {
    let (damage, rest) = input.split_at(input.len().min(4));
    let mut segments = vec![Vec::new()];
    let mut crc = 0;
    let (mut choice, mut rest) = split(rest);
    // Every log begins with these records.
    put(&mut segments[0], 4, 0, None);
    for (kind, data) in [(1, &[8, 1, 16, 2][..]), (5, &[8, 0, 16, 0])] {
        crc = crc32c::crc32c_append(crc, data);
        put(&mut segments[0], kind, crc, Some(data));
    }
    while !rest.is_empty() {
        let (count, behind) = split(rest);
        let (data, behind) = behind.split_at(usize::from(count).min(behind.len()));
        let last = segments.last_mut().expect("there is a first one");
        match choice % 8 {
            4 => put(last, 4, crc, None),
            kind => {
                crc = crc32c::crc32c_append(crc, data);
                put(last, u64::from(kind), crc, Some(data));
            }
        }
        if choice >= 0xe0 && segments.len() < SEGMENTS_MAX {
            let mut next = Vec::new();
            put(&mut next, 4, crc, None);
            segments.push(next);
        }
        (choice, rest) = split(behind);
    }
    let last = segments.last_mut().expect("there is a first one");
    if let [how, at @ .., value] = damage {
        let at = at.iter().fold(0, |at, byte| at << 8 | usize::from(*byte)) % (last.len() + 1);
        match how % 4 {
            0 => {}
            1 => last.truncate(at),
            2 => last[at..].iter_mut().take(1).for_each(|byte| *byte ^= value),
            _ => last[at..].iter_mut().take(512).for_each(|byte| *byte = 0),
        }
    }
    segments
}

/// Appends a frame.
fn put(segment: &mut Vec<u8>, kind: u64, crc: u32, data: Option<&[u8]>) {
    let mut record = Vec::new();
    put_number(&mut record, 1, kind);
    put_number(&mut record, 2, u64::from(crc));
    if let Some(data) = data {
        put_bytes(&mut record, 3, data);
    }
    let mut length = (record.len() as u64).to_le_bytes();
    let padded = record.len().next_multiple_of(8);
    if padded > record.len() {
        length[7] = 0x80 | (padded - record.len()).to_le_bytes()[0];
    }
    record.resize(padded, 0);
    segment.extend_from_slice(&length);
    segment.extend_from_slice(&record);
}
