//! Lets strace hold the syncs of a process. The file system stays as it is, so nothing can remain blocked.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use std::{fs, io};

use raftwire_launcher::process::{self, Process};
use tokio::time::{sleep, timeout};

use crate::member::wait::PAUSE;

/// raftwire syncs its log with `pwritev2` and `RWF_DSYNC`.
const SYNCS: &str = "fsync,fdatasync,pwritev2";
const ATTACH_TIME_MAX: Duration = Duration::from_secs(10);

/// One in `every` syncs of each thread takes `time` longer.
#[derive(Clone, Copy)]
pub(super) struct Delay {
    pub(super) time: Duration,
    pub(super) every: u8,
}

impl Delay {
    /// This delay is longer than any run.
    pub(super) const HANG: Self = Self { time: Duration::from_secs(1000), every: 1 };
}

/// Checks that strace may trace a process that is not its child.
pub(crate) async fn check() -> Result<(), String> {
    let sleeper = Process::start(process::command(Path::new("sleep")).arg("60"));
    let sleeper = sleeper.map_err(|error| format!("cannot run sleep: {error}"))?;
    delay(sleeper.id(), &[], Delay::HANG).await.map(drop)
}

/// Delays a process's syncs of the files in `paths`, or of all files if `paths` is empty.
///
/// Returns the strace process. Dropping that process ends the delay.
pub(super) async fn delay(id: u32, paths: &[PathBuf], delay: Delay) -> Result<Process, String> {
    let (mut command, us) = (process::command(Path::new("strace")), delay.time.as_micros());
    command.args(["-f", "-qq", "-o", "/dev/null", "-p", &id.to_string()]);
    command.arg(format!("-etrace={SYNCS}"));
    command.arg(format!("-einject={SYNCS}:delay_enter={us}:when=1+{}", delay.every));
    for path in paths {
        command.arg("-P").arg(path);
    }
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut strace =
        Process::start(&mut command).map_err(|error| format!("cannot run strace: {error}"))?;
    let attached = async {
        while !is_traced(id).unwrap_or(false) && strace.status().is_none() {
            sleep(PAUSE).await;
        }
    };
    let is_attached = timeout(ATTACH_TIME_MAX, attached).await.is_ok() && strace.status().is_none();
    let refused = "strace cannot trace a member; run as root, or set kernel.yama.ptrace_scope to 0";
    is_attached.then_some(strace).ok_or_else(|| refused.to_owned())
}

/// Returns whether all threads of a process have a tracer.
fn is_traced(id: u32) -> io::Result<bool> {
    for thread in fs::read_dir(format!("/proc/{id}/task"))? {
        if fs::read_to_string(thread?.path().join("status"))?.contains("TracerPid:\t0\n") {
            return Ok(false);
        }
    }
    Ok(true)
}
