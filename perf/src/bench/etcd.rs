//! Builds etcd's own code as Go programs, which are contenders.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use serde::Deserialize;

use super::process::Contender;
use super::report::About;
use super::turn::Settings;

/// The versions, as names of contenders and in names of programs.
const VERSIONS: [(&str, &str); 2] = [("etcd 3.6", "3.6"), ("etcd 3.7", "3.7")];

/// Returns the program `kind` of each version that has one, if the command line asks for etcd.
///
/// If the programs cannot be built, a note says why.
pub(crate) fn contenders(
    settings: &Settings,
    kind: &str,
    arguments: &[&'static str],
    about: &str,
    notes: &mut Vec<String>,
) -> Vec<Contender> {
    if !settings.against_etcd() {
        return Vec::new();
    }
    let contender = |folder: &Path, (name, version): (&str, &str)| {
        let program = folder.join(format!("{kind}-{version}"));
        let about = About::new(name, &version_of(&program)?, about);
        Ok(Contender { about, program, arguments: arguments.to_vec() })
    };
    static BUILT: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let built = BUILT.get_or_init(build).clone();
    let found = built.and_then(|folder| {
        let all = VERSIONS.into_iter();
        all.filter(|(_, version)| folder.join(format!("{kind}-{version}")).is_file())
            .map(|of| contender(&folder, of))
            .collect()
    });
    found.unwrap_or_else(|reason: String| {
        let note = format!("{kind} of etcd not measured: {reason}");
        eprintln!("{note}");
        notes.push(note);
        Vec::new()
    })
}

/// Builds all programs, and returns their folder.
fn build() -> Result<PathBuf, String> {
    eprintln!("building etcd's programs (the first time takes a minute or two)");
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("peers/go/build.sh");
    if !script.is_file() {
        return Err(format!("{} is missing", script.display()));
    }
    // Go's installer uses a folder that is often not on the path.
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(["/usr/local/go/bin".into()]);
    let path = std::env::join_paths(folders).map_err(|error| error.to_string())?;
    // Beside this program, so that a clean build folder contains no old programs.
    let programs = std::env::current_exe().unwrap_or_default().with_file_name("peers");
    let built = Command::new("bash")
        .arg(&script)
        .arg(&programs)
        .env("PATH", path)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| format!("bash: {error}"))?;
    if built.status.success() {
        return Ok(programs);
    }
    let errors = String::from_utf8_lossy(&built.stderr);
    let last = errors.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default();
    Err(format!("{}: {}: {last}", script.display(), built.status))
}

/// Asks a program which sources it was built from.
fn version_of(program: &Path) -> Result<String, String> {
    #[derive(Deserialize)]
    struct Version {
        etcd: String,
        raft: String,
        go: String,
    }
    let failed = |error: String| format!("{}: {error}", program.display());
    let output = Command::new(program).arg("version").stdin(Stdio::null()).output();
    let output = output.map_err(|error| failed(error.to_string()))?;
    let Version { etcd, raft, go } =
        serde_json::from_slice(&output.stdout).map_err(|error| failed(error.to_string()))?;
    Ok(format!("{etcd}, raft {raft}, {go}"))
}
