//! Records the history with a watch of all keys. Nobody compacts what it has not seen yet.

use crate::cluster::grpc::{unavailable, watch_of_all};
use crate::cluster::{Client, Cluster};
use crate::machine::ms;
use crate::promise::ensure;
use prost::Message;
use raftwire_etcd::messages::{WatchOperation, WatchRequest};
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{Event, EventType, WatchResponse};
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::Status;

/// The recorder connects to another member if no event arrives for this time.
const SILENCE_MAX: Duration = ms(1500);

pub(crate) async fn run(cluster: &'static Cluster) {
    let mut silence_max = SILENCE_MAX;
    loop {
        let before = cluster.ledger().history.revision();
        let _ = follow(cluster, silence_max).await;
        let is_stuck =
            cluster.ledger().history.revision() == before && cluster.ledger().seen > before;
        // A large response may need more time.
        silence_max = if is_stuck { silence_max + ms(200) } else { SILENCE_MAX };
        sleep(ms(100)).await;
    }
}

async fn follow(cluster: &'static Cluster, silence_max: Duration) -> Result<(), Status> {
    let connection = Client { patience: SILENCE_MAX, ..Client::new(cluster) }.connect().await?;
    let all = watch_of_all(cluster.ledger().history.revision() + 1);
    let request = WatchRequest { operation: Some(WatchOperation::Create(all)) };
    let mut responses = timeout(SILENCE_MAX, connection.stream("Watch/Watch", &request))
        .await
        .map_err(unavailable)??;
    while let Some(response) =
        timeout(silence_max, responses.next::<WatchResponse>()).await.map_err(unavailable)??
    {
        let compacted = response.compact_revision;
        ensure!(Compaction, compacted == 0, "a member has compacted revision {compacted} unasked");
        let changes: Vec<_> = response.events.iter().map(change).collect();
        for revision in changes.chunk_by(|one, two| one.mod_revision == two.mod_revision) {
            cluster.ledger().record(revision);
        }
    }
    Ok(())
}

pub(super) fn change(event: &Event) -> KeyValue {
    let change = KeyValue::decode(event.kv.clone()).unwrap();
    let is_right = (event.r#type() == EventType::Delete) == (change.version == 0);
    ensure!(WatchOrder, is_right, "the event for {change:?} has the wrong type");
    change
}
