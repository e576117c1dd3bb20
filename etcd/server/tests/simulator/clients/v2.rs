//! Increments a counter through the v2 API, with compare-and-swap at random members.

use crate::cluster::grpc::unavailable;
use crate::cluster::{Client, http};
use crate::machine::one_in;
use crate::timeline::count;
use serde_json::Value;
use tokio::time::timeout;
use tonic::Status;

/// Error codes from this value up are server errors. The outcome of the request is then unknown.
const RAFT_ERROR: u64 = 300;
const NOT_FOUND: u64 = 100;

pub(super) async fn round(client: &mut Client) -> Result<(), Status> {
    let (key, mut condition) = (client.cluster.unique(), "prevExist=false".to_owned());
    for value in (0..20).map(|it| it.to_string()) {
        let written = ask(client, "PUT", format!("{key}?value={value}&{condition}")).await?;
        assert_eq!(written["node"]["value"], value, "{written}");
        count("writes of v2");
        while client.cluster.pause(3).await && !one_in(3) {
            if let Ok(read) = ask(client, "GET", format!("{key}?quorum=true")).await {
                assert_eq!(read["node"], written["node"], "{read}");
            }
        }
        condition = format!("prevIndex={}", written["node"]["modifiedIndex"]);
        if client.cluster.is_ending.get() {
            break;
        }
    }
    assert_eq!(ask(client, "DELETE", key.to_string()).await?["action"], "delete");
    assert_eq!(ask(client, "GET", format!("{key}?quorum=true")).await?["errorCode"], NOT_FOUND);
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
