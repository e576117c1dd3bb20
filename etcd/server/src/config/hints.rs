//! Says what to write instead of an invalid value.

use super::numbers;
use super::secrets::{is_secret, shown};
use super::source::{Given, invalid};
use super::spelling::Kind;
use clap::Arg;
use std::error::Error;

/// Returns the error for a value: what was given, where, and what to write.
pub(super) fn invalid_value(given: &Given, advice: &str) -> clap::Error {
    let Given { flag, text, origin } = given;
    invalid(match is_secret(flag) {
        true => format!("invalid value for {origin}: {advice}"),
        false => format!("invalid value {} for {origin}: {advice}", shown(&text.to_string_lossy())),
    })
}

/// Returns what to write for a flag whose parser has refused `text`.
pub(super) fn advice(arg: &Arg, text: &str, error: &clap::Error) -> String {
    // clap's own text repeats the value, which may have a secret.
    let cause = error.source().map(ToString::to_string);
    let words = arg.get_possible_values();
    let words: Vec<_> = words.iter().map(|word| word.get_name()).collect();
    let unit = arg.get_value_names().and_then(|names| names.first()).map_or("", |it| it.as_str());
    match (Kind::of(arg), cause) {
        (Kind::Switch, _) => "write true or false".to_owned(),
        _ if !words.is_empty() => format!("write one of {}", words.join(", ")),
        (Kind::Duration, _) if text.parse::<u64>().is_ok() => {
            format!("add a unit, as in {text}s or {text}ms")
        }
        (Kind::Number, cause) if unit != "AMOUNT" => for_number(unit, text, cause.as_deref()),
        (_, Some(cause)) => cause,
        (_, None) => "write it in UTF-8".to_owned(),
    }
}

fn for_number(unit: &str, text: &str, cause: Option<&str>) -> String {
    let what = match unit {
        "BYTES" => "a number of bytes",
        "MIB" => "a number of MiB",
        "MS" => "a number of milliseconds",
        "SECONDS" => "a number of seconds",
        "YEARS" => "a number of years",
        _ => "a whole number",
    };
    if let Some((min, max)) = cause.and_then(|it| it.split_once(" is not in ")?.1.split_once(".."))
    {
        return format!("write {what} from {min} to {}", max.trim_start_matches('='));
    }
    let time = numbers::duration(&text.replace(' ', ""));
    let meant = match unit {
        "BYTES" => bytes(text),
        "MIB" => bytes(text).map(|bytes| bytes >> 20),
        "MS" => time.map(|time| time.as_millis()),
        "SECONDS" => time.map(|time| time.as_secs().into()),
        _ => None,
    };
    match (meant, text.parse::<f64>()) {
        (Some(meant), _) => format!("write {what} without a unit: {meant}"),
        (_, Ok(number)) if number < 0.0 => format!("write {what} that is not negative"),
        (_, Ok(number)) if number.fract() == 0.0 => format!("it is too large. Write {what}"),
        _ => format!("write {what}, with only digits"),
    }
}

/// Reads a size such as `8GB` or `1.5 Mi`. Each unit counts in steps of 1024, as in etcd's documents.
fn bytes(text: &str) -> Option<u128> {
    let text = text.to_lowercase();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic)?);
    let unit = unit.trim_end_matches('b').trim_end_matches('i');
    let steps = ["", "k", "m", "g", "t"].iter().position(|it| *it == unit)?;
    let bytes = number.trim().parse::<f64>().ok()? * 1024_f64.powi(steps.try_into().ok()?);
    bytes.floor().to_string().parse().ok()
}
