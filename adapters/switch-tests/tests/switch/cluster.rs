//! Three processes under load, and the checks on them.

use crate::load::Load;
use raftwire_switch_tests::{
    CAMPAIGN, COMPACT, Client, Exchanged, OLD_TRAFFIC, Options, STATUS, Status, Traffic,
};
use raftwire_testkit::port::ReservedPort;
use raftwire_testkit::process::{Killed, command, folder_in};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

pub const IDS: [u64; 3] = [1, 2, 3];

/// Only ends a test that would hang.
const PATIENCE: Duration = Duration::from_secs(90);

/// How many writes of a node count as progress.
const WRITES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    Old,
    New,
    WrongSecret,
}

pub struct Cluster {
    /// The program of the nodes that start from now on.
    pub program: PathBuf,
    id: u64,
    running: BTreeMap<u64, (Release, Killed)>,
    ports: BTreeMap<u64, ReservedPort>,
    clients: BTreeMap<u64, Client>,
    load: Load,
    folder: TempDir,
}

impl Cluster {
    pub async fn start(program: PathBuf, release: Release) -> Self {
        let ports = BTreeMap::from(IDS.map(|id| (id, ReservedPort::new())));
        let client = |id| (id, Client::lazy(&ports[&id].address().to_string(), Some(0)).unwrap());
        let clients = BTreeMap::from(IDS.map(client));
        let (load, folder) = (Load::start(&clients), folder_in(std::env::temp_dir()));
        let (id, running) = (fastrand::u64(1..), BTreeMap::new());
        let mut cluster = Self { program, id, running, ports, clients, load, folder };
        // Node 1 may begin an election when it founds the cluster, so it starts last.
        for id in IDS.into_iter().rev() {
            cluster.replace(id, release).await;
        }
        cluster
    }

    pub async fn kill(&mut self, id: u64) {
        if let Some(process) = self.running.remove(&id) {
            self.load.rush().await;
            drop(process);
        }
    }

    /// Starts a node again, with the same port and the same files.
    pub async fn replace(&mut self, id: u64, release: Release) {
        self.kill(id).await;
        let secret = match release {
            Release::Old => None,
            Release::New => Some("the secret of this cluster".to_owned()),
            Release::WrongSecret => Some("the secret of another cluster".to_owned()),
        };
        let dir = self.folder.path().join(id.to_string());
        std::fs::create_dir_all(&dir).unwrap();
        let addresses = self.ports.iter().map(|(id, it)| (*id, it.address().to_string())).collect();
        let options = Options { id, cluster: self.id, dir, addresses, secret };
        let process = command(&self.program).arg(serde_json::to_string(&options).unwrap()).spawn();
        self.running.insert(id, (release, Killed(process.unwrap())));
        self.status(id).await;
    }

    /// Replaces a follower so late that it needs a snapshot. Checks which network brings that.
    pub async fn replace_after_compaction(&mut self, id: u64, release: Release, leader: u64) {
        self.kill(id).await;
        self.progress(&others(id)).await;
        self.ask::<()>(leader, COMPACT).await;
        let before = self.exchanged(leader, id).await.snapshots_sent;
        self.replace(id, release).await;
        self.progress(&IDS).await;
        let by_old = async || self.old_traffic(leader, id).await.snapshots > 0;
        let by_new = async || self.exchanged(leader, id).await.snapshots_sent > before;
        until("a snapshot", async || by_old().await || by_new().await).await;
        let is_old = self.is_any_old([leader, id]);
        assert_eq!((by_old().await, by_new().await), (is_old, !is_old));
    }

    /// Returns the candidate that all running nodes follow in the end. One with a short log cannot win.
    pub async fn elect(&self, candidates: &[u64]) -> u64 {
        for (round, &id) in (1..20).zip(candidates.iter().cycle()) {
            let (mut candidate, mut term) = (id, self.status(id).await.term + 1);
            for &id in candidates {
                if self.status(id).await.leader == Some(id) {
                    (candidate, term) = (id, 0);
                }
            }
            if term > 0 {
                self.ask::<()>(candidate, CAMPAIGN).await;
            }
            let elected = until("an election", async || self.all_follow(candidate, term).await);
            if timeout(round * Duration::from_millis(400), elected).await.is_ok() {
                return candidate;
            }
        }
        panic!("none of {candidates:?} wins an election");
    }

    async fn all_follow(&self, leader: u64, term_min: u64) -> bool {
        let term = self.status(leader).await.term.max(term_min);
        for &id in self.running.keys() {
            let status = self.status(id).await;
            if (status.leader, status.term) != (Some(leader), term) {
                return false;
            }
        }
        true
    }

