//! Reads the environment. The variable for `--data-dir` is `ETCD_DATA_DIR`.

use super::command::names;
use super::source::{Given, Origin};
use clap::{Arg, Command};
use std::collections::BTreeMap;
use std::ffi::OsString;

/// The settings that etcd does not have, with their defaults and meanings.
///
/// They have no flags, so that one unit file serves both programs.
pub(super) const OWN: &[(&str, &str, &str)] = &[
    (
        "RAFTWIRE_CLIENT_THREADS",
        "one less than the processors",
        "How many threads serve clients, from 1 to 64",
    ),
    (
        "RAFTWIRE_CLUSTER_VERSION",
        "none: the etcd members decide",
        "Raises the version of the cluster to this release, from 3.4 to 3.7, and holds it there",
    ),
    (
        "RAFTWIRE_DNS_SERVERS",
        "those in /etc/resolv.conf",
        "Name servers for --discovery-srv, separated by commas",
    ),
    (
        "RAFTWIRE_EARLY_COMMIT",
        "off",
        "Whether a follower answers a write after one round trip: auto if it is far from the leader, always, or off. True means auto",
    ),
    (
        "RAFTWIRE_MEND",
        "true",
        "Whether the member replaces its damaged database with a copy from a healthy member, and gives such copies",
    ),
    (
        "RAFTWIRE_PEER_COMPRESSION",
        "false",
        "Whether the member compresses what it sends to members that have this setting too. Sizes can then betray secrets, also under TLS",
    ),
    (
        "RAFTWIRE_SCRUB_BYTES_PER_SECOND",
        "1048576",
        "How fast the member reads its database to find damage. 0 turns that off",
    ),
    (
        "RAFTWIRE_SNAPSHOT_BYTES_PER_SECOND",
        "0",
        "How fast the member sends snapshots, unless the load needs more. 0 means no limit",
    ),
];

/// Returns the variable for a flag.
pub(super) fn name(flag: &str) -> String {
    format!("ETCD_{}", flag.replace('-', "_").to_uppercase())
}

/// Returns the settings among `variables`. As in etcd, an empty one counts as none.
pub(super) fn read(
    command: &Command,
    variables: impl Iterator<Item = (OsString, OsString)>,
    warnings: &mut Vec<String>,
) -> Vec<Given> {
    let variables = variables.map(|(name, value)| (name.to_string_lossy().into_owned(), value));
    let mut variables: BTreeMap<_, _> = variables.filter(|(_, value)| !value.is_empty()).collect();
    let given = |arg: &Arg| {
        let (name, text) = names(arg).find_map(|flag| variables.remove_entry(&name(flag)))?;
        Some(Given { flag: arg.get_long()?.to_owned(), text, origin: Origin::Variable(name) })
    };
    let given = command.get_arguments().filter_map(given).collect();
    for name in variables.keys().map(|name| name.escape_debug().to_string()) {
        let why = if name.starts_with("ETCD_") {
            "etcd has no such variable, or a newer name replaces it"
        } else if name.starts_with("RAFTWIRE_") && OWN.iter().all(|(own, ..)| *own != name) {
            "this member has no such variable"
        } else {
            continue;
        };
        warnings.push(format!("ignored {name}: {why}"));
    }
    given
}
