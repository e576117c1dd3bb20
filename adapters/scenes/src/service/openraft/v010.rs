//! What is special to openraft 0.10.

#[path = "node.rs"]
pub(crate) mod node;

use crate::service::grpc::Client;
use crate::service::state::State;
use crate::service::{BoxError, Command, Filler, SENT_SNAPSHOTS};
use adapter::{GroupId, Host, Network, Serde, SnapshotData, transport::SnapshotBody};
use bytes::Bytes;
use openraft::EntryPayload;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::type_config::alias::EntryOf;
use openraft_010 as openraft;
use raftwire_openraft_010 as adapter;
use raftwire_services::openraft::Applies;
use raftwire_services::openraft_010::{self as release, Answer, Link, Request};
use std::time::Duration;
use tokio::io::{AsyncWriteExt, duplex};
use tokio::time::sleep;

openraft::declare_raft_types!(pub(crate) Types: D = Command, R = Filler);

type Raft = openraft::Raft<Types, Store>;
type Log = adapter::MemoryLog<Types, false>;
type Store = release::Machine<Types, State, Duration>;

fn empty_log() -> Log {
    Log::typed()
}

fn network(host: &Host, group: GroupId, read_time: Duration) -> Network<Types, Bytes> {
    let send = move |data: Bytes| async move {
        let (len, (mut writer, reader)) = (data.len() as u64, duplex(64 << 10));
        tokio::spawn(async move {
            sleep(read_time).await;
            writer.write_all(&data).await.inspect(|()| SENT_SNAPSHOTS.set(SENT_SNAPSHOTS.get() + 1))
        });
        Ok(SnapshotBody::from_async(reader, Some(len)))
    };
    let network: Network<Types, Bytes> = host.network_with(group, Serde);
    network.with_snapshots(send, Bytes::receive)
}

const fn link(client: Client, read_time: Duration) -> SlowReader {
    SlowReader { client, read_time }
}

/// A link on tonic that takes as long to read a snapshot as the function in [`network`] does.
struct SlowReader {
    client: Client,
    read_time: Duration,
}

impl Link<Types> for SlowReader {
    async fn ask(&mut self, request: Request<Types>) -> Result<Answer<Types>, BoxError> {
        if let Request::Snapshot(..) = request {
            sleep(self.read_time).await;
        }
        self.client.ask(request).await
    }
}

const fn is_in_no_log(error: &RaftError<Types, ClientWriteError<Types>>) -> bool {
    matches!(error, RaftError::APIError(ClientWriteError::ForwardToLeader(_)))
}

fn leader_and_term(raft: &Raft) -> (Option<u64>, u64) {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    (metrics.current_leader, metrics.current_term)
}

impl Applies<EntryOf<Types>> for State {
    type Response = Filler;

    fn apply(&mut self, entry: EntryOf<Types>) -> Filler {
        self.terms.insert(entry.log_id.leader_id.term);
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(command) => return self.run(command),
            EntryPayload::Membership(members) => {
                self.voters = members.voter_ids().collect();
                self.learners = members.non_write_voter_ids().collect();
                self.is_joint = members.get_joint_config().len() > 1;
            }
        }
        Filler(0)
    }
}
