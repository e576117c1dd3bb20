//! Reads the command line and the environment. No setting is dropped without a word.

use super::flags::{Flags, MoreFlags};
use super::lacking::Lacking;
use clap::builder::BoolishValueParser;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use raftwire::tls::TlsVersion;
use std::collections::BTreeMap;
use std::ffi::OsString;

/// The variables whose names begin with `ETCD_`. As in etcd, an empty one counts as none.
type Variables = BTreeMap<String, OsString>;

/// All settings of the program.
#[derive(Clone, Debug)]
pub struct Settings {
    pub(super) flags: Flags,
    pub(super) more: MoreFlags,
    /// A line for each setting that has no field here.
    warnings: Vec<String>,
}

impl From<Flags> for Settings {
    fn from(flags: Flags) -> Self {
        Self { flags, more: MoreFlags::DEFAULT, warnings: Vec::new() }
    }
}

impl Settings {
    /// Reads the command line and the environment. As in etcd, a flag may be repeated, and `-name` is
    /// the same as `--name`.
    ///
    /// # Errors
    ///
    /// A flag is unknown or invalid, or help is wanted. Or the member cannot honour a setting that
    /// concerns data, access or limits.
    pub fn parse(args: impl Iterator<Item = OsString>) -> Result<Self, clap::Error> {
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            let name = name.to_string_lossy().into_owned();
            (name.starts_with("ETCD_") && !value.is_empty()).then_some((name, value))
        });
        let mut variables: Variables = variables.collect();
        let command = command(&variables);
        let args: Vec<_> = args.map(with_two_dashes).collect();
        check_line_ends(&args, &variables)?;
        let (args, empty) = without_empty(args);
        let matches = command.clone().try_get_matches_from(args);
        let matches = matches.map_err(|error| with_variable(error, &command))?;

        let (refusals, mut warnings) = judge_lacking(&matches, &mut variables);
        if !refusals.is_empty() {
            let advice = "The member does not start with a setting that it cannot honour. \
                Remove it, or run etcd.";
            let text = format!("{}\n{advice}\n", refusals.join("\nerror: "));
            return Err(clap::Error::raw(ErrorKind::InvalidValue, text));
        }
        warnings.extend(empty.iter().map(|flag| format!("ignored --{flag}: its value is empty")));
        for arg in command.get_arguments() {
            let Some(variable) = arg.get_env().and_then(|name| name.to_str()) else { continue };
            variables.remove(variable);
            if matches.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine) {
                let flag = arg.get_long().unwrap_or_default();
                warnings.push(format!("ignored {variable}: --{flag} replaces it"));
            }
        }
        let unknown = |name| {
            format!("ignored {name}: etcd has no such variable, or a newer name replaces it")
        };
        warnings.extend(variables.into_keys().map(unknown));
        let (flags, more) =
            (Flags::from_arg_matches(&matches)?, MoreFlags::from_arg_matches(&matches)?);
        Ok(Self { flags, more, warnings })
    }

    /// Returns a line for each setting without effect.
    pub(super) fn all_warnings(&self) -> Vec<String> {
        let (mut warnings, tls) = (self.warnings.clone(), &self.flags.tls);
        for gate in self.flags.feature_gates.iter().filter(|gate| !gate.is_empty()) {
            warnings.push(format!(
                "ignored {gate} in --feature-gates: this member has no feature gates"
            ));
        }
        if tls.cert_file.is_none()
            && tls.peer_cert_file.is_none()
            && !tls.auto_tls
            && !tls.peer_auto_tls
        {
            let unused = [
                ("cipher-suites", !tls.cipher_suites.is_empty()),
                ("tls-min-version", tls.tls_min_version != TlsVersion::V1_2),
                ("tls-max-version", tls.tls_max_version != TlsVersion::V1_3),
            ];
            let unused = unused.into_iter().filter(|(_, is_set)| *is_set);
            warnings.extend(
                unused.map(|(flag, _)| format!("ignored --{flag}: there is no certificate")),
            );
        }
        warnings
    }
}

