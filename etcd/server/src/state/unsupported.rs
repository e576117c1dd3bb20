//! What etcd can have in its data, and this member cannot honour.
//!
//! The member refuses such data. [`super::entry`] has the same rule for the entries of the log.

use super::cluster_version::ClusterVersion;
use bytes::Bytes;
use raftwire_bolt::Snapshot;
use std::io;
use thiserror::Error;

/// Why the member must not go on. Each text says what to do.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum Unsupported {
    #[error("its key of the v2 API has {0} levels. Run etcd instead")]
    KeyDepth(usize),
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
}
