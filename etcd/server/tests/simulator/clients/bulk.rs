//! Attaches many keys or large values to a lease, lists them, and revokes the lease. Large data takes separate code paths.

use super::keys::{any_key, plain_put, put, txn_of};
use super::leases::{grant, revoke};
use crate::cluster::Client;
use crate::machine::{ms, one_in, one_of};
use raftwire_mvcc::messages::{PutRequest, RangeRequest, Request};
use tonic::Status;

pub(super) async fn round(client: &mut Client) -> Result<(), Status> {
    client.patience = ms(8000);
    let (cluster, (lease, _)) = (client.cluster, grant(client).await?);
    let (puts, value_bytes) = one_of(&[(120, 16), (120, 16), (120, 1100), (1, 300_000)]);
    for part in 0..10 {
        let put = |number| {
            let value = format!("{:7}.", cluster.unique()).repeat(value_bytes / 8);
            PutRequest { lease, ..plain_put(format!("many/{part}/{number}"), value) }
        };
        client.send(Request::Txn(txn_of((0..puts).map(put)))).await?;
    }
    list(client).await?;
    // Other clients watch, read and write these keys while the member deletes them.
    for _ in 0..3 {
        client.send(Request::Put(PutRequest { lease, ..put(cluster, any_key(cluster)) })).await?;
    }
    let mut reader = client.clone();
    let (revoked, listed) = tokio::join!(revoke(client, lease), list(&mut reader));
    revoked.and(listed)
}

async fn list(client: &mut Client) -> Result<(), Status> {
    for _ in 0..3 {
        let range = RangeRequest {
            key: "many/".into(),
            range_end: "many0".into(),
            limit: one_of(&[0, 0, 1100]),
            keys_only: one_in(6),
            count_only: one_in(10),
            ..Default::default()
        };
        client.send(Request::Range(range)).await?;
    }
    Ok(())
}
