//! Kills the processes of tests and removes their folders when the test program ends, even by SIGKILL.
//!
//! A killed program runs no destructor, but the system closes its pipes. So a shell, the keeper, reads from a pipe of the
//! test program. The processes of the tests join the keeper's process group. When the pipe closes, the keeper kills that
//! group. This also reaches stopped processes, and the children of the processes.

use crate::deadline;
use std::ffi::OsStr;
use std::io::{self, PipeReader};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use tempfile::TempDir;

/// Returns a command whose process cannot outlive the test program. Starts the [`deadline()`] of the test.
///
/// The standard input is empty by default.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    deadline();
    let mut command = Command::new(program);
    command.process_group(KEEPER.process.id().try_into().unwrap()).stdin(Stdio::null());
    command
}

/// Creates a folder that cannot outlive the test program. Use it for much data, and on a tmpfs.
pub fn folder_in(parent: impl AsRef<Path>) -> TempDir {
    let folder = tempfile::tempdir_in(parent).unwrap();
    KEEPER.remove_at_the_end(folder.path());
    folder
}

/// A process that gets SIGKILL when this is dropped.
#[derive(Debug)]
pub struct Killed(pub Child);

impl Drop for Killed {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = (self.0.kill(), self.0.wait());
    }
}

static KEEPER: LazyLock<Keeper> = LazyLock::new(Keeper::start);

struct Keeper {
    /// The keeper's shell. This value keeps the pipe to its standard input open.
    process: Child,
    /// This pipe closes when the keeper has killed its group.
    has_killed: PipeReader,
}

#[allow(clippy::zombie_processes, reason = "the shells end after this program")]
impl Keeper {
    fn start() -> Self {
        let (has_killed, output) = io::pipe().unwrap();
        let mut keeper = shell("read -r line; kill -s KILL 0");
        let process = keeper.stdin(Stdio::piped()).stdout(output).spawn().unwrap();
        let keeper = Self { process, has_killed };

        // A member's log takes 128 MB. So all later temporary files go into one folder, which is removed at the end.
        let folder = tempfile::tempdir().unwrap().keep();
        keeper.remove_at_the_end(&folder);
        tempfile::env::override_temp_dir(&folder).unwrap();
        keeper
    }

    fn remove_at_the_end(&self, folder: &Path) {
        // A process that is being killed may still create a file.
        let mut remover = shell(r#"read -r line; rm -rf "$0" || { sleep 1; rm -rf "$0"; }"#);
        let has_killed = self.has_killed.try_clone().unwrap();
        remover.arg(folder).stdin(has_killed).stdout(Stdio::null()).spawn().unwrap();
    }
}

/// Returns a shell in its own process group. So a signal to the test program's group does not reach it.
fn shell(script: &str) -> Command {
    let mut shell = Command::new("sh");
    // The shell must survive two signals. The kernel sends SIGHUP to an orphaned process group that has a stopped process.
    // When `.ci/run` ends, all its processes get SIGTERM.
    shell
        .args(["-c", &format!("trap '' HUP TERM; {script}")])
        .process_group(0)
        .stderr(Stdio::null());
    shell
}
