//! Exchanges logs and snapshots with etcd's own `wal` and `snap` packages.
//!
//! The programs `wal-3.6` and `wal-3.7` of `perf/peers/go` run these packages. Both sides summarize
//! a log: its owner, hard state and snapshot, and a digest of the entries. The summaries must be
//! equal. The last test exchanges entries with real servers.

#![cfg(unix)]

use raftwire::raftpb::{Dialect, Snapshot, SnapshotMetadata};
use raftwire_consensus::{MemberChange, NodeConfig};
use raftwire_memberkit::checks::check_requests;
use raftwire_memberkit::load::{Load, Running};
use raftwire_memberkit::{
    Cluster, ETCD_TIMING, Local, Program, copy_dir, peer_program, until_true,
};
use raftwire_storage::disk::OsDisk;
use raftwire_storage::snap;
use raftwire_storage::wal::{self, Record, RecordKind, SnapshotRecord, Wal, WalReader};
use raftwire_testkit::process::{self};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;

const RELEASES: [&str; 2] = ["3.6", "3.7"];

/// Runs a command of etcd's program on a log. Returns the kind and the text of an error.
fn etcd(release: &str, command: &str, dir: &Path, options: &[&str]) -> Result<Value, String> {
    let program = peer_program(&format!("wal-{release}"));
    let output = process::command(&program)
        .arg(command)
        .arg(dir)
        .args(options)
        .output()
        .unwrap_or_else(|error| panic!("{}: {error}", program.display()));
    let answer: Value = serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|_| panic!("{command}: {}", String::from_utf8_lossy(&output.stderr)));
    match (output.status.code(), &answer["kind"]) {
        (Some(0), _) => Ok(answer),
        (Some(1), Value::String(kind)) => Err(format!("{kind}: {}", answer["error"])),
        _ => panic!("{command}: {}: {answer}", output.status),
    }
}

/// Opens a member's log with this project's code, and summarizes the log and its snapshot. Repairs
/// a torn record.
fn summarize(member: &Path) -> (Value, Option<Value>) {
    let (wal, snap) = (member.join("wal"), member.join("snap"));
    let disk = OsDisk::default();
    let usable = wal::usable_snapshots(&disk, &wal).unwrap();
    let snapshot = match snap.exists() {
        true => snap::load_newest(&disk, &snap, &usable).unwrap().snapshot,
        false => None,
    };
    let at = snapshot.as_ref().map(|snapshot| &snapshot.metadata);
    let (index, term) = at.map_or((0, 0), |metadata| (metadata.index, metadata.term));
    let from = usable.iter().rev().find(|record| (record.index, record.term) == (index, term));
    let from = from.cloned().unwrap_or_else(SnapshotRecord::default);
    let (opened, replay) =
        Wal::open(Arc::new(disk), &wal, &from, wal::WalOptions::default(), &mut Err).unwrap();
    opened.close().unwrap();

    let mut sum = Sha256::new();
    for entry in &replay.entries {
        let data = entry.data.as_deref().unwrap_or_default();
        let entry_type = u64::try_from(entry.entry_type.0).unwrap();
        for number in [entry.term, entry.index, entry_type, data.len() as u64] {
            sum.update(number.to_be_bytes());
        }
        sum.update(data);
    }
    let index_of = |entry: Option<&raftwire::raftpb::Entry>| entry.map_or(0, |entry| entry.index);
    let state = replay.hard_state;
    let summary = json!({
        "member": replay.metadata.member,
        "cluster": replay.metadata.cluster,
        "hard_state": {"term": state.term, "vote": state.vote.0, "commit": state.commit},
        "snapshot": {"index": index, "term": term},
        "first": index_of(replay.entries.first()),
        "last": index_of(replay.entries.last()),
        "entries": replay.entries.len(),
        "sha256": hex(&sum.finalize()),
    });
    let of_snapshot = snapshot.map(|snapshot| {
        let data = snapshot.data.unwrap_or_default();
        json!({
            "index": index, "term": term,
            "data_bytes": data.len(),
            "sha256": hex(&Sha256::digest(&data)),
        })
    });
    (summary, of_snapshot)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Copies the data of a member.
fn copy_of(member: &Path) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    ["wal", "snap"].iter().for_each(|part| copy_dir(&member.join(part), &copy.path().join(part)));
    copy
}

