//! Plays the conditions and the events of a scene.

use super::{Down, World};
use crate::net::{self, Ip, Net};
use crate::scene::{Condition, Decoy, Event, Raft, Way, Who};
use crate::service::{Change, name_of};
use crate::trace::trace;

/// The host of an address that is in a name by mistake.
pub(super) const DECOY: Ip = 99;

/// How long an operator waits before repeating a change of the members.
const CHANGE_RETRY_MS: u64 = 1000;

/// How long a removed voter goes on running. That is enough to stand for election.
const REMOVED_RUNS_MS: u64 = 5000;

impl World {
    pub(super) fn impose(&self, condition: Condition) {
        let last = self.scene.nodes;
        net::with(|net| match condition {
            Condition::SlowNames { lookup_ms } => net.lookup_ms = lookup_ms,
            Condition::SlowLink { link, is_everywhere } => {
                // A node keeps its link when it moves, which adds 100 to its address.
                let is_slow = |ip: &Ip| is_everywhere || u64::from(ip % 100) == last;
                let ips = (0..4).flat_map(|moves| (1..=16).map(move |id| 100 * moves + id));
                ips.filter(is_slow).for_each(|ip| net.host(ip).link = Some(link));
            }
            Condition::Compacted => self.compact(),
            Condition::TwoAddresses(decoy) => {
                net.host(DECOY).is_off = matches!(decoy, Decoy::Silent);
                let first = if matches!(decoy, Decoy::OtherNode) { self.ips[&2] } else { DECOY };
                net.names.entry(name_of(last)).or_default().insert(0, first);
            }
        });
    }

    pub(super) fn play(&mut self, event: Event) -> Result<(), Down> {
        trace!("{event:?}");
        match event {
            Event::Restart { who, times, down_ms, loses_power } => {
                for _ in 0..times {
                    self.restart(self.find(who), down_ms, loses_power);
                    self.catch_up()?;
                    self.pass(1000);
                }
            }
            Event::Freeze { who, ms } => {
                let id = self.freeze(who, ms);
                self.nodes.get_mut(&id).expect("the node runs").thaw(self.now_ms);
            }
            Event::Move { who, loses_power, late_ms } => {
                let id = self.find(who);
                self.expect_search(id);
                let disks = self.stop(id, loses_power);
                self.pass(500);
                self.place(id);
                self.start(id, &disks);
                self.pass(late_ms);
                self.publish(id);
            }
            Event::MoveAndWake { frozen_ms, awake_ms } => {
                self.move_and_wake(frozen_ms, awake_ms)?
            }
            Event::Join { votes, late_ms } => self.join(self.fresh_id(), votes, late_ms)?,
            Event::Leave => _ = self.leave()?,
            Event::Return { away_ms } => {
                if let Some(id) = self.leave()? {
                    self.pass(away_ms);
                    self.join(id, true, 0)?;
                }
            }
            Event::Visits { count } => {
                for _ in 0..count {
                    let id = self.fresh_id();
                    self.join(id, false, 0)?;
                    self.remove(id)?;
                }
            }
            Event::Cut { who, way, ms } => {
                let routes = self.routes(who, way);
                self.during(ms, |net, is_on| {
                    net.cuts = routes.iter().copied().filter(|_| is_on).collect()
                });
            }
            Event::Firewall { who, way, ms } => {
                let routes = self.routes(who, way);
                net::with(|net| net.reset(|from, to| routes.contains(&(from, to))));
                self.during(ms, |net, is_on| {
                    net.firewalls = routes.iter().copied().filter(|_| is_on).collect()
                });
            }
            Event::Sidecar { who, ms, resets_open } => {
                let ip = self.ips[&self.find(who)];
                net::with(|net| net.reset(|_, to| resets_open && to == ip));
                self.during(ms, |net, is_on| net.host(ip).has_broken_sidecar = is_on);
            }
            Event::SidecarDown { who, ms } => {
                let ip = self.ips[&self.find(who)];
                net::with(|net| net.reset(|from, to| from == ip || to == ip));
                self.during(ms, |net, is_on| {
                    let host = net.host(ip);
                    (host.has_broken_sidecar, host.has_broken_egress) = (is_on, is_on);
                });
            }
            Event::NoFiles { who, ms, resets_open } => {
                let ip = self.ips[&self.find(who)];
                net::with(|net| net.reset(|from, to| resets_open && (from == ip || to == ip)));
                self.during(ms, |net, is_on| net.host(ip).lacks_files = is_on);
                net::with(|net| net.wake_acceptor(ip));
            }
            Event::LargeEntries { at, count, bytes } => self.write_all(at, count, bytes)?,
            Event::Burst { at, count, sizes, gap_ms, stall_ms } => {
                self.burst(at, (count, sizes), gap_ms, stall_ms)?;
            }
            Event::LargeAnswers { at, count, bytes } => self.large_answers(at, count, bytes)?,
            Event::SlowDisk { who, sync_ms, ms } => {
                let (ip, usual_ms) = (self.ips[&self.find(who)], self.sync_ms);
                // With the same time in each run, the syncs could keep in step with the writes, and favour one network.
                let sync_ms = sync_ms * self.lengths.u64(90..=110) / 100;
                self.during(ms, |net, is_on| {
                    net.host(ip).sync_ms = if is_on { sync_ms } else { usual_ms }
                });
            }
            Event::Backlog { count, bytes, compacts } => self.backlog(count, bytes, compacts)?,
            Event::Switch { who } => {
                let id = self.find(who);
                if !self.old_nodes.remove(&id) {
                    self.old_nodes.insert(id);
                }
                self.restart(id, 300, false);
            }
        }
        self.catch_up()
    }

