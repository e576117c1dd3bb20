//! The process of one member, and its log.
//!
//! The programs of etcd come from the folder `RAFTWIRE_PEERS`. `RAFTWIRE_SERVER` selects another build of raftwire.

use crate::client::Client;
use crate::{connect, until, until_true};
use raftwire_launcher::log::{self, SERVING};
use raftwire_launcher::process::Process as Child;
use raftwire_launcher::usage;
use raftwire_testkit::process;
use rustix::process::Signal;
use std::assert_matches;
use std::env;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::{Arc, Mutex, OnceLock};
use tempfile::NamedTempFile;

/// The flags with which a member listens on ports that no other program has.
pub const FREE_PORTS: [&str; 2] =
    ["--listen-peer-urls=http://127.0.0.1:0", "--listen-client-urls=http://127.0.0.1:0"];
/// How many lines of each log a failed test prints.
const LOG_LINES_SHOWN: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// A release such as `3.5`.
    Etcd(&'static str),
    Raftwire,
}

impl Program {
    pub(crate) fn words(self) -> Vec<OsString> {
        let Self::Etcd(release) = self else {
            return vec![env::var_os("RAFTWIRE_SERVER").unwrap_or_else(built_program)];
        };
        vec![peer_program(&format!("member-{release}")).into(), "etcd".into()]
    }
}

/// Returns the `raftwire-etcd` that cargo has built with the tests.
fn built_program() -> OsString {
    // A test that runs without cargo lacks the variable. The program is then in a folder above the test.
    env::var_os("CARGO_BIN_EXE_raftwire-etcd").unwrap_or_else(|| {
        let test = env::current_exe().unwrap();
        let mut paths = test.ancestors().map(|folder| folder.join("raftwire-etcd"));
        paths.find(|path| path.is_file()).expect("set RAFTWIRE_SERVER to raftwire-etcd").into()
    })
}

/// Returns the path of a program of etcd, such as `wal-3.7`.
pub fn peer_program(name: &str) -> PathBuf {
    let folder = env::var_os("RAFTWIRE_PEERS")
        .expect("set RAFTWIRE_PEERS to the output folder of perf/peers/go/build.sh");
    Path::new(&folder).join(name)
}

/// Copies the files in `from` over those in `to`, with their modes and times.
pub fn copy_dir(from: &Path, to: &Path) {
    let sparse = cfg!(target_os = "linux").then_some("--sparse=always");
    let status = process::command("cp").arg("-a").args(sparse).arg(from.join(".")).arg(to).status();
    assert!(status.unwrap().success());
}

/// Returns `raftwire-etcd` without arguments.
pub fn our_program() -> Command {
    process::command(&Program::Raftwire.words()[0])
}

/// Runs a command of `check`. Returns whether the check has passed, and its lines.
pub fn run_check(command: &mut Command) -> (bool, String) {
    let output = command.output().unwrap();
    assert_matches!(output.status.code(), Some(0 | 1), "{output:?}");
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

/// Runs `check` on a data directory, with ports that no other program has.
pub fn check_dir(dir: &Path, flags: &[&str]) -> (bool, String) {
    let mut command = our_program();
    command.env_clear().arg("check").args(FREE_PORTS).arg("--data-dir").arg(dir);
    run_check(command.args(flags))
}

/// The log of one or more processes. A test that fails gets its end.
pub(crate) struct Log {
    name: String,
    file: NamedTempFile,
}

impl Log {
    pub(crate) fn new(name: &str) -> Arc<Self> {
        Arc::new(Self { name: name.to_owned(), file: NamedTempFile::new().unwrap() })
    }

    pub(crate) fn read_from(&self, offset: usize) -> String {
        String::from_utf8_lossy(&fs::read(&self.file).unwrap()[offset..]).into()
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.read_from(0);
            for line in log.lines().skip(log.lines().count().saturating_sub(LOG_LINES_SHOWN)) {
                eprintln!("{}: {line:.2000}", self.name);
            }
        }
    }
}

