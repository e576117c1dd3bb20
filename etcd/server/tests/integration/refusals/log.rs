//! A member whose log has lost durable records does not start, and `check` says the same.

use raftwire_memberkit::{Program, Site, check_dir, until, voter_request};
use raftwire_storage::disk::OsDisk;
use raftwire_storage::wal::{RecordKind, WITNESS_NAME, WalReader};
use rustix::process::Signal;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::Command;

fn put(site: &Site, count: usize) {
    (0..count).for_each(|_| site.put("key", [7; 1500]));
}

/// The only segment of a member that has ended.
struct Segment {
    path: PathBuf,
    file: File,
    /// The bytes of its records.
    bytes: Vec<u8>,
    /// The offset of the last hard state.
    hard_state: u64,
}

impl Segment {
    fn of(site: &Site) -> Self {
        let dir = site.data_dir().join("member/wal");
        let mut reader = WalReader::open(&OsDisk::new(), &dir).unwrap();
        let records = std::iter::from_fn(|| reader.next_record().unwrap());
        let hard_state = records.filter(|it| it.kind == RecordKind::HARD_STATE).last().unwrap();
        let tail = reader.tail().unwrap();
        let file = File::options().read(true).write(true).open(&tail.path).unwrap();
        let mut bytes = vec![0; tail.offset.try_into().unwrap()];
        file.read_exact_at(&mut bytes, 0).unwrap();
        Self { path: tail.path.clone(), file, bytes, hard_state: hard_state.offset }
    }

    fn write(&self, offset: u64, bytes: &[u8]) {
        self.file.write_all_at(bytes, offset).unwrap();
    }

    fn end(&self) -> u64 {
        self.bytes.len() as u64
    }
}

/// Asserts that the start and `check` both fail with all these texts. Returns the output of both.
#[track_caller]
fn assert_refused(site: &Site, texts: &[&str]) -> String {
    let logged = site.log().len();
    site.start(Program::Raftwire);
    let status = until("the member ends", || {
        assert!(!site.log()[logged..].contains("ready to serve"), "it has started");
        site.exit_status()
    });
    let (log, (has_passed, report)) =
        (site.log().split_off(logged), check_dir(&site.data_dir(), &[]));
    assert!(status.code() == Some(1) && !has_passed, "{report}");
    for text in texts {
        assert!(log.contains(text) && report.contains(text), "{text}: {report}");
    }
    format!("{log}{report}")
}

/// Returns a stopped member that has served alone. Only the checksums show the damage to its database.
fn with_changed_value(flags: &[&str]) -> Site {
    let site = Site::alone(flags);
    site.put("marked", "NEEDLE");
    put(&site, 40);
    site.end(Signal::TERM);
    let mut bytes = fs::read(database(&site)).unwrap();
    // Free pages of the database may hold old copies of the value.
    while let Some(at) = bytes.windows(6).position(|word| word == b"NEEDLE") {
        bytes[at] = b'X';
    }
    fs::write(database(&site), bytes).unwrap();
    site
}

fn database(site: &Site) -> PathBuf {
    site.data_dir().join("member/snap/db")
}

#[test]
fn a_damaged_log_and_a_damaged_database_do_not_replace_each_other() {
    let site = with_changed_value(&[]);
    Segment::of(&site).write(4096, &[0; 512]);
    let before = fs::read(database(&site)).unwrap();
    let output = assert_refused(&site, &["db is damaged too", "restore a backup"]);
    assert!(!output.contains("--skip-hash-check") && !output.contains("db away"), "{output}");
    assert!(fs::read(database(&site)).unwrap() == before);
}

