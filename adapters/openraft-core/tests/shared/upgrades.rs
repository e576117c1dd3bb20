//! A rolling upgrade of an application whose commands get a field and a variant.

use super::cluster::Node;
use super::lines::Lines;
use super::simulated::{MS, cluster};
use crate::adapter::{BoxError, ErrorKind, Format, Serde};
use crate::store::{Command, Store};
use bytes::Bytes;
use raftwire_testkit::links::Links;
use tokio::time::sleep;

/// The format of a node before the upgrade. An own `TypeConfig` would compile openraft once more.
#[derive(Clone, Copy)]
struct Old;

#[derive(serde::Serialize, serde::Deserialize)]
enum OldCommand {
    Put { key: String, value: String },
    Append {},
}

impl Format<Command> for Old {
    fn encode(command: &Command) -> Result<Bytes, BoxError> {
        Serde::encode(command)
    }

    fn decode(bytes: Bytes) -> Result<Command, BoxError> {
        Ok(match Serde::decode(bytes)? {
            OldCommand::Put { key, value } => Command::Put { key, value },
            OldCommand::Append {} => Command::Append { suffix: None },
        })
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_node_waits_at_a_new_field() {
    upgrade_with(Command::Append { suffix: Some("?".into()) }, "unknown field (in ").await;
}

#[tokio::test(start_paused = true)]
async fn an_old_node_waits_at_a_new_variant() {
    upgrade_with(Command::Clear, "unknown variant, expected one of Put, Append").await;
}

/// Upgrades one node after the other, and writes `command` too early.
async fn upgrade_with(command: Command, cause: &str) {
    Lines::collect();
    let mut nodes = cluster(&Links::new(1000, MS), 3, Old).await;
    nodes[0].put("color", "blue").await;
    nodes[1].restart(Serde, Store::default()).await;
    let error = nodes[1].forwarder.write(command.clone()).await.unwrap_err();
    assert!(error.to_string().contains(cause) && !error.may_have_run(), "{error}");
    assert_eq!(error.kind(), ErrorKind::Invalid);

    nodes[0].restart(Serde, Store::default()).await;
    nodes[1].forwarder.write(Command::Append { suffix: None }).await.unwrap();
    for node in &nodes {
        assert_eq!(node.get("color").await.unwrap(), "blue!");
    }

    let (term, old_state) = (nodes[0].term().await, nodes[2].pairs());
    nodes[1].forwarder.write(command).await.unwrap();
    keeps_its_leader(&nodes, term).await;
    assert_eq!(nodes[2].pairs(), old_state);
    let hasty = nodes[2].forwarder.clone().with_timeout(500 * MS);
    let error = hasty.ensure_linearizable().await.unwrap_err();
    assert!(error.to_string().contains(cause), "{error}");
    for line in ["cannot replicate to a node", "refused a request of a leader"] {
        assert!((1..=3).contains(&Lines::count(line, cause)), "{line}");
    }

    // While the old node is down, openraft begins to pause between its calls.
    nodes[2].raft.shutdown().await.unwrap();
    sleep(2000 * MS).await;
    nodes[2].restart(Old, Store::default()).await;
    nodes[2].raft.runtime_config().elect(false);
    sleep(600 * MS).await;
    nodes[2].raft.runtime_config().elect(true);
    keeps_its_leader(&nodes, term).await;

    nodes[2].restart(Serde, Store::default()).await;
    for node in &nodes {
        node.forwarder.ensure_linearizable().await.unwrap();
        assert_eq!(node.pairs(), nodes[0].pairs());
    }
    assert_ne!(nodes[2].pairs(), old_state);
}

async fn keeps_its_leader(nodes: &[Node], term: u64) {
    for second in 0..15 {
        sleep(1000 * MS).await;
        nodes[1].put("second", &second.to_string()).await;
        nodes[1].get("color").await;
        for node in nodes {
            assert_eq!(node.term().await, term, "node {} after {second} s", node.id);
        }
    }
}

/// The format of a node whose values are numbers. Its errors quote the value, as those of `serde_json` do.
#[derive(Clone, Copy)]
struct Numbers<const IS_OWN: bool>;

impl<const IS_OWN: bool> Format<Command> for Numbers<IS_OWN> {
    fn encode(command: &Command) -> Result<Bytes, BoxError> {
        Serde::encode(command)
    }

    fn decode(bytes: Bytes) -> Result<Command, BoxError> {
        #[derive(serde::Serialize, serde::Deserialize)]
        enum Typed {
            Put { key: String, value: u64 },
        }
        if IS_OWN {
            return Err(format!("{:?}", <Serde as Format<Command>>::decode(bytes)).into());
        }
        let Typed::Put { key, value } = Serde::decode(bytes)?;
        Ok(Command::Put { key, value: value.to_string() })
    }
}

#[tokio::test(start_paused = true)]
async fn no_node_logs_a_value_that_it_cannot_decode() {
    async fn check(format: impl Format<Command>, cause: &str) {
        Lines::collect();
        let mut nodes = cluster(&Links::new(1000, MS), 3, Serde).await;
        nodes[2].restart(format, Store::default()).await;
        nodes[0].put("hunter2", "hunter2").await;
        let hasty = nodes[2].forwarder.clone().with_timeout(5000 * MS);
        let error = hasty.ensure_linearizable().await.unwrap_err();
        for line in ["cannot replicate to a node", "refused a request of a leader"] {
            assert!(Lines::count(line, cause) > 0, "{}", Lines::text());
        }
        let text = format!("{}{error}{error:?}", Lines::text());
        assert!(!text.contains("hunter2"), "{text}");
    }
    check(Numbers::<false>, "expected u64").await;
    check(Numbers::<true>, "cannot decode entry").await;
}
