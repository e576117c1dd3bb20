//! Commands that keep their encoding.

use crate::shared::cluster::{MINUTE, WAIT, host};
use bytes::Bytes;
use futures_util::future::join_all;
use openraft::{BasicNode, Config, Entry, EntryPayload, Raft};
use raftwire_openraft_09::{
    BoxError, Commands, ErrorKind, Format, Forwarder, GroupId, MemoryLog, Raw, Serde,
};
use raftwire_services::State;
use raftwire_services::openraft::Applies;
use raftwire_services::openraft_09::Machine;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::Arc;

openraft::declare_raft_types!(Types: D = Commands<u64, Counted>, R = Vec<u64>);

thread_local! {
    static ENCODED: Cell<usize> = const { Cell::new(0) };
    static DECODED: Cell<usize> = const { Cell::new(0) };
}

/// The state machine returns no response for this command.
const UNANSWERED: u64 = 1000;

/// This format loses the lowest bit.
struct Counted;

impl Format<u64> for Counted {
    fn encode(number: &u64) -> Result<Bytes, BoxError> {
        ENCODED.set(ENCODED.get() + 1);
        Raw::encode(&(number & !1))
    }

    fn decode(bytes: Bytes) -> Result<u64, BoxError> {
        DECODED.set(DECODED.get() + 1);
        Raw::decode(bytes)
    }
}

#[derive(Clone, Default)]
struct Numbers(Vec<u64>);

impl State for Numbers {
    fn to_snapshot(&self) -> Vec<u8> {
        Serde::save(&self.0).unwrap()
    }

    fn restore(&mut self, snapshot: &[u8]) {
        self.0 = Serde::load(snapshot).unwrap();
    }
}

impl Applies<Entry<Types>> for Numbers {
    type Response = Vec<u64>;

    fn apply(&mut self, entry: Entry<Types>) -> Vec<u64> {
        let EntryPayload::Normal(commands) = entry.payload else { return Vec::new() };
        let numbers = commands.decode().unwrap();
        self.0.extend(&numbers);
        numbers.into_iter().filter(|it| *it != UNANSWERED).collect()
    }
}

/// Starts three nodes that pack their commands. The first one leads.
async fn three() -> Vec<(Raft<Types>, Forwarder<Types>, Machine<Types, Numbers>)> {
    let (hosts, mut nodes) = ([0, 1, 2].map(host), Vec::new());
    for (id, host) in (0..).zip(&hosts) {
        let config = Config {
            heartbeat_interval: 30_000,
            election_timeout_min: 60_000,
            election_timeout_max: 61_000,
            ..Config::default()
        };
        let (network, store) = (host.network(GroupId(0)), Machine::<Types, Numbers>::default());
        let raft =
            Raft::new(id, Arc::new(config), network.clone(), MemoryLog::new(), store.clone());
        let raft = raft.await.unwrap();
        network.serve(&raft);
        let forwarder = network.forwarder(&raft, Serde).with_timeout(MINUTE);
        forwarder.set_packing(Some(Commands::packing()));
        nodes.push((raft, forwarder, store));
    }
    let members = (0..).zip(hosts.iter().map(|host| BasicNode::new(host.url())));
    nodes[0].0.initialize(BTreeMap::from_iter(members)).await.unwrap();
    for (raft, ..) in &nodes {
        raft.wait(WAIT).applied_index_at_least(Some(1), "the election").await.unwrap();
    }
    nodes
}

#[tokio::test]
async fn a_wrong_number_of_responses_fails_a_write_that_has_its_own_entry() {
    for (_, forwarder, _) in &three().await[..2] {
        for (numbers, counts) in
            [(&[UNANSWERED][..], "0 responses for 1"), (&[2, UNANSWERED], "1 responses for 2")]
        {
            let commands = numbers.iter().map(|it| Commands::new(it).unwrap()).collect();
            let error = forwarder.write(commands).await.unwrap_err();
            assert!(error.to_string().contains(counts) && error.may_have_run(), "{error}");
            assert_eq!(error.kind(), ErrorKind::Failed);
        }
    }
}

#[tokio::test]
async fn a_command_is_encoded_once_also_in_a_pack_and_all_nodes_apply_the_same() {
    let nodes = three().await;
    // One write has two commands, and one has none. Both stay out of the packs.
    let numbers = |at: u64| match at {
        7 => vec![101, 103],
        11 => vec![],
        _ => vec![2 * at + 1],
    };
    let mut last = 0;
    // The leader decodes a forwarded command once more.
    for (writer, decodings) in [(0, 6), (1, 7)] {
        [&ENCODED, &DECODED].iter().for_each(|count| count.set(0));
        let write = async |at| {
            let commands = numbers(at).iter().map(|it| Commands::new(it).unwrap()).collect();
            let written = nodes[writer].1.write(commands).await.unwrap();
            assert!(written.data.iter().map(|it| it + 1).eq(numbers(at)), "{at}");
            written.log_id.index
        };
        let before = std::mem::replace(&mut last, join_all((0..40).map(write)).await[39]);
        assert!(last - before < 20, "the writes have taken {} entries", last - before);
        for (raft, ..) in &nodes {
            raft.wait(WAIT).applied_index_at_least(Some(last), "the writes").await.unwrap();
        }
        // The writer and each follower check a command, and each node applies it.
        assert_eq!([ENCODED.get(), DECODED.get()], [40, 40 * decodings]);
    }
    let expected = Vec::from_iter((0..40).chain(0..40).flat_map(numbers).map(|it| it - 1));
    assert!(nodes.iter().all(|(.., store)| store.0.lock().unwrap().0 == expected));
}
