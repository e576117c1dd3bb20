//! A cluster in the process of the test, with a network that can be cut.
//!
//! Tests of consensus use it, because they need details that the API does not show.

use super::links::Links;
use super::{DEADLINE, until};
use raftwire::transport::{Driver, PeerUrl};
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::{
    ChangeRefused, Founder, MemberChange, NodeConfig, NodeError, ProposeError, ReadError, Role,
    Status,
};
use raftwire_etcd::Server;
use raftwire_etcd::kv::Digest;
use raftwire_mvcc::KeyValue;
use raftwire_storage::disk::OsDisk;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::timeout;

pub(crate) struct LocalCluster {
    // This is dropped before the directory, because the members write to it.
    running: Mutex<BTreeMap<u64, Server>>,
    links: Mutex<Links>,
    configure: fn(&mut NodeConfig),
    driver: Driver,
    dir: TempDir,
}

impl LocalCluster {
    /// Starts three members with the ids 1 to 3, and waits for their leader. Elections are fast, but not
    /// so fast that a busy machine causes some.
    pub(crate) fn start(configure: fn(&mut NodeConfig)) -> Self {
        let cluster = Self::new(configure);
        (1..=3).for_each(|id| cluster.start_member(id));
        cluster.leader();
        cluster
    }

    /// Starts three members. Member 1 stays the leader, also on a busy machine.
    ///
    /// Members 1 and 3 have an election timeout of hours. So they start no election, and ignore vote requests from member 2.
    pub(crate) fn start_steady() -> Self {
        let cluster = Self::new(|config| {
            if config.id.0 != 2 {
                config.election_ticks = 1_000_000;
            }
        });
        [1, 3].into_iter().for_each(|id| cluster.start_member(id));
        let [first, third] = [1, 3].map(|id| cluster.server(id).node);
        until("member 1 leads", || {
            let can_ask = first.open_streams() == 4 && third.open_streams() == 4;
            let role = first.status().role;
            if can_ask && role == Role::Follower {
                first.campaign();
            }
            (role == Role::Leader).then_some(())
        });
        cluster.leader();
        cluster.start_member(2);
        cluster.leader();
        cluster
    }

    fn new(configure: fn(&mut NodeConfig)) -> Self {
        raftwire_testkit::deadline();
        Self {
            running: Mutex::default(),
            links: Mutex::new(Links::new()),
            configure,
            driver: Driver::start().unwrap(),
            dir: tempfile::tempdir().unwrap(),
        }
    }

