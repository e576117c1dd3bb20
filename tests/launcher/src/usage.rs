//! Reads the processor time and the memory of a process. Only Linux reports them.

use std::time::Duration;
use std::{fs, io};

/// Returns the processor time of all threads, also of those that have ended.
///
/// This reads the clock of the process, because `/proc/PID/stat` counts only in steps of 10 ms.
pub fn cpu_time(process: u32) -> io::Result<Duration> {
    cfg_select! {
        target_os = "linux" => {
            let process = nix::unistd::Pid::from_raw(process.cast_signed());
            Ok(nix::time::ClockId::pid_cpu_clock_id(process)?.now()?.into())
        }
        _ => Err(io::Error::other(format!("only Linux has the clock of the process {process}"))),
    }
}

/// Returns a field of `/proc/PID/status`, such as the peak `VmHWM`.
pub fn memory_bytes(process: u32, field: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    Some(value.trim().strip_suffix(" kB")?.parse::<u64>().ok()? << 10)
}
