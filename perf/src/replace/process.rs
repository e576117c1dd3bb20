//! A process that ends with its owner.

use std::io;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, ExitStatus};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};

use crate::bench::process::supervised;

/// Variables that would configure a member, or make it report to a service manager.
const FOREIGN_VARIABLES: [&str; 3] = ["ETCD_", "RAFTWIRE_CLUSTER_VERSION", "NOTIFY_SOCKET"];

/// Returns a command for `program` without the user's settings for other clusters.
pub(crate) fn command(program: &Path) -> Command {
    let mut command = supervised(program);
    for (name, _) in std::env::vars_os() {
        let bytes = name.as_encoded_bytes();
        if FOREIGN_VARIABLES.iter().any(|prefix| bytes.starts_with(prefix.as_bytes())) {
            command.env_remove(name);
        }
    }
    command
}

/// A process. Dropping it kills its process group.
pub(crate) struct Process {
    child: Child,
    /// Once this is set, another process may have the same id.
    status: Option<ExitStatus>,
    cpu: Duration,
}

impl Process {
    pub(crate) fn start(command: &mut Command) -> io::Result<Self> {
        Ok(Self { child: command.spawn()?, status: None, cpu: Duration::ZERO })
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    pub(super) fn take_stdout(&mut self) -> Option<ChildStdout> {
        self.child.stdout.take()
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

    /// Returns the processor time of all threads, also of those that have ended.
    pub(super) fn cpu(&mut self) -> Duration {
        if self.status.is_none() {
            self.cpu = cpu_of(Pid::from_child(&self.child)).unwrap_or(self.cpu);
        }
        self.cpu
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.child.wait();
    }
}

/// Reads the clock of a process. `/proc` has the same time only in steps of 10 ms.
fn cpu_of(process: Pid) -> Option<Duration> {
    let (mut clock, mut time) = (0, libc::timespec::default());
    // SAFETY: the function only writes to `clock`, which outlives the call.
    let found = unsafe { libc::clock_getcpuclockid(process.as_raw_pid(), &raw mut clock) };
    // SAFETY: the function only writes to `time`, which outlives the call.
    if found != 0 || unsafe { libc::clock_gettime(clock, &raw mut time) } != 0 {
        return None;
    }
    Some(Duration::new(time.tv_sec.try_into().ok()?, time.tv_nsec.try_into().ok()?))
}
