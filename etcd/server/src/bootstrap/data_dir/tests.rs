//! Tests how many bytes `check_file` reads from a database that is not in the system's cache.

use super::*;
use raftwire_bolt::{Batch, Database, File as DatabaseFile};
use raftwire_storage::disk::{DiskError, File, OsDisk};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Wraps a disk or a database file. Reports each page as not cached, and counts the bytes read from the database.
#[derive(Debug)]
struct Cold<T>(T, Arc<AtomicUsize>);

/// Defines methods that call the same method of the wrapped disk or file.
macro_rules! forward {
    ($error:ty; $($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($argument: $type),*) -> Result<$result, $error> {
            self.0.$name($($argument),*)
        })*
    };
}

impl DatabaseFile for Cold<Box<dyn DatabaseFile>> {
    fn read_cached_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
        Ok(0)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.1.fetch_add(buffer.len(), Relaxed);
        self.0.read_at(buffer, offset)
    }

    forward! {
        io::Error;
        length() -> u64;
        write_at(bytes: &[u8], offset: u64) -> ();
        truncate(length: u64) -> ();
        sync() -> ();
    }
}

impl Disk for Cold<OsDisk> {
    fn open_database(&self, path: &Path) -> Result<Box<dyn DatabaseFile>, DiskError> {
        Ok(Box::new(Cold(self.0.open_database(path)?, self.1.clone())))
    }

    forward! {
        DiskError;
        create(path: &Path) -> Box<dyn File>;
        open(path: &Path) -> Box<dyn File>;
        open_to_read(path: &Path) -> Box<dyn File>;
        list(dir: &Path) -> Vec<String>;
        rename(from: &Path, to: &Path) -> ();
        remove(path: &Path) -> ();
        create_dir(path: &Path) -> ();
        remove_dir_all(path: &Path) -> ();
        sync_dir(path: &Path) -> ();
    }
}

#[test]
fn the_check_reads_ahead_unless_a_member_is_running() {
    let (file, mut batch) = (tempfile::NamedTempFile::new().unwrap(), Batch::new());
    (0..1000).for_each(|key| batch.put("key", key.to_string(), vec![7; 4000]));
    Database::open(file.path(), &Default::default()).unwrap().commit(batch).unwrap();
    for (is_held, expected) in [(false, 4_000_000..6_000_000), (true, 1..400_000)] {
        let read = Arc::new(AtomicUsize::new(0));
        let dir = DataDir {
            disk: Arc::new(Cold(OsDisk::new(), read.clone())),
            dir: PathBuf::new(),
            wal: PathBuf::new(),
            snap: PathBuf::new(),
            database: file.path().into(),
            is_forced: false,
            founds_alone: true,
            is_alone: None,
            is_held,
            unapplied: LogAtStart::default(),
        };
        assert!(check_file(&dir, &dir.database).unwrap().is_some());
        assert!(expected.contains(&read.load(Relaxed)), "{read:?} bytes, held: {is_held}");
    }
}
