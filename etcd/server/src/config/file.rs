//! Reads etcd's configuration file, in YAML or JSON.

pub(super) mod keys;
mod syntax;
mod tree;
mod yaml;

use super::command::{self, CONFIG_FILE};
use super::secrets::is_key_material;
use super::source::{Given, Origin, invalid};
use super::spelling::{Kind, is_false, plain};
use clap::{Arg, Command};
use keys::{RENAMED, SECTIONS, in_section};
use std::fs::File;
use std::io::Read;
use std::path::Path;
use yaml::{Field, Lost};

/// The maximum size of the file.
const BYTES_MAX: u64 = 1 << 20;

/// The flags in whose values etcd keeps the line break at the end of a block, and starts.
const KEEP_LINE_BREAK: [&str; 7] = [
    "name",
    "data-dir",
    "wal-dir",
    "initial-cluster-token",
    "discovery-token",
    "discovery-user",
    "discovery-password",
];

/// What a key stands for.
enum KeyKind<'a> {
    Flag(&'a Arg),
    /// A flag that etcd reads only as this key of a section.
    Misplaced(&'a Arg, String),
    Nothing,
}

/// Returns the settings in the file that `named` names, with their values in the plain form.
pub(super) fn read(
    command: &Command,
    named: &Given,
    warnings: &mut Vec<String>,
) -> Result<Vec<Given>, clap::Error> {
    let path = Path::new(&named.text);
    let fields = read_text(path).and_then(|text| yaml::fields(&text));
    let fields = fields.map_err(|why| {
        invalid(format!("cannot read {}, which {} names: {why}", path.display(), named.origin))
    })?;
    if fields.is_empty() {
        warnings.push(format!("{} has no keys, so each setting has its default", path.display()));
    }
    let (mut all, mut misplaced) = (Vec::<Given>::new(), Vec::new());
    for Field { keys, line, values, is_aliased, lost } in fields {
        let key = keys.join(".");
        let key = if is_key_material(&key) { "a key".to_owned() } else { key };
        let origin = Origin::File { path: path.to_owned(), line, key };
        let refuse = |why: &str| invalid(format!("cannot honour {origin}: {why}"));
        if is_aliased && is_only_for_anchors(command, &keys) {
            continue;
        }
        let is_empty = values.iter().all(String::is_empty);
        let is_off = is_empty || matches!(&values[..], [only] if is_false(only));
        if let Some(lost) = lost {
            let why = match lost {
                Lost::Replaced(line) => format!("line {line} replaces it"),
                Lost::LaterDocument => "etcd reads only the first document".to_owned(),
            };
            if !is_off && (keys[0] == "discovery-config" || keys.iter().any(|it| is_about_tls(it)))
            {
                return Err(refuse(&format!("{why}. Write each key and each section once")));
            }
            warnings.push(format!("ignored {origin}: {why}"));
            continue;
        }
        let are_names = keys.last().is_some_and(|key| key.starts_with("allowed-"));
        if are_names && values.iter().any(|name| name.trim().is_empty() || name.contains(',')) {
            return Err(refuse("a name has a comma, or is empty. Write several names as a list"));
        }
        let is_in_section_for_tls = keys.len() > 1 && keys[0].ends_with("-transport-security");
        let (arg, right_key) = match key_kind(command, &keys) {
            // As in etcd, null stands for the default.
            _ if values.is_empty() => continue,
            _ if is_empty && is_in_section_for_tls => continue,
            Ok(KeyKind::Flag(arg)) => (arg, None),
            Ok(KeyKind::Misplaced(arg, key)) => (arg, Some(key)),
            _ if is_empty => continue,
            Ok(KeyKind::Nothing) if is_off && is_in_section_for_tls => continue,
            Ok(KeyKind::Nothing) => {
                let why = "etcd has no such key, or it has no effect here";
                warnings.push(format!("ignored {origin}: {why}"));
                continue;
            }
            Err(why) => return Err(refuse(&why)),
        };
        if values.len() > 1 && Kind::of(arg) != Kind::List && !arg.is_hide_set() {
            return Err(invalid(format!("{origin} needs one value, and has a list")));
        }
        let flag = arg.get_long().unwrap_or_default().to_owned();
        let text = with_line_break(&flag, values.join(","));
        if text.ends_with('\n') {
            warnings.push(format!(
                "{origin} ends with a line break, which is part of the value, as in etcd"
            ));
        }
        let given = Given { flag, text: text.into(), origin };
        let Some(given) = plain(arg, given, warnings)? else { continue };
        if let Some(key) = right_key {
            misplaced.push((given, arg, key));
        } else if let Some(other) = all.iter().find(|other| other.flag == given.flag) {
            // A file for several releases has the old and the new name.
            if other.text == given.text {
                continue;
            }
            let (first, second) = (&other.origin, given.origin);
            return Err(invalid(format!("{second} repeats {first}. Remove one of them")));
        } else {
            all.push(given);
        }
    }
    // k3s and RKE2 write extra arguments outside of the sections. That is harmless if it changes nothing.
    for (Given { flag, text, origin }, arg, key) in misplaced {
        let in_effect = all.iter().find(|it| it.flag == flag).map(|it| it.text.as_os_str());
        let default = || arg.get_default_values().first().map(|it| it.as_os_str());
        if in_effect.or_else(default) != Some(text.as_os_str()) {
            let why = format!("etcd would ignore it. Its key is {key}");
            return Err(invalid(format!("cannot honour {origin}: {why}")));
        }
    }
    Ok(all)
}

/// Returns whether the first key means nothing to etcd. People keep their anchors below such a key.
fn is_only_for_anchors(command: &Command, keys: &[String]) -> bool {
    // This word is in a misspelt section for TLS.
    keys.first().is_some_and(|first| {
        !first.contains("transport")
            && SECTIONS.iter().all(|section| section.name != first)
            && RENAMED.iter().all(|(key, _)| key != first)
            && command::find(command, first).is_none()
    })
}

/// Keeps or removes the line breaks with which a block after `|` or `>` ends.
fn with_line_break(flag: &str, text: String) -> String {
    let short = text.trim_end_matches('\n');
    // A member keeps the directory that it has.
    let exists = |path: &str| Path::new(path).exists();
    let has_short_dir = || flag.ends_with("-dir") && !exists(&text) && exists(short);
    if KEEP_LINE_BREAK.contains(&flag) && !has_short_dir() { text } else { short.to_owned() }
}

/// Reads UTF-8, or UTF-16 with a byte order mark, as PowerShell writes it.
fn read_text(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? as u64 > BYTES_MAX {
        return Err("it is longer than 1 MiB".to_owned());
    }
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let units = bytes.chunks(2).map(|pair| pair.try_into().ok().map(unit));
        String::from_utf16(&units.collect::<Option<Vec<_>>>()?).ok()
    };
    let text = match bytes[..] {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes),
        _ => str::from_utf8(&bytes).ok().map(str::to_owned),
    };
    let text = text.filter(|text| !text.contains('\0'));
    let text = text.ok_or("it is not UTF-8. Save it in that encoding")?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Fails for a key that may ask for something which the member would not do.
