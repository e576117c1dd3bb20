//! Reads the command line.

use super::source::{Given, Origin, invalid};
use super::spelling::CARRIAGE_RETURN;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, Command, value_parser};
use std::ffi::{OsStr, OsString};

/// The other programs in etcd's executable.
const PROXIES: [&str; 2] = ["gateway", "grpc-proxy"];

/// Returns the flags. As in etcd, a flag may be repeated, and `-name` is the same as `--name`.
pub(super) fn read(
    command: &Command,
    args: impl Iterator<Item = OsString>,
) -> Result<Vec<Given>, clap::Error> {
    let args: Vec<_> = args.map(with_two_dashes).collect();
    if let Some(proxy) = PROXIES.iter().find(|proxy| args.get(1).is_some_and(|it| it == **proxy)) {
        return Err(invalid(format!("this program has no {proxy}. Run it with etcd")));
    }
    let matches = command.clone().mut_args(unparsed).try_get_matches_from(&args);
    let matches = matches.map_err(|error| {
        let with_return = args.iter().position(|arg| arg.as_encoded_bytes().ends_with(b"\r"));
        match (error.kind(), with_return) {
            // Only the command with the parsers knows the possible values.
            (ErrorKind::DisplayHelp, _) => {
                let help = if args.iter().any(|arg| arg == "-h") { "-h" } else { "--help" };
                command.clone().try_get_matches_from(["raftwire-etcd", help]).err().unwrap_or(error)
            }
            (_, Some(position)) => invalid(format!("argument {position} {CARRIAGE_RETURN}")),
            // clap would repeat the argument, which may be a part of a password.
            (ErrorKind::UnknownArgument, None) if args.iter().any(|arg| has_password(arg)) => {
                let advice = "an argument is no flag. Write each one as --NAME=VALUE, and quote a value with spaces";
                invalid(advice.to_owned())
            }
            (_, None) => error,
        }
    })?;
    let given = |arg: &Arg| {
        let (id, flag) = (arg.get_id().as_str(), arg.get_long()?.to_owned());
        matches.value_source(id).filter(|source| *source == ValueSource::CommandLine)?;
        let text = matches.get_raw(id)?.collect::<Vec<_>>().join(OsStr::new(","));
        Some(Given { origin: Origin::Flag(flag.clone()), flag, text })
    };
    Ok(command.get_arguments().filter_map(given).collect())
}

fn has_password(arg: &OsStr) -> bool {
    ["--discovery-password", "--discovery-user"]
        .iter()
        .any(|flag| arg.as_encoded_bytes().starts_with(flag.as_bytes()))
}

/// Lets a flag take any text. The values are parsed when all sources are merged.
fn unparsed(arg: Arg) -> Arg {
    // In etcd only this flag adds up when it is repeated.
    let adds_up = arg.get_long() == Some("feature-gates");
    let arg = arg.value_parser(value_parser!(OsString)).allow_negative_numbers(true);
    if adds_up { arg.action(ArgAction::Append) } else { arg }
}

fn with_two_dashes(arg: OsString) -> OsString {
    match arg.to_str().and_then(|text| text.strip_prefix('-')) {
        Some(name) if !matches!(name, "h" | "V") && name.starts_with(char::is_alphabetic) => {
            format!("--{name}").into()
        }
        _ => arg,
    }
}
