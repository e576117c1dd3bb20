//! A stalled backup, or a follower that cannot save its snapshot, must not fill the file.

use super::{alarm, call, delete, put};
use crate::damage::await_line;
use crate::support::cluster::{Cluster, Options};
use crate::support::process::wait;
use crate::support::until;
use raftwire_etcd::messages::*;
use raftwire_mvcc::messages::{DeleteRangeRequest, PutRequest};
use std::fs;
use std::ops::Range;
use tonic::{Code, Status, Streaming};

const MIB: usize = 1 << 20;
const FULL: &str = "etcdserver: mvcc: database space exceeded";

fn status(cluster: &Cluster, number: u64) -> StatusResponse {
    call(cluster, number, "/etcdserverpb.Maintenance/Status", &StatusRequest {}).unwrap()
}

fn file_mib(cluster: &Cluster) -> i64 {
    status(cluster, 1).db_size >> 20
}

/// Drops the history, and waits until the file has that change.
fn compact(cluster: &Cluster) {
    let revision = status(cluster, 1).header.unwrap().revision;
    let compaction = CompactionRequest { revision, physical: true };
    call::<()>(cluster, 1, "/etcdserverpb.KV/Compact", &compaction).unwrap();
}

fn put_key(cluster: &Cluster, key: usize, bytes: usize) -> Result<(), String> {
    let (key, value) = (format!("k{key}").into(), vec![7; bytes].into());
    call(cluster, 1, "/etcdserverpb.KV/Put", &PutRequest { key, value, ..Default::default() })
}

/// Puts keys with at most 1 MiB in a commit. The quota may count the data of a running commit twice.
fn fill(cluster: &Cluster, keys: Range<usize>, bytes: usize) {
    let keys = Vec::from_iter(keys);
    for keys in keys.chunks((MIB / bytes).max(1)) {
        keys.iter().for_each(|key| put_key(cluster, *key, bytes).unwrap());
        compact(cluster);
    }
}

fn defragment(cluster: &Cluster) -> Result<(), String> {
    call(cluster, 1, "/etcdserverpb.Maintenance/Defragment", &DefragmentRequest {})
}

/// Begins a backup on a connection of its own. It stalls after a few MiB, when the buffers are full.
fn begin_backup(cluster: &Cluster) -> Streaming<SnapshotResponse> {
    let client = cluster.process(1).unwrap().new_client().unwrap();
    let mut parts: Streaming<SnapshotResponse> =
        wait(client.open_with_one("/etcdserverpb.Maintenance/Snapshot", SnapshotRequest {}));
    wait(parts.message()).unwrap().unwrap();
    parts
}

fn finish(mut parts: Streaming<SnapshotResponse>) -> Result<(), Status> {
    while wait(parts.message())?.is_some() {}
    Ok(())
}

#[test]
fn defragmenting_names_a_stalled_backup_and_succeeds_after_it() {
    let cluster = Cluster::start(Options::new().members(1));
    (0..8).for_each(|_| put(&cluster, 1, MIB).unwrap());
    let backup = begin_backup(&cluster);
    delete(&cluster).unwrap();
    compact(&cluster);
    let error = defragment(&cluster).unwrap_err();
    assert!(error.contains("cannot shrink, because a backup for 127.0.0.1:"), "{error}");
    finish(backup).unwrap();
    defragment(&cluster).unwrap();
    assert!(file_mib(&cluster) < 2);
}

#[test]
fn a_stalled_backup_ends_only_when_it_would_fill_the_quota() {
    for (quota_mib, completes) in [(100, true), (13, false)] {
        let options = Options::new().members(1).flag("quota-backend-bytes", quota_mib * MIB);
        let cluster = Cluster::start(options);
        fill(&cluster, 0..16, MIB / 2);
        let backup = begin_backup(&cluster);
        (0..2).for_each(|_| fill(&cluster, 0..16, MIB / 2));
        // The backup holds its own 8 MiB, and no page that was written later.
        assert!(file_mib(&cluster) < if completes { 20 } else { 14 }, "{}", file_mib(&cluster));
        assert_eq!(alarm(&cluster, AlarmAction::Get, AlarmMember::default()), []);
        if completes {
            finish(backup).unwrap();
            continue;
        }
        let error = finish(backup).unwrap_err();
        assert_eq!(error.code(), Code::ResourceExhausted, "{error}");
        await_line(&cluster, 1, r#""reader":"a backup for 127.0.0.1:"#);
    }
}

#[test]
fn a_stalled_backup_of_a_nearly_full_database_raises_no_alarm() {
    let cluster = Cluster::start(Options::new().members(1).flag("quota-backend-bytes", 32 * MIB));
    fill(&cluster, 0..58, MIB / 2);
    let _backup = begin_backup(&cluster);
    for key in 0..12 {
        // Each put waits for its compaction, so the data always fits.
        put_key(&cluster, key, MIB / 2).unwrap();
        compact(&cluster);
    }
    await_line(&cluster, 1, "ended a slow copy");
    assert_eq!(alarm(&cluster, AlarmAction::Get, AlarmMember::default()), []);
}

#[test]
fn a_file_that_grows_past_the_quota_raises_the_alarm_although_the_data_fits() {
    let cluster = Cluster::start(Options::new().members(1).flag("quota-backend-bytes", 16 * MIB));
    fill(&cluster, 0..75, 200_000);
    // The gaps are too few to shrink the file, and too small for the next values.
    for key in (0..75).step_by(6) {
        let request = DeleteRangeRequest { key: format!("k{key}").into(), ..Default::default() };
        call::<()>(&cluster, 1, "/etcdserverpb.KV/DeleteRange", &request).unwrap();
    }
    compact(&cluster);
    fill(&cluster, 100..103, 1_200_000);
    assert_eq!(until("the alarm", || put_key(&cluster, 0, 0).err()), FULL);
    let StatusResponse { db_size, db_size_in_use, .. } = status(&cluster, 1);
    assert!(db_size > 17 << 20 && db_size_in_use < 16 << 20, "{db_size_in_use} of {db_size}");
}

#[test]
fn a_follower_that_cannot_save_snapshots_is_named_and_catches_up_later() {
    let cluster = Cluster::start(Options::new().flag("snapshot-catchup-entries", 1));
    // A new leader keeps no entries for a member that has never answered it.
    let behind = cluster.leader();
    let others = [behind % 3 + 1, (behind + 1) % 3 + 1];
    let id = status(&cluster, behind).header.unwrap().member_id;
    cluster.links().isolate(behind, others);
    let [snap, away] = ["member/snap", "away"].map(|name| cluster.dir(behind).join(name));
    fs::rename(&snap, &away).unwrap();
    until("another member leads", || {
        (![0, id].contains(&status(&cluster, others[0]).leader)).then_some(())
    });
    (0..5).for_each(|_| cluster.put(others[0], "key", "value"));
    cluster.links().heal();
    let is_warning = |line: &str| {
        let parts = ["has not received its snapshot", &format!("{id:x}"), r#""attempts":3"#];
        parts.iter().all(|part| line.contains(part))
    };
    let has_warning =
        |number| fs::read_to_string(cluster.log(number)).unwrap().lines().any(is_warning);
    until("the leader names the follower", || others.into_iter().any(has_warning).then_some(()));
    await_line(&cluster, behind, "cannot save the snapshot of a leader");
    fs::rename(&away, &snap).unwrap();
    cluster.assert_equal();
}
