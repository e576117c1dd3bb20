//! Members in the process of the test. The id of such a member is its number.

use crate::client::Client;
use crate::{Cluster, Member, View, soon, until, until_true, wait};
use bytes::Bytes;
use prost::Message;
use raftwire::transport::PeerUrl;
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::{
    ChangeRefused, Founder, MemberChange, Node, NodeConfig, NodeError, ProposeError, ReadError,
    Status,
};
use raftwire_etcd::parts::{Applier, Assembly, Operation, PeerHandler, propose, start_node};
use raftwire_mvcc::messages::{DeleteRangeRequest, PutRequest, RangeRequest};
use raftwire_mvcc::{Error, KeyValue};
use raftwire_storage::disk::{Disk, OsDisk};
use raftwire_testkit::port::ReservedPort;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tempfile::TempDir;

pub const CLUSTER: ClusterId = ClusterId(0xc1);

pub struct Local {
    /// The settings of the next start.
    pub config: NodeConfig,
    pub disk: Arc<dyn Disk>,
    /// Passes the requests of peers to the first assembly that the member serves, if `config` names it.
    pub handler: PeerHandler,
    // This field comes before the directory, so that the member stops before its files are removed.
    running: Mutex<Option<Node<Applier>>>,
    port: ReservedPort,
    _dir: TempDir,
}

impl Local {
    fn new(id: u64) -> Self {
        let (port, dir) = (ReservedPort::new(), tempfile::tempdir().unwrap());
        Self {
            config: NodeConfig::new(MemberId(id), CLUSTER, dir.path().join("data")),
            disk: Arc::new(OsDisk::new()),
            handler: PeerHandler::default(),
            running: Mutex::default(),
            port,
            _dir: dir,
        }
    }

    pub fn try_start(&self) -> Result<(), NodeError> {
        let listener = until("the port is free", || TcpListener::bind(self.port.address()).ok());
        let node = start_node(self.config.clone(), listener, self.disk.clone())?;
        *self.running.lock().unwrap() = Some(node);
        Ok(())
    }

    #[track_caller]
    pub fn node(&self) -> Node<Applier> {
        let node = self.running.lock().unwrap().clone();
        node.expect("the member runs")
    }

    /// Returns the other parts of the running member, with the default settings.
    pub fn assemble(&self) -> Assembly {
        Assembly::with_defaults(self.node(), self.config.request_timeout)
    }

    /// Serves clients and peers, and does the work of a leader, on the current runtime.
    pub async fn serve(&self, assembly: Assembly) -> Client {
        assembly.serve_peers(&self.handler);
        tokio::spawn(assembly.clone().run_tasks());
        Client::new(&listen(assembly).await)
    }
}

/// Serves only clients, on a free port and on the current runtime. Returns the address.
pub async fn listen(assembly: Assembly) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(assembly.serve_clients(listener));
    address
}

/// A summary of the state, to compare members at the same index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    pub applied: u64,
    /// The running hash of all keys and values.
    pub hash: u64,
    pub keys: u64,
    /// The sum of the versions of all keys.
    pub versions: u64,
}

/// Writes and reads keys without a client. A write returns the index of its entry.
#[allow(async_fn_in_trait, reason = "the callers know the one type that has this trait")]
pub trait Keys {
    async fn put(&self, key: Bytes, value: Bytes) -> Result<u64, ProposeError>;
    async fn delete(&self, key: Bytes) -> Result<u64, ProposeError>;
    /// Reads this member's store, which may be behind.
    fn pair(&self, key: &str) -> Option<KeyValue>;
    /// The store may be ahead of `applied` while clients write.
    fn digest(&self) -> Digest;
}

impl Keys for Node<Applier> {
    async fn put(&self, key: Bytes, value: Bytes) -> Result<u64, ProposeError> {
        propose(self, Operation::Put(PutRequest { key, value, ..Default::default() })).await
    }

    async fn delete(&self, key: Bytes) -> Result<u64, ProposeError> {
        propose(self, Operation::DeleteRange(DeleteRangeRequest { key, ..Default::default() }))
            .await
    }

