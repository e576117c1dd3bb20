//! A machine that runs one member, and restarts it after each exit, like systemd.

use super::events::{PURGED, is_harmed, observe_incident, observe_milestone};
use crate::judge::raft::{Log, check_leader};
use crate::machine::drive::Drive;
use crate::machine::scheduler::{Process, undisturbed};
use crate::machine::socket::{Dialer, Port, address};
use crate::machine::tap::Observer;
use crate::machine::{Shared, ms, network, one_in, up_to};
use crate::plan::{DRIFT_MAX, Plan};
use crate::promise::ensure;
use crate::timeline::{log, note};
use futures_util::future::BoxFuture;
use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::{Dial, SocketOptions};
use raftwire_consensus::{EarlyCommit, NodeConfig, StartOptions};
use raftwire_etcd::program::Settings;
use raftwire_etcd::world::{Accept, Incident, World};
use raftwire_storage::disk::Disk;
use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{RwLock, RwLockReadGuard, oneshot};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

pub(crate) const CLIENT_PORT: u16 = 2379;
/// Only the simulated disks have this folder. But a member asks the system whether it could create it.
const DATA_DIR: &str = "/tmp/raftwire-simulated";
const LOG_DIR: &str = "/tmp/raftwire-simulated/member/wal";
pub(crate) const DATABASE: &str = "/tmp/raftwire-simulated/member/snap/db";

pub(crate) fn peer_url(host: u8) -> String {
    format!("http://{}", address(host, network::PEER_PORT))
}

pub(crate) struct Host {
    pub(crate) number: u8,
    pub(crate) drive: Drive,
    plan: &'static Plan,
    command_line: RefCell<String>,
    clock_rate: f64,
    pub(crate) clock_error: Cell<i64>,
    life: RefCell<Option<Life>>,
    /// A fault holds a read lock on this to prevent the member from restarting.
    holds: RwLock<()>,
    /// Whether the operator has begun to remove the member, and whether that is done.
    pub(crate) is_leaving: Cell<bool>,
    pub(crate) is_gone: Cell<bool>,
    /// Set after the last fault. From then on, a shutdown that times out fails the run.
    pub(crate) must_end_well: Cell<bool>,
}

#[derive(Clone)]
struct Life {
    process: Process,
    stop: CancellationToken,
    ended: CancellationToken,
    /// The last incident of the process. It may say why the member has ended.
    incident: Arc<Shared<Option<Incident>>>,
}

#[derive(Clone, Debug)]
struct Surroundings {
    plan: &'static Plan,
    drive: Drive,
    stop: CancellationToken,
    incident: Arc<Shared<Option<Incident>>>,
}

impl World for Surroundings {
    fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(self.drive.clone())
    }

    fn free_bytes(&self, _: &Path) -> io::Result<u64> {
        Ok(if self.drive.0.with(|it| it.full.is_some()) { 0 } else { u64::MAX })
    }

    fn dial(&self, options: SocketOptions) -> Option<Arc<dyn Dial>> {
        Some(Arc::new(Dialer(options)))
    }

    fn listen(&self, address: SocketAddr) -> Option<Arc<dyn Accept>> {
        Some(Arc::new(Port::open(address.port(), Arc::new(self.clone()))))
    }

    fn stop_request(&self) -> io::Result<BoxFuture<'static, ()>> {
        Ok(Box::pin(self.stop.clone().cancelled_owned()))
    }

    fn adjust(&self, node: &mut NodeConfig, options: &mut StartOptions) {
        let is_etcd = self.plan.etcd_host == Some(Process::current().host());
        options.has_random_timeouts = self.plan.has_random_timeouts || is_etcd;
        options.has_plain_heartbeats = is_etcd;
        options.early_commit = if is_etcd { EarlyCommit::Off } else { self.plan.early_commit };
        node.check_quorum = self.plan.checks_quorum;
        node.wal.segment_bytes = self.plan.segment_bytes;
        node.catch_up_bytes = self.plan.catch_up_bytes;
        options.observe = observe_milestone;
    }

    fn observe(&self, incident: Incident) {
        self.incident.with(|last| *last = Some(incident));
        observe_incident(incident);
    }
}

impl Observer for Surroundings {
    fn sent(&self, message: &Message) {
        if is_harmed(Process::current().host()) {
            return;
        }
        check_leader(message);
        // The durability check copies the whole disk, which is slow. So it runs for all votes, but only for some entries.
        let is_checked = match message.message_type {
            MessageType::VOTE | MessageType::VOTE_RESP => true,
            MessageType::APP_RESP => self.plan.has_small_values() && one_in(100),
            // A receipt confirms entries too. A script for early commits has few receipts, so all are checked.
            MessageType::HEARTBEAT_RESP if message.index > 0 => {
                self.plan.checks_all_receipts || self.plan.has_small_values() && one_in(100)
            }
            _ => false,
        };
        if is_checked && !message.reject {
            Log::read(&self.drive.disk().crashed_copy(), Path::new(LOG_DIR)).check_promise(message);
        }
    }
}

