//! Finds or builds the program with the nodes, `raftwire-embedded`.
//!
//! The other raft libraries take many minutes to compile, and only `bench embed` needs them.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::{env, fs};

use raftwire_embedded::{ANSWER_TIME_MAX, BUILD, Built};
use serde_json::Value;

use crate::bench::process::{Contender, Nothing, Process};
use crate::bench::report::About;
use crate::bench::report::row::OURS;

pub(super) const NAME: &str = "raftwire-embedded";

/// The environment variable that names the program.
const VARIABLE: &str = "RAFTWIRE_EMBEDDED";

const ABOUT: &str =
    "Its adapters with their defaults. With openraft, each write goes through the Forwarder.";

/// Replaces this process with the program.
pub(crate) fn run() -> ExitCode {
    let error = find(&mut Vec::new()).map(|(found, _)| Command::new(found.program).exec());
    eprintln!("{NAME}: {}", error.map_or_else(|reason| reason, |error| error.to_string()));
    ExitCode::from(2)
}

/// Returns the program that [`VARIABLE`] names. Without that, takes an up-to-date one beside this command, or builds it.
///
/// A note says if the program has other sources than this command.
pub(super) fn find(notes: &mut Vec<String>) -> Result<(Contender, Built), String> {
    let beside = || ask(env::current_exe().ok()?.with_file_name(NAME)).ok();
    let (found, built) = if let Some(named) = env::var_os(VARIABLE) {
        ask(named.into())
            .map_err(|reason| format!("{VARIABLE} names no usable program: {reason}"))?
    } else if let Some(current) = beside().filter(|(_, built)| built.build == BUILD) {
        current
    } else {
        ask(build(NAME, "embedded", &["--locked"]).map_err(|reason| {
            format!(
                "no program from the sources of this command is beside it, and {reason}. In a \
                 checkout, run `cargo install --locked --path perf` and `cargo install --locked \
                 --path perf/embedded`. Or set {VARIABLE} to the path of the program"
            )
        })?)?
    };
    if built.build != BUILD {
        let program = found.program.display();
        let note = format!(
            "{program} has other sources or another profile than this command, so the report's \
             commit and profile may not be those of the nodes. Build both from one checkout"
        );
        eprintln!("{note}");
        notes.push(note);
    }
    Ok((found, built))
}

/// Builds the program with raft-rs on prost, which has a workspace of its own.
pub(super) fn with_prost() -> Result<(Contender, Built), String> {
    let protoc = env::var_os("PROTOC").unwrap_or_else(|| "protoc".into());
    Command::new(protoc).arg("--version").output().map_err(|error| {
        format!("--prost needs protoc, which does not start: {error}. Install it, or set PROTOC")
    })?;
    // With this lock file, both programs have the same versions of tokio and tonic.
    let lock = checkout().join("perf/embedded/prost/Cargo.lock");
    fs::copy(checkout().join("Cargo.lock"), &lock).map_err(|error| {
        format!("--prost needs a checkout, but cannot write {}: {error}", lock.display())
    })?;
    ask(build("raftwire-embedded-prost", "embedded/prost", &[])?)
}

fn checkout() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

/// Asks a program how it was built.
fn ask(program: PathBuf) -> Result<(Contender, Built), String> {
    let about = About::new(OURS, env!("CARGO_PKG_VERSION"), ABOUT);
    let contender = Contender { about, program, arguments: Vec::new() };
    let built = Process::start(&contender, None)?.ask("built", Nothing {}, ANSWER_TIME_MAX)?;
    Ok((contender, built))
}

/// Builds a program in the checkout of this command, with the same profile.
fn build(name: &str, folder: &str, flags: &[&str]) -> Result<PathBuf, String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    if !folder.join("Cargo.toml").is_file() {
        return Err(format!("its sources are not in {}", folder.display()));
    }
    eprintln!(
        "building {name} from {} (the first time takes about 10 CPU minutes)",
        folder.display()
    );
    let output = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args(["build", "--message-format=json-render-diagnostics", "--package", name])
        .args(flags)
        .arg("--manifest-path")
        .arg(folder.join("Cargo.toml"))
        .args(["--profile", option_env!("RAFTWIRE_PROFILE").unwrap_or("release")])
        .current_dir(checkout())
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .map_err(|error| format!("cargo does not start: {error}"))?;
    let mut messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    let program = messages.find_map(|it| Some(it.ok()?["executable"].as_str()?.into()));
    program.ok_or_else(|| format!("cargo has not built it ({})", output.status))
}
