//! Records the versions of the contenders, and a hash of the sources and the profile.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::{env, fs, io};

/// The sources in a checkout. A package has only the first one.
const SOURCES: [&str; 9] = [
    "src",
    "../count/src/allocator.rs",
    "../../src",
    "../../adapters/many-groups/src",
    "../../adapters/openraft-010/src",
    "../../adapters/openraft-09/src",
    "../../adapters/openraft-core/src",
    "../../adapters/raft-rs-any/src",
    "../../adapters/services/src",
];

fn main() -> io::Result<()> {
    // Only `cargo package` writes this file. A package has a lock file of its own.
    let packaged = Path::new("Cargo.toml.orig").exists();
    let (lock, sources) = match packaged {
        true => ("Cargo.lock", &SOURCES[..1]),
        false => ("../../Cargo.lock", &SOURCES[..]),
    };
    let mut hasher = DefaultHasher::new();
    ["OPT_LEVEL", "DEBUG", "CARGO_ENCODED_RUSTFLAGS"].map(env::var_os).hash(&mut hasher);
    for source in sources.iter().chain([&lock]) {
        println!("cargo::rerun-if-changed={source}");
        hash(Path::new(source), &mut hasher)?;
    }
    println!("cargo::rustc-env=RAFTWIRE_BUILD={:016x}", hasher.finish());

    let lock = fs::read_to_string(lock).unwrap_or_default();
    for name in ["hyper", "openraft", "raft", "tokio", "tonic"] {
        let entry = format!("name = \"{name}\"\nversion = \"");
        let versions = lock.split(&entry).skip(1).filter_map(|rest| rest.split('"').next());
        let mut versions: Vec<_> = versions.map(|version| format!("{name} {version}")).collect();
        // The newest release of openraft comes first, as in the tables.
        versions.reverse();
        println!("cargo::rustc-env=RAFTWIRE_{}={}", name.to_uppercase(), versions.join(", "));
    }
    Ok(())
}

/// Hashes a file, or all files below a folder.
fn hash(path: &Path, hasher: &mut DefaultHasher) -> io::Result<()> {
    if !path.is_dir() {
        fs::read(path).ok().hash(hasher);
        return Ok(());
    }
    let paths = fs::read_dir(path)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    paths.iter().try_for_each(|path| hash(path, hasher))
}