/// Dropping it kills the process.
pub struct Process {
    child: Mutex<Child>,
    log: Arc<Log>,
    /// The length of the log before the start.
    log_begin: usize,
    client: OnceLock<Client>,
}

impl Process {
    /// Starts a member, and does not wait for it.
    pub fn new(command: &mut Command) -> Self {
        Self::with_log(command, Log::new("member"))
    }

    pub(crate) fn with_log(command: &mut Command, log: Arc<Log>) -> Self {
        let file = log::append_to(log.file.path()).unwrap();
        let log_begin = file.metadata().unwrap().len().try_into().unwrap();
        let child = Mutex::new(Child::start_in_shared_group(command.stderr(file)).unwrap());
        Self { child, log, log_begin, client: OnceLock::new() }
    }

    /// Starts a member, and waits until it serves clients or has ended.
    pub fn settled(command: &mut Command) -> Self {
        let member = Self::new(command);
        until_true("the member serves or ends", || {
            member.status().is_some() || member.logged_address(SERVING).is_some()
        });
        member
    }

    pub fn id(&self) -> u32 {
        self.child.lock().unwrap().id()
    }

    pub fn status(&self) -> Option<ExitStatus> {
        self.child.lock().unwrap().status()
    }

    /// Returns what this process has logged.
    pub fn log(&self) -> String {
        self.log.read_from(self.log_begin)
    }

    fn logged_address(&self, message: &str) -> Option<String> {
        log::address_of(message, &self.log())
    }

    /// Waits for the line with this message, and returns its address.
    #[track_caller]
    pub fn address_of(&self, message: &str) -> String {
        until(message, || self.logged_address(message))
    }

    /// Waits until the member serves clients, which needs a quorum. Returns where it does.
    #[track_caller]
    pub fn address(&self) -> String {
        self.address_of(SERVING)
    }

    /// Returns a client, if the member serves clients already. All of them share a connection.
    pub fn client(&self) -> Option<Client> {
        if self.client.get().is_none() {
            let _ = self.client.set(connect(&self.logged_address(SERVING)?));
        }
        self.client.get().cloned()
    }

    /// Waits until the member logs `text`. It must not end before.
    #[track_caller]
    pub fn wait_for_log(&self, text: &str) {
        until_true(text, || {
            // Read the status first, because a member may end right after the line.
            let (status, has_logged) = (self.status(), self.log().contains(text));
            assert!(
                has_logged || status.is_none(),
                "the member has ended without {text:?}: {status:?}"
            );
            has_logged
        });
    }

    #[track_caller]
    pub fn ready(self) -> Self {
        self.wait_for_log(SERVING);
        self
    }

    /// Asserts that the member ends with the status 1, and logs `reason`. Returns the log.
    #[track_caller]
    pub fn fails(&self, reason: &str) -> String {
        let (status, log) = (until("the member ends", || self.status()), self.log());
        assert!(status.code() == Some(1) && log.contains(reason), "{status}, {reason}");
        log
    }

    /// Sends a signal. After SIGSTOP it waits until all threads have stopped, because some may run on for a while.
    pub fn signal(&self, signal: Signal) {
        let child = self.child.lock().unwrap();
        child.signal(signal);
        if signal == Signal::STOP {
            child.wait_until_paused().unwrap();
        }
    }

    /// Asserts that the member runs, and that SIGTERM ends it without an error.
    #[track_caller]
    pub fn stop(&self) {
        assert_eq!(self.status(), None);
        self.signal(Signal::TERM);
        assert!(until("the member ends", || self.status()).success());
    }
}

/// Returns a figure of Linux about a process, such as its peak `VmHWM`.
pub fn memory_bytes(process: u32, name: &str) -> usize {
    usage::memory_bytes(process, name).unwrap().try_into().unwrap()
}
