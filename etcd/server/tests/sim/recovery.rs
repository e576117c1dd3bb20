//! The end of a run: without more faults, all members must reach the same state.

use super::Verdict;
use super::process::{State, TICK_STEPS};
use super::world::World;
use std::collections::BTreeSet;
use std::io::ErrorKind;

/// How many ticks the members may need to reach the same state. Raft may wait 300 ticks for a lost
/// snapshot.
const RECOVERY_TICKS_MAX: u64 = 900;

impl World {
    /// Ends all faults and waits until all members have the same state.
    pub(super) fn recover(&mut self) -> Verdict {
        self.is_healed = true;
        self.log(format_args!("no more faults"));
        self.network.heal();
        let step = self.now();
        for process in self.processes.values_mut() {
            process.disk.fail_at(u64::MAX, ErrorKind::Other);
            process.disk.crash_at(u64::MAX);
            match &mut process.state {
                State::Down { until } => *until = step,
                State::Running(running) => running.paused_until = 0,
                State::Removed => {}
            }
        }
        // A database that could not be written stops its member later.
        let failed = |id: &u64| self.has_failed_disk(*id);
        let failed: Vec<_> = self.disk_faults.keys().copied().filter(failed).collect();
        self.disk_faults.retain(|id, _| failed.contains(id));
        let goal = self.judge.counts.acknowledged;
        let mut next_requests = step;
        while self.now() < step + RECOVERY_TICKS_MAX * TICK_STEPS {
            if self.now() >= next_requests {
                // Repeat the requests of clients, and let the operator end a joint change.
                next_requests = self.now() + 20 * TICK_STEPS;
                if self.judge.counts.acknowledged < goal + 2
                    && let Some(id) = self.random_running()
                {
                    self.ask_writes(id);
                    self.ask_read(id);
                }
                if self.operator.is_joint
                    && let Some(id) = self.random_running()
                {
                    self.ask_change(id);
                }
            }
            self.run_step()?;
            if self.judge.counts.acknowledged >= goal + 2
                && !self.operator.is_joint
                && self.have_equal_states()
            {
                for id in self.running() {
                    self.audit(id)?;
                }
                return Ok(());
            }
        }
        Err(format!("the members differ after {RECOVERY_TICKS_MAX} ticks: {}", self.describe()))
    }

    pub(super) fn have_equal_states(&self) -> bool {
        let mut digests = BTreeSet::new();
        for id in self.operator.members() {
            let Some(State::Running(running)) = self.processes.get(&id).map(|p| &p.state) else {
                return false;
            };
            let Ok(digest) = running.member.machine().digest() else { return false };
            digests.insert((digest.applied, digest.hash, digest.keys, digest.versions));
            let status = &running.status;
            let is_level = (status.commit, status.last_index) == (digest.applied, digest.applied);
            if !running.is_settled() || !is_level {
                return false;
            }
        }
        digests.len() == 1
    }

    pub(super) fn describe(&self) -> String {
        let operator = &self.operator;
        let mut text = format!(
            "voters {:?}, learners {:?}, joint: {}",
            operator.voters, operator.learners, operator.is_joint
        );
        for (id, process) in &self.processes {
            match &process.state {
                State::Running(running) => text += &format!("\n  {id}: {:?}", running.status),
                State::Down { until } => text += &format!("\n  {id}: down until {until}"),
                State::Removed => text += &format!("\n  {id}: removed"),
            }
        }
        text
    }
}