/// Asserts that etcd and this project read a member's log and snapshot alike.
fn assert_agreed(member: &Path) {
    let ours = copy_of(member);
    let (summary, snapshot) = summarize(ours.path());
    for release in RELEASES {
        let theirs = copy_of(member);
        let wal = theirs.path().join("wal");
        let read = etcd(release, "read", &wal, &[]).unwrap();
        assert_eq!(read, summary, "{release} reads");
        let opened = match etcd(release, "open", &wal, &[]) {
            // etcd repairs a torn record in a separate step.
            Err(error) if error.starts_with("torn") => {
                etcd(release, "repair", &wal, &[]).unwrap();
                etcd(release, "open", &wal, &[])
            }
            opened => opened,
        };
        assert_eq!(opened.unwrap(), summary, "{release} opens");
        let files = fs::read_dir(theirs.path().join("snap")).unwrap();
        if let Some(snapshot) = &snapshot {
            let mut read = etcd(release, "snap", &wal, &[]).unwrap();
            read.as_object_mut().unwrap().remove("conf_state");
            assert_eq!(&read, snapshot, "{release}");
        } else {
            // Only the database is there.
            assert_eq!(files.count(), 1);
        }
        // This project opens the log after etcd.
        assert_eq!(summarize(theirs.path()).0, summary, "opened by {release}");
    }
    // etcd opens the log after this project.
    for release in RELEASES {
        let opened = etcd(release, "open", &ours.path().join("wal"), &[]).unwrap();
        assert_eq!(opened, summary, "{release} opens what we opened");
    }
}

fn member(cluster: &Cluster<Local>, id: u64) -> PathBuf {
    cluster[id].config.dir.join("member")
}

