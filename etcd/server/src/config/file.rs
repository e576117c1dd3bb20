//! Reads etcd's configuration file, in YAML or JSON.
//!
//! Most keys are the names of flags. Source: etcd `server/embed/config.go`.

mod yaml;

use super::command::{CONFIG_FILE, names};
use super::source::{Given, Origin, invalid};
use clap::{Arg, Command};
use std::fs::File;
use std::io::Read;
use std::path::Path;
use yaml::Entry;

/// The maximum size of the file.
const BYTES_MAX: u64 = 1 << 20;

const CLIENT: &str = "client-transport-security";
const PEER: &str = "peer-transport-security";

/// The sections of the file, and what the flags of their keys begin with.
const SECTIONS: [(&str, &str); 4] = [
    (CLIENT, ""),
    (PEER, "peer-"),
    ("socket-options", "socket-"),
    ("discovery-config", "discovery-"),
];

/// The keys whose flags have other names.
const RENAMED: [(&str, &str, &str); 3] = [
    (CLIENT, "allowed-hostname", "client-cert-allowed-hostname"),
    (PEER, "allowed-hostname", "peer-cert-allowed-hostname"),
    (PEER, "allowed-cn", "peer-cert-allowed-cn"),
];

/// The keys in `client-transport-security` that etcd knows, and that have no effect on this member.
const WITHOUT_EFFECT: [&str; 3] =
    ["client-cert-file", "client-key-file", "skip-client-san-verification"];

/// The keys with text values. A value such as `007` is no octal number there.
const TEXTS: [&str; 2] = ["name", "initial-cluster-token"];

/// The flags for TLS whose keys are in no section.
const SHARED_TLS: [&str; 4] =
    ["cipher-suites", "tls-min-version", "tls-max-version", "self-signed-cert-validity"];

/// Returns the settings in the file that `named` names.
pub(super) fn read(
    command: &Command,
    named: &Given,
    warnings: &mut Vec<String>,
) -> Result<Vec<Given>, clap::Error> {
    let path = Path::new(&named.text);
    let entries = read_text(path).and_then(|text| yaml::entries(&text));
    let entries = entries.map_err(|why| {
        invalid(format!("cannot read {}, which {} names: {why}", path.display(), named.origin))
    })?;
    let mut all: Vec<Given> = Vec::new();
    for Entry { keys, line, values } in entries {
        let origin = Origin::File { path: path.to_owned(), line, key: keys.join(".") };
        let refuse = |why: &str| invalid(format!("cannot honour {origin}: {why}"));
        check_values(&keys, &values).map_err(refuse)?;
        // As in etcd, an empty value stands for the default.
        if values.iter().all(String::is_empty) {
            if keys.len() > 1 && [CLIENT, PEER].contains(&&*keys[0]) {
                warnings.push(format!("ignored {origin}: its value is empty"));
            }
            continue;
        }
        let Some(arg) = find(command, &keys).map_err(|why| refuse(&why))? else {
            if is_about_tls(&keys) {
                return Err(refuse(
                    "it looks like a key for TLS. Check its name and its indentation",
                ));
            }
            warnings
                .push(format!("ignored {origin}: etcd has no such key, or it has no effect here"));
            continue;
        };
        let flag = arg.get_long().unwrap_or_default().to_owned();
        if let Some(other) = all.iter().find(|other| other.flag == flag) {
            return Err(invalid(format!("{origin} repeats {}. Remove one of them", other.origin)));
        }
        if values.len() > 1 && arg.get_value_delimiter().is_none() && !arg.is_hide_set() {
            return Err(invalid(format!("{origin} needs one value, and has a list")));
        }
        // As in etcd, 0 stands for the default. A certificate would expire at once.
        if flag == "self-signed-cert-validity" && values == ["0"] {
            continue;
        }
        all.push(Given { text: text(arg, &values.join(",")).into(), flag, origin });
    }
    Ok(all)
}

fn read_text(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? as u64 > BYTES_MAX {
        return Err("it is longer than 1 MiB".to_owned());
    }
    let text = str::from_utf8(&bytes).ok().filter(|text| !text.contains('\0'));
    Ok(text
        .ok_or("it is not UTF-8. Save it in that encoding")?
        .trim_start_matches('\u{feff}')
        .to_owned())
}

