//! A damaged member stops answering, and the others go on.

use crate::support::cluster::{Cluster, Options};
use crate::support::process::wait;
use crate::support::until;
use raftwire_bolt::{Batch, Database};
use raftwire_etcd::messages::{
    AlarmRequest, AlarmResponse, HealthCheckRequest, HealthCheckResponse, MoveLeaderRequest,
    MoveLeaderResponse, ServingStatus, SnapshotRequest, SnapshotResponse, StatusRequest,
    StatusResponse,
};
use raftwire_memberkit::client::Client;
use raftwire_testkit::process;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use tonic::{Code, Streaming};

const RIGHT: &str = "balance=1000";
const WRONG: &str = "balance=9000";

fn file(cluster: &Cluster, number: u64) -> PathBuf {
    cluster.dir(number).join("member/snap/db")
}

fn places(bytes: &[u8], text: &str) -> Vec<usize> {
    let windows = bytes.windows(text.len()).enumerate();
    windows.filter(|(_, window)| *window == text.as_bytes()).map(|(place, _)| place).collect()
}

/// Starts a cluster in which member 1 has the right value in its file, in a page that no commit needs.
fn start() -> Cluster {
    let cluster = Cluster::start(Options::new());
    for (key, text) in [("account", RIGHT), ("a", "second value"), ("b", "third value")] {
        cluster.put(1, key, &format!("{text:5000}"));
        until("a commit", || places(&fs::read(file(&cluster, 1)).unwrap(), text).pop());
    }
    cluster
}

/// Restarts member 1 with the wrong value. Its checksums are right, as if etcd had written the file last.
fn restart_with_wrong_value(cluster: &Cluster) {
    cluster.kill(1);
    let database = Database::open(&file(cluster, 1), &Default::default()).unwrap();
    let mut batch = Batch::new();
    for record in database.snapshot().bucket(b"key").unwrap().unwrap().range(..) {
        let (key, pair) = record.unwrap();
        for place in places(&pair, RIGHT) {
            let wrong = [&pair[..place], WRONG.as_bytes(), &pair[place + WRONG.len()..]].concat();
            batch.put("key", key.clone(), wrong);
        }
    }
    database.commit(batch).unwrap();
    drop(database);
    cluster.start_member(1);
}

fn client(cluster: &Cluster, number: u64) -> Client {
    until("the member serves", || cluster.process(number)?.client())
}

fn id(cluster: &Cluster, number: u64) -> u64 {
    let path = "/etcdserverpb.Maintenance/Status";
    let status: StatusResponse =
        wait(client(cluster, number).call(path, StatusRequest {})).unwrap();
    status.header.unwrap().member_id
}

/// Returns the members that have an alarm.
fn alarmed(cluster: &Cluster) -> Vec<u64> {
    let (client, path) = (client(cluster, 2), "/etcdserverpb.Maintenance/Alarm");
    let list: AlarmResponse =
        until("alarms", || wait(client.call(path, AlarmRequest::default())).ok());
    list.alarms.iter().map(|alarm| alarm.member_id).collect()
}

fn log(cluster: &Cluster, number: u64) -> String {
    fs::read_to_string(cluster.log(number)).unwrap()
}

#[track_caller]
pub(crate) fn await_line(cluster: &Cluster, number: u64, text: &str) {
    until(text, || log(cluster, number).contains(text).then_some(()));
}

fn is_healthy(cluster: &Cluster, number: u64, path: &str) -> bool {
    cluster.process(number).unwrap().http_get(path).starts_with("HTTP/1.1 200")
}

/// Asks the leader to let member 1 lead. The answer does not matter, because it may hand back at once.
fn offer_leadership(cluster: &Cluster) {
    let request = MoveLeaderRequest { target_id: id(cluster, 1) };
    let (leader, path) =
        (client(cluster, cluster.leader()), "/etcdserverpb.Maintenance/MoveLeader");
    let _ = wait(leader.call::<_, MoveLeaderResponse>(path, request));
}

/// Checks all that member 1 must do once it knows of its damage.
fn assert_contained(cluster: &Cluster) {
    let damaged = client(cluster, 1);
    let refusal = until("reads fail", || wait(damaged.range("b", true)).err());
    assert!(refusal.code() == Code::Unavailable && refusal.message().contains("damaged"));
    let snapshot = damaged
        .call::<_, SnapshotResponse>("/etcdserverpb.Maintenance/Snapshot", SnapshotRequest {});
    assert_eq!(wait(snapshot).unwrap_err().message(), refusal.message());
    let paths = ["/health", "/health?serializable=true", "/readyz", "/livez"];
    assert_eq!(paths.map(|path| is_healthy(cluster, 1, path)), [false, false, false, true]);
    await_line(cluster, 1, &format!("etcdctl member remove {:x}", id(cluster, 1)));
    for _ in 0..2 {
        until("another member leads", || (cluster.leader() != 1).then_some(()));
        offer_leadership(cluster);
    }
    cluster.put(2, "later", "value");
    assert!(cluster.pairs(3)["account"].value.starts_with(RIGHT.as_bytes()));
    assert_eq!(alarmed(cluster), [0; 0]);

    cluster.kill(1);
    let mut check = process::command(env!("CARGO_BIN_EXE_raftwire-etcd"));
    let checked =
        check.args(crate::support::CHECK).arg("--data-dir").arg(cluster.dir(1)).output().unwrap();
    assert!(String::from_utf8(checked.stdout).unwrap().contains("damaged"));
    cluster.start_member(1);
    await_line(cluster, 1, "remove this member from the cluster");
}

#[test]
fn the_scrub_finds_a_flipped_byte_that_nobody_reads() {
    let cluster = start();
    until("member 1 leads", || {
        (cluster.leader() == 1).then_some(()).or_else(|| {
            offer_leadership(&cluster);
            None
        })
    });
    let damaged = client(&cluster, 1);
    let mut watch = wait(damaged.watch("quiet"));
    let mut health: Streaming<HealthCheckResponse> =
        wait(damaged.open_with_one("/grpc.health.v1.Health/Watch", HealthCheckRequest::default()));
    let path = file(&cluster, 1);
    let opened = fs::File::options().write(true).open(&path).unwrap();
    for place in places(&fs::read(&path).unwrap(), RIGHT) {
        opened.write_all_at(WRONG.as_bytes(), place as u64).unwrap();
    }
    await_line(&cluster, 1, "the page has changed");
    assert_eq!(wait(watch.message()).unwrap_err().code(), Code::Unavailable);
    for status in [ServingStatus::Serving, ServingStatus::NotServing] {
        assert_eq!(wait(health.message()).unwrap().unwrap().status(), status);
    }
    assert_contained(&cluster);
}

#[test]
fn the_majority_decides_who_differs() {
    let cluster = start();
    restart_with_wrong_value(&cluster);
    await_line(&cluster, 2, &format!("the data of member {:x} differs", id(&cluster, 1)));
    assert_contained(&cluster);
    assert!(!log(&cluster, 1).contains("differs"), "a damaged member blames another one");
}
