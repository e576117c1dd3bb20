//! The source of the server keeps to the layers that `lib.rs` describes.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the modules in the order in which `lib.rs` lists them.
fn layers() -> Vec<&'static str> {
    let list = include_str!("../../src/lib.rs").split("```").nth(1).unwrap();
    list.lines().filter_map(|line| line.split_whitespace().nth(1)).collect()
}

fn files(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        return path
            .extension()
            .is_some_and(|it| it == "rs")
            .then(|| path.into())
            .into_iter()
            .collect();
    }
    fs::read_dir(path).unwrap().flat_map(|entry| files(&entry.unwrap().path())).collect()
}

/// Returns each line of code outside of tests, with its layer and its file.
fn code() -> Vec<(usize, PathBuf, String)> {
    let (source, mut code) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), Vec::new());
    for file in files(&source) {
        let top = file.strip_prefix(&source).unwrap().iter().next().unwrap().to_str().unwrap();
        if ["lib.rs", "main.rs", "fuzzing.rs"].contains(&top) || file.ends_with("tests.rs") {
            continue;
        }
        let layer = layers().iter().position(|it| *it == top.trim_end_matches(".rs"));
        let layer = layer.unwrap_or_else(|| panic!("lib.rs does not list {top}"));
        let text = fs::read_to_string(&file).unwrap();
        let lines = text.lines().map(str::trim).take_while(|line| !line.ends_with("mod tests {"));
        let lines = lines.filter(|line| !line.starts_with("//"));
        code.extend(lines.map(|line| (layer, file.clone(), line.to_owned())));
    }
    assert!(code.len() > 5000);
    code
}

#[test]
fn a_module_uses_only_those_before_it() {
    let layers = layers();
    for (layer, file, line) in code() {
        for path in line.split("crate::").skip(1) {
            let name = path.split(|it: char| !it.is_alphanumeric()).next().unwrap();
            assert!(layers[..=layer].contains(&name), "{}: {line}", file.display());
        }
    }
}

#[test]
fn each_library_stays_in_its_layers() {
    let layers = layers();
    for (word, allowed) in [
        ("clap", &["config", "program"][..]),
        ("hyper", &["peer", "client", "bootstrap"]),
        ("tonic", &["error", "metrics", "client", "api"]),
        ("raftwire_http2", &["client"]),
    ] {
        for (layer, file, line) in
            code().into_iter().filter(|it| it.2.contains(&format!("{word}::")))
        {
            assert!(allowed.contains(&layers[layer]), "{}: {line}", file.display());
        }
    }
}

#[test]
fn the_state_has_no_clock_and_no_member_has_global_state() {
    let layers = layers();
    for (layer, file, line) in code() {
        let is_global = line.split_whitespace().any(|word| word == "static");
        let has_clock =
            ["Instant", "SystemTime", "tokio", "std::net"].iter().any(|it| line.contains(it));
        assert!(
            !(is_global || has_clock && layers[layer] == "state"),
            "{}: {line}",
            file.display()
        );
    }
}
