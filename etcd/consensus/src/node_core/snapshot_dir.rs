//! The directory of snapshot files.

use super::NodeError;
use crate::metrics::SnapshotTimes;
use raftwire::raftpb::{Snapshot, SnapshotMetadata};
use raftwire_raft::Position;
use raftwire_storage::disk::Disk;
use raftwire_storage::snap::{self, ReceivedState, SnapError};
use raftwire_storage::wal::SnapshotRecord;
use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tracing::warn;

/// How often surplus snapshots are removed, as in etcd.
const PURGE_PERIOD: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub(crate) struct SnapshotDir {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// How many snapshots are kept.
    kept: usize,
    /// The time since surplus snapshots were last removed.
    waited: Duration,
    pub(super) times: Arc<SnapshotTimes>,
}

impl SnapshotDir {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        path: PathBuf,
        kept: usize,
        times: Arc<SnapshotTimes>,
    ) -> Self {
        Self { disk, path, kept: kept.max(1), waited: Duration::ZERO, times }
    }

    /// Writes the state of a leader's snapshot into a file of its own, until a job loads it.
    pub(crate) fn receive(&self, state: &mut dyn Read) -> Result<ReceivedState, SnapError> {
        let _timer = self.times.receive.start_timer();
        ReceivedState::receive(self.disk.clone(), &self.path, state)
    }

    /// Returns the path of the state that a leader sent with the snapshot at `index`.
    pub(super) fn state_path(&self, index: u64) -> PathBuf {
        snap::state_path(&self.path, index)
    }

    pub(super) fn save(&self, snapshot: &Snapshot) -> Result<(), NodeError> {
        let _timer = self.times.write.start_timer();
        snap::save(&*self.disk, &self.path, snapshot)?;
        Ok(())
    }

    /// Reads the newest snapshot that is one of `usable`.
    pub(super) fn newest(&self, usable: &[SnapshotRecord]) -> Result<Option<Snapshot>, NodeError> {
        let loaded = snap::load_newest(&*self.disk, &self.path, usable)?;
        for (path, error) in &loaded.broken {
            warn!(path = %path.display(), "cannot read a snapshot: {error}");
        }
        Ok(loaded.snapshot)
    }

    /// Removes the databases that came with older snapshots. Keeps at most twice the configured number of snapshot files.
    ///
    /// Call it only after the log has a record of `newest`. Otherwise no usable snapshot might be
    /// left.
    pub(super) fn purge(&self, newest: &SnapshotMetadata) -> Result<(), NodeError> {
        Ok(snap::purge(&*self.disk, &self.path, newest, self.kept.saturating_mul(2))?)
    }

    /// Removes all surplus files from time to time. The log has a record of `newest`.
    pub(super) fn tick(&mut self, newest: Position, tick: Duration) {
        self.waited = self.waited.saturating_add(tick);
        if self.waited < PURGE_PERIOD {
            return;
        }
        self.waited = Duration::ZERO;
        let Position { index, term } = newest;
        let newest = || SnapshotMetadata { index, term, ..Default::default() };
        if index > 0
            && let Err(error) = snap::purge(&*self.disk, &self.path, &newest(), self.kept)
        {
            warn!("cannot remove old snapshots: {error}");
        }
    }
}
