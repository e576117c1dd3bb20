//! Increments a counter through the v2 API, with compare-and-swap at random members.

use crate::cluster::grpc::unavailable;
use crate::cluster::{Client, http};
use crate::machine::one_in;
use crate::promise::ensure;
use serde_json::Value;
use tokio::time::timeout;
use tonic::Status;

/// Error codes from this value up are server errors. The outcome of the request is then unknown.
const RAFT_ERROR: u64 = 300;
const NOT_FOUND: u64 = 100;

pub(super) async fn round(client: &Client) -> Result<(), Status> {
    let (key, mut condition) = (client.cluster.unique(), "prevExist=false".to_owned());
    for value in (0..20).map(|it| it.to_string()) {
        let written = ask(client, "PUT", format!("{key}?value={value}&{condition}")).await?;
        ensure!(
            Answer,
            written["node"]["value"] == value,
            "a swap to {value} in v2 gets {written}"
        );
        while client.cluster.pause(3).await && !one_in(3) {
            if let Ok(read) = ask(client, "GET", format!("{key}?quorum=true")).await {
                ensure!(Order, read["node"] == written["node"], "v2 reads {read} after {written}");
            }
        }
        condition = format!("prevIndex={}", written["node"]["modifiedIndex"]);
        if client.cluster.is_ending.get() {
            break;
        }
    }
    let deleted = ask(client, "DELETE", key.to_string()).await?;
    ensure!(Answer, deleted["action"] == "delete", "a deletion in v2 gets {deleted}");
    let read = ask(client, "GET", format!("{key}?quorum=true")).await?;
    ensure!(Order, read["errorCode"] == NOT_FOUND, "v2 reads {read} after {deleted}");
    Ok(())
}

async fn ask(client: &Client, method: &str, path: String) -> Result<Value, Status> {
    let path = format!("/v2/keys/{path}");
    let exchange = http::exchange(client.cluster.any_host().number, method, &path);
    let text = timeout(client.patience, exchange).await.map_err(unavailable)??;
    let answer = text.split_once("\r\n\r\n").and_then(|(_, body)| serde_json::from_str(body).ok());
    let is_definite = |it: &Value| {
        it["action"].is_string() || it["errorCode"].as_u64().is_some_and(|code| code < RAFT_ERROR)
    };
    answer.filter(is_definite).ok_or_else(|| unavailable(text))
}
