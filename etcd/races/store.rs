//! Reads, writes, commits, compactions and frozen states.

use super::{apply, explore, open, store_at};
use crate::fixtures::{finish, range};
use crate::messages::PutRequest;
use crate::read::decode;
use crate::{Error, Store};
use shuttle::thread;
use std::assert_matches;

/// Reads both keys, and checks that they are from the newest transaction. Returns its revision.
fn read_both(store: &Store) -> Result<i64, Error> {
    let earliest = store.revision();
    let found = store.range(&range("a", "c"))?;
    let revision = found.header.unwrap().revision;
    assert!((earliest..=store.revision()).contains(&revision), "the read is not linearizable");
    let revisions: Vec<_> = found.kvs.iter().map(|it| decode(it).unwrap().mod_revision).collect();
    assert_eq!(revisions, [revision; 2], "the reader does not see a whole transaction");
    Ok(revision)
}

#[test]
fn readers_see_whole_transactions_during_commits_and_compactions() {
    explore(|| {
        let store = store_at(2);
        thread::scope(|scope| {
            scope.spawn(|| {
                for index in 3..=4 {
                    apply(&store, index);
                    store.compact(index).unwrap();
                }
            });
            scope.spawn(|| (0..2).for_each(|_| finish(&store)));
            for _ in 0..3 {
                read_both(&store).unwrap();
            }
        });
        finish(&store);
        assert_eq!((read_both(&store).unwrap(), store.finished_compaction()), (4, Some(4)));
    });
}

#[test]
fn each_of_two_writers_gets_the_pair_that_it_replaces() {
    explore(|| {
        let store = store_at(2);
        let put = || {
            let put = PutRequest { key: "a".into(), prev_kv: true, ..Default::default() };
            let response = store.put(&put).unwrap();
            let replaced = decode(&response.prev_kv.unwrap()).unwrap();
            assert_eq!(replaced.mod_revision + 1, response.header.unwrap().revision);
        };
        thread::scope(|scope| {
            scope.spawn(put);
            scope.spawn(put);
            store.commit().unwrap();
        });
    });
}

#[test]
fn commits_and_backups_have_whole_entries() {
    explore(|| {
        let store = store_at(2);
        thread::scope(|scope| {
            scope.spawn(|| (3..=5).for_each(|index| apply(&store, index)));
            scope.spawn(|| {
                for _ in 0..2 {
                    store.commit().unwrap();
                    let saved = || store.shared.read().saved.revision.unsigned_abs();
                    let (earliest, index) = (saved(), store.saved_index().unwrap().0);
                    assert!((earliest..=saved()).contains(&index), "the file has half an entry");
                }
            });
            let (earliest, frozen, latest) = (store.revision(), store.freeze(), store.revision());
            let mut file = Vec::new();
            frozen.reader("backup").unwrap().0.read_to_end(&mut file).unwrap();
            assert_eq!(store.borrowers().len(), 1);
            let backup = open(&file);
            let revision = read_both(&backup).unwrap();
            assert!((earliest..=latest).contains(&revision), "the backup is from another time");
            assert_eq!(backup.saved_index().unwrap().0, revision.unsigned_abs());
        });
        assert_eq!((read_both(&store).unwrap(), store.borrowers()), (5, vec![]));
    });
}

#[test]
fn a_commit_of_the_old_database_does_not_change_the_one_from_a_leader() {
    explore(|| {
        let (store, sent) = (store_at(2), store_at(3));
        sent.commit().unwrap();
        let frozen = store.freeze();
        thread::scope(|scope| {
            scope.spawn(|| assert_matches!(frozen.snapshot(), Ok(_) | Err(Error::Replaced)));
            scope.spawn(|| assert_matches!(read_both(&store), Ok(_) | Err(Error::Replaced)));
            drop(store.replace(sent));
            assert_eq!(read_both(&store).unwrap(), 3);
            apply(&store, 4);
        });
        store.commit().unwrap();
        assert_eq!((read_both(&store).unwrap(), store.saved_index().unwrap().0), (4, 4));
    });
}

/// Proves that the scheduler switches threads inside the store. Otherwise the other tests would pass blindly.
#[test]
#[should_panic(expected = "the planted race is found")]
fn a_reader_between_two_transactions_is_found() {
    explore(|| {
        let store = store_at(2);
        thread::scope(|scope| {
            scope.spawn(|| (3..=4).for_each(|index| apply(&store, index)));
            assert_ne!(read_both(&store).unwrap(), 3, "the planted race is found");
        });
    });
}
