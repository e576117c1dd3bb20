//! The log on a real disk: locks, segments, repairs and errors. Most tests run with and without the
//! system's cache.

use crate::support::{SEGMENT_BYTES, new_log, open_at, save};
use raftwire::raftpb::{Entry, HardState};
use raftwire_storage::disk::{AlignedBuffer, BLOCK_BYTES, Disk, OsDisk};
use raftwire_storage::wal::{self, PrepareSpares, Wal, WalError, WalOptions, usable_snapshots};
use raftwire_testkit::FaultDisk;
use raftwire_testkit::wal::{
    DIR, METADATA, append, create, entry, hard_state, options, origin, shared, snapshot,
};
use std::assert_matches;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

const DISKS: [OsDisk; 2] = [OsDisk::new(), OsDisk::buffered()];

fn names(dir: &Path) -> Vec<String> {
    let mut names = OsDisk::new().list(dir).unwrap();
    names.sort();
    names
}

fn in_background(segment_bytes: u64) -> WalOptions {
    WalOptions { prepare: PrepareSpares::Background, ..options(segment_bytes) }
}

/// Writes the entries `from..to` of term 1, in one batch each.
fn write(wal: &mut Wal, from: u64, to: u64, bytes: usize) -> Vec<Entry> {
    let written = (from..to).map(|index| {
        let entry = entry(1, index, vec![index.to_le_bytes()[0]; bytes]);
        save(wal, std::slice::from_ref(&entry), hard_state(1, 1, index - 1));
        entry
    });
    written.collect()
}

#[test]
fn reads_what_it_wrote_across_segments() {
    for disk in DISKS {
        for options in [options(64 << 10), in_background(64 << 10)] {
            let temp = tempfile::tempdir().unwrap();
            let dir = temp.path().join("wal");
            let mut wal =
                Wal::create(Arc::new(disk), &dir, METADATA, options, &[], Default::default())
                    .unwrap();
            let mut entries = write(&mut wal, 1, 300, 900);
            // A batch that is larger than its preallocated memory, and than a segment.
            for index in 300..310 {
                entries.push(entry(1, index, vec![3; 400_000]));
                append(&mut wal, entries.last().unwrap());
            }
            wal.sync().unwrap();
            entries.extend(write(&mut wal, 310, 330, 10));
            let stats = wal.stats();
            assert_eq!((stats.syncs, stats.cuts), (299 + 1 + 20, 5));
            wal.close().unwrap();

            let (mut wal, replay) =
                Wal::open(Arc::new(disk), &dir, &origin(), options, &mut Err).unwrap();
            assert_eq!(replay.metadata, METADATA);
            assert_eq!(replay.entries, entries);
            assert_eq!(replay.hard_state, hard_state(1, 1, 328));
            assert_eq!(replay.repaired, None);
            entries.extend(write(&mut wal, 330, 400, 900));
            wal.close().unwrap();
            let (wal, replay) =
                Wal::open(Arc::new(disk), &dir, &origin(), options, &mut Err).unwrap();
            assert_eq!(replay.entries, entries);
            wal.close().unwrap();
            assert_eq!(names(&dir).iter().find(|name| name.ends_with("tmp")), None);
            assert_eq!(names(temp.path()), ["wal"]);
        }
    }
}