impl Host {
    pub(super) fn new(plan: &'static Plan, number: u8, members: &[u8], state: &str) -> Self {
        let members: Vec<_> = members.iter().map(|it| format!("m{it}={}", peer_url(*it))).collect();
        let (members, peer, client) =
            (members.join(","), peer_url(number), address(number, CLIENT_PORT));
        let line = format!(
            "etcd --name=m{number} --data-dir={DATA_DIR} --initial-cluster={members} --initial-cluster-state={state} \
            --listen-peer-urls={peer} --initial-advertise-peer-urls={peer} \
            --listen-client-urls=http://{client} --advertise-client-urls=http://{client} {}",
            plan.flags
        );
        Self {
            number,
            drive: Drive::new(plan.sync_time, plan.is_cold),
            plan,
            command_line: line.into(),
            clock_rate: 1.0 + DRIFT_MAX * (2.0 * fastrand::f64() - 1.0),
            clock_error: Cell::new(0),
            life: RefCell::default(),
            holds: RwLock::new(()),
            is_leaving: Cell::new(false),
            is_gone: Cell::new(false),
            must_end_well: Cell::new(false),
        }
    }

    pub(super) async fn supervise(&self) {
        while !self.is_gone.get() {
            if self.holds.try_write().is_err() {
                sleep(ms(50)).await;
                continue;
            }
            let (life, result) = self.start();
            if let Some(result) = life.ended.run_until_cancelled(result).await {
                self.kill();
                self.judge_end(result.unwrap(), &life);
                sleep(ms(100) + up_to(ms(1500))).await;
            }
        }
    }

    fn start(&self) -> (Life, oneshot::Receiver<Result<(), String>>) {
        note(self.number, "HOST", "starts the member");
        PURGED.with(|hosts| hosts.remove(&self.number));
        self.check_log();
        network::with(|it| it.power_on(self.number));
        self.drive.0.with(|it| it.has_failed = false);
        let (stop, (sender, result)) = (CancellationToken::new(), oneshot::channel());
        let settings =
            Settings::parse(self.command_line.borrow().split_whitespace().map(Into::into)).unwrap();
        let incident = Arc::<Shared<_>>::default();
        let world = Surroundings {
            plan: self.plan,
            drive: self.drive.clone(),
            stop: stop.clone(),
            incident: incident.clone(),
        };
        let process = Process::start(self.number, self.clock_rate, move || {
            let result = settings.run_in(Arc::new(world));
            undisturbed(|| drop(sender.send(result)));
        });
        process.set_interruptions(self.plan.interruptions);
        process.set_clock_error(self.clock_error.get());
        let life = Life { process, stop, ended: CancellationToken::new(), incident };
        self.life.replace(Some(life.clone()));
        (life, result)
    }

    fn judge_end(&self, result: Result<(), String>, life: &Life) {
        let text = result.as_ref().err().map_or("no error", String::as_str);
        log(self.number, "HOST", format!("the member has ended: {text}"));
        let has_reason = match (&result, life.incident.with(|it| *it)) {
            (Ok(()), _) => life.stop.is_cancelled() || self.is_leaving.get(),
            _ if is_harmed(self.number) || self.drive.0.with(|it| it.has_failed) => true,
            (_, Some(Incident::FailedToStop)) => !self.must_end_well.get(),
            // A new member may reach nobody, or only one that is behind.
            (_, incident) => incident == Some(Incident::FailedToJoin),
        };
        ensure!(Exit, has_reason, "m{} has ended: {text}", self.number);
    }

    /// Compares the committed entries in this host's log with those of all other logs.
    pub(crate) fn check_log(&self) {
        if !is_harmed(self.number) {
            Log::read(&self.drive.disk(), Path::new(LOG_DIR)).check_committed();
        }
    }

    /// Adds a flag for all later starts of the member.
    pub(crate) fn add_flag(&self, flag: &str) {
        self.command_line.borrow_mut().extend([" ", flag]);
    }

    pub(crate) fn process(&self) -> Option<Process> {
        self.life.borrow().as_ref().map(|life| life.process)
    }

    /// Keeps the member from starting until the result is dropped.
    pub(crate) fn hold(&self) -> RwLockReadGuard<'_, ()> {
        self.holds.try_read().unwrap()
    }

    /// Does what SIGKILL does. The files keep all writes.
    pub(crate) fn kill(&self) {
        if let Some(life) = self.life.take() {
            life.process.kill();
            network::with(|it| it.close_all(self.number));
            life.ended.cancel();
        }
    }

    /// Kills the member, and keeps it from starting until the result is dropped.
    pub(crate) fn take_down(&self) -> RwLockReadGuard<'_, ()> {
        self.kill();
        self.hold()
    }

    pub(crate) fn lose_power(&self) {
        network::with(|it| it.power_off(self.number));
        self.kill();
        self.drive.0.with(|it| it.disk = it.disk.crash());
    }

    /// Does what SIGTERM does. Returns whether the member has ended within `limit`, and kills it otherwise.
    pub(crate) async fn stop(&self, limit: Duration) -> bool {
        let Some(life) = self.life.borrow().clone() else { return true };
        life.stop.cancel();
        life.ended.run_until_cancelled(sleep(limit)).await.inspect(|()| self.kill()).is_none()
    }
}
