//! Generates `docs/flags.md`, and compares the flags with those of real etcd.

use super::command::{self, CONFIG_FILE, names};
use super::file::keys::in_section;
use super::lacking::Lacking;
use super::settings::Settings;
use super::values::Values;
use super::variables::{self, OWN};
use clap::Arg;
use std::collections::BTreeMap;
use std::path::Path;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/flags.md");
/// The text above this line is written, and the text below it is generated.
const MARK: &str =
    "<!-- generated: UPDATE=1 cargo test -p raftwire-etcd --lib config::reference -->\n";

fn code(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{text}`") }
}

fn row(cells: &[&str]) -> String {
    let cells: Vec<_> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    format!("| {} |\n", cells.join(" | "))
}

fn table(title: &str, columns: &[&str], rows: impl Iterator<Item = String>) -> String {
    let (first_row, rule) = (row(columns), "|---".repeat(columns.len()));
    format!("\n## {title}\n\n{first_row}{rule}|\n{}", rows.collect::<String>())
}

fn honoured_row(arg: &Arg) -> String {
    let help = arg.get_help().unwrap().to_string();
    let defaults: Vec<_> = arg.get_default_values().iter().map(|it| it.to_str().unwrap()).collect();
    let (mut meaning, default) = match help.split_once(" [default: ") {
        Some((help, default)) => (help.to_owned(), default.trim_end_matches(']').to_owned()),
        None => (help, code(&defaults.join(","))),
    };
    let words: Vec<_> = arg.get_possible_values().iter().map(|it| code(it.get_name())).collect();
    if !words.is_empty() && !arg.is_hide_possible_values_set() {
        meaning += &format!(". One of {}", words.join(", "));
    }
    meaning.extend(names(arg).skip(1).map(|name| format!(". Older name: `--{name}`")));
    let flag = arg.get_long().unwrap();
    let key = in_section(flag).or_else(|| (flag != CONFIG_FILE).then(|| flag.to_owned()));
    let [variable, key] = [variables::name(flag), key.unwrap_or_default()].map(|it| code(&it));
    row(&[&format!("`--{flag}`"), &default, &variable, &key, &meaning])
}

/// Returns one row for settings that get the same treatment.
fn lacking_row(settings: &[Lacking]) -> String {
    let flag = |it: &Lacking| match in_section(it.name) {
        Some(key) => format!("`--{}` (key `{key}`)", it.name),
        None => format!("`--{}`", it.name),
    };
    let (flags, first) = (settings.iter().map(flag).collect::<Vec<_>>(), settings[0]);
    let honoured: Vec<_> = first.honoured.iter().map(|it| code(it)).collect();
    let honoured = if first.takes_any_value() { "any value".into() } else { honoured.join(", ") };
    row(&[&flags.join(", "), &honoured, first.instead])
}

fn tables() -> String {
    let command = command::all();
    let is_lacking = |arg: &Arg| arg.get_help().is_none();
    let honoured: Vec<_> = command.get_arguments().filter(|arg| !is_lacking(arg)).collect();
    let heading = |arg: &Arg| arg.get_help_heading().unwrap_or("Member").to_owned();
    let (mut headings, mut rows) = (Vec::new(), Vec::new());
    for title in honoured.iter().map(|arg| heading(arg)) {
        if !headings.contains(&title) {
            rows.push(row(&[&format!("**{title}**"), "", "", "", ""]));
            rows.extend(
                honoured.iter().filter(|it| heading(it) == title).map(|it| honoured_row(it)),
            );
            headings.push(title);
        }
    }
    let columns = ["flag", "default", "variable", "key", "meaning"];
    let mut text = table("Honoured", &columns, rows.into_iter());
    let own = OWN.iter().map(|&(name, default, meaning)| row(&[&code(name), default, meaning]));
    text += &table("Settings that etcd does not have", &["variable", "default", "meaning"], own);
    for (title, is_refused) in [("Accepted with a warning", false), ("Refused", true)] {
        let all: Vec<_> = Lacking::all().filter(|it| it.is_refused == is_refused).collect();
        let alike = all.chunk_by(|a, b| (a.honoured, a.instead) == (b.honoured, b.instead));
        text +=
            &table(title, &["flags", "except for", "because this member"], alike.map(lacking_row));
    }
    text
}

#[test]
fn the_page_has_the_flags_of_the_program() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (written, _) = page.split_once(MARK).unwrap();
    let expected = format!("{written}{MARK}{}", tables());
    if std::env::var_os("UPDATE").is_some() {
        return std::fs::write(PAGE, expected).unwrap();
    }
    assert!(page == expected, "docs/flags.md is stale. Run the command in this line: {MARK}");
}

/// Returns the texts in the source below `path` that begin with `RAFTWIRE_`.
fn own_variables(path: &Path) -> Vec<String> {
    if path.is_dir() {
        let entries = std::fs::read_dir(path).unwrap();
        return entries.flat_map(|entry| own_variables(&entry.unwrap().path())).collect();
    }
    let is_test = path.ends_with("reference.rs") || path.ends_with("tests.rs");
    let source = std::fs::read_to_string(path).ok().filter(|_| !is_test).unwrap_or_default();
    let is_name = |text: &&str| text.bytes().all(|it| it.is_ascii_uppercase() || it == b'_');
    let names = source.split('"').filter(|it| it.starts_with("RAFTWIRE_") && *it != "RAFTWIRE_");
    names.filter(is_name).map(str::to_owned).collect()
}

#[test]
fn the_table_has_each_variable_that_the_source_reads() {
    let names = own_variables(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
    for name in &names {
        assert!(OWN.iter().any(|(own, ..)| own == name), "config/variables.rs lacks {name}");
    }
    // One of the places is the table itself.
    assert!(OWN.iter().all(|(own, ..)| names.iter().filter(|it| it == own).count() > 1));
}

/// Returns each flag in the help of a release, with its default if the help has one.
fn flags_of_etcd(release: &str) -> BTreeMap<String, String> {
    let peers = std::env::var_os("RAFTWIRE_PEERS").expect("RAFTWIRE_PEERS names the Go programs");
    let program = Path::new(&peers).join(format!("member-{release}"));
    let output =
        raftwire_testkit::process::command(program).args(["etcd", "--help"]).output().unwrap();
    let help = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let flag = |line: &str| {
        let line = line.strip_prefix("  --")?;
        let (flag, default) = line.split_once(' ').unwrap_or((line, ""));
        Some((flag.to_owned(), default.trim().trim_matches('\'').to_owned()))
    };
    let flags: BTreeMap<_, _> = help.lines().filter_map(flag).collect();
    assert!(flags.len() >= 80, "{help}");
    flags
}

#[test]
#[ignore = "needs real etcd: .ci/run interop"]
fn the_page_has_each_flag_of_real_etcd_and_the_program_has_no_other() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let flags = ["3.4", "3.6", "3.7"].into_iter().flat_map(flags_of_etcd);
    let flags: BTreeMap<_, _> = flags.collect();
    let missing: Vec<_> = flags.keys().filter(|it| !page.contains(&format!("`--{it}`"))).collect();
    assert!(missing.is_empty(), "{missing:?}");
    // etcd would not start from a unit file that has such a flag.
    let command = command::honoured();
    let shown = command.get_arguments().filter(|arg| !arg.is_hide_set());
    let own = shown.filter_map(Arg::get_long).filter(|flag| !flags.contains_key(*flag));
    assert_eq!(own.collect::<Vec<_>>(), [""; 0]);
}

#[test]
#[ignore = "needs real etcd: .ci/run interop"]
fn the_defaults_are_those_of_real_etcd() {
    let differs = |(flag, default): &(String, String)| {
        let args = ["raftwire-etcd".to_owned(), format!("--{flag}={default}")];
        let settings = Settings::read(args.into_iter().map(Into::into), std::iter::empty());
        !default.is_empty() && !settings.is_ok_and(|it| it.values == Values::default())
    };
    let different = flags_of_etcd("3.7").into_iter().filter(differs).map(|(flag, _)| flag);
    let expected = [
        // Without this flag, the member sets the pace of a compaction.
        "compaction-batch-limit",
        // These two follow the name, as in etcd.
        "data-dir",
        "initial-cluster",
        // The default is 10000, to bound the memory of a connection.
        "max-concurrent-streams",
    ];
    assert_eq!(different.collect::<Vec<_>>(), expected);
}
