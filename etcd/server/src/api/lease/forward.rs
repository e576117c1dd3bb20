//! Forwards the renewals of all clients to the leader, many in one round trip.
//!
//! | the leader | gets |
//! |---|---|
//! | knows [`RENEW_MANY`] | one request with all ids |
//! | answers it with 404, as etcd does | one request to [`KEEP_ALIVE`] for each lease, all at once on one connection |

use crate::api::Api;
use crate::api::leader::{Leader, post};
use crate::messages::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use crate::peer_client::Pushed;
use bytes::Bytes;
use hyper::StatusCode;
use prost::Message;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The path at which the leader renews one lease.
pub(in crate::api) const KEEP_ALIVE: &str = "/leases";
/// The path at which the leader renews several leases. Members of etcd do not have it.
pub(in crate::api) const RENEW_MANY: &str = "/raftwire/leases";

/// Stands for the time to live of a lease that the leader has neither renewed nor revoked.
pub(super) const ASK_AGAIN: i64 = -1;

/// The body of a request to [`RENEW_MANY`], and of its response.
#[derive(Clone, PartialEq, Eq, Message)]
pub(in crate::api) struct Renewals {
    /// The ids of the leases, or their times to live in the same order.
    #[prost(sfixed64, repeated, tag = "1")]
    pub(in crate::api) numbers: Vec<i64>,
}

impl Api {
    /// Asks the leader to renew leases. Returns the times to live of the first ones.
    pub(super) async fn forward_renewals(self: &Arc<Self>, ids: &[i64]) -> Option<Vec<i64>> {
        let Pushed { answer, needs_sender } = self.peers.renewals.push(ids)?;
        if needs_sender {
            // A connection does not poll its calls while its client does not read. So a task sends.
            tokio::spawn(self.clone().send_renewals());
        }
        answer.await.ok()
    }

    async fn send_renewals(self: Arc<Self>) {
        while let Some(batch) = self.peers.renewals.take() {
            let Some(leader) = self.other_leader() else { continue };
            let renewed = self.while_leading(&leader, self.renew_at(&leader, batch.ids()));
            batch.answer(&renewed.await.flatten().unwrap_or_default());
        }
    }

    async fn renew_at(&self, leader: &Leader, ids: Vec<i64>) -> Option<Vec<i64>> {
        let plain_term = &self.peers.renewals.plain_term;
        let ids = Renewals { numbers: ids };
        if plain_term.load(Ordering::Relaxed) != leader.term {
            let request = post(RENEW_MANY, ids.encode_to_vec().into())?;
            let response = self.peers.ask_any(&leader.urls, &request).await?;
            match response.status() {
                StatusCode::OK => {
                    return Some(Renewals::decode(response.into_body()).ok()?.numbers);
                }
                StatusCode::NOT_FOUND => plain_term.store(leader.term, Ordering::Relaxed),
                _ => return None,
            }
        }
        let bodies = ids.numbers.iter().map(|&id| LeaseKeepAliveRequest { id }.encode_to_vec());
        let responses = self.peers.post_all(&leader.urls, KEEP_ALIVE, bodies).await;
        Some(responses.into_iter().zip(ids.numbers).map(|(it, id)| time_to_live(id, it)).collect())
    }
}

/// Reads a response from [`KEEP_ALIVE`].
fn time_to_live(id: i64, (status, body): (u16, Bytes)) -> i64 {
    match (status, LeaseKeepAliveResponse::decode(body)) {
        (200, Ok(response)) if response.id == id => response.ttl,
        (404, _) => 0,
        _ => ASK_AGAIN,
    }
}
