//! The member refuses a data directory that needs more of etcd, and changes no byte of it.

use super::{UNKNOWN, member, refused};
use raftwire::raftpb::{
    ConfState, Entry, HardState, Message, RaftMessage, Snapshot, SnapshotMetadata,
};
use raftwire_bolt::{Batch, Database};
use raftwire_memberkit::{Process, check_dir};
use raftwire_storage::disk::OsDisk;
use raftwire_storage::snap;
use raftwire_storage::wal::{
    Metadata, PrepareSpares, RecordKind, SnapshotRecord, Wal, WalOptions, WalReader,
};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;

/// A small data directory, as etcd may leave it after a crash.
#[derive(Default)]
struct Data {
    /// A bucket, a key and a value for the database.
    value: Option<[&'static str; 3]>,
    /// The data of entry 2, which is the last one and not known to be committed.
    entry: &'static [u8],
    /// The last entry in the database.
    applied: u64,
    /// The data of a snapshot at entry 1.
    snapshot: Option<&'static str>,
    /// Whether `value` is in a database that a leader has sent with that snapshot.
    is_received: bool,
}

impl Data {
    fn write(&self) -> TempDir {
        let dir = tempfile::tempdir().unwrap();
        let snap_dir = dir.path().join("member/snap");
        fs::create_dir_all(&snap_dir).unwrap();
        // A start would remove this file.
        fs::write(snap_dir.join("tmp123"), "unfinished").unwrap();
        let file =
            if self.is_received { snap::state_path(&snap_dir, 1) } else { snap_dir.join("db") };
        let mut batch = Batch::new();
        batch.put("meta", "consistent_index", self.applied.to_be_bytes().to_vec());
        self.value.iter().for_each(|&[bucket, key, value]| batch.put(bucket, key, value));
        Database::open(&file, &Default::default()).unwrap().commit(batch).unwrap();

        let options = WalOptions {
            segment_bytes: 64 << 10,
            prepare: PrepareSpares::Inline,
            ..Default::default()
        };
        let (disk, owner) = (Arc::new(OsDisk::new()), Metadata { member: 0xa1, cluster: 1 });
        let mut wal = Wal::create(
            disk.clone(),
            &dir.path().join("member/wal"),
            owner,
            options,
            &[],
            Default::default(),
        )
        .unwrap();
        for (index, data) in [(1, &[][..]), (2, self.entry)] {
            let entry = Entry { index, term: 1, data: Some(data.into()), ..Default::default() };
            wal.append(Message::entry(&entry));
        }
        wal.set_hard_state(HardState { term: 1, commit: 1, ..Default::default() });
        if let Some(data) = self.snapshot {
            let metadata = SnapshotMetadata { conf_state: ConfState::default(), index: 1, term: 1 };
            snap::save(&*disk, &snap_dir, &Snapshot { data: Some(data.into()), metadata }).unwrap();
            wal.append_snapshot(&SnapshotRecord { index: 1, term: 1, conf_state: None });
        }
        wal.close().unwrap();
        dir
    }
}

/// Returns all files and folders in `dir`, with their contents.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            all.extend(contents(&path));
        }
        all.insert(path.clone(), fs::read(path).unwrap_or_default());
    }
    all
}

/// Asserts that a member with these flags is refused, and changes nothing in `dir`. Returns the log.
#[track_caller]
fn refused_untouched(dir: &Path, flags: &[&str], reason: &str) -> String {
    let before = contents(dir);
    let log = refused(member(dir).args(flags), reason);
    assert!(contents(dir) == before, "{reason}");
    log
}

#[test]
fn refuses_a_directory_that_needs_more_of_etcd_and_changes_nothing() {
    let value = |value| Data { value: Some(value), ..Default::default() };
    let entry = |entry, applied| Data { entry, applied, ..Default::default() };
    let newer = ["cluster", "clusterVersion", "3.8.0"];
    let deep_key =
        prost::Message::encode_to_vec(&raftwire_v2::Request::put("/1".repeat(10_001), "v"));
    for (data, reason) in [
        (value(newer), "3.8.0"),
        (value(["meta", "storageVersion", "3.8.0"]), "3.8.0"),
        (entry(UNKNOWN, 1), "entry 2 of the log: its operation is unknown"),
        (entry(b"\xff", 1), "cannot be decoded"),
        // The database never has the keys of the v2 API.
        (entry(deep_key.leak(), 2), "v2 API has 10001 levels"),
        (Data { snapshot: Some("{}"), is_received: true, ..value(newer) }, "3.8.0"),
    ] {
        let log = refused_untouched(data.write().path(), &["--auto-tls"], reason);
        assert!(!log.contains("remove this member"), "{log}");
    }
}

#[test]
fn a_database_without_a_log_is_no_new_member() {
    let dir = Data { applied: 1, ..Default::default() }.write();
    fs::remove_dir_all(dir.path().join("member/wal")).unwrap();
    refused_untouched(dir.path(), &[], "--wal-dir");
}

#[test]
fn the_log_does_not_replace_a_lost_database() {
    // A restored backup has such a log, with a snapshot and all entries before it.
    let dir = Data { snapshot: Some("{}"), applied: 1, ..Default::default() }.write();
    fs::remove_dir_all(dir.path().join("member/snap")).unwrap();
    refused_untouched(dir.path(), &[], "the database ends at entry 0");
}

#[test]
fn the_folder_member_is_no_data_directory() {
    let dir = Data::default().write();
    refused(&mut member(&dir.path().join("member")), "name the one above it");
}

#[test]
fn keeps_users_while_the_authentication_is_off() {
    let dir = tempfile::tempdir().unwrap();
    Process::settled(&mut member(dir.path())).stop();
    let open = || Database::open(&dir.path().join("member/snap/db"), &Default::default()).unwrap();
    let mut batch = Batch::new();
    batch.put("auth", "authEnabled", "\0");
    batch.put("authUsers", "root", "\x0a\x04root");
    open().commit(batch).unwrap();
    Process::settled(&mut member(dir.path())).stop();
    let users = open().snapshot().bucket(b"authUsers").unwrap().unwrap();
    assert!(users.get(b"root").unwrap().is_some());
}

#[test]
fn a_check_finds_a_record_of_an_unknown_kind() {
    let dir = Data::default().write();
    let file = dir.path().join("member/wal/0000000000000000-0000000000000000.wal");
    let mut reader = WalReader::open(&OsDisk::new(), file.parent().unwrap()).unwrap();
    let mut log = fs::read(&file).unwrap();
    let entry = std::iter::from_fn(|| reader.next_record().unwrap())
        .find(|it| it.kind == RecordKind::ENTRY);
    // The kind follows the length of the frame and its own tag.
    log[usize::try_from(entry.unwrap().offset).unwrap() + 9] = 77;
    fs::write(file, log).unwrap();
    let (has_passed, report) = check_dir(dir.path(), &[]);
    assert!(!has_passed && report.contains("unknown record"), "{report}");
}