#[test]
fn a_reader_of_a_removed_segment_gets_all_of_it() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("wal");
    let options = WalOptions { kept_segments: 1, ..in_background(8 << 10) };
    let mut wal =
        Wal::create(Arc::new(OsDisk::new()), &dir, METADATA, options, &[], Default::default())
            .unwrap();
    write(&mut wal, 1, 5, 9000);
    // A backup has begun with the first segment, which was never a spare, and with the second one.
    let paths: Vec<_> = names(&dir).iter().take(2).map(|name| dir.join(name)).collect();
    let backup = |path| (fs::File::open(path).unwrap(), fs::read(path).unwrap());
    let readers: Vec<_> = paths.iter().map(backup).collect();
    wal.release_to(5).unwrap();
    assert!(paths.iter().all(|path| !path.exists()));
    // The thread has closed a segment once the reader is the only one in this process who has it.
    let is_removed = |fd: &fs::DirEntry| {
        let target = fs::read_link(fd.path()).unwrap_or_default();
        target.starts_with(dir.canonicalize().unwrap()) && !target.exists()
    };
    assert!((0..6000).any(|_| {
        std::thread::park_timeout(std::time::Duration::from_millis(10));
        fs::read_dir("/proc/self/fd").unwrap().flatten().filter(is_removed).count() == readers.len()
    }));
    for (reader, whole) in readers {
        assert_eq!(reader.metadata().unwrap().len(), whole.len() as u64);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn works_on_tmpfs() {
    let memory = Path::new("/dev/shm");
    let temp = tempfile::tempdir_in(memory).unwrap();
    let dir = temp.path().join("wal");
    let disk = Arc::new(OsDisk::new());
    let mut wal =
        Wal::create(disk.clone(), &dir, METADATA, options(64 << 10), &[], Default::default())
            .unwrap();
    let entries = write(&mut wal, 1, 200, 900);
    wal.close().unwrap();
    let (_, replay) = Wal::open(disk, &dir, &origin(), options(64 << 10), &mut Err).unwrap();
    assert_eq!(replay.entries, entries);
}

#[test]
fn a_new_segment_has_all_its_blocks() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("wal");
    let wal = Wal::create(
        Arc::new(OsDisk::new()),
        &dir,
        METADATA,
        WalOptions::default(),
        &[],
        Default::default(),
    )
    .unwrap();
    let path = dir.join("0000000000000000-0000000000000000.wal");
    let metadata = fs::metadata(&path).unwrap();
    assert_eq!(metadata.len(), wal::SEGMENT_BYTES);
    // The file is not sparse.
    use std::os::unix::fs::MetadataExt;
    assert!(metadata.blocks() * 512 >= wal::SEGMENT_BYTES);
    drop(wal);
}

#[test]
fn an_open_log_is_locked() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("wal");
    let disk: Arc<dyn Disk> = Arc::new(OsDisk::new());
    let mut wal =
        Wal::create(disk.clone(), &dir, METADATA, options(16 << 10), &[], Default::default())
            .unwrap();
    write(&mut wal, 1, 50, 900);
    let again =
        Wal::create(disk.clone(), &dir, METADATA, options(16 << 10), &[], Default::default());
    assert_matches!(again, Err(WalError::Exists { .. }));
    // The lock also holds in this process, and after another reader has closed the files.
    for _ in 0..2 {
        usable_snapshots(&*disk, &dir).unwrap();
        let again = Wal::open(disk.clone(), &dir, &origin(), options(16 << 10), &mut Err);
        assert_matches!(again, Err(WalError::Locked { .. }));
    }
    wal.close().unwrap();
    Wal::open(disk, &dir, &origin(), options(16 << 10), &mut Err).unwrap();
}

#[test]
fn close_and_drop_write_the_last_batch() {
    let (disk, mut wal) = new_log(1 << 20);
    append(&mut wal, &entry(1, 1, "closed"));
    wal.close().unwrap();
    let open =
        || Wal::open(shared(&disk), Path::new(DIR), &origin(), options(1 << 20), &mut Err).unwrap();
    let (mut wal, replay) = open();
    assert_eq!(replay.entries.len(), 1);
    wal.set_hard_state(hard_state(1, 0, 1));
    append(&mut wal, &entry(1, 2, "dropped"));
    drop(wal);
    let (_, replay) = open();
    assert_eq!((replay.entries.len(), replay.hard_state), (2, hard_state(1, 0, 1)));
}

#[test]
fn a_sync_is_at_most_one_disk_operation() {
    let (disk, mut wal) = new_log(1 << 20);
    for batch in 0..100 {
        let before = disk.operations();
        for index in batch * 3 + 1..batch * 3 + 4 {
            append(&mut wal, &entry(1, index, vec![1; 300]));
        }
        wal.set_hard_state(hard_state(1, 1, batch));
        wal.sync().unwrap();
        assert_eq!(disk.operations(), before + 1);
        wal.sync().unwrap();
        wal.set_hard_state(hard_state(1, 1, batch));
        wal.set_hard_state(HardState::default());
        wal.sync().unwrap();
        assert_eq!(disk.operations(), before + 1);
        // Only the last hard state of a batch counts.
        wal.set_hard_state(hard_state(1, 1, batch + 1));
        wal.set_hard_state(hard_state(1, 2, batch + 1));
        wal.set_hard_state(hard_state(1, 1, batch));
        wal.sync().unwrap();
        assert_eq!(disk.operations(), before + 1);
    }
}

