//! The files of a member, and their faults.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use raftwire_launcher::process;
use tokio::task::spawn_blocking;

use super::event::Files;
use super::{SET_UP_TIME_MAX, within};
use crate::member::Member;

/// The prefixes of the old and the current value of the key that gets damaged. Each value ends with the digit 0.
pub(crate) const SUPERSEDED: &str = "the superseded value ";
pub(crate) const CURRENT: &str = "the current value ";

const SIZE_BYTES: u64 = 3 << 30;

/// The data directory of a member.
pub(crate) struct Disk(PathBuf);

impl Disk {
    pub(crate) fn of(member: &Member) -> Self {
        Self(member.data_path())
    }

    /// Creates the directory as a file system in memory. Other runs cannot slow it down, and it can be made full.
    pub(crate) fn create_in_memory(&self) -> io::Result<()> {
        fs::create_dir(&self.0)?;
        self.mount(&format!("size={SIZE_BYTES},mode=700"))
    }

    /// Returns the paths of these files, or no path for all files.
    pub(super) fn paths(&self, files: Files) -> io::Result<Vec<PathBuf>> {
        match files {
            Files::All => Ok(Vec::new()),
            Files::Database => Ok(vec![self.database()]),
            Files::Log => {
                fs::read_dir(self.0.join("member/wal"))?.map(|it| Ok(it?.path())).collect()
            }
        }
    }

    /// Shrinks a tmpfs until only `free_bytes` are free.
    pub(super) async fn shrink(&self, free_bytes: u64) -> Result<(), String> {
        let shrink = || {
            let state = rustix::fs::statvfs(&self.0)?;
            let used_bytes = (state.f_blocks - state.f_bfree) * state.f_frsize;
            self.mount(&format!("remount,size={}", used_bytes + free_bytes))
        };
        // The kernel refuses the size if the member has written more meanwhile.
        within(SET_UP_TIME_MAX, async || shrink().map_err(|error| error.to_string())).await
    }

    /// Gives a disk in memory its old size.
    pub(super) fn grow(&self) -> io::Result<()> {
        self.mount(&format!("remount,size={SIZE_BYTES}"))
    }

    /// Returns the offset of each copy of a text in `db`. Fails if there is none.
    pub(crate) async fn find(&self, text: &'static str) -> io::Result<Vec<usize>> {
        let database = self.database();
        let search = move || {
            fs::read(database).map(|it| Vec::from_iter(memchr::memmem::find_iter(&it, text)))
        };
        let offsets = spawn_blocking(search).await??;
        if offsets.is_empty() {
            Err(io::Error::other(format!("db lacks {text:?}")))
        } else {
            Ok(offsets)
        }
    }

    /// Flips the bit after a text, in each of its copies in `db`. The text must be followed by `0`.
    pub(super) async fn damage(&self, text: &'static str) -> io::Result<()> {
        let file = File::options().write(true).open(self.database())?;
        for offset in self.find(text).await? {
            file.write_all_at(b"1", (offset + text.len()) as u64)?;
        }
        Ok(())
    }

    fn database(&self) -> PathBuf {
        self.0.join("member/snap/db")
    }

    fn mount(&self, options: &str) -> io::Result<()> {
        let mut mount = process::command(Path::new("mount"));
        let status = mount.args(["-t", "tmpfs", "-o", options, "tmpfs"]).arg(&self.0).status()?;
        if status.success() {
            Ok(())
        } else {
            Err(io::Error::other(format!("{mount:?} has failed")))
        }
    }
}
