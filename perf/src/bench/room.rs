//! Keeps the members' data within the disk and the memory that the machine has.
//!
//! Files on a tmpfs use memory. A tmpfs may be larger than the free memory, so this module checks both limits.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::statvfs;

use super::error::BenchError;
use super::leftovers::remove_leftovers;
use super::medium::{TMPFS, medium_of};

/// The space that one member needs. It preallocates log segments of 64 MB, and writes more during a run.
const MEMBER_BYTES: u64 = 200 << 20;
/// With values of at least this size, a member needs four times [`MEMBER_BYTES`].
const LARGE_VALUE_BYTES: usize = 16 << 10;
/// The budget on a tmpfs, for all clusters of one load together.
const TMPFS_BYTES_MAX: u64 = 2 << 30;
/// The memory that a run leaves free for other programs.
const MEMORY_RESERVE_BYTES: u64 = 256 << 20;

/// Returns an error if `folder` has no room for so many members.
pub(crate) fn expect_room(
    folder: &Path,
    members: u64,
    value_bytes: usize,
) -> Result<(), BenchError> {
    let large = if value_bytes < LARGE_VALUE_BYTES { 1 } else { 4 };
    expect_room_for_data(folder, members, members * (large - 1) * MEMBER_BYTES)
}

/// Returns an error if `folder` has no room for so many members, and for `data_bytes` more.
pub(crate) fn expect_room_for_data(
    folder: &Path,
    members: u64,
    data_bytes: u64,
) -> Result<(), BenchError> {
    remove_leftovers(folder);
    let (free, needed) = (free_bytes(folder)? >> 20, (members * MEMBER_BYTES + data_bytes) >> 20);
    if free >= needed {
        return Ok(());
    }
    let note =
        if medium_of(folder)? == TMPFS { " Files on a tmpfs also need free memory." } else { "" };
    let reason = format!(
        "{free} MiB are free, and the run needs {needed} MiB.{note} Make room, or name another folder"
    );
    Err(BenchError::Folder { path: folder.to_owned(), reason })
}

/// Returns how many more bytes a run may write to `folder`.
pub(super) fn free_bytes(folder: &Path) -> Result<u64, BenchError> {
    let stat = statvfs(folder).map_err(|error| BenchError::io(folder, error.into()))?;
    let free = stat.f_bavail.saturating_mul(stat.f_frsize);
    if medium_of(folder)? != TMPFS {
        return Ok(free);
    }
    let read = |path: &Path| fs::read_to_string(path).ok();
    Ok(free.min(free_memory_bytes(read).saturating_sub(MEMORY_RESERVE_BYTES)))
}

/// Returns the memory that is left on the machine, and within the limits of this process's control groups.
fn free_memory_bytes(read: impl Fn(&Path) -> Option<String>) -> u64 {
    let number = |path: &Path, label: &str| -> Option<u64> {
        let text = read(path)?;
        text.lines()
            .find_map(|line| line.strip_prefix(label))?
            .split_whitespace()
            .next()?
            .parse()
            .ok()
    };
    let machine = number(Path::new("/proc/meminfo"), "MemAvailable:").map(|kib| kib << 10);
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let own = groups.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default();
    let in_groups = Path::new(own).ancestors().filter_map(|group| {
        let group = Path::new("/sys/fs/cgroup").join(group);
        let stat = |label| number(&group.join("memory.stat"), label);
        // The page cache does not count, because the kernel can reclaim it.
        let used = stat("anon ")? + stat("shmem ")?;
        Some(number(&group.join("memory.max"), "")?.saturating_sub(used))
    });
    in_groups.chain(machine).min().unwrap_or(u64::MAX)
}

/// Returns the allocated size of all files below `path`.
fn used_bytes(path: &Path) -> u64 {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let bytes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(file) if file.is_dir() => used_bytes(&entry.path()),
        Ok(file) => file.blocks() * 512,
        // A member has just removed this file.
        Err(_) => 0,
    };
    entries.map(bytes).sum()
}

/// The clusters that are measured alternately under one load. Their files share a size budget.
///
/// A cluster keeps running between its trials, because a new cluster must first fill its buffer pools. But its files grow
/// with each trial. If the next trial might exceed the budget, this type stops the largest cluster and deletes its files.
/// A new cluster then replaces it in its next trial.
#[derive(Debug)]
pub(crate) struct Clusters<C> {
    running: Vec<Option<C>>,
    folder_of: fn(&C) -> &Path,
    budget_bytes: u64,
    /// The largest size of a cluster's files directly after its start.
    founding_bytes: u64,
    /// The largest growth of a cluster's files in one trial.
    trial_bytes: u64,
    has_dropped: bool,
}

impl<C> Clusters<C> {
    /// Computes the budget for `count` clusters in `folder`, and starts none of them.
    ///
    /// `folder_of` returns the folder of one cluster.
    pub(crate) fn new(
        count: usize,
        folder: &Path,
        folder_of: fn(&C) -> &Path,
    ) -> Result<Self, BenchError> {
        // The last quarter is a reserve, because a trial may write more than all earlier trials.
        let share = free_bytes(folder)? / 4 * 3;
        let is_memory = medium_of(folder)? == TMPFS;
        Ok(Self {
            running: std::iter::repeat_with(|| None).take(count).collect(),
            folder_of,
            budget_bytes: if is_memory { share.min(TMPFS_BYTES_MAX) } else { share },
            founding_bytes: 0,
            trial_bytes: 0,
            has_dropped: false,
        })
    }

