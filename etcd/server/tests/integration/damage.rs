//! A damaged member stops answering, and the other members go on.
//!
//! If mending is allowed, the damaged member then replaces its database.

use prost::Message;
use raftwire_bolt::{Batch, Database};
use raftwire_etcd::messages::*;
use raftwire_memberkit::{
    Cluster, Member, Program, Site, check_dir, http_get, http_send, tests_with_etcd, until,
    until_true, voter_request, wait,
};
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use tonic::{Code, Streaming};

const RIGHT: &str = "balance=1000";
const WRONG: &str = "balance=9000";

fn file(cluster: &Cluster, number: u64) -> PathBuf {
    cluster[number].data_dir().join("member/snap/db")
}

fn places(bytes: &[u8], text: &str) -> Vec<usize> {
    let windows = bytes.windows(text.len()).enumerate();
    windows.filter(|(_, window)| *window == text.as_bytes()).map(|(place, _)| place).collect()
}

/// Starts three members, and writes the value [`RIGHT`].
fn start(mends: bool, third: Program) -> Cluster {
    let mut cluster = Cluster::new(3, &[]);
    cluster[1].wrapper = vec!["env".into(), format!("RAFTWIRE_MEND={mends}").into()];
    with_right_value(cluster.run([Program::Raftwire, Program::Raftwire, third]))
}

/// Writes the value [`RIGHT`] to the database of member 1, in a page that later commits do not touch.
fn with_right_value(cluster: Cluster) -> Cluster {
    for (key, text) in [("account", RIGHT), ("a", "second value"), ("b", "third value")] {
        cluster[1].put(key, format!("{text:5000}"));
        until("a commit", || places(&fs::read(file(&cluster, 1)).unwrap(), text).pop());
    }
    cluster
}

/// Changes the value in the file of member 1, so that the checksum of its page fails.
fn flip(cluster: &Cluster) {
    flip_at(cluster, 1);
}

fn flip_at(cluster: &Cluster, number: u64) {
    let path = file(cluster, number);
    let opened = fs::File::options().write(true).open(&path).unwrap();
    for place in places(&fs::read(&path).unwrap(), RIGHT) {
        opened.write_all_at(WRONG.as_bytes(), place as u64).unwrap();
    }
}

