//! Folders for the members' data.
//!
//! They are removed when a run ends, fails or is interrupted. The next run removes those of a run that was killed.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fs, io, thread};

use raftwire_launcher::log;
use tokio::signal::unix::{SignalKind, signal};

use crate::bench::error::BenchError;
use crate::bench::leftovers::{PREFIX, remove, remove_leftovers};
use crate::bench::medium::{DISK, TMPFS, expect_medium, folder_on_disk};
use crate::bench::room::{expect_room, free_bytes};

/// A run fails when one of its folders has less free space than this.
const FREE_BYTES_MIN: u64 = 32 << 20;
/// The time between two checks of the free space.
const WATCH_PAUSE: Duration = Duration::from_millis(100);

/// The options for the folders of the members' data.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Folders {
    /// A folder on a disk for the members' data [default: the folder of this program; if that is in
    /// memory, the one for temporary files, or the current one]
    #[arg(long, value_name = "DIR")]
    disk: Option<PathBuf>,

    /// A folder on a tmpfs, which is measured too [default: /dev/shm, if it is a tmpfs]
    #[arg(long, value_name = "DIR")]
    tmpfs: Option<PathBuf>,

    /// Measure only on the disk
    #[arg(long, conflicts_with = "tmpfs")]
    no_tmpfs: bool,
}

impl Folders {
    /// Returns the media and their folders. A note says why there is no tmpfs.
    pub(crate) fn places(
        &self,
        members: u32,
        notes: &mut Vec<String>,
    ) -> Result<Vec<Place>, BenchError> {
        let mut places = vec![(DISK, folder_on_disk(self.disk.as_deref())?)];
        if self.no_tmpfs {
            return Ok(places);
        }
        let folder = self.tmpfs.clone().unwrap_or_else(|| "/dev/shm".into());
        let found =
            expect_medium(&folder, TMPFS).and_then(|()| expect_room(&folder, members.into(), 0));
        match found {
            Ok(()) => places.push((TMPFS, folder)),
            Err(error) if self.tmpfs.is_some() => return Err(error),
            Err(error) => notes.push(format!("members on a tmpfs not measured: {error}")),
        }
        Ok(places)
    }
}

/// A medium, and the folder on it.
pub(crate) type Place = (&'static str, PathBuf);

/// Returns each load with each place. Loads that do not fit into a tmpfs run only on a disk.
pub(crate) fn runs<'a, L>(
    places: &'a [Place],
    loads: &'a [L],
    fits_tmpfs: impl Fn(&L) -> bool,
) -> Vec<(&'a Place, &'a L)> {
    let all = places.iter().flat_map(|place| loads.iter().map(move |load| (place, load)));
    all.filter(|((medium, _), load)| *medium != TMPFS || fits_tmpfs(load)).collect()
}

/// Returns the folders, for the conditions of a report.
pub(crate) fn conditions(places: &[Place]) -> impl Iterator<Item = (String, String)> {
    places.iter().map(|(medium, folder)| ((*medium).to_owned(), folder.display().to_string()))
}

/// A new folder. It is removed with its content when dropped.
#[derive(Debug)]
pub(crate) struct Scratch {
    path: PathBuf,
    /// The lock of the folder tells other runs that it is in use. The system releases it if this process is killed.
    _lock: Option<File>,
}

/// The folders that exist, for the handler of signals.
static FOLDERS: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());
static COUNT: AtomicU32 = AtomicU32::new(0);

fn folders() -> MutexGuard<'static, Vec<PathBuf>> {
    FOLDERS.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Scratch {
    pub(crate) fn inside(folder: &Path) -> Result<Self, BenchError> {
        let failed = |source| BenchError::io(folder, source);
        remove_leftovers(folder);
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!("{PREFIX}{}-{count}", std::process::id());
        let path = folder.canonicalize().map_err(failed)?.join(name);
        // The signal handler takes this lock too, so it cannot miss the new folder.
        let mut folders = folders();
        let lock = loop {
            fs::create_dir(&path).map_err(failed)?;
            // A file system may not support locks. Then other runs cannot lock the folder either, and keep it.
            let lock = File::open(&path).ok().filter(|it| it.lock().is_ok());
            // Another run may have removed the folder before it was locked.
            if path.exists() {
                break lock;
            }
        };
        folders.push(path.clone());
        Ok(Self { path, _lock: lock })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Adds the last lines of the members' logs, which are empty if all is well.
    pub(crate) fn explain(&self, mut reason: String) -> String {
        let paths = (1..).map(|id| (id, log::path(&self.path, id)));
        for (id, path) in paths.take_while(|(_, path)| path.exists()) {
            let tail = log::tail(&path);
            // The reason may quote this log already.
            if !reason.contains(&tail) {
                reason += &format!("\nThe log of member {id} says:{tail}");
            }
        }
        reason
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        remove(&self.path);
        folders().retain(|path| *path != self.path);
    }
}

/// Catches SIGINT, SIGTERM and SIGHUP from now on, and waits for one of them.
///
/// The result is the exit status that a shell reports for a command that the signal ended.
pub(crate) fn interruption() -> io::Result<impl Future<Output = u8>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = hangup.recv() => 129,
            _ = interrupt.recv() => 130,
            _ = terminate.recv() => 143,
        }
    })
}

