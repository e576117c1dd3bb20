//! Checks that each module uses only those above it in the table of `lib.rs`.

use std::fs;
use std::path::{Path, PathBuf};

fn files(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        return Vec::from_iter((path.extension() == Some("rs".as_ref())).then(|| path.into()));
    }
    fs::read_dir(path).unwrap().flat_map(|entry| files(&entry.unwrap().path())).collect()
}

#[test]
fn a_module_uses_only_those_above_it() {
    let rows = include_str!("lib.rs").lines().filter_map(|line| line.strip_prefix("//! | `"));
    let layers: Vec<_> = rows.filter_map(|row| row.split('`').next()).collect();
    let (source, mut paths) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), 0);
    for file in files(&source) {
        let inner = file.strip_prefix(&source).unwrap();
        let top = inner.iter().next().unwrap().to_str().unwrap().trim_end_matches(".rs");
        // The macros expand in the adapters, so they use the public paths.
        if ["lib", "layers", "macros"].contains(&top) {
            continue;
        }
        let layer = layers.iter().position(|it| *it == top);
        let allowed = &layers[..=layer.unwrap_or_else(|| panic!("lib.rs does not list {top}"))];
        let depth = inner.iter().count() - usize::from(inner.ends_with("mod.rs"));
        let root = format!("use {}", "super::".repeat(depth));
        let text = fs::read_to_string(&file).unwrap();
        for line in text.lines().filter(|line| !line.trim_start().starts_with("//")) {
            for path in line.split("crate::").skip(1).chain(line.strip_prefix(&root)) {
                let name = path.split(|it: char| !it.is_alphanumeric()).next().unwrap();
                assert!(allowed.contains(&name), "{}: {line}", inner.display());
                paths += 1;
            }
        }
    }
    assert!(paths > 50, "the test has found the sources");
}
