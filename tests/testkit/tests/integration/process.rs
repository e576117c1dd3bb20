//! Nothing of a test outlives its program.

#![cfg(target_os = "linux")]
#![allow(clippy::disallowed_methods, reason = "the tests wait for other processes")]

use raftwire_testkit::process::{Killed, command, folder_in};
use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs, thread};

const IS_INNER: &str = "RAFTWIRE_TEST_INNER";

/// Runs the current test again, in a program of its own. There the test prints what it has created, and hangs.
fn hanging_test() -> Command {
    if env::var_os(IS_INNER).is_some() {
        let mut shell = command("sh");
        shell.args(["-c", "sleep 1000 & echo $$ $!; kill -s STOP $$"]).stdout(Stdio::piped());
        let mut shell = Killed(shell.spawn().unwrap());
        let mut ids = String::new();
        BufReader::new(shell.0.stdout.take().unwrap()).read_line(&mut ids).unwrap();
        ids.split_whitespace().for_each(|id| println!("\nmade /proc/{id}"));
        let folders = [folder_in(env::temp_dir()), tempfile::tempdir().unwrap()];
        folders.iter().for_each(|folder| println!("made {}", folder.path().display()));
        loop {
            thread::park();
        }
    }
    let mut test = command(env::current_exe().unwrap());
    test.args([thread::current().name().unwrap(), "--exact", "--nocapture"]).env(IS_INNER, "1");
    test.stdout(Stdio::piped()).stderr(Stdio::piped());
    test
}

/// Returns the paths of two processes and two folders.
fn made_by(test: &mut Killed) -> Vec<String> {
    let lines = BufReader::new(test.0.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
    let made: Vec<_> =
        lines.filter_map(|line| Some(line.strip_prefix("made ")?.to_owned())).take(4).collect();
    assert_eq!(made.len(), 4);
    made
}

fn exists(path: &str) -> bool {
    // A zombie counts as ended, because a container may have no init process that reaps it.
    let has_ended = fs::read_to_string(format!("{path}/stat")).is_ok_and(|it| it.contains(") Z "));
    Path::new(path).exists() && !has_ended
}

fn wait_until_gone(paths: &[String]) {
    let is_gone = |_| {
        thread::sleep(Duration::from_millis(10));
        !paths.iter().any(|path| exists(path))
    };
    assert!((0..6000).any(is_gone), "one of these is left: {paths:?}");
}

#[test]
fn a_killed_test_leaves_no_process_and_no_folder() {
    let mut test = Killed(hanging_test().spawn().unwrap());
    let made = made_by(&mut test);
    assert!(made.iter().all(|path| exists(path)), "{made:?}");
    drop(test);
    wait_until_gone(&made);
}

#[test]
fn a_test_that_hangs_is_named_and_ended() {
    let mut test = Killed(hanging_test().env("RAFTWIRE_TEST_SECONDS", "1").spawn().unwrap());
    let mut errors = String::new();
    test.0.stderr.take().unwrap().read_to_string(&mut errors).unwrap();
    assert!(errors.contains("hangs_is_named_and_ended has not ended within 1 s"), "{errors}");
    assert_eq!(test.0.wait().unwrap().code(), Some(101));
}