#[test]
fn a_database_that_is_ahead_of_its_log_is_offered_only_to_the_only_member() {
    let site = Site::alone(&[]);
    put(&site, 1);
    site.end(Signal::TERM);
    let [wal, old, new] = ["member/wal", "old", "new"].map(|name| site.data_dir().join(name));
    assert!(Command::new("cp").arg("-r").args([&wal, &old]).status().unwrap().success());
    site.start(Program::Raftwire);
    put(&site, 3);
    site.end(Signal::TERM);
    fs::rename(&wal, &new).unwrap();
    assert_refused(&site, &["Check --wal-dir", "--skip-hash-check"]);
    fs::rename(&old, &wal).unwrap();
    assert_refused(&site, &["which the database has", "--skip-hash-check"]);

    fs::rename(&wal, &old).unwrap();
    fs::rename(&new, &wal).unwrap();
    site.start(Program::Raftwire);
    put(&site, 1);
    let other = Site::new("other");
    site.change("Cluster/MemberAdd", voter_request(other.peer_url()));
    site.end(Signal::TERM);
    fs::remove_dir_all(&wal).unwrap();
    fs::rename(&old, &wal).unwrap();
    let output = assert_refused(&site, &["which the database has", "If the other members"]);
    assert!(!output.contains("--skip-hash-check"), "{output}");
}

#[test]
fn the_check_names_the_signs_of_a_lost_end_that_do_not_prevent_a_start() {
    let [site, other] = Site::founders(["site", "other"], &[]);
    other.start(Program::Raftwire);
    let run = || {
        site.serve(Program::Raftwire);
        put(&site, 3);
        site.end(Signal::TERM);
    };
    let signs = || {
        let (has_passed, report) = check_dir(&site.data_dir(), &[]);
        assert!(has_passed, "{report}");
        ["but the log ends at", "no witness covers it"].map(|text| report.contains(text))
    };
    run();
    let [wal, old] = ["member/wal", "old"].map(|name| site.data_dir().join(name));
    assert!(Command::new("cp").arg("-r").args([&wal, &old]).status().unwrap().success());
    run();
    assert_eq!(signs(), [false, false]);
    fs::remove_dir_all(&wal).unwrap();
    fs::rename(&old, &wal).unwrap();
    assert_eq!(signs(), [true, false]);
    fs::remove_file(wal.join(WITNESS_NAME)).unwrap();
    assert_eq!(signs(), [true, true]);
}

#[test]
fn a_complete_log_rebuilds_the_database_as_advised() {
    let site = with_changed_value(&[]);
    assert_refused(&site, &["move the file member/snap/db away"]);
    fs::remove_file(database(&site)).unwrap();
    site.start(Program::Raftwire);
    let pairs = site.pairs();
    assert_eq!(&pairs["marked"].value[..], b"NEEDLE");
    assert!(pairs["key"].version >= 40);
}

#[test]
fn a_log_without_its_witness_is_not_called_complete() {
    let site = with_changed_value(&[]);
    fs::remove_file(site.data_dir().join("member/wal").join(WITNESS_NAME)).unwrap();
    let output = assert_refused(&site, &["may have lost its end", "restore a backup"]);
    assert!(!output.contains("complete"), "{output}");
}

#[test]
fn a_log_with_a_snapshot_gets_no_advice_to_rebuild_the_database() {
    let site = with_changed_value(&["--snapshot-count=5"]);
    let output = assert_refused(&site, &["restore a backup"]);
    assert!(!output.contains("db away"), "{output}");
}

