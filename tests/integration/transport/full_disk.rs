//! A member that cannot write a file.

use super::snapshots::{body, transfer};
use super::support::*;
use raftwire::transport::{MessageHandler, SnapshotReader};
use raftwire_testkit::process;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::{env, fs, io};

/// Saves each database as the file `db`.
struct Disk(tempfile::TempDir);

impl MessageHandler<Message> for Disk {
    fn message(&self, _: MemberId, _: Message) {}

    fn save_snapshot(
        &self,
        _: MemberId,
        _: &Message,
        database: &mut SnapshotReader,
    ) -> io::Result<()> {
        database.save(&self.0.path().join("db")).map(drop)
    }
}

fn files(directory: &Path) -> Vec<(String, Vec<u8>)> {
    let read = |entry: io::Result<fs::DirEntry>| {
        let entry = entry.unwrap();
        (entry.file_name().into_string().unwrap(), fs::read(entry.path()).unwrap())
    };
    fs::read_dir(directory).unwrap().map(read).collect()
}

#[tokio::test(start_paused = true)]
async fn only_its_owner_may_read_a_saved_snapshot() {
    let disk = Arc::new(Disk(tempfile::tempdir().unwrap()));
    let two = Transport::new(default_config(2)).unwrap();
    two.start(disk.clone(), &Handle::current()).unwrap();
    let (_network, one) = dialing(Endpoint::Member(two));
    assert_eq!(transfer(&one, body(vec![1; 10])).await, "written");
    let mode = fs::metadata(disk.0.path().join("db")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
}

/// The test runs again in a process whose files may have 512 KiB or, with some shells, 1 MiB.
#[tokio::test(start_paused = true)]
async fn a_snapshot_that_does_not_fit_leaves_the_old_file_and_is_reported() {
    const IS_LIMITED: &str = "RAFTWIRE_TEST_LIMITED";
    if env::var_os(IS_LIMITED).is_none() {
        // The system sends the signal XFSZ at the limit.
        let script = "trap '' XFSZ; ulimit -f 1024; exec \"$@\"";
        let name = "a_snapshot_that_does_not_fit_leaves_the_old_file_and_is_reported";
        let mut test = process::command("sh");
        test.args(["-c", script, "sh"]).arg(env::current_exe().unwrap()).arg(name);
        let output = test.env(IS_LIMITED, "1").output().unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && stdout.contains(" 1 passed;"), "{stdout}");
        return;
    }
    let disk = Arc::new(Disk(tempfile::tempdir().unwrap()));
    let two = Transport::new(default_config(2)).unwrap();
    two.start(disk.clone(), &Handle::current()).unwrap();
    let (_network, one) = dialing(Endpoint::Member(two));
    let old = vec![1; 300_000];
    for (database, expected) in [(old.clone(), "written"), (vec![2; 3_000_000], "lost")] {
        assert_eq!(transfer(&one, body(database)).await, expected);
        assert!(files(disk.0.path()) == [("db".to_owned(), old.clone())]);
    }
    let errors = one.recorder.events("post to 2 failed: Status(500");
    assert!(errors[0].contains("File too large"), "{errors:?}");
}
