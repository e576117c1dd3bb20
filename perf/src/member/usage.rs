//! What another process has used: processor time, context switches, disk and memory.

use std::collections::{BTreeMap, HashMap};
use std::ffi::OsString;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{fs, io, thread};

use raftwire_launcher::usage::{cpu_time, memory_bytes};

const MEMORY_PAUSE: Duration = Duration::from_millis(20);

/// What a process has used since it began.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    /// Includes the threads that have ended.
    cpu_ns: u64,
    /// By the id of the thread. Empty if the kernel keeps no statistics of threads.
    threads: HashMap<OsString, Thread>,
    written_bytes: u64,
}

#[derive(Debug)]
struct Thread {
    name: String,
    cpu_ns: u64,
    /// How often the thread got a processor.
    switches: u64,
}

/// What a process has used between two moments.
#[derive(Debug, PartialEq)]
pub(crate) struct Used {
    pub(crate) cpu_us: f64,
    /// The processor time of the threads that still exist, summed by their name.
    pub(crate) threads_us: BTreeMap<String, f64>,
    /// The context switches of the same threads.
    pub(crate) switches: u64,
    pub(crate) written_bytes: u64,
}

impl Usage {
    pub(crate) fn of(process: u32) -> Result<Self, String> {
        Self::read(process).map_err(|error| format!("/proc/{process}: {error}"))
    }

    fn read(process: u32) -> io::Result<Self> {
        let threads = fs::read_dir(format!("/proc/{process}/task"))?.filter_map(|thread| {
            // The thread may have ended.
            let thread = thread.ok()?;
            let read = |file| fs::read_to_string(thread.path().join(file)).ok();
            let (name, counts) = (read("comm")?.trim_end().to_owned(), read("schedstat")?);
            let mut counts = counts.split_whitespace().map(str::parse);
            let (cpu_ns, switches) = (counts.next()?.ok()?, counts.nth(1)?.ok()?);
            Some((thread.file_name(), Thread { name, cpu_ns, switches }))
        });
        let io = fs::read_to_string(format!("/proc/{process}/io"))?;
        let written = io.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
        let (threads, written_bytes) = (threads.collect(), written.unwrap_or(0));
        let cpu_ns = cpu_time(process)?.as_nanos().try_into().map_err(io::Error::other)?;
        Ok(Self { cpu_ns, threads, written_bytes })
    }

    pub(crate) fn since(&self, before: &Self) -> Used {
        let mut used = Used {
            cpu_us: self.cpu_ns.saturating_sub(before.cpu_ns) as f64 / 1e3,
            threads_us: BTreeMap::new(),
            switches: 0,
            written_bytes: self.written_bytes - before.written_bytes,
        };
        for (id, thread) in &self.threads {
            let (cpu_ns, switches) =
                before.threads.get(id).map_or((0, 0), |it| (it.cpu_ns, it.switches));
            // A new thread may have the id of an old one.
            let cpu_us = thread.cpu_ns.saturating_sub(cpu_ns) as f64 / 1e3;
            *used.threads_us.entry(thread.name.clone()).or_default() += cpu_us;
            used.switches += thread.switches.saturating_sub(switches);
        }
        used
    }
}

/// Returns the memory that a process holds now, without files that it maps, or 0 if the kernel does not tell.
pub(crate) fn anonymous_memory_bytes(process: u32) -> u64 {
    memory_bytes(process, "RssAnon").unwrap_or(0)
}

/// Finds the peak of the anonymous memory of some processes.
///
/// The memory is sampled, because the kernel's own peak also counts mapped files.
#[derive(Debug)]
pub(crate) struct MemoryWatch {
    running: mpsc::Sender<()>,
    thread: thread::JoinHandle<Vec<u64>>,
}

impl MemoryWatch {
    pub(crate) fn start(processes: Vec<u32>) -> Self {
        let (running, stopped) = mpsc::channel();
        let watch = move || {
            let mut peaks = vec![0; processes.len()];
            loop {
                let is_last = stopped.recv_timeout(MEMORY_PAUSE) != Err(RecvTimeoutError::Timeout);
                for (peak, process) in peaks.iter_mut().zip(&processes) {
                    *peak = anonymous_memory_bytes(*process).max(*peak);
                }
                if is_last {
                    return peaks;
                }
            }
        };
        Self { running, thread: thread::spawn(watch) }
    }

    /// Returns the peak of each process in bytes.
    pub(crate) fn end(self) -> Result<Vec<u64>, String> {
        drop(self.running);
        self.thread.join().map_err(|_| "the thread that reads the memory panicked".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_threads_by_name_and_keeps_the_time_of_ended_ones() {
        let usage = |cpu_ns, threads: &[(&str, &str, u64, u64)], written_bytes| {
            let threads = threads.iter().map(|&(id, name, cpu_ns, switches)| {
                (OsString::from(id), Thread { name: name.to_owned(), cpu_ns, switches })
            });
            Usage { cpu_ns, threads: threads.collect(), written_bytes }
        };
        let before = usage(11_000, &[("1", "a", 2000, 5), ("2", "b", 9000, 7)], 10);
        let after = usage(20_000, &[("1", "a", 5000, 6), ("3", "a", 4000, 2)], 15);
        let threads_us = [("a".to_owned(), 7.0)].into();
        let expected = Used { cpu_us: 9.0, threads_us, switches: 3, written_bytes: 5 };
        assert_eq!(after.since(&before), expected);
    }

    #[test]
    fn reads_a_process() {
        let process = std::process::id();
        assert!(Usage::of(process).unwrap().since(&Usage::default()).cpu_us > 0.0);
        assert!(MemoryWatch::start(vec![process]).end().unwrap()[0] > 0);
    }
}