#[test]
fn the_only_member_tells_lost_records_from_a_torn_write() {
    let site = Site::alone(&[]);
    // After that entry, the member writes only the puts.
    site.wait_for_version("3.7");
    put(&site, 10);
    // A kill could come between the late write of the commit index and its note in the witness.
    site.end(Signal::TERM);
    // Without a database, nothing but the log shows the loss.
    fs::remove_file(site.data_dir().join("member/snap/db")).unwrap();
    let segment = Segment::of(&site);
    let damages: [(&dyn Fn(), _); 4] = [
        (&|| segment.write(4096, &[0; 512]), "has lost entries"),
        // A disk loses whole sectors. Other zeros may count as a wrong CRC.
        (&|| segment.write(segment.end() / 512 * 512 - 512, &[0; 1024]), "has lost entries"),
        (&|| segment.file.set_len(segment.hard_state).unwrap(), "has lost entries"),
        (&|| segment.write(segment.hard_state + 9, &[2]), "malformed"),
    ];
    for (damage, reason) in damages {
        damage();
        assert_refused(&site, &[reason, "estore a backup"]);
        segment.write(0, &segment.bytes);
    }

    // Only the first sector of a further write has reached the disk.
    segment.write(segment.end(), &[0, 8, 0, 0, 0, 0, 0, 0, 0x08, 0x02, 0x10]);
    assert!(check_dir(&site.data_dir(), &[]).0);
    site.start(Program::Raftwire);
    put(&site, 1);
    assert!(site.status().header.unwrap().revision >= 12);
    site.end(Signal::TERM);
    Segment::of(&site).write(4096, &[0; 512]);
    assert_refused(&site, &["has lost entries", "--skip-hash-check"]);
}

#[test]
fn a_forced_cluster_accepts_the_loss() {
    let mut site = Site::alone(&[]);
    put(&site, 10);
    site.end(Signal::KILL);
    fs::remove_file(site.data_dir().join("member/snap/db")).unwrap();
    let segment = Segment::of(&site);
    segment.write(8192, &[0; 512]);
    let (has_passed, report) = check_dir(&site.data_dir(), &["--force-new-cluster"]);
    assert!(has_passed && report.contains("would accept"), "{report}");
    site.flags.push("--force-new-cluster".into());
    for _ in 0..2 {
        site.start(Program::Raftwire);
        put(&site, 1);
        site.end(Signal::TERM);
        site.flags.retain(|flag| flag != "--force-new-cluster");
    }
    assert!(site.log().contains("with what is left of the log"));
    assert!(segment.path.with_extension("wal.broken").exists());
}

#[test]
fn a_copy_of_the_only_member_may_lack_its_last_writes() {
    let site = Site::alone(&[]);
    put(&site, 3);
    site.end(Signal::TERM);
    let [member, copy] = ["member", "copy"].map(|name| site.data_dir().join(name));
    assert!(Command::new("cp").arg("-r").args([&member, &copy]).status().unwrap().success());
    site.start(Program::Raftwire);
    put(&site, 3);
    site.end(Signal::KILL);
    // A program that copies a running member may reach the witness last.
    let witness = |dir: &PathBuf| dir.join("wal").join(WITNESS_NAME);
    fs::copy(witness(&member), witness(&copy)).unwrap();
    let knows_copies = fs::metadata(witness(&copy)).unwrap().created().is_ok();
    fs::remove_dir_all(&member).unwrap();
    fs::rename(&copy, &member).unwrap();
    if !knows_copies {
        assert_refused(&site, &["has lost entries"]);
        return;
    }
    let (has_passed, report) = check_dir(&site.data_dir(), &[]);
    assert!(has_passed && report.contains("is a copy"), "{report}");
    site.start(Program::Raftwire);
    put(&site, 1);
    assert!(site.log().contains("is a copy"));
}

#[test]
fn a_member_with_a_hole_in_its_log_must_be_replaced() {
    let [a, b] = Site::founders(["a", "b"], &[]);
    [&a, &b].into_iter().for_each(|site| site.start(Program::Raftwire));
    put(&b, 10);
    b.end(Signal::TERM);
    // A directory of etcd has no witness.
    let _ = fs::remove_file(b.data_dir().join("member/wal").join(WITNESS_NAME));
    Segment::of(&b).write(4096, &[0; 512]);
    assert_refused(&b, &["has lost entries", "remove this member from the cluster"]);
}

#[test]
fn a_log_without_any_segment_is_not_a_new_one() {
    let site = Site::alone(&[]);
    put(&site, 1);
    site.end(Signal::KILL);
    fs::remove_file(site.data_dir().join("member/snap/db")).unwrap();
    fs::remove_file(Segment::of(&site).path).unwrap();
    assert_refused(&site, &["has no log segments"]);
}
