//! Answers the requests about leases that other members forward.

use super::leader::LEADER_POLL;
use super::protocol::{PROTOBUF, Renewals, in_time, malformed};
use crate::error::Error;
use crate::member::{Member, leases};
use crate::messages::{
    LeaseInternalRequest, LeaseInternalResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
};
use bytes::Bytes;
use prost::Message;
use raftwire::transport::HttpResponse;
use std::time::Duration;
use tokio::time::sleep;

const NOT_PRIMARY: &str = "not a primary lessor";

pub(super) async fn keep_alive(member: &Member, body: &Bytes) -> HttpResponse {
    let Ok(LeaseKeepAliveRequest { id }) = LeaseKeepAliveRequest::decode(body.clone()) else {
        return malformed();
    };
    let renewed = async {
        loop {
            match leases::renew(member, &[id]).await?[..] {
                [ttl] if ttl >= 0 => return Ok(ttl),
                // As in etcd, the renewal of an expired lease waits until the lease is revoked.
                _ => sleep(LEADER_POLL).await,
            }
        }
    };
    match in_time(renewed).await {
        Ok(0) => not_found(),
        Ok(ttl) => protobuf(&LeaseKeepAliveResponse { header: None, id, ttl }),
        Err(error) => failure(400, &error),
    }
}

pub(super) async fn renew_many(member: &Member, body: &Bytes) -> HttpResponse {
    let Ok(Renewals { numbers: ids }) = Renewals::decode(body.clone()) else {
        return malformed();
    };
    match leases::renew(member, &ids).await {
        Ok(ttls) => protobuf(&Renewals { numbers: ttls }),
        Err(error) => HttpResponse::error(400, &error.to_string()),
    }
}

pub(super) async fn time_to_live(member: &Member, body: &Bytes) -> HttpResponse {
    let request = LeaseInternalRequest::decode(body.clone()).ok();
    let Some(request) = request.and_then(|request| request.time_to_live) else {
        return malformed();
    };
    let found = async {
        member.check_trusted()?;
        match leases::time_to_live(member, request).await {
            // A follower knows which leases exist, once it has all entries.
            Err(Error::NotLeader) => {
                member.read().await?;
                let lease = member
                    .wait_for_store(move |store| store.lease(request.id, false, Duration::ZERO));
                lease.await?.map_or(Ok(None), |_| Err(Error::NotLeader))
            }
            found => found,
        }
    };
    match in_time(found).await {
        Ok(None) => not_found(),
        Ok(time_to_live) => protobuf(&LeaseInternalResponse { time_to_live }),
        Err(error) => failure(500, &error),
    }
}

fn not_found() -> HttpResponse {
    HttpResponse::error(404, "lease not found")
}

/// Returns etcd's answer for an error. The other member asks again after each of them.
fn failure(status: u16, error: &Error) -> HttpResponse {
    match error {
        Error::Timeout => {
            HttpResponse::error(408, "waiting for node to catch up its applied index has timed out")
        }
        Error::NotLeader => HttpResponse::error(status, NOT_PRIMARY),
        error => HttpResponse::error(status, &error.to_string()),
    }
}

fn protobuf(message: &impl Message) -> HttpResponse {
    HttpResponse::new(200, message.encode_to_vec()).with("Content-Type", PROTOBUF)
}