fn key_kind<'a>(command: &'a Command, keys: &[String]) -> Result<KeyKind<'a>, String> {
    let find = |flag: &str| command::find(command, flag).filter(|_| flag != CONFIG_FILE);
    let Some((first, below)) = keys.split_first() else { return Ok(KeyKind::Nothing) };
    if let Some(section) = SECTIONS.iter().find(|section| section.name == first) {
        let key = below.join(".");
        if let Some((_, flag)) = section.keys.iter().find(|(other, _)| *other == key) {
            return Ok(find(flag).map_or(KeyKind::Nothing, KeyKind::Flag));
        }
        if section.is_strict {
            let keys: Vec<_> = section.keys.iter().map(|(key, _)| *key).collect();
            return Err(format!("below {first}, this member has only {}", keys.join(", ")));
        }
    }
    let flag = RENAMED.iter().find(|(key, _)| key == first).map_or(&**first, |(_, flag)| flag);
    match find(flag) {
        Some(_) if !below.is_empty() => {
            Err(format!("{first} has no keys below it. Write its value as for the flag, in quotes"))
        }
        Some(arg) => Ok(match in_section(flag) {
            Some(key) => KeyKind::Misplaced(arg, key),
            None => KeyKind::Flag(arg),
        }),
        None if keys.iter().any(|key| is_about_tls(key)) => {
            Err("it looks like a key for TLS. Check its name and its indentation".to_owned())
        }
        None => Ok(KeyKind::Nothing),
    }
}

/// Returns whether an unknown key may be meant to protect a port.
fn is_about_tls(key: &str) -> bool {
    // etcd also fills its internal types from the file. `ClientTLSInfo.CRLFile` works there.
    let words = ["ca", "cert", "crl", "tls", "security", "allowed", "clienttlsinfo", "peertlsinfo"];
    key.split(|it: char| !it.is_ascii_alphanumeric()).any(|word| words.contains(&word))
}

#[cfg(test)]
mod tests;
