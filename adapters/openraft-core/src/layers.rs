//! Checks the dependencies between the files of this crate.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// The path of a module that has a file, such as `["wire", "append"]`. It is empty for `lib.rs`.
type Module = Vec<String>;

/// Reads the files below `folder`, without their comments and their inline tests.
fn read_modules(folder: &Path, parent: &Module, modules: &mut BTreeMap<Module, String>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        let mut module = parent.clone();
        if !["lib", "mod"].contains(&name) {
            module.push(name.to_owned());
        }
        // The generated types of the tests in `drawn` are recursive.
        if path.is_dir() && name != "drawn" {
            read_modules(&path, &module, modules);
        } else if path.extension() == Some("rs".as_ref()) && name != "layers" {
            let text = fs::read_to_string(&path).unwrap().replace("pub(in crate::", "pub(");
            let lines = text.lines().take_while(|line| *line != "mod tests {");
            // In an inline module, `super` is the same file.
            let is_code =
                |line: &&str| !line.trim().starts_with("//") && *line != "    use super::*;";
            modules.insert(module, Vec::from_iter(lines.filter(is_code)).join("\n"));
        }
    }
}

/// Returns the paths in `code`. A list such as `a::{b, c}` yields `a::b` and `a::c`.
fn paths(code: &str) -> Vec<String> {
    let is_of_path = |it: char| it.is_alphanumeric() || "_:*".contains(it);
    let mut paths = Vec::from_iter(code.split(|it| !is_of_path(it)).map(str::to_owned));
    for (at, _) in code.match_indices("::{") {
        let prefix = code[..at].rsplit(|it| !is_of_path(it)).next().unwrap();
        let list = code[at + 3..].split('}').next().unwrap();
        paths.extend(list.split_terminator(',').map(|name| format!("{prefix}::{}", name.trim())));
    }
    paths.retain(|path| path.contains("::") && !path.ends_with("::"));
    paths
}

/// Returns the other files that each file names. A re-export counts, but `mod` alone does not.
fn dependencies() -> BTreeMap<Module, BTreeSet<Module>> {
    let mut modules = BTreeMap::new();
    read_modules(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &Vec::new(), &mut modules);
    let resolve = |from: &Module, path: &str| {
        let mut module = from.clone();
        for segment in path.split("::") {
            match segment {
                "crate" => module.clear(),
                "super" => drop(module.pop()),
                "self" => {}
                _ => module.push(segment.to_owned()),
            }
        }
        while !modules.contains_key(&module) {
            module.pop();
        }
        module
    };
    let used_by = |(from, code): (&Module, &String)| {
        let used = paths(code).into_iter().map(|path| resolve(from, &path));
        (from.clone(), used.filter(|module| module != from).collect())
    };
    modules.iter().map(used_by).collect()
}

#[test]
fn a_module_uses_only_those_above_it_in_the_table() {
    let rows = include_str!("lib.rs").lines().filter_map(|line| line.strip_prefix("//! | `"));
    let layers = Vec::from_iter(rows.filter_map(|row| row.split('`').next()));
    // `lib.rs` itself comes last.
    let layer = |module: &Module| {
        let Some(top) = module.first() else { return layers.len() };
        layers.iter().position(|it| it == top).unwrap_or_else(|| panic!("lib.rs lacks {top}"))
    };
    let dependencies = dependencies();
    for (module, used) in &dependencies {
        for other in used {
            assert!(layer(other) <= layer(module), "{module:?} uses {other:?}");
        }
    }
    assert!(dependencies.values().flatten().count() > 300, "the test has found the sources");
}

#[test]
fn no_files_depend_on_each_other_in_a_circle() {
    let dependencies = dependencies();
    let mut chains = Vec::from_iter(dependencies.keys().map(|module| vec![module]));
    let mut seen = BTreeSet::new();
    while let Some(chain) = chains.pop() {
        for next in &dependencies[chain[chain.len() - 1]] {
            assert!(next != chain[0], "each file uses the next one, in a circle: {chain:?}");
            if seen.insert((chain[0], next)) {
                chains.push([&chain[..], &[next]].concat());
            }
        }
    }
}
