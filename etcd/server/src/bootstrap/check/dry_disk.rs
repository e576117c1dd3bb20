//! A disk that reads the real files, and keeps all changes in memory.
//!
//! A change fails if this user could not make it. So the code of a start has its real errors on this disk.

use super::dry_file::DryFile;
use crate::bootstrap::folders::{check_names, check_rights, nearest};
use crate::mutex::lock;
use raftwire_storage::disk::{Disk, DiskError, DiskOperation, File, OsDisk};
use rustix::fs::Access;
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{fs, io};

#[derive(Debug, Default)]
pub(super) struct DryDisk {
    /// The paths that may differ from the real disk. They are absolute.
    changed: Mutex<BTreeMap<PathBuf, Node>>,
}

#[derive(Clone, Debug)]
enum Node {
    Folder,
    File(DryFile),
    Removed,
}

impl DryDisk {
    fn node(&self, path: &Path) -> Option<Node> {
        lock(&self.changed).get(&absolute(path)).cloned()
    }

    fn exists(&self, path: &Path) -> bool {
        self.node(path)
            .map_or_else(|| path.symlink_metadata().is_ok(), |node| !matches!(node, Node::Removed))
    }

    /// Changes what a name means, if this user may write its folder.
    fn set(&self, path: &Path, node: Node) -> io::Result<()> {
        let path = absolute(path);
        let parent = path.parent().unwrap_or(&path);
        match self.node(parent) {
            None => check_names(parent)?,
            Some(Node::Folder) => {}
            Some(Node::File(_)) => return Err(Errno::NOTDIR.into()),
            Some(Node::Removed) => return Err(Errno::NOENT.into()),
        }
        lock(&self.changed).insert(path, node);
        Ok(())
    }

    fn add(&self, path: &Path, node: Node) -> io::Result<()> {
        if self.exists(path) { Err(Errno::EXIST.into()) } else { self.set(path, node) }
    }

    fn add_file(&self, path: &Path) -> io::Result<DryFile> {
        let file = DryFile::new(path, nearest(path), None)?;
        self.add(path, Node::File(file.clone())).map(|()| file)
    }

    /// Opens a file, if this user has these `rights` to it.
    fn file(&self, path: &Path, rights: Access) -> io::Result<DryFile> {
        match self.node(path) {
            Some(Node::File(file)) => Ok(file),
            Some(Node::Removed) => Err(Errno::NOENT.into()),
            None if !path.is_dir() => {
                check_rights(path, rights)?;
                let file = DryFile::new(path, path, Some(fs::File::open(path)?))?;
                lock(&self.changed).insert(absolute(path), Node::File(file.clone()));
                Ok(file)
            }
            _ => Err(Errno::ISDIR.into()),
        }
    }
}

impl Disk for DryDisk {
    fn create(&self, path: &Path) -> Result<Box<dyn File>, DiskError> {
        Ok(Box::new(self.add_file(path).map_err(failed(DiskOperation::Create, path))?))
    }

    fn open(&self, path: &Path) -> Result<Box<dyn File>, DiskError> {
        let file = self.file(path, Access::READ_OK | Access::WRITE_OK);
        Ok(Box::new(file.map_err(failed(DiskOperation::Open, path))?))
    }

    fn open_to_read(&self, path: &Path) -> Result<Box<dyn File>, DiskError> {
        match self.node(path) {
            None => OsDisk::inspecting().open_to_read(path),
            Some(_) => self.open(path),
        }
    }

    fn open_database(&self, path: &Path) -> Result<Box<dyn raftwire_bolt::File>, DiskError> {
        let file = match self.exists(path) {
            true => self.file(path, Access::READ_OK | Access::WRITE_OK),
            false => self.add_file(path),
        };
        Ok(Box::new(file.map_err(failed(DiskOperation::Open, path))?))
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>, DiskError> {
        let mut names = match self.node(dir) {
            None => OsDisk::inspecting().list(dir)?,
            Some(Node::Folder) => Vec::new(),
            Some(_) => return Err(failed(DiskOperation::List, dir)(Errno::NOENT.into())),
        };
        let dir = absolute(dir);
        for (path, node) in
            lock(&self.changed).iter().filter(|(path, _)| path.parent() == Some(&dir))
        {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            names.retain(|other| *other != name);
            if !matches!(node, Node::Removed) {
                names.push(name.into_owned());
            }
        }
        Ok(names)
    }

    /// Renames a file. A start renames no folder.
    fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        self.file(from, Access::EXISTS)
            .and_then(|file| self.set(to, Node::File(file)))
            .and_then(|()| self.set(from, Node::Removed))
            .map_err(failed(DiskOperation::Rename, from))
    }