    pub(crate) fn links(&self) -> MutexGuard<'_, Links> {
        self.links.lock().unwrap()
    }

    pub(crate) fn urls(&self, id: u64) -> Vec<PeerUrl> {
        vec![self.links().url(id).parse().unwrap()]
    }

    /// Returns the data directory of a member.
    pub(crate) fn dir(&self, id: u64) -> PathBuf {
        self.dir.path().join(format!("member-{id}"))
    }

    /// Starts or restarts a founding member.
    #[track_caller]
    pub(crate) fn start_member(&self, id: u64) {
        self.try_start_member(id, &[1, 2, 3], false).unwrap();
    }

    /// Starts a member that was added. `members` are the current members of the cluster.
    #[track_caller]
    pub(crate) fn join_member(&self, id: u64, members: &[u64]) {
        self.try_start_member(id, members, true).unwrap();
    }

    pub(crate) fn try_start_member(
        &self,
        id: u64,
        members: &[u64],
        join: bool,
    ) -> Result<(), NodeError> {
        let mut config = NodeConfig::new(MemberId(id), ClusterId(0xc1), self.dir(id));
        let founder = |id: &u64| {
            let urls = self.urls(*id);
            Founder { id: MemberId(*id), urls, is_learner: false }
        };
        config.members = members.iter().map(founder).collect();
        (config.join, config.tick) = (join, Duration::from_millis(30));
        (self.configure)(&mut config);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let server = Server::start(config, listener, Arc::new(OsDisk::new()))?;
        self.links().reach(id, address);
        self.running().insert(id, server);
        Ok(())
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<u64, Server>> {
        self.running.lock().unwrap()
    }

    #[track_caller]
    pub(crate) fn server(&self, id: u64) -> Server {
        self.running().get(&id).expect("the member runs").clone()
    }

    /// Returns the running members.
    pub(crate) fn ids(&self) -> Vec<u64> {
        self.running().keys().copied().collect()
    }

    pub(crate) fn others(&self, id: u64) -> Vec<u64> {
        self.ids().into_iter().filter(|other| *other != id).collect()
    }

    pub(crate) fn wait<T>(&self, future: impl Future<Output = T>) -> T {
        self.driver.handle().block_on(future)
    }

    pub(crate) fn stop_member(&self, id: u64) {
        let server = self.running().remove(&id).expect("the member runs");
        self.wait(server.node.stop());
    }

    /// Waits until a member has ended by itself. Returns the error.
    pub(crate) fn ended(&self, id: u64) -> Arc<NodeError> {
        let server = self.server(id);
        let ended = self.wait(async { timeout(DEADLINE, server.node.ended()).await });
        let error = ended.expect("the member ends").expect("an error ended the member");
        self.running().remove(&id);
        error
    }

    pub(crate) fn status(&self, id: u64) -> Status {
        self.server(id).node.status()
    }

    pub(crate) fn try_put(&self, id: u64, key: &str, value: &str) -> Result<(), ProposeError> {
        let (key, value) = (key.to_owned().into(), value.to_owned().into());
        self.wait(self.server(id).put(key, value)).map(|_| ())
    }

    /// Deletes a key through a member. Repeats failed requests.
    #[track_caller]
    pub(crate) fn delete(&self, id: u64, key: &'static str) {
        until("a deletion", || self.wait(self.server(id).delete(key.into())).ok());
    }

    /// Puts a value through a member. Repeats failed requests, so the put may take effect twice.
    #[track_caller]
    pub(crate) fn put(&self, id: u64, key: &str, value: &str) {
        until(&format!("a put of {key} through member {id}"), || {
            match self.try_put(id, key, value) {
                Ok(()) => Some(()),
                Err(ProposeError::Dropped | ProposeError::Timeout) => None,
                Err(error) => panic!("{error}"),
            }
        });
    }

    /// Puts keys with these numbers. Each value is the number of its key.
    pub(crate) fn put_many(&self, id: u64, from: u64, count: u64) {
        for number in from..from + count {
            self.put(id, &format!("key-{number}"), &number.to_string());
        }
    }

    pub(crate) fn try_get(&self, id: u64, key: &str) -> Result<Option<String>, ReadError> {
        let server = self.server(id);
        self.wait(server.read())?;
        Ok(self.local(id, key))
    }

    /// Reads a key through a member. Repeats failed requests.
    #[track_caller]
    pub(crate) fn get(&self, id: u64, key: &str) -> Option<String> {
        until(&format!("a read of {key} through member {id}"), || self.try_get(id, key).ok())
    }

    /// Reads a key on one member, which may return an old value.
    pub(crate) fn local(&self, id: u64, key: &str) -> Option<String> {
        let pair: Option<KeyValue> =
            self.server(id).node.machine().value(key.to_owned().into()).unwrap();
        Some(String::from_utf8(pair?.value.to_vec()).unwrap())
    }

    pub(crate) fn try_change(&self, id: u64, change: &MemberChange) -> Result<(), ProposeError> {
        self.wait(self.server(id).node.change(change.clone()))
    }

    /// Changes the membership. Repeats the request while another change is pending.
    #[track_caller]
    pub(crate) fn change(&self, id: u64, change: &MemberChange) {
        until(&format!("{change:?} through member {id}"), || match self.try_change(id, change) {
            Ok(()) => Some(()),
            Err(ProposeError::Dropped | ProposeError::Refused(ChangeRefused::Pending)) => None,
            Err(error) => panic!("{change:?}: {error}"),
        });
    }

    /// Waits until one member leads and all running members follow it.
    #[track_caller]
    pub(crate) fn leader(&self) -> u64 {
        self.leader_of(&self.ids())
    }

    /// Waits until one of these members leads and the others follow it.
    #[track_caller]
    pub(crate) fn leader_of(&self, ids: &[u64]) -> u64 {
        until(&format!("members {ids:?} agree on a leader"), || {
            let statuses: Vec<Status> = ids.iter().map(|id| self.status(*id)).collect();
            let leads = statuses.iter().find(|status| status.role == Role::Leader)?;
            let follows =
                |status: &Status| status.leader == Some(leads.id) && status.term == leads.term;
            statuses.iter().all(follows).then_some(leads.id.0)
        })
    }

    /// Returns a running member that does not lead.
    #[track_caller]
    pub(crate) fn follower(&self) -> u64 {
        self.others(self.leader())[0]
    }

    /// Makes a member the leader.
    pub(crate) fn transfer(&self, to: u64) {
        until(&format!("member {to} leads"), || {
            let leader = self.leader();
            if leader == to {
                return Some(());
            }
            self.server(leader).node.transfer_leader(MemberId(to));
            None
        });
    }

    /// Waits until the status of a member fulfils a condition.
    #[track_caller]
    pub(crate) fn until_status(
        &self,
        what: &str,
        id: u64,
        holds: impl Fn(&Status) -> bool,
    ) -> Status {
        until(&format!("member {id}: {what}"), || Some(self.status(id)).filter(&holds))
    }

    /// Waits until all running members have applied the same index, and compares their states. No
    /// client may write meanwhile.
    #[track_caller]
    pub(crate) fn assert_equal(&self) -> Digest {
        let ids = self.ids();
        let digest = |id: &u64| self.server(*id).node.machine().digest().unwrap();
        let digests = until("all members have applied the same entries", || {
            let last = ids.iter().map(|id| self.status(*id).last_index).max()?;
            let digests: Vec<Digest> = ids.iter().map(digest).collect();
            digests.iter().all(|digest| digest.applied == last).then_some(digests)
        });
        for (id, digest) in ids.iter().zip(&digests) {
            assert_eq!(*digest, digests[0], "members {} and {id}", ids[0]);
        }
        digests[0]
    }
}

/// Makes the first of three running members the leader.
pub(crate) async fn lead_first(servers: &[Server]) {
    raftwire_testkit::until(|| servers.iter().all(|it| it.node.open_streams() == 8).then_some(()))
        .await;
    let node = &servers[0].node;
    node.campaign();
    // Another member may have won an earlier election. Then it must hand over the leadership.
    raftwire_testkit::until(|| {
        let status = node.status();
        node.transfer_leader(status.id);
        (status.role == Role::Leader).then_some(())
    })
    .await;
}