    /// Checks that all nodes take writes. Two new nodes must use only raftwire, and any others only the old network.
    pub async fn check_networks(&self, leader: u64) {
        self.progress(&IDS).await;
        for id in others(leader) {
            for (from, to) in [(leader, id), (id, leader)] {
                // A node may use the old network until it has dialed the new process of its peer.
                until("traffic", async || self.traffic(from, to).await.right > 0).await;
            }
        }
        self.progress(&IDS).await;
        let mut before = Vec::new();
        for (from, to) in others(leader).into_iter().flat_map(|id| [(leader, id), (id, leader)]) {
            before.push((from, to, self.traffic(from, to).await));
        }
        self.progress(&IDS).await;
        for (from, to, before) in before {
            let after = self.traffic(from, to).await;
            assert!(after.right > before.right, "nothing from {from} to {to}");
            assert_eq!(after.wrong, before.wrong, "the wrong network from {from} to {to}");
        }
    }

    /// Checks that a follower that has just started gets nothing, and sends nothing over the old network.
    pub async fn check_isolated(&self, id: u64, leader: u64) {
        let sent = self.traffic(id, leader).await.wrong;
        // The answer to one write of the earlier process may be on its way.
        let acknowledged_max = self.load.acknowledged(id).len() + 1;
        // A fallback needs time to show: several dials, and raft's pause after a failure.
        sleep(Duration::from_secs(2)).await;
        self.progress(&others(id)).await;
        let received = self.traffic(leader, id).await;
        assert_eq!([received.right, received.wrong], [0, 0]);
        assert_eq!(self.traffic(id, leader).await.wrong, sent);
        assert!(self.load.acknowledged(id).len() <= acknowledged_max);
    }

    /// Ends the load. Checks that all nodes have the same list, with each acknowledged number once and in order.
    pub async fn check_writes(&mut self) {
        self.load.stop().await;
        let mut numbers = Vec::new();
        until("equal states", async || {
            numbers = self.status(1).await.numbers;
            self.status(2).await.numbers == numbers && self.status(3).await.numbers == numbers
        })
        .await;
        assert_eq!(BTreeSet::from_iter(&numbers).len(), numbers.len(), "a write is doubled");
        for id in IDS {
            let mut rest = numbers.iter();
            for number in self.load.acknowledged(id) {
                assert!(rest.any(|it| *it == number), "write {number} is lost or out of order");
            }
        }
        println!("The nodes have applied {} writes.", numbers.len());
    }

    /// Waits until each of these nodes has acknowledged further writes, and has applied them.
    async fn progress(&self, ids: &[u64]) {
        let count = |id| self.load.acknowledged(id).len();
        for (id, goal) in Vec::from_iter(ids.iter().map(|&id| (id, count(id) + WRITES))) {
            until(&format!("writes on node {id}"), async || count(id) > goal).await;
            let number = self.load.acknowledged(id)[goal];
            let is_applied = async || self.status(id).await.numbers.contains(&number);
            until(&format!("write {number} on node {id}"), is_applied).await;
        }
    }

    async fn traffic(&self, from: u64, to: u64) -> Received {
        let old = self.old_traffic(from, to).await.messages;
        let new = self.exchanged(to, from).await.messages_received;
        match self.is_any_old([from, to]) {
            true => Received { right: old, wrong: new },
            false => Received { right: new, wrong: old },
        }
    }

    fn is_any_old(&self, ids: [u64; 2]) -> bool {
        ids.iter().any(|id| self.running[id].0 == Release::Old)
    }

    async fn old_traffic(&self, from: u64, to: u64) -> Traffic {
        self.ask::<BTreeMap<u64, _>>(to, OLD_TRAFFIC).await.remove(&from).unwrap_or_default()
    }

    async fn exchanged(&self, id: u64, peer: u64) -> Exchanged {
        self.status(id).await.raftwire.remove(&peer).unwrap_or_default()
    }

    async fn status(&self, id: u64) -> Status {
        self.ask(id, STATUS).await
    }

    async fn ask<A: DeserializeOwned>(&self, id: u64, method: &str) -> A {
        let mut answer = Err("no answer".into());
        let asked = holds(async || {
            answer = self.clients[&id].call(method, &()).await;
            answer.is_ok()
        });
        asked.await;
        answer.unwrap_or_else(|error| panic!("{method} on node {id}: {error}"))
    }
}

/// How many messages a process has received from a node, over the network that the two should use and over the other one.
struct Received {
    right: u64,
    wrong: u64,
}

pub fn others(id: u64) -> [u64; 2] {
    [id % 3 + 1, (id + 1) % 3 + 1]
}

async fn until(what: &str, condition: impl AsyncFnMut() -> bool) {
    assert!(holds(condition).await, "waited {PATIENCE:?} for {what}");
}

async fn holds(mut condition: impl AsyncFnMut() -> bool) -> bool {
    let polled = async {
        while !condition().await {
            sleep(Duration::from_millis(40)).await;
        }
    };
    timeout(PATIENCE, polled).await.is_ok()
}
