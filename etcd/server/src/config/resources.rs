//! What the process may use of its machine.

use rustix::process::{Resource, getrlimit};
use std::fs;
use std::num::NonZero;
use std::path::Path;
use std::thread::available_parallelism;

/// The processors and the memory, within the limits of the process's cgroups.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Resources {
    pub(crate) processors: usize,
    /// The limit for the memory, if there is one.
    pub(crate) memory_bytes: Option<u64>,
}

impl Resources {
    pub(crate) fn detect() -> Self {
        let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        Self {
            processors: available_parallelism().map_or(1, NonZero::get),
            memory_bytes: memory_limit(&groups, Path::new("/sys/fs/cgroup")),
        }
    }
}

/// Returns how many files the process may open.
pub(crate) fn files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Returns the lowest limit of the groups and of those above them, with either version of cgroups.
///
/// A container may see its own group at the top of `mount`, and no other.
fn memory_limit(groups: &str, mount: &Path) -> Option<u64> {
    let limit = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (top, file) = match controllers {
            "" => (mount.to_owned(), "memory.max"),
            "memory" => (mount.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        let read = |group| fs::read_to_string(top.join(group).join(file)).ok()?.trim().parse().ok();
        Path::new(group.trim_start_matches('/')).ancestors().filter_map(read).min()
    };
    // Version 1 has a number near 2^63 for no limit.
    groups.lines().filter_map(limit).min().filter(|bytes| *bytes < 1 << 62)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_lowest_limit_of_the_groups() {
        let mount = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("pods/memory.max", "2000\n"),
            ("pods/a/memory.max", "max\n"),
            ("pods/b/memory.max", "1000\n"),
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/etcd/memory.limit_in_bytes", "3000\n"),
        ] {
            let file = mount.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, limit).unwrap();
        }
        let limit = |groups| memory_limit(groups, mount.path());
        assert_eq!(["0::/pods/a", "0::/pods/b", "0::/"].map(limit), [Some(2000), Some(1000), None]);
        assert_eq!(
            ["4:memory:/etcd\n1:cpu:/\n0::/", "4:memory:/", ""].map(limit),
            [Some(3000), None, None]
        );
        assert_eq!(memory_limit("0::/docker/1f", &mount.path().join("pods")), Some(2000));
    }
}
