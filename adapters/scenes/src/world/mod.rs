//! Runs one scene on one network: the processes, the clock and the clients.

mod clients;
mod events;
mod history;
mod loads;
mod measure;
mod process;

pub(crate) use measure::run;

use crate::judge::limits::WASTED_BYTES_MAX;
use crate::net::{self, Ip};
use crate::scene::{Scene, WRITE_INTERVAL_MS, Who};
use crate::service::{self, Disk, Setup, name_of};
use crate::trace::{PLACE, trace};
use clients::Clients;
use process::Process;
use raftwire::tls::Tls;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A process that gets no packet runs only this often. So what its timers send leaves up to 4 ms late.
///
/// tokio does not tell when its next timer is due. A step in each millisecond would take most of the time of a run.
const IDLE_STEP_MS: u64 = 5;

/// The time between two readings of the nodes' terms. It is shorter than any election timeout.
const ROUND_CHECK_MS: u64 = 100;

const WRITE_BYTES: usize = 100;

/// How often the clients check their results, and what the nodes have applied.
const CLIENT_CHECK_MS: u64 = 20;

/// A cluster that has not caught up after this time, and after several times its transfers, stays down.
const RECOVERY_MS_MAX: u64 = 60_000;

/// Why a scene has ended early.
type Down = String;

struct World {
    scene: Arc<Scene>,
    on_raftwire: bool,
    tls: Option<Tls>,
    now_ms: u64,
    /// Varies the lengths of faults. Both networks get the same ones.
    lengths: fastrand::Rng,
    /// The process behind the name of each node that runs.
    nodes: BTreeMap<u64, Process>,
    /// An old process of a node that has moved.
    ghost: Option<Process>,
    ips: BTreeMap<u64, Ip>,
    old_nodes: BTreeSet<u64>,
    /// The nodes that get writes while they run.
    serving: BTreeSet<u64>,
    is_writing: bool,
    clients: Clients,
    /// The writes whose clients follow their habit if they do not succeed.
    attempts: Vec<usize>,
    /// How long a sync takes on a healthy disk.
    sync_ms: u64,
    /// Gives each process and each host its index.
    serial: u16,
    /// For each group, the terms that a majority of the nodes has been in.
    rounds: BTreeSet<(usize, u64)>,
    catch_up_ms: u64,
    needed_bytes: u64,
    ghost_writes: u64,
}

impl World {
    fn new(scene: Scene, on_raftwire: bool, luck: u64) -> Self {
        Self {
            on_raftwire,
            tls: scene.has_tls.then(|| service::tls().expect("a certificate")),
            now_ms: 0,
            lengths: fastrand::Rng::with_seed(luck),
            nodes: BTreeMap::new(),
            ghost: None,
            ips: BTreeMap::new(),
            old_nodes: scene.old_nodes.iter().copied().collect(),
            serving: (1..=scene.nodes).collect(),
            is_writing: true,
            clients: Clients::new(usize::try_from(scene.groups).unwrap_or(1)),
            attempts: Vec::new(),
            sync_ms: 0,
            serial: 0,
            rounds: BTreeSet::new(),
            catch_up_ms: 0,
            needed_bytes: 0,
            ghost_writes: 0,
            scene: Arc::new(scene),
        }
    }

    /// Gives a node a new host. Its name does not follow yet.
    fn place(&mut self, id: u64) {
        let ip = Ip::try_from(id).expect("a small id")
            + 100 * self.ips.get(&id).map_or(0, |old| old / 100 + 1);
        self.ips.insert(id, ip);
    }

    /// Lets the last address of a node's name be that of its host.
    fn publish(&self, id: u64) {
        net::with(|net| {
            let ips = net.names.entry(name_of(id)).or_default();
            ips.pop();
            ips.push(self.ips[&id]);
        });
    }

    fn start(&mut self, id: u64, disks: &[Disk]) {
        trace!("node {id} starts at .{}", self.ips[&id]);
        self.serial += 1;
        let setup = Setup {
            scene: self.scene.clone(),
            id,
            pid: self.serial.into(),
            ip: self.ips[&id],
            has_raftwire: self.on_raftwire && !self.old_nodes.contains(&id),
            has_tonic: !self.on_raftwire || !self.scene.old_nodes.is_empty(),
            tls: self.tls.clone(),
            is_founder: self.now_ms == 0,
        };
        net::with(|net| {
            let host = net.host(setup.ip);
            (host.is_off, host.is_old) = (false, self.old_nodes.contains(&id));
            host.sync_ms = self.sync_ms;
        });
        self.nodes.insert(id, Process::start(setup, disks, self.now_ms));
    }

