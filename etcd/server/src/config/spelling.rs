//! Turns a value as people type it into the text that its flag parses. The rules hold for all sources.

use super::hints::invalid_value;
use super::secrets::is_key_material;
use super::source::{Given, Origin, invalid};
use super::{numbers, urls};
use clap::Arg;
use std::any::TypeId;
use std::collections::HashSet;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

/// The flags for which etcd takes an empty text as it is. The id of the cluster depends on both.
const MAY_BE_EMPTY: [&str; 2] = ["name", "initial-cluster-token"];

/// The flags for which 0 means the default.
const ZERO_IS_DEFAULT: [&str; 3] =
    ["snapshot-count", "snapshot-catchup-entries", "self-signed-cert-validity"];

pub(super) const CARRIAGE_RETURN: &str =
    "ends with a carriage return. Save its file with the line ends of Unix";

/// What a flag takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Switch,
    Number,
    Duration,
    List,
    /// A name, a path or a password. Each byte of it counts.
    Text,
    /// A word from a fixed set, or a value with a syntax of its own.
    Word,
}

impl Kind {
    pub(super) fn of(arg: &Arg) -> Self {
        let is_named = |names: &[&str]| is_named(arg, names);
        let parsed = arg.get_value_parser().type_id();
        let is_one_of = |types: &[TypeId]| types.iter().any(|it| parsed == *it);
        let numbers = [
            TypeId::of::<u8>(),
            TypeId::of::<u32>(),
            TypeId::of::<u64>(),
            TypeId::of::<usize>(),
            TypeId::of::<i64>(),
        ];
        let texts = [TypeId::of::<String>(), TypeId::of::<PathBuf>(), TypeId::of::<OsString>()];
        if arg.is_require_equals_set() {
            Self::Switch
        } else if arg.get_value_delimiter().is_some() {
            Self::List
        } else if is_named(&["DURATION"]) {
            Self::Duration
        } else if is_one_of(&numbers) || is_named(&["AMOUNT", "COUNT", "BYTES", "SECONDS"]) {
            Self::Number
        } else if is_one_of(&texts) || is_named(&["TOKEN", "PASSWORD", "NAME[:PASSWORD]"]) {
            Self::Text
        } else {
            Self::Word
        }
    }
}

fn is_named(arg: &Arg, names: &[&str]) -> bool {
    arg.get_value_names().unwrap_or_default().iter().any(|it| names.contains(&it.as_str()))
}

/// Returns the setting with its value in the plain form, or `None` if the value stands for the default.
pub(super) fn plain(
    arg: &Arg,
    given: Given,
    warnings: &mut Vec<String>,
) -> Result<Option<Given>, clap::Error> {
    let refuse = |why: &str| invalid(format!("{} {why}", given.origin));
    let (kind, flag) = (Kind::of(arg), &*given.flag);
    let Some(text) = given.text.to_str().filter(|_| kind != Kind::Text).map(unquoted) else {
        check_text(arg, &given).map_err(refuse)?;
        return Ok((!given.text.is_empty() || MAY_BE_EMPTY.contains(&flag)).then_some(given));
    };
    let is_in_file = matches!(given.origin, Origin::File { .. });
    let text = match kind {
        // The default of a switch may turn a protection off.
        Kind::Switch if text.is_empty() => return Err(refuse("is empty. Write true or false")),
        _ if text.is_empty() => return Ok(None),
        Kind::Switch => switch(text).to_owned(),
        Kind::List => list(flag, text).map_err(|why| invalid_value(&given, &why))?,
        // etcd reads this one as a text, in which a 0 at the start means nothing.
        Kind::Number if is_named(arg, &["AMOUNT"]) && text.parse::<u64>().is_ok() => {
            text.to_owned()
        }
        Kind::Number => number(text, &given, warnings)?.unwrap_or_else(|| text.to_owned()),
        Kind::Duration if is_in_file => {
            number(text, &given, warnings)?.map_or_else(|| text.to_owned(), |it| it + "ns")
        }
        Kind::Duration | Kind::Text | Kind::Word => text.to_owned(),
    };
    let is_default = text == "0" && ZERO_IS_DEFAULT.contains(&flag);
    Ok((!is_default).then(|| Given { text: text.into(), ..given }))
}

