//! Tells whether a folder is on a disk or in memory.

use std::path::{Path, PathBuf};

use rustix::fs::{StatFs, statfs};

use super::error::BenchError;

/// `tmpfs` and `ramfs` in `linux/magic.h`.
const MEMORY_MAGICS: [u64; 2] = [0x0102_1994, 0x8584_58f6];

pub(crate) const DISK: &str = "disk";
pub(crate) const TMPFS: &str = "tmpfs";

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

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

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
}
