//! Checks that the folders of the transport depend on each other in one direction.

use std::fs;
use std::path::Path;

/// Returns the folders in the order of the table in `mod.rs`. Each may use only those before it.
fn folders() -> impl Iterator<Item = &'static str> {
    include_str!("mod.rs").lines().filter_map(|line| words(line.strip_prefix("// | `")?).next())
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| !it.is_alphanumeric() && it != '_').filter(|it| !it.is_empty())
}

/// Returns the position of a folder, or of the folder from which `mod.rs` exports `name`.
fn level(name: &str) -> Option<usize> {
    let mut exports = include_str!("mod.rs").split("pub use ").skip(1);
    let export = exports.find_map(|it| {
        let (path, _) = it.split_once(';')?;
        let (_, names) = path.rsplit_once("::")?;
        words(names).any(|it| it == name).then(|| words(path).next())?
    });
    folders().position(|folder| folder == export.unwrap_or(name))
}

/// Returns the names that the code takes from the root of the transport. Comments and tests do not count.
fn used_names(text: &str) -> Vec<String> {
    let lines = text.lines().take_while(|line| !line.starts_with("mod tests {"));
    let code: String = lines.filter(|line| !line.trim_start().starts_with("//")).collect();
    let paths = code.split("crate::transport::").skip(1);
    let names = paths.flat_map(|path| match path.strip_prefix('{') {
        Some(list) => words(list.split('}').next().unwrap()).collect(),
        None => Vec::from_iter(words(path).next()),
    });
    names.map(str::to_owned).collect()
}

/// Checks the files below `path`, and returns their number.
fn check(path: &Path, level_max: usize) -> usize {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().map(|it| check(&it.unwrap().path(), level_max)).sum();
    }
    if !path.ends_with("tests.rs") {
        for name in used_names(&fs::read_to_string(path).unwrap()) {
            assert!(level(&name) <= Some(level_max), "{} must not use {name}", path.display());
        }
    }
    1
}

#[test]
fn each_folder_uses_only_earlier_ones() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/transport");
    let files: usize = (0..).zip(folders()).map(|(at, folder)| check(&root.join(folder), at)).sum();
    assert!(files > 100, "the test has found the sources");
    assert_eq!(
        fs::read_dir(root).unwrap().count(),
        folders().count() + 2,
        "each file has a folder"
    );
}

#[test]
fn finds_a_name_behind_its_export() {
    let names =
        used_names("use crate::transport::{\n    Event, Transport,\n};\n// crate::transport::Dial");
    assert_eq!(Vec::from_iter(names.iter().map(|it| level(it))), [Some(0), level("api")]);
}