/// Checks a name or a path. No error has the value, because that may be a secret.
fn check_text(arg: &Arg, given: &Given) -> Result<(), &'static str> {
    let text = given.text.to_string_lossy();
    let is_content = || is_key_material(&text) || text.trim().contains('\n');
    // With the carriage return, a path would name another directory.
    if text.ends_with('\r') {
        Err(CARRIAGE_RETURN)
    } else if is_named(arg, &["FILE"]) && is_content() && !Path::new(&given.text).exists() {
        Err("seems to have the content of a file. Save it in a file, and write the path")
    } else if is_named(arg, &["DOMAIN"]) && text.contains(['@', '/']) {
        Err("is no domain. Write only a name, such as example.com")
    } else {
        Ok(())
    }
}

/// Takes off spaces and quotes. Docker leaves the quotes of a file of variables in the values.
pub(super) fn unquoted(text: &str) -> &str {
    let text = text.trim();
    let inside = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).unwrap_or(text).trim()
}

pub(super) fn is_false(text: &str) -> bool {
    switch(text) == "false"
}

/// Knows the words of Go's flags and those of YAML.
pub(super) fn switch(text: &str) -> &str {
    match &*text.to_lowercase() {
        "true" | "t" | "yes" | "y" | "on" | "1" => "true",
        "false" | "f" | "no" | "n" | "off" | "0" => "false",
        _ => text,
    }
}

/// Parses a boolean environment variable. Returns `None` if the value is invalid.
pub(super) fn switch_variable(value: Option<&OsStr>, default: bool) -> Option<bool> {
    match switch(unquoted(value.unwrap_or_default().to_str()?)) {
        "" => Some(default),
        word => word.parse().ok(),
    }
}

fn list(flag: &str, text: &str) -> Result<String, String> {
    let (mut items, mut seen) = (Vec::new(), HashSet::new());
    let typed: Vec<_> = text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect();
    for (position, item) in typed.iter().enumerate() {
        let item = urls::plain(flag, item).map_err(|why| match typed.len() {
            1 => why,
            _ => format!("item {}: {why}", position + 1),
        })?;
        // As in etcd, a repeated URL counts once. Port 0 is another port each time.
        if !flag.ends_with("-urls") || item.ends_with(":0") || seen.insert(item.clone()) {
            items.push(item);
        }
    }
    // An empty list of allowed names would allow all names.
    if items.is_empty() {
        Err("it has only commas. Remove it, or fill it in".to_owned())
    } else {
        Ok(items.join(","))
    }
}

/// Returns the decimal digits of a whole number, or `None` if the text is no whole number.
///
/// A number that etcd reads otherwise than people do gets a warning.
fn number(
    text: &str,
    given: &Given,
    warnings: &mut Vec<String>,
) -> Result<Option<String>, clap::Error> {
    let (value, origin) = (numbers::whole(text), &given.origin);
    let is_group = |digits: &str| digits.len() == 3 && digits.parse::<u16>().is_ok();
    let has_group = text.split_once('.').is_some_and(|(_, rest)| is_group(rest));
    let advice = "its point may separate thousands. Write only digits";
    match (value, text.replace('_', "").parse::<i128>()) {
        (Some(value), _) if has_group && matches!(origin, Origin::File { .. }) => {
            warnings.push(format!("{origin} is {value}, as in etcd, although {advice}"));
        }
        _ if has_group => return Err(invalid_value(given, advice)),
        (Some(value), Ok(decimal)) if value != decimal => warnings
            .push(format!("{origin} begins with 0, so it is octal, as in etcd: {text} is {value}")),
        _ => {}
    }
    Ok(value.map(|value| value.to_string()))
}