    fn stop(&mut self, id: u64, loses_power: bool) -> Vec<Disk> {
        trace!("node {id} stops");
        self.clients.leave(id, self.now_ms);
        net::with(|net| net.host(self.ips[&id]).is_off = loses_power);
        self.nodes.remove(&id).expect("the node runs").kill()
    }

    fn pass(&mut self, ms: u64) {
        let end_ms = self.now_ms + ms;
        while self.now_ms < end_ms {
            let idle_ms = (self.now_ms + 1).next_multiple_of(IDLE_STEP_MS).min(end_ms);
            let next_ms = net::with(|net| net.next_ms()).unwrap_or(u64::MAX);
            self.now_ms = next_ms.clamp(self.now_ms + 1, idle_ms);
            self.step();
        }
        self.clients.collect();
    }

    fn step(&mut self) {
        let now_ms = self.now_ms;
        PLACE.set((now_ms, 0, 0));
        net::with(|net| net.advance(now_ms));
        if self.is_writing && now_ms.is_multiple_of(WRITE_INTERVAL_MS) {
            self.write_steadily();
        }
        for process in self.nodes.values().chain(&self.ghost).filter(|it| !it.is_frozen) {
            let woken = net::with(|net| net.woken.remove(&process.pid));
            if woken.is_some() || now_ms.is_multiple_of(IDLE_STEP_MS) {
                process.run(now_ms, woken.unwrap_or_default());
            }
        }
        if now_ms.is_multiple_of(ROUND_CHECK_MS) {
            self.record_rounds();
        }
        if now_ms.is_multiple_of(CLIENT_CHECK_MS) {
            self.record_landings();
            self.follow_up();
        }
    }

    /// Lets time pass until `is_done` holds. It is asked every 20 ms.
    fn wait(&mut self, what: &str, mut is_done: impl FnMut(&Self) -> bool) -> Result<(), Down> {
        let limit_ms = RECOVERY_MS_MAX + 6 * self.scene.transfer_ms();
        let begin_ms = self.now_ms;
        while !is_done(self) {
            if self.now_ms - begin_ms > limit_ms {
                return Err(format!("{what} after {} s", limit_ms / 1000));
            }
            if net::with(|net| net.sent_bytes) > self.needed_bytes + WASTED_BYTES_MAX {
                return Err(format!(
                    "{what} after {} MiB of needless bytes",
                    WASTED_BYTES_MAX >> 20
                ));
            }
            self.pass(20);
        }
        Ok(())
    }

    /// Waits until each node has applied a new write in each group.
    fn catch_up(&mut self) -> Result<(), Down> {
        let (begin_ms, first) = (self.now_ms, self.clients.writes.len() as u64);
        let is_behind = |process: &Process| {
            let has_new = |numbers: &[u64]| numbers.iter().rev().take(64).any(|it| *it >= first);
            !process.replicas.iter().all(|replica| has_new(&replica.state().lock().numbers))
        };
        let waited = self.wait("behind", |world| !world.nodes.values().any(is_behind));
        self.catch_up_ms = self.catch_up_ms.max(self.now_ms - begin_ms);
        let behind = Vec::from_iter(self.nodes.values().filter(|it| is_behind(it)).map(|it| it.id));
        waited.map_err(|text| format!("nodes {behind:?} are {text}"))?;
        trace!("all have caught up after {} ms", self.now_ms - begin_ms);
        Ok(())
    }

    fn leader(&self, group: usize) -> Option<&Process> {
        let leaders =
            self.nodes.values().filter_map(|it| Some((it.replicas[group].leading_term()?, it)));
        leaders.max_by_key(|(term, _)| *term).map(|(_, process)| process)
    }

    fn find(&self, who: Who) -> u64 {
        let leader = self
            .leader(0)
            .map_or_else(|| self.nodes.keys().copied().min().unwrap_or(1), |it| it.id);
        let followers = Vec::from_iter(self.nodes.keys().rev().filter(|id| **id != leader));
        match who {
            Who::Leader => leader,
            Who::Follower(rank) => *followers[rank % followers.len()],
        }
    }

    fn groups(&self) -> std::ops::Range<usize> {
        0..usize::try_from(self.scene.groups).unwrap_or(1)
    }
}
