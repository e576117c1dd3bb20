//! An application's own commands, ids, terms and nodes.

use crate::shared::cluster::{MINUTE, Node, WAIT, address, config, heartbeat, host, put, until};
use crate::store::{Command, Store};
use crate::{Growing, Types};
use bytes::Bytes;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::impls::leader_id_std;
use openraft::network::{RPCOption, RaftNetworkV2};
use openraft::raft::AppendEntriesRequest;
use openraft::{
    BasicNode, Config, EmptyNode, Entry, EntryPayload, LogId, Raft, RaftMetrics,
    RaftNetworkFactory, ServerState, Vote,
};
use raftwire_openraft_010::{
    BoxError, Commands, Format, GroupId, Host, MemoryLog, Network, Prost, Raw, Serde,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Sends every kind of message: votes, appends of two leaders, a transfer, a forwarded write and a snapshot.
pub(crate) async fn runs<C: Growing>(
    ids: [C::NodeId; 4],
    network: impl Fn(&Host) -> Network<C, Bytes>,
    node: impl Fn(&Host) -> C::Node,
    command: C::D,
) {
    let hosts = ids.each_ref().map(host);
    let (mut rafts, mut forwarders, mut stores) = (Vec::new(), Vec::new(), Vec::new());
    for (id, host) in ids.iter().zip(&hosts) {
        let config = Arc::new(Config {
            election_timeout_min: 60_000,
            election_timeout_max: 61_000,
            max_payload_entries: 300,
            max_in_snapshot_log_to_keep: 0,
            install_snapshot_timeout: 60_000,
            ..config()
        });
        let (network, store) = (network(host), Store::<C>::default());
        let raft =
            Raft::new(id.clone(), config, network.clone(), MemoryLog::typed(), store.clone());
        let raft = raft.await.unwrap();
        network.serve(&raft);
        forwarders.push(network.forwarder(&raft, Serde).with_timeout(MINUTE));
        rafts.push(raft);
        stores.push(store);
    }
    let members = ids.iter().cloned().zip(hosts.iter().map(&node));
    rafts[0].initialize(members.take(2).collect::<BTreeMap<_, _>>()).await.unwrap();
    let index = forwarders[1].write(command.clone()).await.unwrap().log_id.index;
    rafts[1].wait(WAIT).applied_index_at_least(Some(index), "the entry").await.unwrap();
    rafts[0].trigger().transfer_leader(ids[1].clone()).await.unwrap();
    rafts[1].wait(WAIT).state(ServerState::Leader, "the transfer").await.unwrap();
    let written = forwarders[0].write(command).await.unwrap();
    assert_eq!(written.data.unwrap(), "blue");

    for learner in [2, 3] {
        let add =
            async || rafts[1].add_learner(ids[learner].clone(), node(&hosts[learner]), false).await;
        until(add).await;
        forwarders[learner].ensure_linearizable().await.unwrap();
        assert_eq!(stores[learner].0.lock().unwrap().pairs["color"], "blue");
        rafts[1].trigger().snapshot().await.unwrap();
        let is_purged = |it: &RaftMetrics<C>| it.purged.is_some();
        rafts[1].wait(WAIT).metrics(is_purged, "the purge").await.unwrap();
    }
    let last = rafts[3].wait(WAIT).metrics(|it| it.snapshot.is_some(), "a snapshot").await.unwrap();
    let leader = rafts[1].wait(WAIT).state(ServerState::Leader, "the leader").await.unwrap();
    assert_eq!(last.membership_config, leader.membership_config);
    for (id, host) in ids.iter().zip(&hosts) {
        assert_eq!(last.membership_config.get_node(id), Some(&node(host)));
    }
}

#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
pub(crate) struct Put {
    #[prost(string, tag = "1")]
    pub(crate) value: String,
}

impl fmt::Display for Put {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.value)
    }
}

impl From<Put> for Command {
    fn from(Put { value }: Put) -> Self {
        put("color", &value)
    }
}

