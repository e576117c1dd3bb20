//! Folders for the members' data.
//!
//! They are removed when a run ends, fails or is interrupted. The next run removes those of a run that was killed.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fs, io, thread};

use rustix::fs::{FlockOperation, StatFs, flock, statfs};
use tokio::signal::unix::{SignalKind, signal};

use crate::bench::error::BenchError;
use crate::bench::room::{expect_room, free_bytes};

/// `tmpfs` and `ramfs` in `linux/magic.h`.
const MEMORY_MAGICS: [u64; 2] = [0x0102_1994, 0x8584_58f6];

pub(crate) const DISK: &str = "disk";
pub(crate) const TMPFS: &str = "tmpfs";

const PREFIX: &str = "raftwire-bench-";
/// A run fails when one of its folders has less free space than this.
const FREE_BYTES_MIN: u64 = 32 << 20;
/// The time between two checks of the free space.
const WATCH_PAUSE: Duration = Duration::from_millis(100);

fn stat(folder: &Path) -> Result<StatFs, BenchError> {
    statfs(folder).map_err(|error| BenchError::io(folder, error.into()))
}

/// Returns [`DISK`] or [`TMPFS`].
pub(crate) fn medium_of(folder: &Path) -> Result<&'static str, BenchError> {
    // Some machines have a signed 32-bit word here.
    #[allow(clippy::cast_sign_loss, reason = "only the lower half counts")]
    let magic = stat(folder)?.f_type as u64 & 0xffff_ffff;
    Ok(if MEMORY_MAGICS.contains(&magic) { TMPFS } else { DISK })
}

/// Returns an error if `folder` is on the other medium.
pub(crate) fn expect_medium(folder: &Path, medium: &str) -> Result<(), BenchError> {
    if medium_of(folder)? == medium {
        return Ok(());
    }
    let reason = if medium == DISK {
        "it is a tmpfs, where an fsync does not wait for a disk; name a folder on a disk with \
         --disk"
    } else {
        "it is no tmpfs; name a folder on one with --tmpfs"
    };
    Err(BenchError::Folder { path: folder.to_owned(), reason: reason.to_owned() })
}

/// Returns `given`, or else the first default folder that is on a disk.
pub(crate) fn folder_on_disk(given: Option<&Path>) -> Result<PathBuf, BenchError> {
    if let Some(folder) = given {
        expect_medium(folder, DISK)?;
        return Ok(folder.to_owned());
    }
    let program = std::env::current_exe().ok();
    let beside = program.as_deref().and_then(Path::parent).map(Path::to_owned);
    let candidates = [beside, Some(std::env::temp_dir()), std::env::current_dir().ok()];
    let mut folders = candidates.into_iter().flatten();
    let found = folders.find(|folder| {
        matches!(medium_of(folder), Ok(DISK))
            && rustix::fs::access(folder, rustix::fs::Access::WRITE_OK).is_ok()
    });
    found.ok_or(BenchError::Usage("no default folder is on a disk; name one with --disk"))
}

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
}

impl Folders {
    /// Returns the media and their folders. A note says why there is no tmpfs.
    pub(crate) fn places(
        &self,
        members: u32,
        notes: &mut Vec<String>,
    ) -> Result<Vec<Place>, BenchError> {
        let mut places = vec![(DISK, folder_on_disk(self.disk.as_deref())?)];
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
            let lock = File::open(&path)
                .ok()
                .filter(|it| flock(it, FlockOperation::LockExclusive).is_ok());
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

    /// Returns the file for the standard error of a member.
    pub(crate) fn log_of(&self, member: u64) -> PathBuf {
        self.path.join(format!("member-{member}.log"))
    }

    /// Adds the last lines of the members' logs, which are empty if all is well.
    pub(crate) fn explain(&self, mut reason: String) -> String {
        let logs = (1..).map_while(|id| Some((id, fs::read_to_string(self.log_of(id)).ok()?)));
        for (id, log) in logs {
            if let Some(last) = log.lines().rev().find(|line| !line.trim().is_empty()) {
                let last: String = last.chars().take(300).collect();
                reason += &format!("; the log of member {id} ends with: {last}");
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

/// Removes the folders that killed runs of this user have left in `folder`.
pub(super) fn remove_leftovers(folder: &Path) {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    let user = rustix::process::geteuid().as_raw();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let numbers = name.to_str().and_then(|name| name.strip_prefix(PREFIX)?.split_once('-'));
        if numbers.is_some_and(|(process, count)| {
            is_number(process) && is_number(count) && !is_other_run(process)
        }) && entry.metadata().is_ok_and(|it| it.is_dir() && it.uid() == user)
            && let Ok(lock) = File::open(entry.path())
            && flock(&lock, FlockOperation::NonBlockingLockExclusive).is_ok()
        {
            remove(&entry.path());
        }
    }
}

/// Returns true if this process id belongs to another `raftwire`. Earlier releases do not lock their folders.
fn is_other_run(process: &str) -> bool {
    let arguments = fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
    let program = arguments.split(|byte| *byte == 0).next().unwrap_or_default();
    let name = program.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
    name.starts_with(b"raftwire") && process != std::process::id().to_string()
}

fn remove(path: &Path) {
    // A member that still runs may create a file meanwhile.
    for _ in 0..100 {
        match fs::remove_dir_all(path) {
            Ok(()) => return,
            Err(error) if error.kind() == io::ErrorKind::NotFound && !path.exists() => return,
            Err(_) => thread::sleep(Duration::from_millis(20)),
        }
    }
    eprintln!("raftwire bench: cannot remove {}", path.display());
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

    /// Returns a mounted tmpfs. Every Linux has one.
    fn tmpfs() -> PathBuf {
        let mounts = fs::read_to_string("/proc/mounts").unwrap();
        let mut mounts = mounts.lines().map(|line| line.split(' ').collect::<Vec<_>>());
        let is_tmpfs = |mount: &Vec<&str>| mount[2] == "tmpfs" && fs::metadata(mount[1]).is_ok();
        mounts.find(is_tmpfs).expect("a tmpfs is mounted")[1].into()
    }

    #[test]
    fn tells_media_apart() {
        expect_medium(&tmpfs(), TMPFS).unwrap();
        let error = expect_medium(&tmpfs(), DISK).unwrap_err();
        assert!(error.to_string().contains(": it is a tmpfs"), "{error}");
        assert_eq!(error.exit_status(), 2);
        let error = expect_medium(Path::new("/proc"), TMPFS).unwrap_err();
        assert!(error.to_string().contains("no tmpfs"), "{error}");
        assert!(expect_medium(Path::new("/nowhere"), DISK).is_err());
        if let Ok(folder) = folder_on_disk(None) {
            expect_medium(&folder, DISK).unwrap();
        }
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
    fn keeps_the_folder_of_an_earlier_release_while_that_runs() {
        use raftwire_testkit::process::{Killed, command};
        use std::os::unix::process::CommandExt;
        use std::process::Stdio;

        let mut run = command("sh");
        run.arg0("/bin/raftwire").args(["-c", "echo; read -r line"]);
        let mut run = Killed(run.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        io::Read::read_exact(run.0.stdout.as_mut().unwrap(), &mut [0]).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let unlocked = folder.path().join(format!("raftwire-bench-{}-0", run.0.id()));
        fs::create_dir(&unlocked).unwrap();
        remove_leftovers(folder.path());
        assert!(unlocked.exists());
        drop(run);
        remove_leftovers(folder.path());
        assert!(!unlocked.exists());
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
