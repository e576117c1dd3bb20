//! A process that ends with its owner.

use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::io::retry_on_intr;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid,
};

use crate::usage::cpu_time;

/// Variables that would configure a member, or make it report to a service manager.
const FOREIGN_VARIABLES: [&str; 3] = ["ETCD_", "RAFTWIRE_CLUSTER_VERSION", "NOTIFY_SOCKET"];

/// Returns a command for `program` without the user's settings for other clusters.
///
/// Linux kills the process when the calling thread ends, so it cannot outlive its parent. The threads of a test may end
/// before its members, so tests use the `command` of `raftwire-testkit`.
pub fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    #[cfg(target_os = "linux")]
    end_with_thread(&mut command);
    for (name, _) in std::env::vars_os() {
        let bytes = name.as_encoded_bytes();
        if FOREIGN_VARIABLES.iter().any(|prefix| bytes.starts_with(prefix.as_bytes())) {
            command.env_remove(name);
        }
    }
    command
}

#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "only `pre_exec` runs code in the child before its program")]
fn end_with_thread(command: &mut Command) {
    use rustix::process::set_parent_process_death_signal;
    // SAFETY: the closure makes one system call. It takes no lock and allocates nothing.
    unsafe {
        command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?));
    }
}

/// A child process. Dropping it kills the process, and its group if it has its own.
#[derive(Debug)]
pub struct Process {
    pub child: Child,
    has_own_group: bool,
    /// Once this is set, another process may have the same id.
    status: Option<ExitStatus>,
    cpu: Duration,
}

impl Process {
    /// Starts a process with a group of its own, so that ctrl-c does not reach it. Signals go to the whole group.
    pub fn start(command: &mut Command) -> io::Result<Self> {
        Ok(Self::new(command.process_group(0).spawn()?, true))
    }

    /// Starts a process in the group that `command` names. Signals go to this process alone.
    pub fn start_in_shared_group(command: &mut Command) -> io::Result<Self> {
        Ok(Self::new(command.spawn()?, false))
    }

    /// Starts a member that writes its log to `log`. The built-in one stops when its input is closed.
    pub fn start_member(command: &mut Command, log: impl Into<Stdio>) -> io::Result<Self> {
        Self::start(command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log))
    }

    fn new(child: Child, has_own_group: bool) -> Self {
        Self { child, has_own_group, status: None, cpu: Duration::ZERO }
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    pub fn signal(&self, signal: Signal) {
        if self.status.is_none() {
            let send = if self.has_own_group { kill_process_group } else { kill_process };
            // An error means that the process has ended.
            let _ = send(Pid::from_child(&self.child), signal);
        }
    }

    /// Waits until all threads have stopped or ended. After SIGSTOP, some may run on for a while.
    pub fn wait_until_paused(&self) -> io::Result<()> {
        if self.status.is_none() {
            let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            retry_on_intr(|| waitid(WaitId::Pid(Pid::from_child(&self.child)), options))?;
        }
        Ok(())
    }

    /// Returns the exit status if the process has ended.
    pub fn status(&mut self) -> Option<ExitStatus> {
        // The kernel forgets the processor time when it reports the status.
        self.cpu();
        self.status = self.child.try_wait().ok().flatten();
        self.status
    }

    /// Waits for the end of the process.
    pub fn wait(&mut self) -> Option<ExitStatus> {
        self.status = self.child.wait().ok();
        self.status
    }

    /// Returns the processor time of all threads, also of those that have ended.
    pub fn cpu(&mut self) -> Duration {
        if self.status.is_none() {
            self.cpu = cpu_time(self.id()).unwrap_or(self.cpu);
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
