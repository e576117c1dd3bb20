//! Remembers which patch release of etcd the state follows.
//!
//! A restarted member applies entries of its log, perhaps while no member of etcd can be asked.

use crate::state::{Patch, State};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use tracing::{info, warn};

/// This file has the release, unless that is [usual](Patch::is_usual). etcd ignores the file.
const FILE: &str = "member/raftwire-etcd-release";
/// No release has a longer name.
const FILE_BYTES_MAX: u64 = 64;

/// Returns the release that the data directory `dir` names.
pub(super) fn load(dir: &Path) -> Option<Patch> {
    let (path, mut text) = (dir.join(FILE), String::new());
    match File::open(&path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        _ => Patch::parse(text.trim()).or_else(|| {
            warn!("ignored {}: it must have a release of etcd, such as 3.4.45", path.display());
            None
        }),
    }
}

/// Lets the state follow a release from now on, also after a restart. It waits for the disk.
pub(crate) fn follow(dir: &Path, state: &State, patch: Patch) {
    state.set_patch(Some(patch));
    if !patch.is_usual() {
        info!("checking users and alarms as etcd {patch} does");
    }
    if let Err(error) = save(dir, patch) {
        warn!(%error, "cannot update {}", dir.join(FILE).display());
    }
}

fn save(dir: &Path, patch: Patch) -> io::Result<()> {
    let path = dir.join(FILE);
    if !patch.is_usual() {
        let unfinished = path.with_extension("new");
        let mut file = File::create(&unfinished)?;
        writeln!(file, "{patch}")?;
        file.sync_all()?;
        fs::rename(unfinished, path)?;
    } else if path.exists() {
        fs::remove_file(path)?;
    } else {
        return Ok(());
    }
    File::open(dir.join("member"))?.sync_all()
}
