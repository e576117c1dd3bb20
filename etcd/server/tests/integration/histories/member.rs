//! A member with either program, at which users log in.

use super::users::{PASSWORDS, ROOT};
use prost::Message;
use raftwire_etcd::messages::*;
use raftwire_memberkit::client::Client;
use raftwire_memberkit::{Site, View, call_within, until, view_of};
use rustix::process::Signal;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;
use tonic::Status;

/// How long a client waits for an answer. It is short, because an election loses requests.
const PATIENCE: Duration = Duration::from_secs(2);
/// The limit for a request. It is small, so that the databases stay small.
pub(super) const REQUEST_BYTES_MAX: usize = 8 << 10;
/// A member takes a snapshot after so many entries.
pub(super) const SNAPSHOT_ENTRIES: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    Etcd,
    Raftwire,
}

impl Program {
    pub(super) const fn other(self) -> Self {
        match self {
            Self::Etcd => Self::Raftwire,
            Self::Raftwire => Self::Etcd,
        }
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Etcd { "etcd" } else { "raftwire" })
    }
}

pub(super) struct Member {
    pub(super) site: Site,
    /// The program that runs, or that starts next.
    pub(super) program: Program,
    /// The client of each user who has logged in. The empty name has no token.
    clients: RefCell<BTreeMap<&'static str, Client>>,
}

impl Member {
    pub(super) fn new(number: u64, program: Program) -> Self {
        Self { site: Site::new(&format!("m{number}")), program, clients: RefCell::default() }
    }

    /// Starts the program with the flags that name the cluster. Both programs get the same flags.
    pub(super) fn start(&mut self, release: &'static str, cluster_flags: &str) {
        let checkpoints = match release {
            "3.4" | "3.5" => "--experimental-enable-lease-checkpoint",
            _ => "--feature-gates=LeaseCheckpoint=true",
        };
        let flags = format!(
            "{cluster_flags} {checkpoints} --logger=zap --heartbeat-interval=50 --election-timeout=700 \
            --pre-vote=true --strict-reconfig-check=false --bcrypt-cost=4 \
            --max-request-bytes={REQUEST_BYTES_MAX} --snapshot-count={SNAPSHOT_ENTRIES}"
        );
        self.site.flags = flags.split(' ').map(str::to_owned).collect();
        self.site.start(match self.program {
            Program::Etcd => raftwire_memberkit::Program::Etcd(release),
            Program::Raftwire => raftwire_memberkit::Program::Raftwire,
        });
        self.clients = RefCell::new([("", self.site.client())].into());
    }

    pub(super) fn end(&self, signal: Signal) {
        self.clients.take();
        self.site.end(signal);
    }

    pub(super) fn assert_alive(&self) {
        let Self { site, program, .. } = self;
        assert_eq!(site.exit_status(), None, "{} ({program}) has ended", site.name);
    }

    /// Returns the client of a user. It has no token if the authentication is off, or if the user cannot log in.
    pub(super) fn client(&self, user: &'static str) -> Result<Client, Status> {
        self.assert_alive();
        let mut clients = self.clients.borrow_mut();
        if let Some(client) = clients.get(user) {
            return Ok(client.clone());
        }
        let mut client = clients[""].clone();
        for password in PASSWORDS {
            let request = AuthenticateRequest { name: user.into(), password: password.into() };
            match call_within(PATIENCE, &client, "Auth/Authenticate", request) {
                Ok(AuthenticateResponse { token, .. }) => {
                    client = client.with("token", &token);
                    break;
                }
                Err(status) if status.message().contains("is not enabled") => break,
                Err(status) if status.message().contains("authentication failed") => {}
                Err(status) => return Err(status),
            }
        }
        clients.insert(user, client.clone());
        Ok(client)
    }

    /// Makes each user log in again.
    pub(super) fn forget_tokens(&self) {
        self.clients.borrow_mut().retain(|user, _| user.is_empty());
    }

    /// Sends a request once.
    pub(super) fn ask<A: Message + Default + 'static>(
        &self,
        user: &'static str,
        path: &'static str,
        request: &(impl Message + Clone + 'static),
    ) -> Result<A, Status> {
        let answer = call_within(PATIENCE, &self.client(user)?, path, request.clone());
        let is_unknown = |text: &str| text.contains("auth token") || text.contains("name is empty");
        if !user.is_empty() && answer.as_ref().is_err_and(|status| is_unknown(status.message())) {
            self.clients.borrow_mut().remove(user);
        }
        answer
    }

    pub(super) fn status(&self) -> Option<StatusResponse> {
        self.ask(ROOT, "Maintenance/Status", &StatusRequest {}).ok()
    }

    pub(super) fn members(&self) -> Option<Vec<ClusterMember>> {
        let listed = self.ask(ROOT, "Cluster/MemberList", &MemberListRequest::default());
        listed.ok().map(|listed: MembersResponse| listed.members)
    }

    pub(super) fn id(&self) -> u64 {
        until("a member answers", || self.status()?.header).member_id
    }

    /// Returns how many snapshots of a leader either program has installed here.
    pub(super) fn received_snapshots(&self) -> usize {
        let log = self.site.log();
        log.matches("applied snapshot").chain(log.matches("installed a snapshot")).count()
    }
}

impl raftwire_memberkit::Member for Member {
    fn peer_address(&self) -> String {
        self.site.peer_address.clone()
    }

    fn is_running(&self) -> bool {
        self.site.program().is_some()
    }

    fn view(&self) -> Option<View> {
        self.status().as_ref().map(view_of)
    }

    fn hand_over(&self, target_id: u64) {
        let _ = self.ask::<()>(ROOT, "Maintenance/MoveLeader", &MoveLeaderRequest { target_id });
    }
}
