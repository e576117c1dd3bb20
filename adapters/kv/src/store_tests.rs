//! The tests of `store.rs`.

use crate::store::{Store, Types};
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

struct Builder;

impl StoreBuilder<Types, Store, Store, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, Store, Store), StorageError<Types>> {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(folder.path().join("node.redb")).await.unwrap();
        Ok((folder, store.clone(), store))
    }
}

#[tokio::test(start_paused = true)]
async fn the_store_passes_the_suite_of_openraft() {
    Suite::test_all(Builder).await.unwrap();
}
