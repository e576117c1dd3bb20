//! The fuzz target of snapshot files.

use super::{put_bytes, put_number};
use crate::FaultDisk;
use crate::wal::fault_disk;
use raftwire::MemberId;
use raftwire::fuzzing::{Choices, Env};
use raftwire::raftpb::{ConfState, Dialect, Snapshot, SnapshotMetadata, Wire};
use raftwire_storage::snap;
use std::path::Path;

/// Reads the input as a snapshot file. Then adds a valid CRC, which a fuzzer cannot find, and reads
/// it again.
///
/// Writing a valid snapshot again must give the same snapshot. Reading must not allocate more than
/// a multiple of the input.
pub(super) fn read(input: &[u8], env: &Env) {
    let generated = Choices::of(input).map(generate);
    let input = generated.as_deref().unwrap_or(input);
    let crc = crc32c::crc32c(input);
    let mut with_crc = Vec::new();
    put_number(&mut with_crc, 1, u64::from(crc));
    put_bytes(&mut with_crc, 2, input);
    let disk = FaultDisk::new(0);
    let path = Path::new("/snap/file");
    for bytes in [input, &with_crc] {
        disk.put(path, bytes);
        let mut read = None;
        let peak = (env.peak_of)(&mut || read = snap::read(&disk, path).ok());
        // This covers the ids of a configuration. They take 8 bytes each, in a list that doubles
        // its size.
        let peak_max = 32 * bytes.len() + (64 << 10);
        assert!(peak <= peak_max, "{peak} bytes allocated, {peak_max} expected at most");
        if let Some(first) = read.filter(|snapshot| snapshot.metadata.index > 0) {
            rewrite(&first);
        }
    }
}

/// Checks the snapshot of a recipe. Returns its file or its message, with slight damage.
fn generate(mut choices: Choices<'_>) -> Vec<u8> {
    let [voters, learners, voters_outgoing, learners_next] =
        [(); 4].map(|()| (0..choices.length(16)).map(|_| MemberId(choices.number())).collect());
    let auto_leave = choices.one_in(2);
    let conf_state = ConfState { voters, learners, voters_outgoing, learners_next, auto_leave };
    let (index, term, len) = (choices.number().max(1), choices.number(), choices.length(64 << 10));
    let data = (!choices.one_in(8)).then(|| choices.payload(len).into());
    let snapshot = Snapshot { data, metadata: SnapshotMetadata { conf_state, index, term } };
    let mut bytes = rewrite(&snapshot);
    if choices.one_in(2) {
        bytes = snapshot.encode(choices.pick(&Dialect::ETCD));
    }
    choices.damage(&mut bytes);
    bytes
}

/// Saves `snapshot`, checks that it can be read again, and returns the file.
fn rewrite(snapshot: &Snapshot) -> Vec<u8> {
    let disk = fault_disk(0);
    let path = snap::save(&disk, Path::new("/data"), snapshot).expect("the disk is good");
    assert_eq!(snap::read(&disk, &path).expect("the written file can be read"), *snapshot);
    disk.contents(&path).expect("it was read")
}