    /// Calls `trial` with the cluster at index `at`.
    ///
    /// If that cluster is not running, this method first calls the closure `found` to create it.
    pub(crate) fn with<T>(
        &mut self,
        at: usize,
        found: impl FnOnce() -> Result<C, BenchError>,
        trial: impl FnOnce(&mut C) -> Result<T, BenchError>,
    ) -> Result<T, BenchError> {
        self.make_room(at);
        let used = |cluster: &C| used_bytes((self.folder_of)(cluster));
        let cluster = match &mut self.running[at] {
            Some(cluster) => cluster,
            place @ None => {
                let cluster = place.insert(found()?);
                self.founding_bytes = self.founding_bytes.max(used(cluster));
                cluster
            }
        };
        let before = used(cluster);
        let result = trial(cluster)?;
        self.trial_bytes = self.trial_bytes.max(used(cluster).saturating_sub(before));
        Ok(result)
    }

    fn make_room(&mut self, at: usize) {
        let used = |cluster: &C| used_bytes((self.folder_of)(cluster));
        let mut sizes: Vec<_> = self.running.iter().map(|it| it.as_ref().map(used)).collect();
        loop {
            let founding = if sizes[at].is_none() { self.founding_bytes } else { 0 };
            let expected = sizes.iter().flatten().sum::<u64>() + founding + self.trial_bytes;
            let running = (0..sizes.len()).filter(|at| sizes[*at].is_some());
            match running.max_by_key(|at| sizes[*at]) {
                Some(largest) if expected > self.budget_bytes => {
                    (self.running[largest], sizes[largest]) = (None, None);
                }
                _ => return,
            }
            self.has_dropped = true;
        }
    }

    /// Returns a note for the report if a cluster had to be founded again.
    pub(crate) fn note(&self, load: &str, medium: &str) -> Option<String> {
        let mib = self.budget_bytes >> 20;
        self.has_dropped.then(|| {
            format!(
                "{load}, {medium}: some trials had a new cluster, to keep the data within {mib} MiB"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;

    #[test]
    fn refuses_a_folder_without_room() {
        let folder = std::env::temp_dir();
        expect_room(&folder, 0, 256).unwrap();
        let error = expect_room(&folder, 1 << 30, 256).unwrap_err();
        assert!(error.to_string().contains("MiB are free"), "{error}");
    }

    #[test]
    fn the_lowest_limit_of_memory_counts() {
        let free = |outer_max: &str| {
            free_memory_bytes(|path| {
                let text = match path.to_str().unwrap() {
                    "/proc/meminfo" => "MemTotal: 9 kB\nMemAvailable:    8 kB\n",
                    "/proc/self/cgroup" => "0::/outer/inner\n",
                    "/sys/fs/cgroup/outer/inner/memory.max" => "max\n",
                    "/sys/fs/cgroup/outer/memory.max" => outer_max,
                    path if path.ends_with("memory.stat") => "anon 100\nfile 900\nshmem 20\n",
                    _ => return None,
                };
                Some(text.to_owned())
            })
        };
        assert_eq!(["max\n", "1000\n", "100\n", "99999\n"].map(free), [8192, 880, 0, 8192]);
        assert_eq!(free_memory_bytes(|_| None), u64::MAX);
    }

    /// Runs 30 trials in total on three clusters. A cluster starts with two files, and each trial adds one.
    ///
    /// Returns the number of foundings, and the most files that existed at once.
    fn run_trials(budget_files: u64) -> (u32, u64) {
        let folder = tempfile::tempdir().unwrap();
        let add_file = |cluster: &TempDir| {
            let bytes: Vec<u8> =
                std::iter::repeat_with(|| fastrand::u8(..)).take(1 << 16).collect();
            let path = cluster.path().join(fastrand::u64(..).to_string());
            fs::write(&path, bytes).unwrap();
            fs::File::open(path).unwrap().sync_all().unwrap();
        };
        let mut clusters = Clusters::new(3, folder.path(), TempDir::path).unwrap();
        clusters.budget_bytes = budget_files << 16;
        let (mut foundings, mut peak) = (0, 0);
        for at in (0..3).cycle().take(30) {
            let found = || {
                let cluster = tempfile::tempdir_in(&folder).unwrap();
                (0..2).for_each(|_| add_file(&cluster));
                foundings += 1;
                Ok(cluster)
            };
            let trial = |cluster: &mut TempDir| {
                add_file(cluster);
                Ok(())
            };
            clusters.with(at, found, trial).unwrap();
            peak = peak.max(used_bytes(folder.path()) >> 16);
        }
        assert_eq!(clusters.note("load", TMPFS).is_some(), foundings > 3);
        (foundings, peak)
    }

    #[test]
    fn clusters_stay_while_they_fit() {
        assert_eq!(run_trials(100).0, 3);
    }

    #[test]
    fn clusters_keep_to_their_budget() {
        for budget in [4, 7, 12, 30] {
            let (foundings, peak) = run_trials(budget);
            assert!(foundings > 3 && peak <= budget, "{foundings} foundings, {peak} of {budget}");
        }
        // A trial runs even with a budget of 0. Each trial then creates a new cluster.
        assert_eq!(run_trials(0).0, 30);
    }
}
