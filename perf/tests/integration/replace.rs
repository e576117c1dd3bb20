//! Tests `raftwire replace`. Scripts stand in for an etcd that misbehaves.

use crate::support::{assert_exit, command, stderr};
use raftwire_testkit::process;
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The start of a script that claims to be etcd.
const LIKE_ETCD: &str = r#"[ "$1" = --version ] && echo 'etcd Version: 3.6.0' && exit"#;

/// A folder with the program `etcd`, and with the folder `data`.
struct Place(TempDir);

impl Place {
    fn with_etcd(script: &str) -> Self {
        // The folder for temporary files may be in memory, which the command refuses.
        let place = Self(tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap());
        fs::create_dir(place.path("data")).unwrap();
        // Another process writes the script. If this one did, the child of another test could
        // inherit the open file, and the kernel would refuse to run it.
        let write = r#"printf '#!/bin/sh\n%s\n' "$0" >etcd && chmod +x etcd"#;
        let written =
            process::command("sh").args(["-c", write, script]).current_dir(&place.0).status();
        assert!(written.unwrap().success());
        place
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = command();
        command.arg("replace").args(arguments).args(["--disk", "data"]).current_dir(&self.0);
        // etcd refuses to start if a variable and a flag have the same name.
        command.env("ETCD_NAME", "another");
        command
    }

    /// Checks that the command has failed, and has left no data and no plot.
    fn expect_failure(&self, output: &Output, code: i32, said: &str) {
        assert_exit(output, code, said);
        assert!(!output.stderr.contains(&0x1b), "{}", stderr(output));
        assert_eq!(fs::read_dir(self.path("data")).unwrap().count(), 0);
        assert!(!self.path("replace.svg").exists());
    }
}

#[test]
fn says_what_is_wrong_with_etcd() {
    let dies = format!(r"{LIKE_ETCD}; printf 'no \033[1mroom\n' >&2; exit 3");
    for (script, code, said) in [
        (r"printf 'a\033[2J'", 2, r#"is not etcd: its answer to --version is "a\u{1b}[2J""#),
        ("exec yes", 2, "https://github.com/etcd-io/etcd/releases"),
        ("echo 'etcd Version: 3.3.27'", 2, "is etcd 3.3.27, which this command does not support"),
        (r"printf 'raftwire-etcd 1\netcd Version: 3.7.4'", 2, "is raftwire, not the real etcd"),
        (&dies, 1, "(etcd) died (exit status: 3). Its log says:\n  no \\u{1b}[1mroom"),
    ] {
        let place = Place::with_etcd(script);
        place.expect_failure(&place.command(&["--etcd", "etcd"]).output().unwrap(), code, said);
    }
}

#[test]
fn says_what_is_wrong_with_a_path() {
    let place = Place::with_etcd(LIKE_ETCD);
    for (arguments, said) in [
        (&[][..], "there is no etcd on the PATH"),
        (&["--etcd", "no\x1bthing"], r"cannot run no\u{1b}thing: No such file"),
        (&["--etcd", "etcd", "--raftwire", "etcd"], "--raftwire needs the program raftwire-etcd"),
        (&["--etcd", "etcd", "--out", "data"], "cannot write the plot to data"),
    ] {
        let output = place.command(arguments).env("PATH", place.path("data")).output().unwrap();
        place.expect_failure(&output, 2, said);
    }
}

#[test]
fn ctrl_c_leaves_no_process() {
    let script = format!(r#"{LIKE_ETCD}; echo "$$$ETCD_NAME" >>../../started; exec sleep 600"#);
    let place = Place::with_etcd(&script);
    let mut command = place.command(&["--etcd", "etcd"]);
    let child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let started = || fs::read_to_string(place.path("started")).unwrap_or_default();
    let began = Instant::now();
    while started().lines().count() < 3 && began.elapsed() < Duration::from_secs(60) {
        std::thread::sleep(Duration::from_millis(10));
    }
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    place.expect_failure(&child.wait_with_output().unwrap(), 130, "interrupted");
    assert_eq!(started().lines().count(), 3);
    for line in started().lines() {
        let process = line.parse().expect("no member has the variable ETCD_NAME");
        assert!(test_kill_process(Pid::from_raw(process).unwrap()).is_err());
    }
}

/// Runs the command with the real etcd, and returns what it printed.
fn with_real_etcd(arguments: &[&str]) -> (Place, String) {
    let peers = std::env::var("RAFTWIRE_PEERS").expect("RAFTWIRE_PEERS names etcd's programs");
    let place = Place::with_etcd(&format!(r#"exec '{peers}/member-3.7' etcd "$@""#));
    let output = place.command(arguments).env("PATH", place.0.path()).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{printed}{}", stderr(&output));
    assert_eq!(fs::read_dir(place.path("data")).unwrap().count(), 0);
    (place, printed)
}

#[test]
#[ignore = "needs etcd"]
fn replaces_all_members_and_puts_etcd_back() {
    let (place, printed) = with_real_etcd(&["--seconds", "1", "--rate", "100", "--clients", "1"]);
    assert_eq!(printed.matches("equal hashes").count(), 8, "{printed}");
    assert_eq!(printed.matches("acknowledged writes").count(), 3, "{printed}");
    assert!(printed.contains("raftwire leads two etcds"), "{printed}");
    let plot = fs::read_to_string(place.path("replace.svg")).unwrap();
    // The phases have 0, 1, 1, 2, 3, 2, 1 and 0 members of raftwire.
    assert_eq!(plot.matches(r#"class="raftwire""#).count(), 10);
}

#[test]
#[ignore = "needs etcd"]
fn measures_members_that_join_by_a_snapshot() {
    let (_, printed) = with_real_etcd(&["join", "--mib", "1", "--rounds", "1"]);
    assert_eq!(printed.matches("serves after").count(), 2, "{printed}");
}
