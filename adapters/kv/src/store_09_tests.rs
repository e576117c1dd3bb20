//! The tests of `store_09.rs`.

use crate::store::{Store, Types};
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::testing::{StoreBuilder, Suite};
use openraft::{CommittedLeaderId, LogId, SnapshotMeta, StorageError};
use std::io::Cursor;
use std::time::Duration;
use tempfile::TempDir;

struct Builder;

impl StoreBuilder<Types, Store, Store, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, Store, Store), StorageError<u64>> {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(folder.path().join("node.redb")).await.unwrap();
        Ok((folder, store.clone(), store))
    }
}

/// Runs the cases of `Suite::test_all`. That has runtimes of its own, in which it sleeps for 8 s.
#[tokio::test(start_paused = true)]
async fn the_store_passes_the_suite_of_openraft() {
    type Cases = Suite<Types, Store, Store, Builder, TempDir>;
    macro_rules! run {
        ($($case:ident)*) => {$(
            let (_folder, log, machine) = Builder.build().await.unwrap();
            Box::pin(Cases::$case(log, machine)).await.unwrap();
        )*};
    }
    run! {
        last_membership_in_log_initial last_membership_in_log last_membership_in_log_multi_step
        get_membership_initial get_membership_from_log_and_empty_sm
        get_membership_from_empty_log_and_sm get_membership_from_log_le_sm_last_applied
        get_membership_from_log_gt_sm_last_applied_1 get_membership_from_log_gt_sm_last_applied_2
        get_initial_state_without_init get_initial_state_membership_from_log_and_sm
        get_initial_state_with_state get_initial_state_last_log_gt_sm
        get_initial_state_last_log_lt_sm get_initial_state_log_ids
        get_initial_state_re_apply_committed save_vote get_log_entries limited_get_log_entries
        try_get_log_entry initial_logs get_log_state get_log_id last_id_in_log last_applied_state
        purge_logs_upto_0 purge_logs_upto_5 purge_logs_upto_20 delete_logs_since_11
        delete_logs_since_0 append_to_log snapshot_meta apply_single apply_multiple
    }
    Cases::transfer_snapshot(&Builder).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_log_is_purged_only_after_the_snapshot_is_saved() {
    let (_folder, mut log, mut machine) = Builder.build().await.unwrap();
    let last = LogId::new(CommittedLeaderId::new(1, 1), 9);
    let mut reader = log.clone();
    let install = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(reader.get_log_state().await.unwrap().last_purged_log_id, None);
        let meta = SnapshotMeta { last_log_id: Some(last), ..SnapshotMeta::default() };
        let data = Box::new(Cursor::new(br#"{"pairs":{}}"#.to_vec()));
        machine.install_snapshot(&meta, data).await.unwrap();
    };
    tokio::join!(log.purge(last), install).0.unwrap();
    assert_eq!(reader.get_log_state().await.unwrap().last_purged_log_id, Some(last));
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_cannot_be_read_does_not_cost_the_log() {
    let (_folder, mut log, mut machine) = Builder.build().await.unwrap();
    let last = LogId::new(CommittedLeaderId::new(1, 1), 9);
    let meta = SnapshotMeta { last_log_id: Some(last), ..SnapshotMeta::default() };
    let data = Box::new(Cursor::new(br#"{"pairs":5}"#.to_vec()));
    let (purged, installed) = tokio::join!(log.purge(last), machine.install_snapshot(&meta, data));
    assert!(purged.is_err() && installed.is_err());
    assert_eq!(log.get_log_state().await.unwrap().last_purged_log_id, None);
}