fn few_entries(config: &mut NodeConfig, dialect: Dialect) {
    config.dialect = dialect;
    config.wal.segment_bytes = 128 << 10;
    (config.snapshot_entries, config.catch_up_entries) = (100, 20);
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn etcd_opens_the_logs_of_members_and_they_continue() {
    for dialect in [Dialect::V3_4, Dialect::V3_6, Dialect::V3_7] {
        let mut cluster = Cluster::start_local(|config| few_entries(config, dialect));
        let leader = cluster.leader();
        let (id, urls) = cluster.add();
        cluster.change(leader, &MemberChange::AddLearner { id, urls });
        for number in 0..250 {
            let value = "v".repeat(number * 7 % 3000);
            cluster.put(leader, &format!("key-{}", number % 40), &value);
        }
        cluster.delete(leader, "key-1");
        cluster.change(leader, &MemberChange::Remove { id });
        let before = cluster.assert_equal();
        for id in 1..=3 {
            cluster.stop_member(id);
            assert_agreed(&member(&cluster, id));
            etcd("3.6", "open", &member(&cluster, id).join("wal"), &[]).unwrap();
        }
        for id in 1..=3 {
            cluster.start_member(id);
        }
        cluster.leader();
        let after = cluster.assert_equal();
        assert_eq!((after.hash, after.keys), (before.hash, before.keys));
    }
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn etcd_opens_the_logs_of_killed_members() {
    let cluster = Cluster::start(&["--snapshot-count=100", "--snapshot-catchup-entries=20"]);
    let load = Load { clients: 6, registers: 8, seed: 5 };
    let requests = Running::new(&cluster, load).run(|running| {
        for _ in 0..2 {
            running.await_answers(200);
            // Wait for each member's first snapshot. An earlier kill could leave a `.snap` file that the log does not name.
            cluster.members.iter().for_each(|site| site.wait_for_log("saved snapshot"));
            (1..=3).for_each(|id| cluster.kill(id));
            for id in 1..=3 {
                assert_agreed(&cluster[id].data_dir().join("member"));
                cluster.start_member(id);
            }
        }
        running.await_answers(50);
    });
    check_requests(&cluster, requests);
}

/// Returns the last entry with at least `bytes_min` bytes.
fn last_large_entry(wal: &Path, bytes_min: usize) -> Record {
    let mut reader = WalReader::open(&OsDisk::default(), wal).unwrap();
    let mut found = None;
    while let Some(record) = reader.next_record().unwrap() {
        if record.kind == RecordKind::ENTRY && record.data.len() >= bytes_min {
            found = Some(record);
        }
    }
    found.unwrap()
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn both_repair_a_torn_record_alike() {
    // The log has one segment, so the torn entry is in the last one.
    let cluster = Cluster::start_local(|_| {});
    let leader = cluster.leader();
    for number in 0..20 {
        cluster.put(leader, &format!("key-{number}"), &"v".repeat(6000));
    }
    cluster.assert_equal();
    // Damage the log of the current leader. A follower would exit, because it has already acknowledged the damaged entry.
    let leader = cluster.leader();
    cluster.stop_member(leader);
    let stopped = member(&cluster, leader);
    let (whole, _) = summarize(copy_of(&stopped).path());
    let entry = last_large_entry(&stopped.join("wal"), 6000);
    let tear = |at: &Path, cuts: bool| {
        let segment = at.join("wal").join(entry.segment.to_string());
        let file = File::options().write(true).open(segment).unwrap();
        // The witness knows of no torn write.
        fs::remove_file(at.join("wal").join(wal::WITNESS_NAME)).unwrap();
        let middle = entry.offset + entry.bytes / 2;
        if cuts {
            // The file is too short.
            file.set_len(middle).unwrap();
        } else {
            // The sectors from the middle of the entry on were never written.
            let middle = middle.next_multiple_of(512);
            let behind = file.metadata().unwrap().len() - middle;
            file.write_all_at(&vec![0; behind.try_into().unwrap()], middle).unwrap();
        }
    };
    for cuts in [true, false] {
        let torn = copy_of(&stopped);
        tear(torn.path(), cuts);
        let ours = copy_of(torn.path());
        let (repaired, _) = summarize(ours.path());
        assert_ne!(repaired, whole, "nothing was torn");
        assert!(repaired["last"].as_u64().unwrap() >= 15, "{repaired}");
        for release in RELEASES {
            let theirs = copy_of(torn.path());
            let wal = theirs.path().join("wal");
            let error = etcd(release, "open", &wal, &[]).unwrap_err();
            assert!(error.starts_with("torn"), "{error}");
            let answer = etcd(release, "repair", &wal, &[]).unwrap();
            assert_eq!(answer, json!({"repaired": true}));
            assert_eq!(etcd(release, "open", &wal, &[]).unwrap(), repaired, "{release}");
            // Each side opens the log that the other one repaired.
            assert_eq!(summarize(theirs.path()).0, repaired, "repaired by {release}");
            let read = etcd(release, "open", &ours.path().join("wal"), &[]).unwrap();
            assert_eq!(read, repaired, "{release} opens what we repaired");
        }
    }

    // The member recovers the lost entry from the others. Its database lags behind the log, so it
    // cannot have the entry either.
    tear(&stopped, false);
    fs::remove_file(stopped.join("snap").join("db")).unwrap();
    cluster.start_member(leader);
    cluster.leader();
    assert_eq!(cluster.get(leader, "key-19").map(|value| value.len()), Some(6000));
    cluster.assert_equal();
    cluster.stop_member(leader);
    assert_agreed(&stopped);
}

/// Writes a snapshot file without its record, as if the member was killed in between.
fn leave_snapshot_without_record(snap_dir: &Path) {
    let metadata =
        SnapshotMetadata { index: 1 << 20, term: 1 << 20, ..SnapshotMetadata::default() };
    let snapshot = Snapshot { data: Some("state".into()), metadata };
    snap::save(&OsDisk::default(), snap_dir, &snapshot).unwrap();
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn reads_the_logs_that_etcd_wrote() {
    for release in RELEASES {
        for seed in 1..=6 {
            let seed = seed.to_string();
            for options in [
                &["--entries", "100"][..],
                &["--entries", "400", "--segment-bytes", "8192"],
                &["--entries", "400", "--segment-bytes", "8192", "--snapshot-at", "150"],
                &["--entries", "60", "--bytes", "3000", "--torn"],
                &["--entries", "300", "--snapshot-at", "290", "--torn"],
            ] {
                let dir = tempfile::tempdir().unwrap();
                let wal = dir.path().join("wal");
                let options = [options, &["--seed", &seed]].concat();
                let wrote = etcd(release, "write", &wal, &options).unwrap();
                assert!(wrote["entries"].as_u64().unwrap() > 0);
                fs::create_dir_all(dir.path().join("snap")).unwrap();
                leave_snapshot_without_record(&dir.path().join("snap"));
                let (summary, snapshot) = summarize(dir.path());
                assert_eq!(summary, wrote, "{release}, {options:?}");
                let has_snapshot = options.contains(&"--snapshot-at");
                assert_eq!(snapshot.is_some(), has_snapshot, "{release}, {options:?}");
                let read = etcd(release, "snap", &wal, &[]);
                let of = |snapshot: &Value| (snapshot["index"].clone(), snapshot["sha256"].clone());
                assert_eq!(read.ok().as_ref().map(of), snapshot.as_ref().map(of));
                // Opening the log has repaired it.
                assert_eq!(etcd(release, "open", &wal, &[]).unwrap(), wrote);
            }
        }
    }
}

/// Founds a cluster of our member and one of etcd. Waits until it has the version of this release, and both answer reads.
pub(crate) fn beside_etcd(release: &'static str, flags: &[&str]) -> Cluster {
    let programs = [Program::Raftwire, Program::Etcd(release)];
    let cluster = Cluster::mixed(&programs, release, &[&ETCD_TIMING, flags].concat());
    cluster.members.iter().for_each(|site| drop(site.pairs()));
    cluster
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn both_sides_read_the_attributes_that_the_other_publishes() {
    for release in ["3.4", "3.5", "3.6", "3.7"] {
        for site in &beside_etcd(release, &[]).members {
            until_true(&format!("{} knows both members with etcd {release}", site.name), || {
                let members = site.members(false);
                members.iter().flat_map(|member| &member.client_urls).count() == 2
            });
        }
    }
}
