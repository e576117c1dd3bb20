//! Lets the only voter restart without listening for a cluster that it may have forgotten.
//!
//! The member leaves a file when it stops, and removes it at the next start. The file holds its own
//! inode number and time of creation, so a copy of it does not count. A snapshot of the volume keeps
//! both, so the file counts only for a few seconds.

use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

const FILE: &str = "member/raftwire-stopped";
/// Nobody adds members and rolls a volume back in this time. After a longer stop, listening costs little.
const AGE_MAX: Duration = Duration::from_secs(5);
const BYTES_MAX: u64 = 256;

/// Notes in the data directory that its only voter has just stopped.
pub(super) fn leave(dir: &Path) {
    let write = || {
        let mut file = File::create_new(dir.join(FILE))?;
        let text = identity(&file.metadata()?)?;
        file.write_all(text.as_bytes())
    };
    // Without the mark, the next start only takes a moment longer.
    let _ = write();
}

/// Removes the mark. Returns whether the only voter has just stopped in this very directory.
pub(super) fn take(dir: &Path) -> bool {
    let path = dir.join(FILE);
    let is_valid = is_younger(&path, AGE_MAX).unwrap_or(false);
    fs::remove_file(path).is_ok() && is_valid
}

fn is_younger(path: &Path, age_max: Duration) -> io::Result<bool> {
    let (file, mut text) = (File::open(path)?, String::new());
    let metadata = file.metadata()?;
    file.take(BYTES_MAX).read_to_string(&mut text)?;
    Ok(text == identity(&metadata)? && metadata.created()?.elapsed().is_ok_and(|age| age < age_max))
}

fn identity(metadata: &Metadata) -> io::Result<String> {
    Ok(format!("{} {:?}\n", metadata.ino(), metadata.created()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_young_original_counts_and_only_once() {
        let dir = tempfile::tempdir().unwrap();
        let (path, copy) = (dir.path().join(FILE), dir.path().join("copy"));
        fs::create_dir(dir.path().join("member")).unwrap();
        leave(dir.path());
        fs::copy(&path, &copy).unwrap();
        let counts = |path, age_max| is_younger(path, age_max).unwrap_or(false);
        // Some file systems do not know when a file was created.
        assert_eq!(counts(&path, Duration::MAX), path.metadata().unwrap().created().is_ok());
        assert!(!counts(&path, Duration::ZERO) && !counts(&copy, Duration::MAX));
        take(dir.path());
        assert!(!path.exists() && !take(dir.path()));
    }
}