/// Compacts at the current revision, and restarts member 1 with a damaged file.
fn compact_and_flip(cluster: &Cluster) {
    let revision = cluster[1].status().header.unwrap().revision;
    cluster[3].change("KV/Compact", CompactionRequest { revision, physical: true });
    cluster[1].stop();
    flip(cluster);
    cluster.leader();
    cluster[1].start(Program::Raftwire);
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

/// Asks the leader to let member 1 lead. The answer does not matter, because it may hand back at once.
fn offer_leadership(cluster: &Cluster) {
    let id = cluster[1].id();
    cluster[cluster.leader()].hand_over(id);
}

/// Checks all that member 1 must do once it knows of its damage.
fn assert_contained(cluster: &Cluster) {
    let damaged = cluster[1].ready().client();
    let refusal = until("reads fail", || wait(damaged.range("b", true)).err());
    assert!(refusal.code() == Code::Unavailable && refusal.message().contains("damaged"));
    let snapshot = damaged.call::<_, SnapshotResponse>("Maintenance/Snapshot", SnapshotRequest {});
    assert_eq!(wait(snapshot).unwrap_err().message(), refusal.message());
    let paths = ["/health", "/health?serializable=true", "/readyz", "/livez"];
    let passes = paths.map(|path| http_get(&cluster[1].client_address, path).0 == 200);
    assert_eq!(passes, [false, false, false, true]);
    cluster[1].wait_for_log(&format!("etcdctl member remove {:x}", cluster[1].id()));
    for _ in 0..2 {
        until_true("another member leads", || cluster.leader() != 1);
        offer_leadership(cluster);
    }
    cluster[2].put("later", "value");
    assert!(cluster[3].pairs()["account"].value.starts_with(RIGHT.as_bytes()));
    let listed: AlarmResponse = cluster[2].ask("Maintenance/Alarm", &AlarmRequest::default());
    assert_eq!(listed.alarms, []);

    cluster.kill(1);
    let (_, lines) = check_dir(&cluster[1].data_dir(), &[]);
    assert!(lines.contains("damaged") && lines.contains("may mend itself"), "{lines}");
    cluster.start_member(1);
    cluster[1].wait_for_log("remove this member from the cluster");
}

#[test]
fn the_scrub_finds_a_flipped_byte_that_nobody_reads() {
    let cluster = start(false, Program::Raftwire);
    cluster.lead(1);
    let damaged = cluster[1].ready().client();
    let mut watch = wait(damaged.watch("quiet"));
    let mut health: Streaming<HealthCheckResponse> =
        wait(damaged.open_with_one("/grpc.health.v1.Health/Watch", HealthCheckRequest::default()));
    flip(&cluster);
    cluster[1].wait_for_log("the page has changed");
    assert_eq!(wait(watch.message()).unwrap_err().code(), Code::Unavailable);
    for status in [ServingStatus::Serving, ServingStatus::NotServing] {
        assert_eq!(wait(health.message()).unwrap().unwrap().status(), status);
    }
    assert_contained(&cluster);
}

#[test]
fn the_scrub_reads_to_the_end_of_a_large_file() {
    // A single member has no peer to compare hashes with. So only the scrub can find the damage.
    let cluster = Cluster::new(1, &[]).run_ours();
    // The scrub pauses after each MiB. Put the damage after the first MiB, so that the scrub must resume to find it.
    cluster[1].put("account", " ".repeat(1_300_000) + RIGHT);
    until("a commit", || places(&fs::read(file(&cluster, 1)).unwrap(), RIGHT).pop());
    flip(&cluster);
    cluster[1].wait_for_log("the page has changed");
}

#[test]
fn the_majority_decides_who_differs() {
    let cluster = start(false, Program::Raftwire);
    restart_with_wrong_value(&cluster);
    cluster[2].wait_for_log(&format!("the data of member {:x} differs", cluster[1].id()));
    assert_contained(&cluster);
    assert!(!cluster[1].log().contains("differs"), "a damaged member blames another one");
}

fn mends_after(harm: fn(&Cluster), third: Program) {
    let cluster = start(true, third);
    // The copy has several parts.
    (0..3).for_each(|it| cluster[1].put(&format!("large{it}"), vec![it; 1 << 20]));
    let id = cluster[1].id();
    harm(&cluster);
    cluster[1].wait_for_log("this member has mended itself");
    cluster[1].put("later", "value");
    cluster.assert_equal();
    assert_eq!(cluster[1].id(), id);
    assert!(http_get(&cluster[1].client_address, "/metrics").1.contains("member_mended 1"));
    let kept = fs::read(file(&cluster, 1).with_extension("damaged")).unwrap();
    assert!(!places(&kept, WRONG).is_empty());
    cluster[1].stop();
    cluster[1].serve(third);
    cluster.assert_equal();
}

#[test]
fn an_outvoted_member_mends_itself() {
    mends_after(restart_with_wrong_value, Program::Raftwire);
}

/// Damages a superseded version at members 1 and 2, and compacts it.
fn compact_damage_of_two(mends: bool) -> Cluster {
    let mut cluster = Cluster::new(3, &[]);
    cluster[1].flags.push("--quota-backend-bytes=1000000".into());
    cluster[3].wrapper = vec!["env".into(), format!("RAFTWIRE_MEND={mends}").into()];
    let cluster = with_right_value(cluster.run_ours());
    cluster[3].put("account", "closed");
    cluster.assert_equal();
    for number in [1, 2] {
        // The restart empties the cache of pages.
        cluster[number].stop();
        cluster[number].serve(Program::Raftwire);
    }
    let revision = cluster[3].status().header.unwrap().revision;
    (1..=2).for_each(|number| flip_at(&cluster, number));
    cluster[3].change("KV/Compact", CompactionRequest { revision, physical: true });
    cluster
}

fn assert_two_mend(cluster: &Cluster) {
    (1..=2).for_each(|number| cluster[number].wait_for_log("this member has mended itself"));
    cluster[1].put("later", "value");
    cluster.assert_equal();
}

#[test]
fn two_of_three_mend_themselves_after_a_compaction() {
    assert_two_mend(&compact_damage_of_two(true));
}

#[test]
fn two_of_three_that_get_no_copy_keep_their_votes_after_a_compaction() {
    let cluster = compact_damage_of_two(false);
    (1..=2).for_each(|number| cluster[number].wait_for_log("cannot mend itself"));
    assert_eq!([1, 2].map(|number| cluster[number].exit_status()), [None; 2]);
    cluster[3].put("later", "after the compaction");
    for number in [1, 2] {
        until("a commit", || places(&fs::read(file(&cluster, number)).unwrap(), "after the").pop());
    }
    until_true("the quota limits the file", || {
        cluster[3].put("large", vec![0; 200_000]);
        http_send(&cluster[1].peer_address, "GET /members", "", &[]).is_none_or(|it| it.0 != 200)
    });
}

#[test]
fn two_of_three_mend_themselves_at_their_start_from_a_member_that_is_behind() {
    let cluster = start(true, Program::Raftwire);
    cluster.assert_equal();
    cluster[3].stop();
    // The damage is in an old revision, so the keys of each damaged member confirm the copy.
    cluster[1].put("account", "closed");
    cluster[1].put("acknowledged", "value");
    for number in [1, 2] {
        cluster[number].stop();
        flip_at(&cluster, number);
    }
    cluster[1].start(Program::Raftwire);
    cluster[1].wait_for_log("as a voter that serves no key");
    cluster.start_member(3);
    cluster[2].start(Program::Raftwire);
    assert_two_mend(&cluster);
    let pairs = cluster[1].pairs();
    assert!(pairs.contains_key("acknowledged") && pairs["account"].value == "closed");
}

/// Forces a member whose files are as right after it has mended itself. Then `next` takes over, and the cluster grows.
fn forces_with_a_newer_copy(next: Program) {
    let mut cluster = Cluster::start(&[]);
    cluster[1].put("early", "value");
    cluster[1].stop();
    cluster[2].put("late", "value");
    (2..=3).for_each(|number| cluster[number].stop());
    fs::copy(file(&cluster, 2), file(&cluster, 1)).unwrap();
    let (passes, lines) = check_dir(&cluster[1].data_dir(), &["--force-new-cluster"]);
    assert!(passes, "{lines}");
    cluster[1].flags.push("--force-new-cluster".into());
    cluster[1].serve(Program::Raftwire);
    cluster[1].put("next", "value");
    cluster[1].stop();
    cluster[1].flags.pop();
    cluster[1].serve(next);
    let mut new = Site::new("new");
    cluster[1].change("Cluster/MemberAdd", voter_request(new.peer_url()));
    new.prepare_join([&cluster[1]]);
    new.serve(Program::Raftwire);
    assert!(new.pairs().keys().eq(["early", "late", "next"]));
}

#[test]
fn a_mended_member_starts_by_force_before_it_has_caught_up() {
    forces_with_a_newer_copy(Program::Raftwire);
}

tests_with_etcd! {
    etcd_takes_a_directory_that_was_forced_after_a_mend: forces_with_a_newer_copy(Program::Etcd("3.7"));
    etcd_confirms_a_copy_and_takes_the_mended_directory: mends_after(flip, Program::Etcd("3.7"));
    etcd_confirms_a_copy_after_a_compaction: mends_after(compact_and_flip, Program::Etcd("3.7"));
    etcd_3_5_confirms_a_copy_after_a_compaction: mends_after(compact_and_flip, Program::Etcd("3.5"));
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn a_member_that_mends_the_directory_of_the_last_old_etcd_holds_its_version() {
    let old = Program::Etcd("3.6");
    let programs = [old, Program::Raftwire, Program::Etcd("3.7")];
    let cluster = with_right_value(Cluster::mixed(&programs, "3.6", &[]));
    cluster.kill(1);
    // Zero the whole database, except for its two meta pages.
    let mut bytes = fs::read(file(&cluster, 1)).unwrap();
    bytes[2 * rustix::param::page_size()..].fill(0);
    fs::write(file(&cluster, 1), bytes).unwrap();
    cluster.leader();
    cluster[1].start(Program::Raftwire);
    cluster[1].wait_for_log("this member has mended itself");
    cluster[1].wait_for_log("has replaced the last etcd 3.6");
    cluster[1].ready().stop();
    cluster[1].serve(old);
    cluster.assert_equal();
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn etcd_is_asked_to_hash_only_a_small_database() {
    let cluster = Cluster::mixed(&[Program::Raftwire, Program::Etcd("3.7")], "3.7", &[]);
    let hashes = || -> u64 {
        let metrics = http_get(&cluster[2].client_address, "/metrics").1;
        let name = "etcd_mvcc_hash_rev_duration_seconds_count ";
        metrics.lines().find_map(|line| line.strip_prefix(name)).unwrap().parse().unwrap()
    };
    until_true("a hash", || hashes() > 0);
    (0..10).for_each(|it| cluster[1].put(&format!("large{it}"), vec![it; 1 << 20]));
    cluster[1].stop();
    let before = hashes();
    cluster[1].serve(Program::Raftwire);
    // The member would ask 2 s after its start.
    #[allow(clippy::disallowed_methods, reason = "no event shows that nothing was asked")]
    std::thread::sleep(std::time::Duration::from_secs(5));
    assert_eq!(hashes(), before);
}

#[test]
fn a_stranger_gets_no_copy_in_the_name_of_a_member() {
    let cluster = Cluster::start(&[]);
    cluster.leader();
    for id in [cluster[1].id(), cluster[2].id(), 7] {
        for line in ["POST /raftwire/copy", "POST /raftwire/copy/part"] {
            let answer = http_send(&cluster[1].peer_address, line, "", &id.encode_to_vec());
            assert_eq!(answer.unwrap().0, 412);
        }
    }
}
