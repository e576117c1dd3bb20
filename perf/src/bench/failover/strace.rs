//! Lets strace hold the syncs of a process. The file system stays as it is, so nothing can remain blocked.
//!
//! `perf/scenes` includes this file, so it uses only the standard library.

use std::process::{Command, Stdio};
use std::{fs, io};

/// raftwire syncs its log with `pwritev2` and `RWF_DSYNC`.
const SYNCS: &str = "fsync,fdatasync,pwritev2";
/// A delay in microseconds that is longer than any measurement.
pub(super) const HANG_US: u32 = 1_000_000_000;

/// Adds the arguments with which `strace` delays each sync of a process, until it is killed.
pub(super) fn set_delay(strace: &mut Command, id: u32, delay_us: u32) {
    strace.args(["-f", "-qq", "-o", "/dev/null", "-p", &id.to_string()]);
    strace.args([format!("-etrace={SYNCS}"), format!("-einject={SYNCS}:delay_enter={delay_us}")]);
    strace.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
}

/// Returns whether all threads of a process have a tracer.
pub(super) fn is_traced(id: u32) -> io::Result<bool> {
    for thread in fs::read_dir(format!("/proc/{id}/task"))? {
        if fs::read_to_string(thread?.path().join("status"))?.contains("TracerPid:\t0\n") {
            return Ok(false);
        }
    }
    Ok(true)
}
