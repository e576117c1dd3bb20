//! Reads the command line.

use super::source::{Given, Origin, invalid};
use clap::parser::ValueSource;
use clap::{Arg, Command};
use std::ffi::{OsStr, OsString};

/// Returns the flags. As in etcd, a flag may be repeated, and `-name` is the same as `--name`.
pub(super) fn read(
    command: &Command,
    args: impl Iterator<Item = OsString>,
    warnings: &mut Vec<String>,
) -> Result<Vec<Given>, clap::Error> {
    let args: Vec<_> = args.map(with_two_dashes).collect();
    if let Some(position) = args.iter().position(|arg| has_return(arg)) {
        return Err(carriage_return(&format!("argument {position}")));
    }
    let (args, empty) = without_empty(args);
    warnings.extend(empty.iter().map(|flag| format!("ignored --{flag}: its value is empty")));
    let matches = command.clone().try_get_matches_from(args)?;
    let given = |arg: &Arg| {
        let (id, flag) = (arg.get_id().as_str(), arg.get_long()?.to_owned());
        matches.value_source(id).filter(|source| *source == ValueSource::CommandLine)?;
        let text = matches.get_raw(id)?.collect::<Vec<_>>().join(OsStr::new(","));
        Some(Given { origin: Origin::Flag(flag.clone()), flag, text })
    };
    Ok(command.get_arguments().filter_map(given).collect())
}

/// Returns whether a value is from a file with the line ends of Windows. As a path it would name another directory.
pub(super) fn has_return(value: &OsStr) -> bool {
    value.as_encoded_bytes().ends_with(b"\r")
}

pub(super) fn carriage_return(source: &str) -> clap::Error {
    invalid(format!(
        "{source} ends with a carriage return. Save its file with the line ends of Unix"
    ))
}

/// Takes out the flags with an empty value for which that means none, as templates write them. Returns
/// their names too.
fn without_empty(args: Vec<OsString>) -> (Vec<OsString>, Vec<String>) {
    let may_be_empty = |flag: &&str| {
        let endings =
            ["-file", "-allowed-cn", "-allowed-hostname", "-version", "-suites", "-http-urls"];
        matches!(*flag, "data-dir" | "initial-cluster")
            || endings.iter().any(|it| flag.ends_with(it))
    };
    let (mut args, mut kept, mut empty) = (args.into_iter().peekable(), Vec::new(), Vec::new());
    while let Some(arg) = args.next() {
        let flag = arg.to_str().and_then(|arg| arg.strip_prefix("--"));
        let flag =
            flag.map(|flag| flag.strip_suffix('=').unwrap_or(flag)).filter(|it| !it.contains('='));
        match flag.filter(may_be_empty) {
            Some(flag)
                if arg.as_encoded_bytes().ends_with(b"=") || args.next_if_eq("").is_some() =>
            {
                empty.push(flag.to_owned());
            }
            _ => kept.push(arg),
        }
    }
    (kept, empty)
}

fn with_two_dashes(arg: OsString) -> OsString {
    match arg.to_str().and_then(|text| text.strip_prefix('-')) {
        Some(name) if !matches!(name, "h" | "V") && name.starts_with(char::is_alphabetic) => {
            format!("--{name}").into()
        }
        _ => arg,
    }
}
