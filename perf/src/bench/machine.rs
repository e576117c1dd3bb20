//! The machine and the versions that a report names.

use std::fmt;
use std::fs;

use serde::{Deserialize, Serialize};

/// Fields that Linux does not tell are empty.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Machine {
    pub(crate) cpu: String,
    pub(crate) cores: usize,
    pub(crate) kernel: String,
    pub(crate) memory_bytes: u64,
    pub(crate) load_average_1m: f64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Versions {
    pub(crate) raftwire: String,
    pub(crate) commit: Option<String>,
    pub(crate) rustc: String,
    pub(crate) target: String,
    /// Cargo's profile. Older reports lack it.
    #[serde(default)]
    pub(crate) profile: Option<String>,
}

impl Machine {
    pub(crate) fn here() -> Self {
        let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
        let kib =
            field(&read("/proc/meminfo"), "MemTotal").split(' ').next().map(str::parse::<u64>);
        Self {
            cpu: field(&read("/proc/cpuinfo"), "model name"),
            cores: std::thread::available_parallelism().map_or(0, usize::from),
            kernel: read("/proc/sys/kernel/osrelease").trim().to_owned(),
            memory_bytes: kib.and_then(Result::ok).unwrap_or(0) * 1024,
            load_average_1m: numbers(&read("/proc/loadavg")).next().unwrap_or(0.0),
        }
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cpu, cores, kernel, memory_bytes, load_average_1m } = self;
        let gib = memory_bytes >> 30;
        write!(
            f,
            "{cpu}, {cores} cores, {gib} GiB, Linux {kernel}, load {load_average_1m} at the start"
        )
    }
}

impl Versions {
    pub(crate) fn built() -> Self {
        Self {
            raftwire: env!("CARGO_PKG_VERSION").to_owned(),
            commit: option_env!("RAFTWIRE_COMMIT").map(str::to_owned),
            rustc: option_env!("RAFTWIRE_RUSTC").unwrap_or("unknown").to_owned(),
            target: format!("{}-{}", std::env::consts::ARCH, std::env::consts::OS),
            profile: option_env!("RAFTWIRE_PROFILE").map(str::to_owned),
        }
    }
}

/// Processor time in clock ticks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProcessorTime {
    /// Of all processors, idle or not.
    total: f64,
    /// Of all programs, without interrupts: those do the network's work for this command.
    programs: f64,
    /// Of this command, and of the child processes that have ended.
    own: f64,
}

impl ProcessorTime {
    pub(crate) fn now() -> Self {
        let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
        // The first line is: cpu user nice system idle iowait irq softirq steal ...
        let stat = read("/proc/stat");
        let machine: Vec<f64> = numbers(stat.lines().next().unwrap_or_default()).take(8).collect();
        let of = |fields: &[usize]| fields.iter().filter_map(|at| machine.get(*at)).sum();
        // The name of the command may contain blanks. The times are the fields 12 to 15 after it.
        let stat = read("/proc/self/stat");
        let own = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        Self {
            total: machine.iter().sum(),
            programs: of(&[0, 1, 2, 7]),
            own: own.skip(11).take(4).filter_map(|ticks| ticks.parse::<f64>().ok()).sum(),
        }
    }

    /// Returns which part of the processors' time other programs have used.
    pub(crate) fn used_by_others_since(self, before: Self) -> f64 {
        let others = (self.programs - before.programs) - (self.own - before.own);
        (others / (self.total - before.total).max(1.0)).clamp(0.0, 1.0)
    }
}

/// Returns the value of the first `name : value` line.
fn field(text: &str, name: &str) -> String {
    let mut pairs = text.lines().filter_map(|line| line.split_once(':'));
    let found = pairs.find(|(key, _)| key.trim() == name);
    found.map_or_else(String::new, |(_, value)| value.trim().to_owned())
}

fn numbers(text: &str) -> impl Iterator<Item = f64> {
    text.split_whitespace().filter_map(|word| word.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_tables_of_the_kernel() {
        let cpuinfo = "processor\t: 0\nmodel name\t: AMD EPYC\nprocessor\t: 1\n";
        assert_eq!(field(cpuinfo, "model name"), "AMD EPYC");
        let here = Machine::here();
        assert!(here.memory_bytes > 1 << 20 && here.cores > 0, "{here}");
    }

    #[test]
    fn tells_others_from_this_program() {
        let before = ProcessorTime { total: 100.0, programs: 50.0, own: 10.0 };
        let after = ProcessorTime { total: 200.0, programs: 110.0, own: 50.0 };
        assert_eq!(after.used_by_others_since(before), 0.2);
        assert!(ProcessorTime::now().total > 0.0);
    }
}
