//! All machines crash shortly after the last write. Each member must then start alone with all that it had applied.

use super::Verdict;
use super::process::TICK_STEPS;
use super::world::World;
use raftwire_consensus::{Member, NodeError, StartOptions};
use raftwire_etcd::kv::Applier;
use raftwire_storage::disk::Disk;
use std::path::Path;
use std::sync::Arc;

/// After so many ticks the disk has the commit index, if a sync takes no time.
const QUIET_TICKS: u64 = 4;

impl World {
    pub(super) fn force_survivors(&mut self) -> Verdict {
        let applied = self.running().into_iter().filter_map(|id| {
            let running = self.processes.get_mut(&id)?.running()?;
            Some((id, running.status.applied))
        });
        let applied: Vec<_> = applied.collect();
        // A late request or an election may still write entries, and each sync holds up the ticks.
        for _ in 0..QUIET_TICKS * (TICK_STEPS + self.plan.sync_steps_max) {
            self.run_step()?;
        }
        // The ledger must have the entries that the members have applied meanwhile.
        for id in self.running() {
            self.audit(id)?;
        }
        for (id, applied) in applied {
            if self.operator.members().any(|member| member == id) && !self.has_failed_disk(id) {
                self.force_survivor(id, applied)?;
            }
        }
        Ok(())
    }

    fn force_survivor(&mut self, id: u64, applied: u64) -> Verdict {
        let process = self.processes.get_mut(&id).unwrap();
        process.crash(u64::MAX);
        let disk: Arc<dyn Disk> = Arc::new(process.disk.clone());
        let open = |dir: &Path| Applier::open(disk.clone(), dir, Default::default());
        let mut options = StartOptions::default();
        options.force_new_cluster = true;
        match Member::open_with(process.config.clone(), &options, open, &disk, 0) {
            Ok(member) => member.close().map_err(|error| error.to_string())?,
            Err(NodeError::Config(why)) if why.contains("joint") => return Ok(()),
            Err(error) => return Err(format!("member {id} does not start alone: {error}")),
        }
        self.judge.counts.forced_starts += 1;
        // The removals of the other members take the place of the entries that the start has dropped.
        let view = super::log_view::LogView::read(&*disk, &process.wal_dir())?;
        self.judge.ledger.take(id, &view, applied).map_err(|error| format!("forced: {error}"))
    }
}