#[test]
fn removes_segments_that_no_snapshot_needs() {
    let (disk, mut wal) = new_log(SEGMENT_BYTES);
    // Nine entries fill a segment, so the segments begin at 0, 10, 19, 28, and so on.
    write(&mut wal, 1, 100, 900);
    let segments = || {
        let names = disk.list(Path::new(DIR)).unwrap();
        let names = names.iter().filter_map(|name| wal::SegmentName::parse(name));
        names.map(|name| name.index).collect::<Vec<_>>()
    };
    let begins = segments();
    assert_eq!(begins.len(), 12, "{begins:?}");
    wal.append_snapshot(&snapshot(1, begins[3]));
    wal.sync().unwrap();

    // The segment before this index is still needed.
    wal.release_to(begins[3]).unwrap();
    assert_eq!(segments(), begins[2..]);
    wal.release_to(begins[3] + 1).unwrap();
    assert_eq!(segments(), begins[3..]);
    wal.release_to(begins[11]).unwrap();
    assert_eq!(segments(), begins[7..], "five are kept");
    wal.release_to(u64::MAX).unwrap();
    assert_eq!(segments(), begins[7..]);
    write(&mut wal, 100, 120, 900);
    wal.close().unwrap();

    // The log cannot be opened at a snapshot whose segments were removed.
    let opened = open_at(&disk, &snapshot(1, begins[3]));
    assert_matches!(opened, Err(WalError::NoSegment { .. }));
}

#[test]
fn opens_with_the_entries_after_a_snapshot() {
    let (disk, mut wal) = new_log(SEGMENT_BYTES);
    let mut entries = write(&mut wal, 1, 40, 900);
    wal.append_snapshot(&snapshot(1, 20));
    wal.sync().unwrap();
    entries.extend(write(&mut wal, 40, 60, 900));
    wal.close().unwrap();
    let usable = usable_snapshots(&disk, Path::new(DIR)).unwrap();
    assert_eq!(usable, [origin(), snapshot(1, 20)]);
    let (mut wal, replay) = open_at(&disk, &snapshot(1, 20)).unwrap();
    assert_eq!(replay.entries, entries[20..]);

    wal.append_snapshot(&snapshot(3, 1000));
    append(&mut wal, &entry(3, 1001, "behind"));
    wal.sync().unwrap();
    wal.close().unwrap();
    let usable = usable_snapshots(&disk, Path::new(DIR)).unwrap();
    assert_eq!(usable.last(), Some(&snapshot(3, 1000)));
    let (wal, replay) = open_at(&disk, &snapshot(3, 1000)).unwrap();
    assert_eq!(replay.entries, [entry(3, 1001, "behind")]);
    assert_eq!(replay.hard_state, hard_state(3, 0, 1000));
    drop(wal);
    // The log has this snapshot with another term, and no snapshot at index 2000.
    let opened = open_at(&disk, &snapshot(2, 1000));
    assert_matches!(opened, Err(WalError::Corrupt(_)));
    let opened = open_at(&disk, &snapshot(3, 2000));
    assert_matches!(opened, Err(WalError::NoSnapshot { index: 2000, .. }));
}

#[test]
fn the_segment_after_a_received_snapshot_has_its_index() {
    let (disk, mut wal) = new_log(SEGMENT_BYTES);
    write(&mut wal, 1, 5, 100);
    wal.append_snapshot(&snapshot(3, 1000));
    wal.close().unwrap();
    let open = || open_at(&disk, &snapshot(3, 1000));
    // Fill the segment without entries.
    let (mut wal, _) = open().unwrap();
    for term in 4.. {
        wal.set_hard_state(hard_state(term, 1, 1000));
        wal.sync().unwrap();
        if wal.stats().cuts == 1 {
            break;
        }
    }
    append(&mut wal, &entry(9999, 1001, "behind"));
    wal.close().unwrap();
    assert!(disk.files().contains(&Path::new(DIR).join("0000000000000001-00000000000003e9.wal")));
    // The new segment has no record of the snapshot, so the reader must begin with the one before
    // it.
    assert_eq!(open().unwrap().1.entries, [entry(9999, 1001, "behind")]);
}

#[test]
fn a_log_writes_nothing_after_an_error() {
    for kind in [ErrorKind::StorageFull, ErrorKind::Other] {
        let (disk, mut wal) = new_log(1 << 20);
        write(&mut wal, 1, 3, 10);
        disk.fail_at(disk.operations(), kind);
        append(&mut wal, &entry(1, 3, "lost"));
        let first = wal.sync().unwrap_err();
        let WalError::Failed(error) = &first else { panic!("{first:?}") };
        assert_eq!(error.kind(), kind);
        assert!(first.to_string().contains("/data/wal/0000000000000000-"), "{first}");
        // The disk works again, but the log must not use it.
        let operations = disk.operations();
        append(&mut wal, &entry(1, 4, "nothing"));
        wal.set_hard_state(hard_state(9, 9, 9));
        for again in [wal.sync(), wal.release_to(1), wal.close()] {
            let again = again.unwrap_err();
            assert_matches!(&again, WalError::Failed(other) if Arc::ptr_eq(other, error));
        }
        assert_eq!(disk.operations(), operations);
    }
}

