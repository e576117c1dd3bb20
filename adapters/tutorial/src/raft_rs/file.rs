//! Keeps a whole log in one JSON file. It survives a restart, but has no fsync for a power failure.

use serde::{Serialize, de::DeserializeOwned};
use std::{fs, io, path::Path};

pub fn load<T: DeserializeOwned + Default>(file: &Path) -> io::Result<T> {
    if file.exists() { Ok(serde_json::from_slice(&fs::read(file)?)?) } else { Ok(T::default()) }
}

pub fn save(file: &Path, value: &impl Serialize) {
    let new = file.with_extension("new");
    let bytes = serde_json::to_vec(value).expect("JSON carries the log");
    fs::write(&new, bytes).and_then(|()| fs::rename(new, file)).expect("cannot save the log");
}
