//! The file of a node: the entries of its log and a few named values, in redb.
//!
//! They have the network's format, because JSON cannot keep each command. The leader would stop at an infinite `f64`.

use raftwire_openraft::{BoxError, Serde};
use redb::{
    Database, DatabaseError, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction,
};
use serde::{Serialize, de::DeserializeOwned};
use std::fs::File;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;

const ENTRIES: TableDefinition<u64, &[u8]> = TableDefinition::new("entries");
const VALUES: TableDefinition<&str, &[u8]> = TableDefinition::new("values");

/// A type that the store can read. A strict reader writes the value again, to find a dropped field.
pub trait Stored: Serialize + DeserializeOwned {}

impl<T: Serialize + DeserializeOwned> Stored for T {}

/// Each change is atomic, and is on the disk when its call returns.
#[derive(Clone)]
pub struct Disk(Arc<Database>);

impl Disk {
    /// Opens or creates the file. Only one process can have it open.
    pub async fn open(path: &Path) -> io::Result<Self> {
        let failed = |error: DatabaseError| {
            io::Error::other(format!("cannot open {}: {error}", path.display()))
        };
        // redb would create a file that all users can read.
        open_private(path).map_err(|error| failed(error.into()))?;
        let disk = Self(Arc::new(Database::create(path).map_err(failed)?));
        disk.write(|change| {
            change.open_table(ENTRIES)?;
            change.open_table(VALUES)?;
            Ok(())
        })
        .await?;
        Ok(disk)
    }

    pub fn get<T: Stored>(&self, name: &str) -> io::Result<Option<T>> {
        self.read(|view| {
            let table = view.open_table(VALUES)?;
            Ok(table.get(name)?.map(|it| decode(it.value())).transpose()?)
        })
    }

    pub async fn set(&self, name: &'static str, value: &impl Stored) -> io::Result<()> {
        let value = Serde::save_checked(value)?;
        self.write(move |change| set(change, name, &value)).await
    }

    pub fn entries<T: Stored>(&self, range: impl RangeBounds<u64>) -> io::Result<Vec<T>> {
        self.read(|view| {
            let table = view.open_table(ENTRIES)?;
            let entries = table.range(bounds(range))?;
            entries.map(|it| Ok(decode(it?.1.value())?)).collect()
        })
    }

    pub fn last_entry<T: Stored>(&self) -> io::Result<Option<T>> {
        self.read(|view| {
            let table = view.open_table(ENTRIES)?;
            Ok(table.last()?.map(|it| decode(it.1.value())).transpose()?)
        })
    }

    /// Appends entries. If one cannot be decoded again, this stores none of them, because that entry would prevent a restart.
    pub async fn append<T: Stored>(&self, entries: Vec<(u64, T)>) -> io::Result<()> {
        let encode = |(index, entry)| {
            let bytes = Serde::save(&entry)?;
            decode::<T>(&bytes).map_err(|error| {
                let advice = "restart the node, and write with the forwarder";
                io::Error::other(format!("entry {index} cannot be read again: {error}: {advice}"))
            })?;
            Ok((index, bytes))
        };
        let entries = entries.into_iter().map(encode).collect::<io::Result<Vec<_>>>()?;
        self.write(move |change| {
            let mut table = change.open_table(ENTRIES)?;
            for (index, entry) in entries {
                table.insert(index, &entry[..])?;
            }
            Ok(())
        })
        .await
    }

    /// Removes the entries from `first` on.
    pub async fn truncate(&self, first: u64) -> io::Result<()> {
        self.write(move |change| remove(change, first..)).await
    }

    /// Removes the entries up to `last`, and keeps the `id` of that entry as the value "purged".
    pub async fn purge(&self, last: u64, id: &impl Serialize) -> io::Result<()> {
        let id = Serde::save(id)?;
        self.write(move |change| remove(change, ..=last).and(set(change, "purged", &id))).await
    }

    fn read<T>(
        &self,
        read: impl FnOnce(redb::ReadTransaction) -> Result<T, BoxError>,
    ) -> io::Result<T> {
        read(self.0.begin_read().map_err(io::Error::other)?).map_err(io::Error::other)
    }

    async fn write(
        &self,
        write: impl FnOnce(&WriteTransaction) -> Result<(), BoxError> + Send + 'static,
    ) -> io::Result<()> {
        let database = self.0.clone();
        // An fsync must not block a thread that also sends heartbeats.
        let task = tokio::task::spawn_blocking(move || -> Result<(), BoxError> {
            let change = database.begin_write()?;
            write(&change)?;
            Ok(change.commit()?)
        });
        task.await?.map_err(io::Error::other)
    }
}

/// Opens a file, or creates one that only its owner can read.
pub fn open_private(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.read(true).write(true).create(true).truncate(false).open(path)
}

/// Encodes a state for another node, as JSON if that loses nothing. The first version of this store reads only JSON.
///
/// A state with a `HashMap`, or with keys that are no strings, may count as inexact. If no node has that version, call
/// `Serde::save_checked` instead, which is faster.
pub fn export<T: Stored>(state: &T) -> io::Result<Vec<u8>> {
    let (exact, mut json) = (Serde::save(state)?, vec![b' ']);
    let is_exact = serde_json::to_writer(&mut json, state).is_ok()
        && decode::<T>(&json).and_then(|copy| Serde::save(&copy)).is_ok_and(|copy| copy == exact);
    if is_exact { Ok(json) } else { Serde::save_checked(state) }
}

/// Fails at a field or a variant that `T` lacks, so that an old program never has another state than a new one.
pub fn decode<T: Stored>(bytes: &[u8]) -> io::Result<T> {
    match bytes.first() {
        // JSON of `export`. serde_json would drop an unknown field.
        Some(b' ') => Serde::load(&Serde::save(&from_json::<serde_json::Value>(bytes)?)?),
        // JSON of the first version.
        Some(b'!'..) => from_json(bytes),
        _ => Serde::load(bytes),
    }
}

/// Omits the text of an error, because serde_json quotes values, and openraft logs the text.
fn from_json<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    serde_json::from_slice(bytes).map_err(|error| {
        let (kind, column) = (error.classify(), error.column());
        io::Error::other(format!("invalid JSON: {kind:?} error at column {column}"))
    })
}

fn set(change: &WriteTransaction, name: &str, value: &[u8]) -> Result<(), BoxError> {
    change.open_table(VALUES)?.insert(name, value)?;
    Ok(())
}

fn remove(change: &WriteTransaction, range: impl RangeBounds<u64>) -> Result<(), BoxError> {
    Ok(change.open_table(ENTRIES)?.retain_in(bounds(range), |_, _| false)?)
}

fn bounds(range: impl RangeBounds<u64>) -> (Bound<u64>, Bound<u64>) {
    (range.start_bound().cloned(), range.end_bound().cloned())
}