#[test]
fn cuts_off_a_torn_record_and_keeps_a_copy() {
    for disk in DISKS {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path().join("wal");
        let mut wal =
            Wal::create(Arc::new(disk), &dir, METADATA, options(64 << 10), &[], Default::default())
                .unwrap();
        let entries = write(&mut wal, 1, 5, 3000);
        wal.close().unwrap();
        // One sector of the last record was never written, and a byte after the record was.
        let path = dir.join("0000000000000000-0000000000000000.wal");
        let mut bytes = fs::read(&path).unwrap();
        let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        bytes[(end - 1500) / 512 * 512..][..512].fill(0);
        bytes[end + 2000] = 7;
        fs::write(&path, &bytes).unwrap();

        let open =
            || Wal::open(Arc::new(disk), &dir, &origin(), options(64 << 10), &mut Err).unwrap();
        let (mut wal, replay) = open();
        let repair = replay.repaired.unwrap();
        assert_eq!(repair.path, path);
        assert_eq!(fs::read(&repair.broken).unwrap(), bytes);
        assert_eq!(replay.entries, entries[..3]);
        let now = fs::read(&path).unwrap();
        let (kept, zeros) = now.split_at(usize::try_from(repair.offset).unwrap());
        assert_eq!(kept, &bytes[..kept.len()]);
        assert!(now.len() == 64 << 10 && zeros.iter().all(|byte| *byte == 0));
        write(&mut wal, 4, 6, 100);
        wal.close().unwrap();
        let (_, replay) = open();
        assert_eq!((replay.entries.len(), replay.repaired), (5, None));
    }
}

#[test]
fn writes_files_with_and_without_the_cache() {
    let mut bytes = AlignedBuffer::with_capacity(0);
    for value in 0..3 * BLOCK_BYTES {
        bytes.extend(&[value.to_le_bytes()[0]]);
    }
    for disk in DISKS {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("file");
        let mut file = disk.create(&path).unwrap();
        file.write_whole_blocks();
        file.write_at(bytes.as_slice(), 4096).unwrap();
        file.write_durably_at(&bytes.as_slice()[..BLOCK_BYTES], 0).unwrap();
        file.sync().unwrap();
        // A partial block turns `O_DIRECT` off.
        file.write_durably_at(&bytes.as_slice()[1..100], 4099).unwrap();
        drop(file);
        let mut expected = [&bytes.as_slice()[..BLOCK_BYTES], bytes.as_slice()].concat();
        expected[4099..4099 + 99].copy_from_slice(&bytes.as_slice()[1..100]);
        assert!(fs::read(&path).unwrap() == expected);
        let error = disk.create(&path).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::AlreadyExists);
        let start = format!("creating {}: ", path.display());
        assert!(error.to_string().starts_with(&start), "{error}");
        let error = disk.open_to_read(&temp.path().join("none")).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NotFound);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn reports_a_full_disk() {
    let full = Path::new("/dev/full");
    let error = OsDisk::new().open(full).unwrap().write_durably_at(b"bytes", 0).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StorageFull);
    assert!(error.to_string().starts_with("writing durably to /dev/full: No space"), "{error}");
}

#[test]
fn distinguishes_a_missing_log_from_a_removed_one() {
    let disk = FaultDisk::new(0);
    assert!(!wal::exists(&disk, Path::new("/none")).unwrap());
    let opened = Wal::open(shared(&disk), Path::new("/none"), &origin(), options(4096), &mut Err);
    assert_matches!(opened, Err(WalError::NoSegment { .. }));
    disk.put(&Path::new(DIR).join("0.tmp"), b"");
    assert!(!wal::exists(&disk, Path::new(DIR)).unwrap());
    // A new log would have no record of the member's votes and acknowledgements.
    let error = create(&disk, options(4096)).unwrap_err();
    assert_matches!(&error, WalError::SegmentsRemoved { found, .. } if found == "0.tmp");
    assert!(error.to_string().contains("has no log segments, only 0.tmp"), "{error}");
    disk.remove(&Path::new(DIR).join("0.tmp")).unwrap();
    drop(create(&disk, options(4096)).unwrap());
    assert!(wal::exists(&disk, Path::new(DIR)).unwrap());
}

