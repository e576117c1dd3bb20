//! Starts, queries and stops all members of a cluster, and watches which one leads.

use super::cluster_dir::{ClusterDir, Description};
use super::command::{Command, HELP};
use super::member::Member;
use super::screen::Screen;
use super::{ClusterError, Stopped};
use crate::member::wait::status;
use futures_util::future::try_join_all;
use raftwire_etcd::messages::StatusResponse;
use raftwire_launcher::flags::founder_flags;
use raftwire_launcher::ports::Addresses;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How often the leader is checked.
pub(super) const LEADER_CHECK: Duration = Duration::from_millis(200);
/// How long members may take to stop before they are killed. They may have to write a snapshot
/// first.
const STOP: Duration = Duration::from_secs(20);
/// How long to wait for the status of a member. It answers at once unless its process is paused.
const STATUS: Duration = Duration::from_secs(1);

/// The members of a cluster.
pub(super) struct Group {
    members: BTreeMap<u64, Slot>,
    /// The leader at the last check, and its term.
    last_leader: Option<(u64, u64)>,
    screen: Arc<Screen>,
}

/// A member, which may be stopped.
struct Slot {
    /// The address for clients.
    address: SocketAddr,
    flags: Vec<String>,
    log_path: PathBuf,
    process: Option<Arc<Member>>,
}

impl Group {
    /// Creates the members without starting them.
    pub(super) fn new(dir: &ClusterDir, screen: &Arc<Screen>) -> Self {
        let Description { members, peer_auto_tls, token } = &dir.description;
        let scheme = if *peer_auto_tls { "https" } else { "http" };
        let flags = founder_flags(members, [scheme, "http"], token, |number| dir.of_member(number));
        let slot = |(number, (at, mut flags)): (u64, (&Addresses, Vec<String>))| {
            flags.extend(peer_auto_tls.then(|| "--peer-auto-tls".to_owned()));
            (
                number,
                Slot { address: at.clients, flags, log_path: dir.log_of(number), process: None },
            )
        };
        let members = (1..).zip(members.iter().zip(flags)).map(slot).collect();
        Self { members, last_leader: None, screen: screen.clone() }
    }

    /// Returns the addresses for clients, as `etcdctl` takes them.
    pub(super) fn endpoints(&self) -> String {
        let addresses: Vec<_> =
            self.members.values().map(|slot| slot.address.to_string()).collect();
        addresses.join(",")
    }

    pub(super) async fn start_all(&mut self) -> Result<(), ClusterError> {
        let numbers: Vec<u64> = self.members.keys().copied().collect();
        for number in &numbers {
            self.spawn(*number)?;
        }
        // No member gets ready without a majority. So wait for all members at once, and report the first one that ends.
        let this = &*self;
        let ready = numbers.into_iter().map(|number| async move {
            let member = this.running(number).ok_or(ClusterError::NotStarted(number))?;
            member.is_ready().await.then_some(()).ok_or(ClusterError::NotStarted(number))
        });
        try_join_all(ready).await.map(drop)
    }

    fn spawn(&mut self, number: u64) -> io::Result<()> {
        let Some(slot) = self.members.get_mut(&number) else { return Ok(()) };
        slot.process = Some(Member::start(number, &slot.flags, &slot.log_path, &self.screen)?);
        Ok(())
    }

    /// Returns the process of a member if it is running.
    fn running(&self, number: u64) -> Option<Arc<Member>> {
        let process = self.members.get(&number)?.process.clone();
        process.filter(|process| process.is_running())
    }

    /// Stops all members, and kills those that do not stop in time.
    pub(super) async fn stop(&self) -> Stopped {
        let running: Vec<_> = self.members.keys().filter_map(|id| self.running(*id)).collect();
        running.iter().for_each(|member| member.close());
        let stopped = timeout(STOP, async {
            for member in &running {
                member.ended().await;
            }
        });
        if stopped.await.is_ok() {
            return Stopped::Cleanly;
        }
        for member in running {
            if member.is_running() {
                let (pid, seconds) = (member.pid, STOP.as_secs());
                self.screen.complain(format_args!(
                    "killing process {pid}, which did not stop within {seconds} s"
                ));
                member.kill();
                member.ended().await;
            }
        }
        Stopped::ByForce
    }

    /// Prints a change of the leader since the last check.
    pub(super) async fn check_leader(&mut self) {
        let leader = self.leader().await;
        if leader == self.last_leader {
            return;
        }
        match (leader, self.last_leader) {
            (Some((leader, term)), _) => {
                self.screen.say(format_args!("member {leader} leads in term {term}"));
            }
            (None, Some((leader, _))) => {
                self.screen.say(format_args!("there is no leader; the last was member {leader}"));
            }
            (None, None) => {}
        }
        self.last_leader = leader;
    }

    /// Returns the leader and its term. If several members claim to lead, the latest term wins.
    async fn leader(&self) -> Option<(u64, u64)> {
        let mut leader = None;
        for number in self.members.keys() {
            if let Some(status) = self.status(*number).await
                && status.is_leader()
                && leader.is_none_or(|(_, term)| term < status.raft_term)
            {
                leader = Some((*number, status.raft_term));
            }
        }
        leader
    }

    async fn status(&self, number: u64) -> Option<StatusResponse> {
        self.running(number)?;
        let address = self.members.get(&number)?.address;
        Some(timeout(STATUS, status(address.into())).await.ok()?.ok()?.1)
    }

    pub(super) async fn execute(&mut self, command: Command) {
        match command {
            Command::Status => self.print_status().await,
            Command::Kill(number) => self.kill(number).await,
            Command::Start(number) => self.start(number).await,
            Command::Help => self.screen.say(format_args!("{HELP}")),
            Command::Quit | Command::Nothing => {}
        }
    }

    fn report_unknown(&self, number: u64) {
        let count = self.members.len();
        self.screen.say(format_args!("there is no member {number}; the members are 1 to {count}"));
    }

    async fn kill(&self, number: u64) {
        if !self.members.contains_key(&number) {
            return self.report_unknown(number);
        }
        let Some(member) = self.running(number) else {
            return self.screen.say(format_args!("member {number} is not running"));
        };
        member.kill();
        member.ended().await;
        self.screen.say(format_args!("member {number} was killed"));
    }

    async fn start(&mut self, number: u64) {
        if !self.members.contains_key(&number) {
            return self.report_unknown(number);
        }
        if self.running(number).is_some() {
            return self.screen.say(format_args!("member {number} is already running"));
        }
        // `Member` prints a line when the member serves clients. It needs a leader for that.
        if let Err(error) = self.spawn(number) {
            self.screen.say(format_args!("cannot start member {number}: {error}"));
        }
    }

    async fn print_status(&self) {
        let mut table = String::from("member  role      term  applied  endpoint");
        for (number, slot) in &self.members {
            let _ = write!(table, "\n{number:<8}");
            let _ = match self.status(*number).await {
                Some(status) => {
                    let role = if status.is_leader() { "leader" } else { "follower" };
                    let StatusResponse { raft_term, raft_applied_index, .. } = status;
                    let address = slot.address;
                    write!(table, "{role:<8}{raft_term:>6}{raft_applied_index:>9}  {address}")
                }
                None if self.running(*number).is_some() => write!(table, "no answer"),
                None => write!(table, "down"),
            };
        }
        self.screen.say(format_args!("{table}"));
    }
}
