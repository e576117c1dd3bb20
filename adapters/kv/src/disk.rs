//! The file of a node: the entries of its log and a few named values, as JSON in redb.

use raftwire_openraft::BoxError;
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};
use serde::{Serialize, de::DeserializeOwned};
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;

const ENTRIES: TableDefinition<u64, &[u8]> = TableDefinition::new("entries");
const VALUES: TableDefinition<&str, &[u8]> = TableDefinition::new("values");

/// Each change is atomic, and is on the disk when its call returns.
#[derive(Clone)]
pub struct Disk(Arc<Database>);

impl Disk {
    /// Opens or creates the file. Only one process can have it open.
    pub async fn open(path: &Path) -> io::Result<Self> {
        let failed = |error| io::Error::other(format!("cannot open {}: {error}", path.display()));
        let disk = Self(Arc::new(Database::create(path).map_err(failed)?));
        disk.write(|change| {
            change.open_table(ENTRIES)?;
            change.open_table(VALUES)?;
            Ok(())
        })
        .await?;
        Ok(disk)
    }

    pub fn get<T: DeserializeOwned>(&self, name: &str) -> io::Result<Option<T>> {
        self.read(|view| {
            let table = view.open_table(VALUES)?;
            Ok(table.get(name)?.map(|it| serde_json::from_slice(it.value())).transpose()?)
        })
    }

    pub async fn set(&self, name: &'static str, value: &impl Serialize) -> io::Result<()> {
        let value = serde_json::to_vec(value)?;
        self.write(move |change| set(change, name, &value)).await
    }

    pub fn entries<T: DeserializeOwned>(&self, range: impl RangeBounds<u64>) -> io::Result<Vec<T>> {
        self.read(|view| {
            let table = view.open_table(ENTRIES)?;
            let entries = table.range(bounds(range))?;
            entries.map(|it| Ok(serde_json::from_slice(it?.1.value())?)).collect()
        })
    }

    pub fn last_entry<T: DeserializeOwned>(&self) -> io::Result<Option<T>> {
        self.read(|view| {
            let table = view.open_table(ENTRIES)?;
            Ok(table.last()?.map(|it| serde_json::from_slice(it.1.value())).transpose()?)
        })
    }

    pub async fn append(&self, entries: Vec<(u64, impl Serialize)>) -> io::Result<()> {
        let encode = |(index, entry)| Ok((index, serde_json::to_vec(&entry)?));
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
        let id = serde_json::to_vec(id)?;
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