#[test]
fn creates_a_log_beside_what_a_file_system_keeps_whenever_it_crashes() {
    let (dir, first) = (Path::new(DIR), [entry(1, 1, vec![7; 5000])]);
    let state = hard_state(1, 0, 1);
    let create_with = |disk: &FaultDisk, entries: &[_], state| {
        Wal::create(shared(disk), dir, METADATA, options(16 << 10), entries, state)
    };
    let (mut unfinished, mut created) = (0, 0);
    for (crash_at, seed) in (0..12).flat_map(|at| (0..20).map(move |seed| (at, seed))) {
        let disk = FaultDisk::new(seed);
        let foreign = [dir.join("lost+found/#12"), dir.join(".keep")];
        foreign.iter().for_each(|path| disk.put(path, b"foreign"));
        disk.crash_at(disk.operations() + crash_at);
        let is_created = create_with(&disk, &first, state).is_ok();
        created += usize::from(is_created);
        let (disk, mut expected) = (disk.crash(), &first[..]);
        if !wal::exists(&disk, dir).unwrap() {
            assert!(!is_created);
            unfinished += disk.files().len() - foreign.len();
            // The second attempt is shorter, and must not inherit records of the first one.
            expected = &[];
            create_with(&disk, expected, HardState::default()).unwrap();
        }
        let disk = disk.crash();
        let (_, replay) =
            Wal::open(shared(&disk), dir, &origin(), options(16 << 10), &mut Err).unwrap();
        assert!(replay.entries == expected && replay.repaired.is_none(), "{crash_at}, {seed}");
        assert!(foreign.iter().all(|path| disk.contents(path).is_some()));
    }
    assert!(unfinished > 0 && created > 0, "{unfinished}, {created}");
}

#[test]
fn only_one_of_two_processes_creates_the_log() {
    let (temp, disk) = (tempfile::tempdir().unwrap(), Arc::new(OsDisk::new()));
    let create =
        || Wal::create(disk.clone(), temp.path(), METADATA, options(4096), &[], Default::default());
    let mut other = disk.create(&temp.path().join("0-raftwire-new.tmp")).unwrap();
    other.lock().unwrap();
    other.write_at(b"unfinished", 0).unwrap();
    assert_matches!(create(), Err(WalError::Locked { .. }));
    assert_eq!(other.read_at(0, 100).unwrap(), b"unfinished");
}

#[test]
fn a_spare_that_has_failed_in_advance_is_made_again() {
    let disk = raftwire_testkit::wal::fault_disk(0);
    let mut wal = create(&disk, in_background(SEGMENT_BYTES)).unwrap();
    let before = disk.operations();
    write(&mut wal, 1, 2, 10);
    // The first operation after the next batch belongs to the spare.
    let failing = 2 * disk.operations() - before;
    disk.fail_at(failing, ErrorKind::StorageFull);
    write(&mut wal, 2, 3, 3000);
    while disk.operations() <= failing {
        std::thread::yield_now();
    }
    write(&mut wal, 3, 6, 3000);
    assert_eq!(wal.stats().cuts, 1);
}

#[test]
fn an_open_log_reads_its_entries_without_the_replaced_ones() {
    for (segment_bytes, bytes) in [(SEGMENT_BYTES, 500), (4 << 20, 100_000)] {
        let (_disk, mut wal) = new_log(segment_bytes);
        wal.keep_readable(1, None);
        let mut entries = write(&mut wal, 1, 45, bytes);
        entries.truncate(30);
        entries.extend((31..50).map(|index| entry(2, index, vec![9; bytes])));
        save(&mut wal, &entries[30..], hard_state(2, 1, 49));
        for first in (0..45).step_by(5) {
            let read = |bytes| wal.read_later(&(first as u64 + 1..48), bytes).run().unwrap();
            assert!(read(u64::MAX) == entries[first..47] && read(1) == entries[first..=first]);
        }
    }
}

#[test]
fn segments_stay_only_while_a_reader_needs_them() {
    let (disk, mut wal) = new_log(SEGMENT_BYTES);
    wal.keep_readable(1, None);
    let entries = write(&mut wal, 1, 21, 9000);
    wal.keep_readable(1, Some(3));
    wal.release_to(20).unwrap();
    assert_eq!((wal.first_readable(u64::MAX), wal.first_readable(20_000)), (Some(3), Some(19)));
    assert_eq!(wal.read_later(&(3..21), u64::MAX).run().unwrap(), entries[2..]);
    let late = wal.read_later(&(3..21), u64::MAX);
    wal.keep_readable(1, None);
    let segments = disk.files().into_iter().filter(|it| it.extension() == Some("wal".as_ref()));
    assert_eq!(segments.count(), options(SEGMENT_BYTES).kept_segments);
    late.run().unwrap_err();
}