/// Refuses values that would mean something else here than in etcd.
fn check_values(keys: &[String], values: &[String]) -> Result<(), &'static str> {
    let are_names = keys.last().is_some_and(|key| key.starts_with("allowed-"));
    if are_names && values.iter().any(|name| name.is_empty() || name.contains(',')) {
        return Err("a name has a comma, or is empty. Write several names as a list");
    }
    let is_octal =
        |text: &String| text.len() > 1 && text.starts_with('0') && text.parse::<u64>().is_ok();
    if values.iter().any(is_octal) && keys.last().is_some_and(|key| !TEXTS.contains(&&**key)) {
        return Err("etcd reads a number that begins with 0 as octal. Write it without the zeros");
    }
    Ok(())
}

/// Returns whether an unknown key may be meant to protect a port.
fn is_about_tls(keys: &[String]) -> bool {
    let words = ["ca", "cert", "crl", "tls", "security", "allowed"];
    let has_word = |key: &String| key.split(['-', '_', '.']).any(|word| words.contains(&word));
    match keys {
        [section, key] if section == CLIENT && WITHOUT_EFFECT.contains(&&**key) => false,
        _ => keys.iter().any(has_word),
    }
}

/// Returns the flag of a key. Fails for a key that may ask for protection which the member would not give.
fn find<'a>(command: &'a Command, keys: &[String]) -> Result<Option<&'a Arg>, String> {
    let named = |flag: &str| {
        let arg = command.get_arguments().find(|arg| names(arg).any(|name| name == flag));
        arg.filter(|_| flag != CONFIG_FILE)
    };
    let is_for_tls = |arg: &Arg| arg.get_help_heading() == Some("TLS") && !arg.is_hide_set();
    let is_of_port = |arg: &Arg| is_for_tls(arg) && names(arg).all(|it| !SHARED_TLS.contains(&it));
    let not_of_port =
        || "the TLS of a port has no such key. Check its name and its indentation".to_owned();
    match keys {
        [key] if [CLIENT, PEER].contains(&&**key) => {
            Err("it needs keys, such as cert-file".to_owned())
        }
        // In etcd 3.5, keys with `experimental-` are in no section, even those for TLS.
        [key] if key.starts_with("experimental-") => Ok(named(key)),
        [key] if named(key).is_some_and(is_of_port) => Err(format!(
            "etcd would ignore it. The settings of a port belong below {CLIENT} or {PEER}"
        )),
        [key] => Ok(named(key)),
        [section, ..] if ["clienttlsinfo", "peertlsinfo"].contains(&&**section) => Err(format!(
            "move it below {CLIENT} or {PEER}. The keys for revoked certificates are client-crl-file \
            and crl-file there"
        )),
        [section, key] if section == CLIENT && key == "allowed-cn" => {
            Err("this member does not check the common names of clients".to_owned())
        }
        [section, key] if section == CLIENT && WITHOUT_EFFECT.contains(&&**key) => Ok(None),
        [section, key] => {
            let renamed = RENAMED.iter().find(|it| (it.0, it.1) == (section, key));
            let prefix = SECTIONS.iter().find(|it| it.0 == section);
            let flag =
                renamed.map(|it| it.2.to_owned()).or_else(|| Some(format!("{}{key}", prefix?.1)));
            let arg = flag.and_then(|flag| named(&flag));
            let is_of_section = |arg: &&Arg| is_of_port(arg) && !key.starts_with("peer-");
            match [CLIENT, PEER].contains(&&**section) {
                true => arg.filter(is_of_section).map(Some).ok_or_else(not_of_port),
                false => Ok(arg),
            }
        }
        [section, ..] if [CLIENT, PEER].contains(&&**section) => Err(not_of_port()),
        _ => Ok(None),
    }
}

/// Converts a value of the file into the text that its flag accepts.
fn text(arg: &Arg, value: &str) -> String {
    let is_duration =
        arg.get_value_names().is_some_and(|names| names.iter().any(|it| it == "DURATION"));
    if is_duration && value.bytes().all(|byte| byte.is_ascii_digit()) {
        return format!("{value}ns");
    }
    // A boolean flag. YAML has more words for false than Go's flags have.
    if arg.is_require_equals_set() && ["n", "no", "off"].contains(&&*value.to_lowercase()) {
        return "false".to_owned();
    }
    if arg.get_value_delimiter().is_none() {
        return value.to_owned();
    }
    value.split(',').map(str::trim).filter(|item| !item.is_empty()).collect::<Vec<_>>().join(",")
}
