//! A log file. It rotates as in etcd, which uses the library lumberjack.

use super::backups::Backups;
use crate::config::values::log::Rotation;
use rustix::fs::{Access, access};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

pub(super) struct LogFile {
    path: PathBuf,
    file: File,
    /// Whether a failed write may have left a part of a line.
    is_torn: bool,
    rotator: Option<Rotator>,
}

struct Rotator {
    bytes_max: u64,
    backups: Backups,
    /// Wakes the thread that compresses and removes full files. That thread ends with the sender.
    tidy: SyncSender<()>,
}

impl LogFile {
    pub(super) fn open(path: &Path, rotation: Option<Rotation>) -> io::Result<Self> {
        if let Some(dir) = path.parent().filter(|_| rotation.is_some()) {
            fs::create_dir_all(dir)?;
        }
        let file = append(path, if rotation.is_some() { 0o600 } else { 0o644 })?;
        // `/dev/stderr` is a link, which may lead to a plain file. It must keep its name.
        let is_plain = file.metadata()?.is_file() && !path.starts_with("/dev");
        let rotator =
            rotation.filter(|_| is_plain).map(|it| Rotator::start(path, it)).transpose()?;
        Ok(Self { path: path.to_owned(), file, is_torn: false, rotator })
    }

    /// Returns the error that `open` would have, without creating anything.
    pub(super) fn check(path: &Path, creates_dirs: bool) -> io::Result<()> {
        if path.is_dir() {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        if path.exists() {
            return Ok(access(path, Access::WRITE_OK)?);
        }
        let path = Path::new(".").join(path);
        let dir = path.ancestors().skip(1).find(|dir| !creates_dirs || dir.exists());
        // The dot makes this fail for a parent that is no folder.
        Ok(access(dir.unwrap_or(&path).join("."), Access::WRITE_OK)?)
    }

    pub(super) fn write(&mut self, line: &[u8]) -> io::Result<()> {
        if let Some(rotator) = &self.rotator {
            let bytes = self.file.metadata()?.len();
            if bytes > 0 && bytes + line.len() as u64 > rotator.bytes_max {
                self.file = rotator.rotate(&self.path, &self.file)?;
                self.is_torn = false;
            }
        }
        if self.is_torn {
            self.file.write_all(b"\n")?;
            self.is_torn = false;
        }
        let written = self.file.write(line)?;
        self.file.write_all(&line[written..]).inspect_err(|_| self.is_torn = true)
    }
}

impl Rotator {
    fn start(path: &Path, rotation: Rotation) -> io::Result<Self> {
        let (backups, (tidy, wakes)) = (Backups::new(path, rotation), sync_channel(1));
        let old = backups.clone();
        thread::Builder::new().name("log files".to_owned()).spawn(move || {
            for () in [()].into_iter().chain(wakes) {
                if let Err(error) = old.tidy() {
                    tracing::warn!(%error, "cannot compress or remove an old log file");
                }
            }
        })?;
        Ok(Self { bytes_max: rotation.bytes_max, backups, tidy })
    }

    /// Renames the full file. Returns a new one with the same owner and mode.
    fn rotate(&self, path: &Path, full: &File) -> io::Result<File> {
        let old = full.metadata()?;
        match fs::rename(path, self.backups.next_path()) {
            // Someone has removed the file, or the last rotation could not create one.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed?,
        }
        // A full channel means that the thread will look at the folder anyway.
        let _ = self.tidy.try_send(());
        let file = append(path, old.mode() & 0o777)?;
        // Only root may give a file away.
        let _ = fchown(&file, Some(old.uid()), Some(old.gid()));
        Ok(file)
    }
}

fn append(path: &Path, mode: u32) -> io::Result<File> {
    File::options().create(true).append(true).mode(mode).open(path)
}
