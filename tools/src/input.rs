//! The input of a command: a file or standard input.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// How many bytes are read at once. Larger pieces save no measurable time.
pub(crate) const PIECE_BYTES: usize = 64 * 1024;

/// Opens a file, or standard input for `-`.
pub(crate) fn open(path: &Path) -> io::Result<Box<dyn Read>> {
    if is_stdin(path) {
        return Ok(Box::new(io::stdin().lock()));
    }
    let file = File::open(path)?;
    // A directory can be opened. Reading it would fail with a less helpful error.
    if file.metadata()?.is_dir() {
        let reason = "a file is needed, not a directory";
        return Err(io::Error::new(io::ErrorKind::IsADirectory, reason));
    }
    Ok(Box::new(file))
}

/// Whether the path stands for standard input.
pub(crate) fn is_stdin(path: &Path) -> bool {
    path == Path::new("-")
}
