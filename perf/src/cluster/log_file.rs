//! The file with the log of a member.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// At this size the file is renamed to end in `.old`. That replaces an earlier `.old` file.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// An open log. It continues after the lines of earlier runs.
pub(super) struct LogFile {
    path: PathBuf,
    file: File,
    bytes: u64,
}

impl LogFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let named =
            |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        let file = File::options().create(true).append(true).open(path).map_err(named)?;
        let bytes = file.metadata().map_err(named)?.len();
        Ok(Self { path: path.to_owned(), file, bytes })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn write(&mut self, line: &[u8]) -> io::Result<()> {
        if self.bytes >= FILE_BYTES_MAX {
            // The user may have removed the file.
            match fs::rename(&self.path, self.path.with_extension("log.old")) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => *self = Self::open(&self.path)?,
            }
        }
        self.bytes += line.len() as u64;
        self.file.write_all(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continues_a_log_and_begins_a_new_file_when_it_is_large() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("member-1.log");
        File::create(&path).unwrap().set_len(FILE_BYTES_MAX - 1).unwrap();
        let mut log = LogFile::open(&path).unwrap();
        ["a\n", "b\n", "c\n"].iter().for_each(|line| log.write(line.as_bytes()).unwrap());
        assert_eq!(fs::read_to_string(&path).unwrap(), "b\nc\n");
        let old = fs::metadata(dir.path().join("member-1.log.old")).unwrap();
        assert_eq!(old.len(), FILE_BYTES_MAX + 1);
    }
}
