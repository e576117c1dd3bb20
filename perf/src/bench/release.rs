//! The last release of raftwire as a contender.

use super::process::Contender;
use super::report::About;
use super::report::row::LAST_RELEASE;
use crate::member::{Kind, Program};

/// Reads the value of `--last-release`, and checks the program.
pub(super) fn program(path: &str) -> Result<Box<Program>, String> {
    let runtime = super::server::runtime().map_err(|error| error.to_string())?;
    let program = runtime.block_on(Program::at(path.as_ref(), Kind::Raftwire));
    program
        .map(Box::new)
        .map_err(|why| format!("{why}. Name the program raftwire or raftwire-etcd of a release"))
}

/// Returns the part of a release that does the work of etcd's program `kind`, if it has one.
pub(super) fn contender(
    release: &Program,
    kind: &str,
    notes: &mut Vec<String>,
) -> Option<Contender> {
    let arguments = match kind {
        "member" => release.subcommand.into_iter().collect(),
        "commit" => vec!["bench-member"],
        "mvcc" => vec!["bench-database"],
        "transport" => vec!["bench-end", "--transport", "raftwire"],
        _ => return None,
    };
    if kind != "member" && release.subcommand.is_none() {
        notes.push(format!("{kind} of the last release not measured: it needs the program raftwire, not raftwire-etcd"));
        return None;
    }
    let settings = format!("{}, with the settings of raftwire", release.path.display());
    let about = About::new(LAST_RELEASE, &release.label, &settings);
    Some(Contender { about, program: release.path.clone(), arguments })
}