    fn pair(&self, key: &str) -> Option<KeyValue> {
        let request = RangeRequest { key: key.to_owned().into(), ..Default::default() };
        let pair = self.machine().store().range(&request).unwrap().kvs.pop();
        pair.map(|pair| KeyValue::decode(pair).unwrap())
    }

    fn digest(&self) -> Digest {
        let machine = self.machine();
        let (applied, store) = (machine.applied_index(), machine.store());
        let (revision, key, range_end) = (store.revision(), "\0".into(), "\0".into());
        let hash = store.running_hash(revision).unwrap_or_default();
        let all = RangeRequest { key, range_end, revision, keys_only: true, ..Default::default() };
        let pairs = match store.range(&all) {
            Err(Error::Replaced) => return self.digest(),
            found => found.unwrap().kvs,
        };
        let version = |pair: &Bytes| KeyValue::decode(&**pair).unwrap().version.unsigned_abs();
        Digest {
            applied,
            hash,
            keys: pairs.len() as u64,
            versions: pairs.iter().map(version).sum(),
        }
    }
}

impl Member for Local {
    fn peer_address(&self) -> String {
        self.port.address().to_string()
    }

    fn is_running(&self) -> bool {
        self.running.lock().unwrap().is_some()
    }

    fn view(&self) -> Option<View> {
        let Status { id, term, leader, .. } = self.node().status();
        Some(View { id: id.0, term, leader: leader.map_or(0, |leader| leader.0) })
    }

    fn hand_over(&self, to: u64) {
        self.node().transfer_leader(MemberId(to));
    }
}

/// Async tests must not stop a member or send a request with these methods, because those block on a runtime.
impl Cluster<Local> {
    /// Returns the founders of a cluster. None of them runs yet.
    pub fn local(count: u64, configure: impl Fn(&mut NodeConfig)) -> Self {
        Self::of((1..=count).map(Local::new)).found(configure)
    }

    /// Returns three founders whose links can be cut. Elections are fast, but not so fast that a busy machine causes some.
    pub fn linked_local(configure: impl Fn(&mut NodeConfig)) -> Self {
        Self::of((1..=3).map(Local::new)).behind_links().found(|config| {
            config.tick = Duration::from_millis(30);
            configure(config);
        })
    }

    /// Starts three linked members, and waits for their leader.
    pub fn start_local(configure: impl Fn(&mut NodeConfig)) -> Self {
        let cluster = Self::linked_local(configure).start_all();
        cluster.leader();
        cluster
    }

    fn found(mut self, configure: impl Fn(&mut NodeConfig)) -> Self {
        let founders: Vec<_> = (1..=self.members.len() as u64).map(|id| self.founder(id)).collect();
        for member in &mut self.members {
            member.config.members.clone_from(&founders);
            configure(&mut member.config);
        }
        self
    }

    fn founder(&self, id: u64) -> Founder {
        Founder { id: MemberId(id), urls: self.urls(id), is_learner: false }
    }

    pub fn urls(&self, id: u64) -> Vec<PeerUrl> {
        vec![self.url(id).parse().unwrap()]
    }

    /// Makes the members answer the requests of etcd's API that their peers forward.
    pub fn with_handlers(mut self) -> Self {
        for member in &mut self.members {
            member.config.http_handler = Some(Arc::new(member.handler.clone()));
        }
        self
    }

    /// Starts all members, and does not wait for a leader.
    pub fn start_all(self) -> Self {
        self.members.iter().for_each(|member| member.try_start().unwrap());
        self
    }

    #[track_caller]
    pub fn start_member(&self, id: u64) {
        self[id].try_start().unwrap();
    }

    /// Makes a member the first leader, without waiting for an election timeout.
    pub fn elect(self, id: u64) -> Self {
        let streams = 4 * (self.members.len() - 1);
        let is_connected = |member: &Local| member.node().open_streams() == streams;
        until_true("all streams are open", || self.members.iter().all(is_connected));
        self[id].node().campaign();
        // Another member may have won an earlier election.
        self.lead(id);
        self
    }

    /// Prepares one more member with the settings of the first one. Returns its id and its URLs.
    pub fn add(&mut self) -> (MemberId, Vec<PeerUrl>) {
        let mut new = Local::new(self.members.len() as u64 + 1);
        let (id, mut config) = (new.config.id, self[1].config.clone());
        (config.id, config.dir, config.pool) = (id, new.config.dir, new.config.pool);
        new.config = config;
        self.members.push(new);
        (id, self.urls(id.0))
    }

