//! The names of all settings of etcd, as a command of clap.

use super::lacking::Lacking;
use super::values::Values;
use clap::builder::{BoolishValueParser, Resettable};
use clap::{Arg, ArgAction, Args, Command, value_parser};
use std::ffi::OsString;

/// The flag that names the configuration file.
pub(super) const CONFIG_FILE: &str = "config-file";

/// Returns the command that parses the merged settings.
pub(super) fn honoured() -> Command {
    let command = Values::augment_args(Command::new("raftwire-etcd"));
    command.args_override_self(true).mut_args(like_go)
}

/// Returns the command that reads one source. No flag requires another here, since that may be a variable.
pub(super) fn all() -> Command {
    let text = |name: &'static str| Arg::new(name).long(name).value_parser(value_parser!(OsString));
    let lacking = |Lacking { name, is_switch, .. }| {
        let arg = text(name).hide(true);
        if is_switch { with_optional_value(arg) } else { arg.allow_hyphen_values(true) }
    };
    let file = text(CONFIG_FILE).value_name("FILE").help_heading(None);
    honoured()
        .mut_args(|arg| arg.requires(Resettable::Reset))
        .arg(file.help("Settings in YAML or JSON. They replace all flags and ETCD_ variables"))
        .args(Lacking::all().map(lacking))
        .version(concat!(env!("CARGO_PKG_VERSION"), "\netcd Version: 3.7.4"))
        .about("A member of an etcd cluster, with etcd's flags")
        .long_about(None)
        .after_help(
            "Each flag can also come from a variable, such as ETCD_DATA_DIR.\nThe member knows etcd's \
            other flags too. Those that concern data, access or limits stop the start. The others get \
            a warning.\nRAFTWIRE_CLIENT_THREADS sets the number of threads that serve clients.",
        )
}

/// Returns the names of a flag, the newest first.
pub(super) fn names(arg: &Arg) -> impl Iterator<Item = &str> {
    arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default())
}

/// Makes a flag behave as in etcd.
///
/// A second list replaces the first one. A switch may have a value, as in `--auto-tls=false`.
pub(crate) fn like_go(mut arg: Arg) -> Arg {
    if matches!(arg.get_action(), ArgAction::Append) {
        arg = arg.action(ArgAction::Set);
    }
    if matches!(arg.get_action(), ArgAction::SetTrue) {
        if arg.get_default_values().is_empty() {
            arg = arg.default_value("false");
        }
        arg = with_optional_value(arg).value_name("BOOL");
        arg = arg.value_parser(BoolishValueParser::new()).hide_possible_values(true);
    }
    arg
}

fn with_optional_value(switch: Arg) -> Arg {
    switch.action(ArgAction::Set).num_args(0..=1).require_equals(true).default_missing_value("true")
}
