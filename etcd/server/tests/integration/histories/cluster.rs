//! The members of a history, their leader, and calls to them. Members are known by their position in a list.

use super::member::{Member, Program};
use super::users::{PASSWORDS, ROOT};
use crate::support::process::wait;
use crate::support::site::initial_cluster;
use crate::support::until;
use prost::Message;
use raftwire_etcd::kv::Operation;
use raftwire_etcd::messages::{
    AuthenticateRequest, AuthenticateResponse, EntryHeader, MoveLeaderRequest, StatusRequest,
    StatusResponse,
};
use raftwire_memberkit::client::Client;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;

/// How long a client waits for an answer. It is short, because an election loses requests.
const PATIENCE: Duration = Duration::from_secs(2);

pub(super) struct Cluster {
    pub(super) release: &'static str,
    pub(super) members: Vec<Member>,
    /// An index at or after the last change of members.
    pub(super) changed_at: u64,
}

/// raft's message with the type `MsgProp`.
#[derive(Message)]
struct Proposal {
    #[prost(uint64, tag = "1")]
    kind: u64,
    #[prost(uint64, tag = "2")]
    to: u64,
    #[prost(uint64, tag = "3")]
    from: u64,
    #[prost(message, repeated, tag = "7")]
    entries: Vec<ProposedEntry>,
}

#[derive(Message)]
struct ProposedEntry {
    #[prost(bytes = "vec", tag = "4")]
    data: Vec<u8>,
}

impl Cluster {
    /// Founds a cluster of three, and waits until it has the version of the release.
    pub(super) fn start(release: &'static str) -> Self {
        let programs = [Program::Etcd, Program::Etcd, Program::Raftwire];
        let members = (0..).zip(programs).map(|(at, it)| Member::new(at, it)).collect();
        let mut cluster = Self { release, members, changed_at: 0 };
        (0..3).for_each(|at| cluster.start_as(at, "new"));
        cluster.settle();
        cluster.members.iter().for_each(|member| member.site.wait_for_version(release));
        cluster
    }

    pub(super) fn start_member(&mut self, at: usize) {
        self.start_as(at, "existing");
    }

    fn start_as(&mut self, at: usize, state: &str) {
        let all = initial_cluster(self.members.iter().map(|member| &member.site));
        self.members[at].start(self.release, &format!("{all} --initial-cluster-state={state}"));
    }

    pub(super) fn running(&self) -> Vec<usize> {
        (0..self.members.len()).filter(|at| self.members[*at].site.program().is_some()).collect()
    }

    /// Returns the client of a user. It has no token if the authentication is off, or if the user cannot log in.
    pub(super) fn client(&mut self, at: usize, user: &'static str) -> Result<Client, Status> {
        let member = &mut self.members[at];
        member.assert_alive();
        if let Some(client) = member.clients.get(user) {
            return Ok(client.clone());
        }
        let mut client = member.clients[""].clone();
        for password in PASSWORDS {
            let request = AuthenticateRequest { name: user.into(), password: password.into() };
            match call(&client, "/etcdserverpb.Auth/Authenticate", request) {
                Ok(AuthenticateResponse { token, .. }) => {
                    client.metadata.insert("token", token.parse().unwrap());
                    break;
                }
                Err(status) if status.message().contains("is not enabled") => break,
                Err(status) if status.message().contains("authentication failed") => {}
                Err(status) => return Err(status),
            }
        }
        member.clients.insert(user, client.clone());
        Ok(client)
    }

    /// Makes each user log in again.
    pub(super) fn forget_tokens(&mut self) {
        self.members.iter_mut().for_each(|it| it.clients.retain(|user, _| user.is_empty()));
    }

    /// Sends a request once.
    pub(super) fn ask<Q: Message + Clone + 'static, A: Message + Default + 'static>(
        &mut self,
        at: usize,
        user: &'static str,
        path: &'static str,
        request: &Q,
    ) -> Result<A, Status> {
        let answer = call(&self.client(at, user)?, path, request.clone());
        let is_unknown = |text: &str| text.contains("auth token") || text.contains("name is empty");
        if !user.is_empty() && answer.as_ref().is_err_and(|status| is_unknown(status.message())) {
            self.members[at].clients.remove(user);
        }
        answer
    }

    pub(super) fn status(&mut self, at: usize) -> Option<StatusResponse> {
        self.ask(at, ROOT, "/etcdserverpb.Maintenance/Status", &StatusRequest {}).ok()
    }

    pub(super) fn id(&mut self, at: usize) -> u64 {
        until("a member answers", || self.status(at)?.header).member_id
    }

    /// Returns the leader and its last index, if all running members follow it and have applied that entry.
    pub(super) fn agreement(&mut self) -> Option<(usize, u64)> {
        let running = self.running();
        let all: Vec<_> = running.iter().map(|at| self.status(*at)).collect::<Option<_>>()?;
        let leader = all.iter().position(StatusResponse::is_leader)?;
        let expected = (all[leader].leader, all[leader].raft_index);
        let agree = all.iter().all(|it| (it.leader, it.raft_applied_index) == expected);
        agree.then_some((running[leader], expected.1))
    }

    /// Waits for an [agreement](Self::agreement), and returns the leader.
    pub(super) fn settle(&mut self) -> usize {
        until("the members agree on the leader and the index", || self.agreement()).0
    }

    /// Makes a member the leader.
    pub(super) fn lead(&mut self, at: usize) {
        let request = MoveLeaderRequest { target_id: self.id(at) };
        until("the leader moves", || {
            let leader = self.settle();
            if leader != at {
                let path = "/etcdserverpb.Maintenance/MoveLeader";
                let _: Result<(), _> = self.ask(leader, ROOT, path, &request);
            }
            (leader == at).then_some(())
        });
    }

    /// Passes an operation to the leader, as a follower does. This is for entries that no client can cause.
    pub(super) fn propose(&mut self, user: &str, operation: &Operation) {
        let leader = self.settle();
        let header = until("the leader answers", || self.status(leader)?.header);
        let from = self.id(self.running().into_iter().find(|at| *at != leader).unwrap());
        let mut entry = ProposedEntry::default();
        operation.encode(&mut entry.data);
        let sender = EntryHeader { id: 1, username: user.into(), auth_revision: u64::MAX };
        prost::encoding::message::encode(100, &sender, &mut entry.data);
        let proposal = Proposal { kind: 2, to: header.member_id, from, entries: vec![entry] };
        let body = proposal.encode_to_vec();
        let head = format!(
            "POST /raft HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\nX-Etcd-Cluster-ID: {:x}\r\n\
            X-Server-From: {from:x}\r\nX-Server-Version: {}.0\r\nX-Min-Cluster-Version: 3.0.0\r\n\r\n",
            body.len(),
            header.cluster_id,
            self.release
        );
        let mut socket = TcpStream::connect(&self.members[leader].site.peer_address).unwrap();
        socket.write_all(&[head.as_bytes(), &body].concat()).unwrap();
        let status = BufReader::new(socket).lines().next().unwrap().unwrap();
        assert!(status.starts_with("HTTP/1.1 204"), "{status}");
    }
}

fn call<Q: Message + 'static, A: Message + Default + 'static>(
    client: &Client,
    path: &'static str,
    request: Q,
) -> Result<A, Status> {
    let answer = wait(async { timeout(PATIENCE, client.call(path, request)).await });
    answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")))
}