    /// Call this before a node stops. A new leader of openraft searches the log of each follower, and sends entries or a
    /// snapshot again meanwhile.
    fn expect_search(&mut self, id: u64) {
        if self.scene.raft != Raft::RaftRs && id == self.find(Who::Leader) {
            self.needed_bytes += self.whole_state_bytes();
        }
    }

    fn restart(&mut self, id: u64, down_ms: u64, loses_power: bool) {
        self.expect_search(id);
        let disks = self.stop(id, loses_power);
        self.pass_about(down_ms);
        self.start(id, &disks);
    }

    fn freeze(&mut self, who: Who, ms: u64) -> u64 {
        let id = self.find(who);
        trace!("node {id} freezes");
        self.nodes.get_mut(&id).expect("the node runs").is_frozen = true;
        self.clients.leave(id, self.now_ms);
        self.pass(ms);
        id
    }

    fn move_and_wake(&mut self, frozen_ms: u64, awake_ms: u64) -> Result<(), Down> {
        // Two processes that lead with one id would break any raft.
        let id = self.find(Who::Follower(0));
        if self.nodes[&id].replicas.iter().any(|it| it.leading_term().is_some()) {
            return Ok(());
        }
        self.freeze(Who::Follower(0), frozen_ms / 2);
        let mut ghost = self.nodes.remove(&id).expect("the node runs");
        self.place(id);
        self.publish(id);
        self.start(id, &Vec::from_iter(ghost.replicas.iter().map(|it| it.disk())));
        self.pass(frozen_ms / 2);
        self.catch_up()?;
        trace!("the old process of node {id} wakes up");
        let first = self.clients.writes.len() as u64;
        ghost.thaw(self.now_ms);
        self.ghost = Some(ghost);
        self.pass(awake_ms);
        let ghost = self.ghost.take().expect("the old process runs");
        for replica in &ghost.replicas {
            let state = replica.state().lock();
            self.ghost_writes += state.numbers.iter().filter(|it| **it >= first).count() as u64;
        }
        ghost.kill();
        Ok(())
    }

    /// Returns the size of all entries, and of one snapshot for each group.
    fn whole_state_bytes(&self) -> u64 {
        let entries: u64 = self.clients.writes.iter().map(|write| write.request.bytes as u64).sum();
        entries + self.scene.groups * self.scene.state_bytes as u64
    }

    fn fresh_id(&self) -> u64 {
        self.ips.len() as u64 + 1
    }

