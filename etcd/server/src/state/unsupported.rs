//! What etcd can have in its data, and this member cannot honour.
//!
//! The member refuses such data. [`super::entry`] has the same rule for the entries of the log.

use super::cluster_version::ClusterVersion;
use bytes::Bytes;
use raftwire_bolt::Snapshot;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use std::io;
use thiserror::Error;

/// Why the member must not go on. Each text says what to do.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum Unsupported {
    #[error(
        "it has keys, directories or users of the v2 API, which this member would lose. Run etcd instead, until \
        they are deleted and etcd has taken a snapshot (--snapshot-count)"
    )]
    V2,
    #[error("it needs etcd {0:?}, and this member is like etcd 3.7. Run etcd instead")]
    Version(String),
    #[error("its operation is unknown (fields {0:?}). Run the program that wrote it instead")]
    Operation(Vec<u64>),
    #[error("it cannot be decoded. If etcd cannot decode it either, restore a backup")]
    Malformed,
    #[error("its transactions are nested {0} levels deep. Run etcd instead")]
    Depth(usize),
}

impl Unsupported {
    /// Returns the error for the data or entry `what`.
    pub(crate) fn refuse(&self, what: impl std::fmt::Display) -> io::Error {
        io::Error::new(io::ErrorKind::Unsupported, format!("refused {what}: {self}"))
    }
}

/// Checks the version of a cluster or of a database.
pub(super) fn check_version(version: &[u8]) -> Result<(), Unsupported> {
    let version = String::from_utf8_lossy(version);
    match ClusterVersion::parse(&version) {
        Some(parsed) if parsed <= ClusterVersion::NEWEST => Ok(()),
        _ => Err(Unsupported::Version(version.chars().take(32).collect())),
    }
}

/// Returns a value of a database.
pub(crate) fn value(
    database: &Snapshot,
    bucket: &str,
    key: &[u8],
) -> Result<Option<Bytes>, raftwire_bolt::Error> {
    database.bucket(bucket.as_bytes())?.map_or(Ok(None), |bucket| bucket.get(key))
}

/// Returns what the member cannot honour in a database.
pub(crate) fn in_database(
    database: &Snapshot,
) -> Result<Option<Unsupported>, raftwire_bolt::Error> {
    let versions = [
        value(database, "cluster", b"clusterVersion")?,
        value(database, "meta", b"storageVersion")?,
    ];
    Ok(versions.iter().flatten().find_map(|version| check_version(version).err()))
}

/// Checks the data of a raft snapshot, which is a dump of the v2 store.
///
/// `/0` has the members, and `/1` the keys. `/2` has the directories `users` and `roles`, which stay
/// when they are empty. Data that is not such a dump passes, because reading the members fails later.
pub(crate) fn check_v2_store(dump: &[u8]) -> Result<(), Unsupported> {
    #[derive(Deserialize)]
    struct Dump {
        #[serde(rename = "Root")]
        root: Node<Node<Node<IgnoredAny>>>,
    }
    #[derive(Deserialize)]
    struct Node<Child> {
        #[serde(rename = "Children")]
        children: Option<BTreeMap<String, Child>>,
    }
    impl<Child> Node<Child> {
        fn children(&self) -> impl Iterator<Item = (&String, &Child)> {
            self.children.iter().flatten()
        }
    }
    let Ok(Dump { root }) = serde_json::from_slice(dump) else { return Ok(()) };
    let has_data = root.children().any(|(name, dir)| match name.as_str() {
        "0" => false,
        "2" => dir.children().any(|(_, list)| list.children().next().is_some()),
        _ => dir.children().next().is_some(),
    });
    if has_data { Err(Unsupported::V2) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire_bolt::{Batch, Database};

    #[test]
    fn finds_what_a_database_needs() {
        let newer = || Some(Unsupported::Version("3.8.0".into()));
        for (bucket, key, value, expected) in [
            ("cluster", "clusterVersion", "3.8.0", newer()),
            ("meta", "storageVersion", "3.8.0", newer()),
            ("meta", "storageVersion", "3.7.0", None),
        ] {
            let file = Box::new(tempfile::tempfile().unwrap());
            let database = Database::with_file(file, &Default::default()).unwrap();
            let mut batch = Batch::new();
            batch.put(bucket, key, value);
            database.commit(batch).unwrap();
            assert_eq!(in_database(&database.snapshot()).unwrap(), expected, "{key}: {value}");
        }
    }

    #[test]
    fn finds_keys_and_users_of_the_v2_api() {
        let dir = |name: &str, children: &str| format!(r#""{name}":{{"Children":{{{children}}}}}"#);
        let key = r#""_hidden":{"Value":"v","Children":null}"#;
        let deep = (0..200).fold(String::new(), |inner, _| dir("d", &inner));
        for (top, expected) in [
            (dir("0", &dir("members", key)), Ok(())),
            (dir("1", ""), Ok(())),
            (dir("1", key), Err(Unsupported::V2)),
            (dir("1", &dir("empty", "")), Err(Unsupported::V2)),
            (dir("1", &deep), Err(Unsupported::V2)),
            (dir("2", &dir("users", "")), Ok(())),
            (dir("2", &dir("users", key)), Err(Unsupported::V2)),
        ] {
            let dump = format!("{{{}}}", dir("Root", &top));
            assert_eq!(check_v2_store(dump.as_bytes()), expected, "{dump}");
        }
    }
}
