//! Turns a value as people type it into the text that its flag parses. The rules hold for all sources.

use super::source::{Given, Origin, invalid};
use clap::Arg;
use std::any::TypeId;
use std::ffi::OsString;
use std::path::PathBuf;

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
        let is_named = |names: &[&str]| {
            arg.get_value_names().unwrap_or_default().iter().any(|it| names.contains(&it.as_str()))
        };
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

/// Returns the setting with its value in the plain form, or `None` if the value stands for the default.
///
/// No error has the value, because that may be a password.
pub(super) fn plain(arg: &Arg, given: Given) -> Result<Option<Given>, clap::Error> {
    let refuse = |why: &str| invalid(format!("{} {why}", given.origin));
    let (kind, flag) = (Kind::of(arg), &*given.flag);
    let Some(text) = given.text.to_str().filter(|_| kind != Kind::Text).map(unquoted) else {
        // With the carriage return, a path would name another directory.
        if given.text.as_encoded_bytes().ends_with(b"\r") {
            return Err(refuse(CARRIAGE_RETURN));
        }
        return Ok((!given.text.is_empty() || MAY_BE_EMPTY.contains(&flag)).then_some(given));
    };
    let is_in_file = matches!(given.origin, Origin::File { .. });
    let text = match kind {
        // The default of a switch may turn a protection off.
        Kind::Switch if text.is_empty() => return Err(refuse("is empty. Write true or false")),
        _ if text.is_empty() => return Ok(None),
        Kind::Switch => switch(text).to_owned(),
        Kind::List => list(flag, text).map_err(refuse)?,
        Kind::Number => number(text).map_err(refuse)?.unwrap_or_else(|| text.to_owned()),
        Kind::Duration if is_in_file => {
            number(text).map_err(refuse)?.map_or_else(|| text.to_owned(), |it| it + "ns")
        }
        Kind::Duration | Kind::Text | Kind::Word => text.to_owned(),
    };
    let is_default = text == "0" && ZERO_IS_DEFAULT.contains(&flag);
    Ok((!is_default).then(|| Given { text: text.into(), ..given }))
}

/// Takes off spaces and quotes. Docker leaves the quotes of a file of variables in the values.
fn unquoted(text: &str) -> &str {
    let text = text.trim();
    let inside = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).unwrap_or(text).trim()
}

/// Knows the words of Go's flags and those of YAML.
fn switch(text: &str) -> &str {
    match &*text.to_lowercase() {
        "true" | "t" | "yes" | "y" | "on" | "1" => "true",
        "false" | "f" | "no" | "n" | "off" | "0" => "false",
        _ => text,
    }
}

fn list(flag: &str, text: &str) -> Result<String, &'static str> {
    let mut items = Vec::new();
    for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
        // As in etcd, a repeated URL counts once. Port 0 is another port each time.
        if !(flag.ends_with("-urls") && !item.ends_with(":0") && items.contains(&item)) {
            items.push(item);
        }
    }
    // An empty list of allowed names would allow all names.
    if items.is_empty() {
        Err("has only commas. Remove it, or fill it in")
    } else {
        Ok(items.join(","))
    }
}

/// Returns the decimal digits of a whole number, or `None` if the text is no whole number.
///
/// Go and YAML allow `8_000` and `0x1f40`. Templates of Helm write `8e+03`.
fn number(text: &str) -> Result<Option<String>, &'static str> {
    let text = text.replace('_', "").to_lowercase();
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => (-1, digits),
        None => (1, text.strip_prefix('+').unwrap_or(&text)),
    };
    if !digits.starts_with(|it: char| it.is_ascii_digit()) {
        return Ok(None);
    }
    let with_radix = [("0x", 16), ("0o", 8), ("0b", 2)]
        .into_iter()
        .find_map(|(prefix, radix)| u64::from_str_radix(digits.strip_prefix(prefix)?, radix).ok());
    if digits.starts_with('0') && digits.parse::<u64>().is_ok_and(|it| it > 7) {
        return Err("begins with 0, which etcd reads as octal. Write it without the zeros");
    }
    let is_group = |digits: &str| digits.len() == 3 && digits.parse::<u16>().is_ok();
    if digits.split_once('.').is_some_and(|(_, rest)| is_group(rest)) {
        return Err("has a point that may separate thousands. Write only digits");
    }
    let value = with_radix.or_else(|| scientific(digits));
    Ok(value.map(|value| (sign * i128::from(value)).to_string()))
}

/// Parses `8`, `8.0` or `8.5e+09` without rounding.
fn scientific(text: &str) -> Option<u64> {
    let (digits, exponent) = text.split_once('e').unwrap_or((text, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let fraction = fraction.trim_end_matches('0');
    let zeros = exponent.parse::<u32>().ok()?.checked_sub(fraction.len().try_into().ok()?)?;
    format!("{whole}{fraction}").parse::<u64>().ok()?.checked_mul(10_u64.checked_pow(zeros)?)
}
