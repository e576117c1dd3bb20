//! Records the versions of the compiler, the commit and the contenders for the reports.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let rustc = std::env::var("RUSTC").unwrap_or_else(|_| "rustc".to_owned());
    tell("RAFTWIRE_RUSTC", Command::new(rustc).arg("--version"));

    println!("cargo::rerun-if-changed=../Cargo.lock");
    let lock = std::fs::read_to_string("../Cargo.lock").unwrap_or_default();
    for (crate_name, variable) in CONTENDERS {
        if let Some(version) = locked(&lock, crate_name) {
            println!("cargo::rustc-env={variable}={crate_name} {version}");
        }
    }

    // A source tree without git history has no commit.
    if Path::new("../.git").exists() {
        // A worktree keeps this file elsewhere.
        let head = output(Command::new("git").args(["rev-parse", "--git-path", "logs/HEAD"]));
        if let Some(head) = head.filter(|head| Path::new(head).exists()) {
            println!("cargo::rerun-if-changed={head}");
        }
        tell("RAFTWIRE_COMMIT", Command::new("git").args(["describe", "--always", "--dirty"]));
    }
}

/// The crates of the other contenders, and the variables for their versions.
const CONTENDERS: [(&str, &str); 6] = [
    ("openraft", "RAFTWIRE_OPENRAFT"),
    ("prost", "RAFTWIRE_PROST"),
    ("raft", "RAFTWIRE_RAFT_RS"),
    ("tokio", "RAFTWIRE_TOKIO"),
    ("tokio-util", "RAFTWIRE_TOKIO_UTIL"),
    ("tonic", "RAFTWIRE_TONIC"),
];

/// Returns the version of a crate in the lock file.
fn locked<'a>(lock: &'a str, crate_name: &str) -> Option<&'a str> {
    let entry = format!("name = \"{crate_name}\"\nversion = \"");
    let (_, version) = lock.split_once(&entry)?;
    version.split('"').next()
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
