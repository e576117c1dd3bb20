//! Compares a database with the history.

use super::history::{brief, deletion};
use super::ledger::Ledger;
use crate::promise::{Promise, ensure};
use bytes::Bytes;
use prost::Message;
use raftwire_bolt::{Database, Options};
use raftwire_mvcc::KeyValue;
use raftwire_testkit::{Disk, FaultDisk};
use std::collections::BTreeMap;
use std::path::Path;

/// The values by bucket and key.
pub(crate) type Rows = BTreeMap<(Bytes, Bytes), Bytes>;

/// Checks the structure and the checksums of a database, and returns its rows.
pub(crate) fn read(file: &[u8]) -> Rows {
    try_read(file).unwrap_or_else(|error| Promise::Database.fail(&error.to_string()))
}

fn try_read(file: &[u8]) -> Result<Rows, raftwire_bolt::Error> {
    let (disk, path) = (FaultDisk::new(0), Path::new("/db"));
    disk.put(path, file);
    let database = Database::with_file(disk.open_database(path).unwrap(), &Options::default())?;
    database.verify()?;
    let (snapshot, mut rows) = (database.snapshot(), Rows::new());
    snapshot.check()?;
    for name in snapshot.buckets()? {
        for pair in snapshot.bucket(&name)?.unwrap().range(..) {
            let (key, value) = pair?;
            rows.insert((name.clone(), key), value);
        }
    }
    Ok(rows)
}

/// Returns the changes of keys that a database has, oldest first.
pub(crate) fn changes(rows: &Rows) -> Vec<KeyValue> {
    let change = |((_, id), value): (&(Bytes, Bytes), &Bytes)| {
        let pair = KeyValue::decode(value.clone()).unwrap();
        if pair.version > 0 {
            pair
        } else {
            deletion(pair.key, i64::from_be_bytes(id[..8].try_into().unwrap()))
        }
    };
    rows.iter().filter(|((bucket, _), _)| bucket == "key").map(change).collect()
}

/// Checks that the rows have the state of one revision, and all history that is not compacted. Returns that revision.
pub(crate) fn compare(rows: &Rows, ledger: &mut Ledger) -> i64 {
    let (changes, compacting) = (changes(rows), ledger.compacting);
    let last = changes.last().map_or(1, |it| it.mod_revision);
    ledger.check_at(last, move |history| {
        for revision in changes.chunk_by(|one, two| one.mod_revision == two.mod_revision) {
            history.check_is_whole(revision, "a database");
        }
        let kept = (compacting..=last).flat_map(|revision| history.changes(revision));
        let is_true = changes.iter().filter(|it| it.mod_revision >= compacting).eq(kept);
        ensure!(
            Database,
            is_true,
            "a database has other changes between the revisions {compacting} and {last}"
        );
        let newest: BTreeMap<_, _> = changes.iter().map(|it| (&it.key, it)).collect();
        let pairs = newest.values().copied().filter(|it| it.version > 0);
        let expected = history.pairs(last, b"\0", b"\0");
        ensure!(
            Database,
            pairs.clone().eq(&expected),
            "a database has {:?}, not {:?}",
            brief(pairs),
            brief(&expected)
        );
    });
    last
}
