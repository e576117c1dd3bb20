//! A process that ends with its owner.

use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group, set_parent_process_death_signal};

use super::usage::cpu_ns;

/// Variables that would configure a member, or make it report to a service manager.
const FOREIGN_VARIABLES: [&str; 3] = ["ETCD_", "RAFTWIRE_CLUSTER_VERSION", "NOTIFY_SOCKET"];

/// Returns a command for `program` without the user's settings for other clusters.
///
/// The kernel kills the process when the calling thread ends, so it cannot outlive this one.
#[expect(unsafe_code, reason = "only `pre_exec` runs code in the child before its program")]
pub(crate) fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    // SAFETY: the closure makes one system call. It takes no lock and allocates nothing.
    unsafe {
        command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?));
    }
    for (name, _) in std::env::vars_os() {
        let bytes = name.as_encoded_bytes();
        if FOREIGN_VARIABLES.iter().any(|prefix| bytes.starts_with(prefix.as_bytes())) {
            command.env_remove(name);
        }
    }
    command
}

/// A process with a group of its own, so that ctrl-c does not reach it. Dropping it kills the group.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) child: Child,
    /// Once this is set, another process may have the same id.
    status: Option<ExitStatus>,
    cpu: Duration,
}

impl Process {
    pub(crate) fn start(command: &mut Command) -> io::Result<Self> {
        Ok(Self { child: command.process_group(0).spawn()?, status: None, cpu: Duration::ZERO })
    }

    /// Starts a member that writes its log to `log`. The built-in one stops when its input is closed.
    pub(crate) fn start_member(command: &mut Command, log: impl Into<Stdio>) -> io::Result<Self> {
        Self::start(command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log))
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        if self.status.is_none() {
            // An error means that the process has ended.
            let _ = kill_process_group(Pid::from_child(&self.child), signal);
        }
    }

    /// Returns the exit status if the process has ended.
    pub(crate) fn status(&mut self) -> Option<ExitStatus> {
        // The kernel forgets the processor time when it reports the status.
        self.cpu();
        self.status = self.child.try_wait().ok().flatten();
        self.status
    }

    /// Waits for the end of the process.
    pub(crate) fn wait(&mut self) -> Option<ExitStatus> {
        self.status = self.child.wait().ok();
        self.status
    }

    /// Returns the processor time of all threads, also of those that have ended.
    pub(super) fn cpu(&mut self) -> Duration {
        if self.status.is_none() {
            self.cpu = cpu_ns(self.id()).map_or(self.cpu, Duration::from_nanos);
        }
        self.cpu
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        self.wait();
    }
}