impl Flags {
    /// Parses the command line like [`Settings::parse`], and prints the warnings.
    ///
    /// # Errors
    ///
    /// As for `Settings::parse`. A setting for which this type has no field is an error too.
    #[deprecated(note = "use `Settings::parse`, which has all settings")]
    pub fn parse(args: impl Iterator<Item = OsString>) -> Result<Self, clap::Error> {
        let Settings { flags, more, warnings } = Settings::parse(args)?;
        if more != MoreFlags::DEFAULT {
            let text = format!("this program cannot honour one of these settings: {more:?}\n");
            return Err(clap::Error::raw(ErrorKind::InvalidValue, text));
        }
        warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        Ok(flags)
    }
}

fn command(variables: &Variables) -> Command {
    let command = Command::new("raftwire-etcd")
        .version(concat!(env!("CARGO_PKG_VERSION"), "\netcd Version: 3.7.4"))
        .args_override_self(true);
    let lacking = |Lacking { name, is_switch, .. }| {
        let arg = Arg::new(name).long(name).hide(true).value_parser(clap::value_parser!(OsString));
        if is_switch { with_optional_value(arg) } else { arg.allow_hyphen_values(true) }
    };
    MoreFlags::augment_args(Flags::augment_args(command))
        .mut_args(|arg| like_go(arg, variables))
        .args(Lacking::all().map(lacking))
        .about("A member of an etcd cluster, with etcd's flags")
        .long_about(None)
        .after_help(
            "Each flag can also come from a variable, such as ETCD_DATA_DIR.\nThe member knows etcd's \
            other flags too. Those that concern data, access or limits stop the start. The others get \
            a warning.",
        )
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

/// Refuses a value from a file with the line ends of Windows. As a path it would name another directory.
fn check_line_ends(args: &[OsString], variables: &Variables) -> Result<(), clap::Error> {
    let has_return = |value: &OsString| value.as_encoded_bytes().ends_with(b"\r");
    let arg = args.iter().position(has_return).map(|position| format!("argument {position}"));
    let variable =
        variables.iter().find(|(_, value)| has_return(value)).map(|(name, _)| name.clone());
    let Some(source) = arg.or(variable) else { return Ok(()) };
    let text =
        format!("{source} ends with a carriage return. Save its file with the line ends of Unix\n");
    Err(clap::Error::raw(ErrorKind::InvalidValue, text))
}

/// Returns a line for each lacking setting that stops the start, and one for each that is ignored.
///
/// Removes their variables. No line has a value, because that may be a password.
fn judge_lacking(matches: &ArgMatches, variables: &mut Variables) -> (Vec<String>, Vec<String>) {
    let (mut refusals, mut warnings) = (Vec::new(), Vec::new());
    for setting in Lacking::all() {
        let variable = variable(setting.name);
        let values = [
            (matches.get_one::<OsString>(setting.name).cloned(), format!("--{}", setting.name)),
            (variables.remove(&variable), variable),
        ];
        for (value, source) in values {
            let instead = setting.instead;
            match value {
                Some(value) if setting.is_honoured(&value.to_string_lossy()) => {}
                Some(_) if setting.is_refused => {
                    refusals.push(format!("cannot honour {source}: this member {instead}."));
                }
                Some(_) => warnings.push(format!("ignored {source}: this member {instead}")),
                None => {}
            }
        }
    }
    (refusals, warnings)
}

fn variable(flag: &str) -> String {
    format!("ETCD_{}", flag.replace('-', "_").to_uppercase())
}

/// Makes a flag behave as in etcd.
///
/// It may come from the environment. A second list replaces the first one. A switch may have a value,
/// as in `--auto-tls=false`.
fn like_go(mut arg: Arg, variables: &Variables) -> Arg {
    let names = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
    if let Some(variable) = names.map(variable).find(|name| variables.contains_key(name)) {
        arg = arg.env(variable).hide_env(true);
    }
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

fn with_two_dashes(arg: OsString) -> OsString {
    match arg.to_str().and_then(|text| text.strip_prefix('-')) {
        Some(name) if !matches!(name, "h" | "V") && name.starts_with(char::is_alphabetic) => {
            format!("--{name}").into()
        }
        _ => arg,
    }
}

/// Adds the variable to an error about a value. clap names only the flag.
fn with_variable(error: clap::Error, command: &Command) -> clap::Error {
    let Some(ContextValue::String(invalid)) = error.get(ContextKind::InvalidArg) else {
        return error;
    };
    let flag = invalid.trim_start_matches('-').split([' ', '[']).next();
    let arg = command.get_arguments().find(|arg| arg.get_long() == flag);
    let Some(variable) = arg.and_then(Arg::get_env) else { return error };
    let text = error.to_string();
    let text = text.lines().next().unwrap_or_default().trim_start_matches("error: ");
    clap::Error::raw(error.kind(), format!("{text} (see {})\n", variable.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(args: &[&str]) -> Result<Settings, String> {
        let args = ["raftwire-etcd"].iter().chain(args).map(OsString::from);
        Settings::parse(args).map_err(|error| error.to_string())
    }

    #[test]
    fn each_lacking_flag_is_refused_or_gets_one_warning() {
        let unrelated = parse(&[]).unwrap().warnings.len();
        for setting in Lacking::all() {
            let flag = format!("--{}", setting.name);
            let arg = if setting.is_switch { flag.clone() } else { format!("{flag}=secret") };
            let said = match parse(&[&arg]) {
                Ok(Settings { warnings, .. }) => {
                    assert!(!setting.is_refused && warnings.len() == unrelated + 1, "{warnings:?}");
                    warnings.concat()
                }
                Err(error) => {
                    assert!(setting.is_refused, "{error}");
                    error
                }
            };
            assert!(said.contains(&format!("{flag}: this member ")), "{said}");
            assert!(!said.contains("secret"), "{said}");
        }
    }

    #[test]
    fn a_value_that_asks_for_nothing_new_is_accepted() {
        let args = ["--force-new-cluster=false", "--proxy", "off", "--wal-dir=", "-logger=zap"];
        assert_eq!(parse(&args).unwrap().warnings, parse(&[]).unwrap().warnings);
    }

    #[test]
    fn an_empty_file_or_list_of_names_is_none() {
        let args = [
            "--peer-cert-allowed-cn=",
            "--cert-file",
            "",
            "--tls-max-version=",
            "--name",
            "a-file",
        ];
        let Settings { flags, warnings, .. } = parse(&args).unwrap();
        assert!(flags.tls.peer_cert_allowed_cn.is_empty() && flags.tls.cert_file.is_none());
        assert_eq!(flags.name, "a-file");
        assert_eq!(warnings.iter().filter(|it| it.ends_with("its value is empty")).count(), 3);
    }

    #[test]
    fn names_all_refused_flags_at_once() {
        let error = parse(&["--wal-dir=/wal", "--enable-v2"]).unwrap_err();
        assert!(error.contains("--wal-dir") && error.contains("--enable-v2"), "{error}");
    }

    #[test]
    fn honours_the_old_names_of_flags() {
        let args = [
            "--experimental-snapshot-catchup-entries=7",
            "--experimental-peer-skip-client-san-verification",
        ];
        let Settings { flags, more, .. } = parse(&args).unwrap();
        assert_eq!(
            (flags.snapshot_catchup_entries, more.peer_skip_client_san_verification),
            (7, true)
        );
    }

    #[test]
    #[expect(deprecated, reason = "programs that use it must stay safe")]
    fn flags_alone_drop_no_setting() {
        let parse = |flag| Flags::parse(["raftwire-etcd", flag].into_iter().map(OsString::from));
        assert_eq!(parse("--name=a").unwrap().name, "a");
        assert!(parse("--client-cert-allowed-hostname=a").is_err());
    }
}