    fn remove(&self, path: &Path) -> Result<(), DiskError> {
        let removed = if !self.exists(path) {
            Err(Errno::NOENT.into())
        } else if path.symlink_metadata().is_ok_and(|it| it.is_dir()) {
            Err(Errno::ISDIR.into())
        } else {
            self.set(path, Node::Removed)
        };
        removed.map_err(failed(DiskOperation::Remove, path))
    }

    fn create_dir(&self, path: &Path) -> Result<(), DiskError> {
        if self.node(path).map_or_else(|| path.is_dir(), |node| matches!(node, Node::Folder)) {
            return Ok(());
        }
        self.add(path, Node::Folder).map_err(failed(DiskOperation::CreateDir, path))
    }

    fn remove_dir_all(&self, path: &Path) -> Result<(), DiskError> {
        if self.exists(path) {
            self.set(path, Node::Removed).map_err(failed(DiskOperation::RemoveDir, path))?;
        }
        Ok(())
    }

    fn sync_dir(&self, path: &Path) -> Result<(), DiskError> {
        if self.node(path).is_none() {
            fs::File::open(path).map_err(failed(DiskOperation::SyncDir, path))?;
        }
        Ok(())
    }
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

fn failed(operation: DiskOperation, path: &Path) -> impl FnOnce(io::Error) -> DiskError {
    move |error| DiskError::new(operation, path, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Does a random step in `root`, and returns what the caller sees of it.
    fn step(disk: &dyn Disk, root: &Path, seed: u64) -> Result<Vec<u8>, io::ErrorKind> {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut path = || root.join(["old", "new", "dir/a", "old/b"][random.usize(..4)]);
        let (path, other) = (path(), path());
        let (offset, count) = (random.u64(..200_000), random.usize(1..100_000));
        let mut run = || -> Result<Vec<u8>, DiskError> {
            match random.u8(..12) {
                0 => drop(disk.create(&path)?),
                1 => disk.create_dir(&root.join("dir"))?,
                2 if path.ends_with("new") => disk.remove(&path)?,
                3 if path != other && !path.ends_with("old") => disk.rename(&path, &other)?,
                4 => disk.open(&path)?.truncate(offset)?,
                5 | 6 => disk.open(&path)?.write_at(&vec![random.u8(..3); count], offset)?,
                7 => {
                    let mut names = disk.list(root)?;
                    names.sort();
                    return Ok(names.concat().into());
                }
                _ => return disk.open_to_read(&path)?.read_at(offset, count),
            }
            Ok(Vec::new())
        };
        run().map_err(|error| error.kind())
    }

    #[test]
    fn behaves_like_the_real_disk_and_changes_nothing() {
        for run in 0..20 {
            let [real, dry] = [(); 2].map(|()| tempfile::tempdir().unwrap());
            let (disk, old) = (DryDisk::default(), vec![1; 150_000]);
            for root in [&real, &dry] {
                fs::write(root.path().join("old"), &old).unwrap();
            }
            for seed in run * 100..(run + 1) * 100 {
                let expected = step(&OsDisk::buffered(), real.path(), seed);
                let found = step(&disk, dry.path(), seed);
                // With two faults in one step, either one may be reported.
                assert!(found.as_ref().ok() == expected.as_ref().ok(), "{seed}: {:?}", found.err());
            }
            assert_eq!(fs::read_dir(&dry).unwrap().count(), 1);
            assert!(fs::read(dry.path().join("old")).unwrap() == old);
        }
    }
}