    fn join(&mut self, id: u64, votes: bool, late_ms: u64) -> Result<(), Down> {
        self.needed_bytes += self.whole_state_bytes();
        if !self.ips.contains_key(&id) {
            self.place(id);
        }
        self.start(id, &[]);
        if late_ms == 0 {
            self.publish(id);
        }
        self.change(Change::AddLearner(id))?;
        self.pass(late_ms);
        self.publish(id);
        self.catch_up()?;
        self.serving.insert(id);
        if votes { self.change(Change::Promote(id)) } else { Ok(()) }
    }

    /// Removes a node that leads no group, unless fewer than three nodes vote.
    fn leave(&mut self) -> Result<Option<u64>, Down> {
        let mut idle = self.nodes.values().rev().filter(|process| {
            let leads = process.replicas.iter().any(|it| it.leading_term().is_some());
            !leads && process.replicas[0].state().lock().voters.len() >= 3
        });
        let id = idle.next().map(|process| process.id);
        id.map(|id| self.remove(id)).transpose()?;
        Ok(id)
    }

    fn remove(&mut self, id: u64) -> Result<(), Down> {
        self.serving.remove(&id);
        self.clients.leave(id, self.now_ms);
        let votes = self.nodes[&id].replicas[0].state().lock().voters.contains(&id);
        self.change(Change::Remove(id))?;
        self.pass(if votes { REMOVED_RUNS_MS } else { 0 });
        self.stop(id, false);
        self.catch_up()
    }

    /// Asks the leader of each group until it has applied the change.
    fn change(&mut self, change: Change) -> Result<(), Down> {
        trace!("{change:?}");
        let (mut is_done, mut asked_ms) = (vec![false; self.groups().len()], None);
        self.wait(&format!("{change:?} is not applied"), |world| {
            let asks = asked_ms.is_none_or(|ms| world.now_ms >= ms + CHANGE_RETRY_MS);
            for (group, is_done) in is_done.iter_mut().enumerate().filter(|it| !*it.1) {
                let Some(leader) = world.leader(group) else { continue };
                let state = leader.replicas[group].state().lock();
                let (votes, learns) =
                    (|id| state.voters.contains(id), |id| state.learners.contains(id));
                *is_done = !state.is_joint
                    && match &change {
                        Change::AddLearner(id) => learns(id),
                        Change::Promote(id) => votes(id),
                        Change::Remove(id) => !votes(id) && !learns(id),
                    };
                drop(state);
                if asks && !*is_done {
                    leader.spawn(leader.replicas[group].change(change));
                    asked_ms = Some(world.now_ms);
                }
            }
            is_done.iter().all(|it| *it)
        })
    }

    fn backlog(&mut self, count: u32, bytes: usize, compacts: bool) -> Result<(), Down> {
        // The first entry that the follower lacks is one of the backlog.
        self.is_writing = false;
        self.pass(300);
        self.is_writing = true;
        let id = self.find(Who::Follower(0));
        let disks = self.stop(id, false);
        let written = self.write_all(Who::Leader, count, bytes);
        self.pass(500);
        if compacts {
            self.needed_bytes += self.scene.groups * self.scene.state_bytes as u64;
            self.compact();
            self.pass(500);
        }
        self.start(id, &disks);
        written
    }

    fn compact(&self) {
        for process in self.nodes.values() {
            process.replicas.iter().for_each(|replica| process.spawn(replica.compact()));
        }
    }

    /// Returns the pairs of hosts between a node and all others.
    fn routes(&self, who: Who, way: Way) -> Vec<(Ip, Ip)> {
        let own = self.ips[&self.find(who)];
        let others = self.ips.values().copied().filter(|ip| *ip != own);
        let all = others.flat_map(|other| [(Way::Out, (own, other)), (Way::In, (other, own))]);
        all.filter(|it| way == Way::Both || way == it.0).map(|it| it.1).collect()
    }

    /// Lets about `ms` pass. TCP retries at fixed times, so a fault of fixed length would favour the same network in every run.
    fn pass_about(&mut self, ms: u64) {
        let ms = ms * self.lengths.u64(70..=130) / 100;
        self.pass(ms);
    }

    fn during(&mut self, ms: u64, set: impl Fn(&mut Net, bool)) {
        net::with(|net| set(net, true));
        self.pass_about(ms);
        net::with(|net| set(net, false));
        trace!("the fault ends");
    }
}
