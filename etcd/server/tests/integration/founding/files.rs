//! Where the files are, how many stay, and whose they are.

use super::{command, hashes, host, serve};
use raftwire_bolt::{Batch, Database, Options};
use raftwire_memberkit::{Process, Site, until_true, wait};
use std::fs;

/// Starts the member, and asserts that it exits, logs `reason`, and changes no file. Returns the log.
#[track_caller]
fn refuses(host: &Site, flags: &[&str], reason: &str) -> String {
    let before = hashes(&host.path(""));
    let log = Process::new(&mut command(host, flags)).fails(reason);
    assert_eq!(hashes(&host.path("")), before);
    log
}

#[test]
fn the_log_is_where_the_flag_says_or_the_start_is_refused() {
    let (host, elsewhere) = (host(), ["--wal-dir=fast/disk/wal/"]);
    let member = serve(&host, &elsewhere);
    host.put("key", "value");
    member.stop();
    assert!(!host.path("data/member/wal").exists());
    refuses(&host, &[], "Check --wal-dir");

    fs::rename(host.path("fast/disk/wal"), host.path("data/member/wal")).unwrap();
    let log = refuses(&host, &elsewhere, "but the log is in data/member/wal");
    assert!(!log.contains("backup"), "{log}");
    fs::rename(host.path("data/member/wal"), host.path("fast/disk/wal")).unwrap();
    let _member = serve(&host, &elsewhere);
    assert!(host.pairs().contains_key("key"));
}

#[test]
fn a_new_log_does_not_replace_other_files() {
    let host = host();
    fs::create_dir_all(host.path("mount/photos")).unwrap();
    refuses(&host, &["--wal-dir=mount"], "Name a new folder in it");
}

#[test]
fn keeps_as_many_snapshots_as_the_flag_says() {
    let host = host();
    let count = || {
        let names = fs::read_dir(host.path("data/member/snap")).unwrap();
        let names = names.map(|it| it.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name.starts_with('0') && name.ends_with(".snap")).count()
    };
    let member = serve(&host, &["--max-snapshots=0", "--snapshot-count=2"]);
    until_true("more snapshots than by default", || {
        host.put("key", "value");
        count() > 10
    });
    member.stop();
    // The stop may leave a file that the log does not name. It counts only after the next snapshot.
    let _member = serve(&host, &["--max-snapshots=2", "--snapshot-count=2"]);
    until_true("the surplus is removed", || count() == 2);
}

#[test]
fn defragments_at_the_start_if_it_pays() {
    let host = host();
    let member = serve(&host, &[]);
    host.put("key", "value");
    member.stop();
    let path = host.path("data/member/snap/db");
    let database = Database::open(&path, &Options::default()).unwrap();
    // The snapshot keeps the pages, so that the commit does not cut them off.
    let (mut fill, mut clear) = (Batch::new(), Batch::new());
    fill.put("junk", "junk", vec![1; 3 << 20]);
    clear.delete("junk", "junk");
    database.commit(fill).unwrap();
    let snapshot = database.snapshot();
    database.commit(clear).unwrap();
    drop((snapshot, database));
    fs::copy(&path, host.path("large")).unwrap();

    let flag = |mib| format!("--bootstrap-defrag-threshold-megabytes={mib}");
    assert!(serve(&host, &[&flag(4)]).log().contains("Skipping defragmentation"));
    // That start may have added entries to the log, which are applied again.
    fs::copy(host.path("large"), &path).unwrap();
    assert!(serve(&host, &[&flag(2)]).log().contains("finished defragmenting"));
    let _member = serve(&host, &[]);
    assert_eq!(wait(host.client().get("key")).unwrap().value, "value");
}

#[test]
fn refuses_the_database_of_another_cluster() {
    let hosts = [host(), host()];
    hosts.iter().for_each(|host| serve(host, &[]).stop());
    let [own, other] = hosts.each_ref().map(|host| host.path("data/member/snap/db"));
    fs::copy(other, own).unwrap();
    for flags in [&[][..], &["--force-new-cluster"]] {
        refuses(&hosts[0], flags, "db belongs to another cluster");
    }
}
