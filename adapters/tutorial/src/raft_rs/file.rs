//! Keeps a whole log in one JSON file. It survives a restart, but has no fsync for a power failure.

use serde::{Serialize, de::DeserializeOwned};
use std::io::{self, Write};
use std::{fs, path::Path};

pub fn load<T: DeserializeOwned + Default>(file: &Path) -> io::Result<T> {
    if file.exists() { Ok(serde_json::from_slice(&fs::read(file)?)?) } else { Ok(T::default()) }
}

pub fn save(file: &Path, value: &impl Serialize) {
    let new = file.with_extension("new");
    let bytes = serde_json::to_vec(value).expect("JSON carries the log");
    write_private(&new, &bytes).and_then(|()| fs::rename(new, file)).expect("cannot save the log");
}

/// Writes a file that only its owner can read.
fn write_private(file: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut options = fs::File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create(true).truncate(true).open(file)?.write_all(bytes)
}
