//! Gives a test a process of its own.

use std::{env, thread};

const IS_ALONE: &str = "RAFTWIRE_TEST_ALONE";

/// Runs the body of the current test in a new process, in which no other test runs.
///
/// Use it for a test that measures the memory or the processor time of its process.
pub fn alone(body: impl FnOnce()) {
    if env::var_os(IS_ALONE).is_some() {
        return body();
    }
    // The harness names each thread after its test.
    let test = thread::current();
    #[cfg(unix)]
    let mut command = crate::process::command(env::current_exe().unwrap());
    #[cfg(not(unix))]
    let mut command = std::process::Command::new(env::current_exe().unwrap());
    command.args([test.name().unwrap(), "--exact", "--include-ignored", "--nocapture"]);
    let output = command.env(IS_ALONE, "1").output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && stdout.contains(" 1 passed;"), "{stdout}");
}
