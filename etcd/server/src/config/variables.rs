//! Reads the environment. The variable for `--data-dir` is `ETCD_DATA_DIR`.

use super::command::names;
use super::command_line::{carriage_return, has_return};
use super::source::{Given, Origin};
use clap::{Arg, Command};
use std::collections::BTreeMap;
use std::ffi::OsString;

/// Returns the settings among `variables`. As in etcd, an empty one counts as none.
pub(super) fn read(
    command: &Command,
    variables: impl Iterator<Item = (OsString, OsString)>,
    warnings: &mut Vec<String>,
) -> Result<Vec<Given>, clap::Error> {
    let variables = variables.map(|(name, value)| (name.to_string_lossy().into_owned(), value));
    let mut variables: BTreeMap<_, _> =
        variables.filter(|(name, value)| name.starts_with("ETCD_") && !value.is_empty()).collect();
    if let Some((name, _)) = variables.iter().find(|(_, value)| has_return(value)) {
        return Err(carriage_return(name));
    }
    let given = |arg: &Arg| {
        let variable = |flag: &str| format!("ETCD_{}", flag.replace('-', "_").to_uppercase());
        let (name, text) = names(arg).find_map(|flag| variables.remove_entry(&variable(flag)))?;
        Some(Given { flag: arg.get_long()?.to_owned(), text, origin: Origin::Variable(name) })
    };
    let given = command.get_arguments().filter_map(given).collect();
    let unknown =
        |name| format!("ignored {name}: etcd has no such variable, or a newer name replaces it");
    warnings.extend(variables.into_keys().map(unknown));
    Ok(given)
}