#[tokio::test]
async fn commands_may_be_protobuf_and_ids_and_terms_small() {
    openraft::declare_raft_types!(
        Own: D = Put, R = Option<String>, NodeId = u32, Term = u16,
        LeaderId = leader_id_std::LeaderId<u16, u32>
    );
    let network = |host: &Host| host.network_with(GroupId(0), Prost);
    runs::<Own>([0, 1, 2, u32::MAX], network, address, Put { value: "blue".into() }).await;
}

impl From<Commands<Put, Prost>> for Command {
    fn from(commands: Commands<Put, Prost>) -> Self {
        commands.decode().unwrap().remove(0).into()
    }
}

#[tokio::test]
async fn commands_may_keep_their_encoding() {
    openraft::declare_raft_types!(Own: D = Commands<Put, Prost>, R = Option<String>);
    let command = Commands::new(&Put { value: "blue".into() }).unwrap();
    runs::<Own>([0, 1, 2, 3], |host| host.network_with(GroupId(0), Raw), address, command).await;
}

#[tokio::test]
async fn ids_may_be_large_numbers() {
    openraft::declare_raft_types!(Own: D = Command, R = Option<String>, NodeId = u128);
    let ids = [1, 1 << 64, (1 << 64) + 1, u128::MAX];
    runs::<Own>(ids, |host| host.network_with(GroupId(0), Serde), address, put("color", "blue"))
        .await;
}

#[tokio::test]
async fn ids_may_be_strings_and_nodes_structs() {
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    struct Addresses {
        api: u16,
        raft: String,
    }
    openraft::declare_raft_types!(
        Own: D = Command, R = Option<String>, NodeId = String, Node = Addresses,
        LeaderId = leader_id_std::LeaderId<u64, String>
    );
    let network =
        |host: &Host| host.network_with_nodes(GroupId(0), Serde, |it: &Addresses| it.raft.clone());
    let node = |host: &Host| Addresses { api: host.url().port() ^ 1, raft: host.url().to_string() };
    runs::<Own>(["", "a", "b", "ä"].map(String::from), network, node, put("color", "blue")).await;
}

#[tokio::test]
async fn the_application_names_the_addresses_of_empty_nodes() {
    openraft::declare_raft_types!(Own: D = Command, R = Option<String>, Node = EmptyNode);
    let hosts = [1, 2].map(host);
    let mut client = hosts[0].network_with::<Own, Bytes, _>(GroupId(0), Serde);
    let mut client = client.new_client(2, &EmptyNode {}).await;
    let mut vote = async || {
        let request = openraft::raft::VoteRequest::new(Vote::new(4, 1), None);
        client.vote(request, RPCOption::new(MINUTE)).await.unwrap_err().to_string()
    };
    assert!(vote().await.contains("call Host::add_node"));
    hosts[0].add_node(&2u64, hosts[1].url()).unwrap();
    assert!(vote().await.contains("no group 0"));
}

#[tokio::test]
async fn a_command_that_cannot_be_encoded_or_decoded_is_an_error_that_names_the_node() {
    struct Faulty;

    impl Format<Command> for Faulty {
        fn encode(command: &Command) -> Result<Bytes, BoxError> {
            matches!(command, Command::Put { .. })
                .then(|| "?".into())
                .ok_or_else(|| "too hard".into())
        }

        fn decode(_: Bytes) -> Result<Command, BoxError> {
            Ok(Command::Clear)
        }
    }

    let follower = Node::start(2, &host(2), 0, crate::log()).await;
    let mut network = host(1).network_with::<Types, Bytes, _>(GroupId(0), Faulty);
    let mut client = network.new_client(2, &BasicNode::new(follower.host.url())).await;
    for (command, reason) in [
        (put("color", "blue"), "node 2: the request is not valid: cannot decode entry 0"),
        (Command::Delete("color".into()), "node 2: cannot encode entry 0: the format"),
    ] {
        let log_id = LogId::new(LeaderId { term: 1, node_id: 1 }, 0);
        let entries = vec![Entry { log_id, payload: EntryPayload::Normal(command) }];
        let request = AppendEntriesRequest { entries, ..heartbeat(1, 1) };
        let error = client.append_entries(request, RPCOption::new(MINUTE)).await.unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}