    /// Starts a member that was added. `members` are the current members of the cluster.
    #[track_caller]
    pub fn join_member(&mut self, id: u64, members: &[u64]) {
        self[id].config.members = members.iter().map(|id| self.founder(*id)).collect();
        self[id].config.join = true;
        self.start_member(id);
    }

    pub fn stop_all(&self) {
        self.running().into_iter().for_each(|id| self.stop_member(id));
    }

    pub fn stop_member(&self, id: u64) {
        let node = self[id].running.lock().unwrap().take();
        wait(node.expect("the member runs").stop());
    }

    /// Waits until a member has ended by itself. Returns the error.
    #[track_caller]
    pub fn ended(&self, id: u64) -> Arc<NodeError> {
        let node = self[id].running.lock().unwrap().take();
        soon(node.expect("the member runs").ended()).expect("an error ended the member")
    }

    pub fn status(&self, id: u64) -> Status {
        self[id].node().status()
    }

    pub fn try_put(&self, id: u64, key: &str, value: &str) -> Result<(), ProposeError> {
        let (key, value) = (key.to_owned().into(), value.to_owned().into());
        wait(self[id].node().put(key, value)).map(|_| ())
    }

    /// Deletes a key through a member. Repeats failed requests.
    #[track_caller]
    pub fn delete(&self, id: u64, key: &'static str) {
        until("a deletion", || wait(self[id].node().delete(key.into())).ok());
    }

    /// Puts a value through a member. Repeats failed requests, so the put may take effect twice.
    #[track_caller]
    pub fn put(&self, id: u64, key: &str, value: &str) {
        until(&format!("a put of {key} through member {id}"), || {
            match self.try_put(id, key, value) {
                Ok(()) => Some(()),
                Err(ProposeError::Dropped | ProposeError::Lost(_) | ProposeError::Timeout) => None,
                Err(error) => panic!("{error}"),
            }
        });
    }

    /// Puts keys with these numbers. Each value is the number of its key.
    pub fn put_many(&self, id: u64, from: u64, count: u64) {
        for number in from..from + count {
            self.put(id, &format!("key-{number}"), &number.to_string());
        }
    }

    pub fn try_get(&self, id: u64, key: &str) -> Result<Option<String>, ReadError> {
        let node = self[id].node();
        wait(node.read())?;
        Ok(self.get_stale(id, key))
    }

    /// Reads a key through a member. Repeats failed requests.
    #[track_caller]
    pub fn get(&self, id: u64, key: &str) -> Option<String> {
        until(&format!("a read of {key} through member {id}"), || self.try_get(id, key).ok())
    }

    /// Reads a key on one member, which may return an old value.
    pub fn get_stale(&self, id: u64, key: &str) -> Option<String> {
        let pair = self[id].node().pair(key);
        Some(String::from_utf8(pair?.value.to_vec()).unwrap())
    }

    pub fn try_change(&self, id: u64, change: &MemberChange) -> Result<(), ProposeError> {
        wait(self[id].node().change(change.clone()))
    }

    /// Changes the membership. Repeats the request while another change is pending.
    #[track_caller]
    pub fn change(&self, id: u64, change: &MemberChange) {
        until(&format!("{change:?} through member {id}"), || match self.try_change(id, change) {
            Ok(()) => Some(()),
            Err(ProposeError::Dropped | ProposeError::Lost(_)) => None,
            Err(ProposeError::Refused(ChangeRefused::Pending)) => None,
            Err(error) => panic!("{change:?}: {error}"),
        });
    }

    /// Waits until the status of a member fulfils a condition.
    #[track_caller]
    pub fn until_status(&self, what: &str, id: u64, holds: impl Fn(&Status) -> bool) -> Status {
        until(&format!("member {id}: {what}"), || Some(self.status(id)).filter(&holds))
    }

    /// Waits until all running members have applied the same index, and compares their states. No
    /// client may write meanwhile.
    #[track_caller]
    pub fn assert_equal(&self) -> Digest {
        let ids = self.running();
        let digest = |id: &u64| self[*id].node().digest();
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
