//! Records the versions of the compiler, the commit and the contenders for the reports.
//!
//! It also lists the sources of etcd's programs, which the command carries with it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

const GO_SOURCES: &str = "peers/go";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    let rustc = env::var("RUSTC").unwrap_or_else(|_| "rustc".to_owned());
    tell("RAFTWIRE_RUSTC", Command::new(rustc).arg("--version"));

    // Only `cargo package` writes this file. A package has a lock file of its own.
    let packaged = Path::new("Cargo.toml.orig").exists();
    let lock = if packaged { "Cargo.lock" } else { "../Cargo.lock" };
    println!("cargo::rerun-if-changed={lock}");
    let lock = fs::read_to_string(lock).unwrap_or_default();
    for crate_name in ["buffa", "prost", "quick-protobuf", "tokio", "tokio-util", "tonic"] {
        if let Some(version) = locked(&lock, crate_name) {
            let variable = format!("RAFTWIRE_{}", crate_name.to_uppercase().replace('-', "_"));
            println!("cargo::rustc-env={variable}={crate_name} {version}");
        }
    }

    // A source tree without git history has no commit.
    if packaged {
        if let Some(commit) = packaged_commit() {
            println!("cargo::rustc-env=RAFTWIRE_COMMIT={commit}");
        }
    } else if Path::new("../.git").exists() {
        // A worktree keeps this file elsewhere.
        let head = output(Command::new("git").args(["rev-parse", "--git-path", "logs/HEAD"]));
        if let Some(head) = head.filter(|head| Path::new(head).exists()) {
            println!("cargo::rerun-if-changed={head}");
        }
        tell("RAFTWIRE_COMMIT", Command::new("git").args(["describe", "--always", "--dirty"]));
    }

    println!("cargo::rerun-if-changed={GO_SOURCES}");
    let mut list = String::new();
    list_go_sources(Path::new(""), &mut list)?;
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    // Cargo's own variable PROFILE is `release` for all profiles that inherit from it. The folder has the real name.
    let build = out.ancestors().find(|folder| folder.ends_with("build"));
    if let Some(profile) = build.and_then(|folder| folder.parent()?.file_name()?.to_str()) {
        println!(
            "cargo::rustc-env=RAFTWIRE_PROFILE={}",
            if profile == "debug" { "dev" } else { profile }
        );
    }
    fs::write(out.join("go_sources.rs"), format!("&[\n{list}]\n"))
}

/// Returns the first version of a crate in the lock file.
fn locked<'a>(lock: &'a str, crate_name: &str) -> Option<&'a str> {
    lock.split_once(&format!("name = \"{crate_name}\"\nversion = \""))?.1.split('"').next()
}

/// Returns the commit that `cargo package` has recorded, in the form of `git describe`.
fn packaged_commit() -> Option<String> {
    let record = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    let (_, hash) = record.split_once("\"sha1\": \"")?;
    let dirty = if record.contains("\"dirty\": true") { "-dirty" } else { "" };
    Some(format!("{}{dirty}", hash.get(..7)?))
}

/// Appends `(name, content),` as Rust code for each file that Go needs below a folder of the sources.
fn list_go_sources(folder: &Path, list: &mut String) -> io::Result<()> {
    let entries = fs::read_dir(Path::new(GO_SOURCES).join(folder))?;
    let names = entries.map(|entry| Ok(folder.join(entry?.file_name())));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort();
    for name in names {
        let path = Path::new(GO_SOURCES).join(&name);
        let needed =
            ["go", "s", "mod", "sum", "sh"].iter().any(|it| name.extension() == Some(it.as_ref()));
        if path.is_dir() {
            list_go_sources(&name, list)?;
        } else if needed && !name.to_string_lossy().ends_with("_test.go") {
            let path = format!("concat!(env!(\"CARGO_MANIFEST_DIR\"), '/', {path:?})");
            list.push_str(&format!("({name:?}, include_bytes!({path})),\n"));
        }
    }
    Ok(())
}

fn tell(variable: &str, command: &mut Command) {
    if let Some(text) = output(command) {
        println!("cargo::rustc-env={variable}={text}");
    }
}

fn output(command: &mut Command) -> Option<String> {
    let output = command.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