/// Waits until one of the folders has almost no room left, and returns it.
async fn shortage() -> PathBuf {
    loop {
        tokio::time::sleep(WATCH_PAUSE).await;
        let is_full = |path: &&PathBuf| free_bytes(path).is_ok_and(|free| free < FREE_BYTES_MIN);
        if let Some(full) = folders().iter().find(is_full) {
            return full.parent().unwrap_or(full).to_owned();
        }
    }
}

/// Starts a thread that removes all folders and exits the process in an emergency.
///
/// The thread does so on SIGINT, SIGTERM or SIGHUP, and when a folder is almost full.
pub(crate) fn remove_on_signals() -> Result<(), BenchError> {
    static IS_INSTALLED: AtomicBool = AtomicBool::new(false);
    if IS_INSTALLED.swap(true, Ordering::Relaxed) {
        return Ok(());
    }
    let install = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let entered = runtime.enter();
        let interruption = interruption()?;
        drop(entered);
        thread::spawn(move || {
            let (status, reason) = runtime.block_on(async {
                tokio::select! {
                    status = interruption => (status, "interrupted".to_owned()),
                    path = shortage() => {
                        let reason = "no room is left; make some, or measure less".to_owned();
                        let error = BenchError::Folder { path, reason };
                        (error.exit_status(), error.to_string())
                    }
                }
            });
            // This thread keeps the lock until it exits the process. So the run can neither create a folder nor exit first.
            let folders = folders();
            eprintln!("raftwire bench: {reason}, removing the members' data");
            folders.iter().for_each(|path| remove(path));
            std::process::exit(status.into());
        });
        Ok(())
    };
    install().map_err(|source| BenchError::io("the handler of signals", source))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn leaves_out_the_tmpfs_on_request() {
        let folders = Folders { no_tmpfs: true, ..Folders::default() };
        let places = folders.places(3, &mut Vec::new()).unwrap();
        assert_matches!(places[..], [(DISK, _)], "{places:?}");
    }

    #[test]
    fn refuses_a_folder_that_is_no_tmpfs() {
        let proc = Folders { tmpfs: Some("/proc".into()), ..Folders::default() };
        assert!(proc.places(3, &mut Vec::new()).is_err());
    }

    #[test]
    fn removes_only_what_a_killed_run_has_left() {
        let folder = tempfile::tempdir().unwrap();
        let running = Scratch::inside(folder.path()).unwrap();
        let path = |name: &str| folder.path().join(name);
        let kept = ["raftwire-bench-results", "raftwire-bench-1", "raftwire-bench-1-", "other-1-2"];
        for name in kept.iter().chain(&["raftwire-bench-1-2"]) {
            fs::create_dir_all(path(name).join("member")).unwrap();
        }
        std::os::unix::fs::symlink(path(kept[0]), path("raftwire-bench-3-4")).unwrap();
        drop(Scratch::inside(folder.path()).unwrap());
        assert!(!path("raftwire-bench-1-2").exists());
        assert!(running.path().exists() && path("raftwire-bench-3-4").exists());
        assert!(kept.iter().all(|name| path(name).join("member").exists()));
    }

    #[test]
    fn leaves_nothing_behind() {
        let scratch = Scratch::inside(&std::env::temp_dir()).unwrap();
        let path = scratch.path().to_owned();
        fs::create_dir(path.join("member")).unwrap();
        fs::write(path.join("member/wal"), "x").unwrap();
        assert!(folders().contains(&path));
        drop(scratch);
        assert!(!path.exists() && !folders().contains(&path));
    }
}
