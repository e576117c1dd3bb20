//! Registers this member at a discovery service, and waits for the other founders.
//!
//! ```text
//! /_etcd/registry/TOKEN/_config/size   how many founders there are. The operator puts it
//! /_etcd/registry/TOKEN/members/ID     NAME=URL,NAME=URL
//! ```
//!
//! The first members that register found the cluster. Source: etcd `server/etcdserver/api/v3discovery`.

use super::grpc::{self, Client};
use super::{Founders, FoundersError, token};
use crate::config::{ClusterState, Config};
use crate::state::member_id;
use prost::Message;
use raftwire::transport::PeerUrl;
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use std::time::Duration;
use tokio::time::sleep;
use tracing::info;

/// How long to wait before the members are read again.
const PAUSE: Duration = Duration::from_millis(250);

const NO_SIZE: &str =
    "size key not found. Put the number of founders at /_etcd/registry/TOKEN/_config/size";
const BAD_SIZE: &str =
    "size key is bad. /_etcd/registry/TOKEN/_config/size must be a number above 0";
const FULL: &str = "cluster is full. To join it, run `etcdctl member add`, and start with \
    --initial-cluster instead of the flags for discovery";
const BAD_URL: &str = "invalid peer URL of a registered member. Start again with a new token";

/// Checks the flags and the files. Uses no network, and writes nothing.
pub(super) fn check(config: &Config) -> Result<(), FoundersError> {
    let registry = &config.founding.registry;
    if config.initial_cluster_state == ClusterState::Existing {
        return Err(FoundersError::Flags(
            "--discovery-endpoints cannot join an existing cluster. Use --initial-cluster",
        ));
    }
    match (&registry.cert, &registry.key) {
        (Some(_), Some(_)) => grpc::tls(registry, &config.data_dir()).map(drop),
        (None, None) => Ok(()),
        _ => Err(FoundersError::Flags("both --discovery-cert and --discovery-key must be set")),
    }
}

pub(super) async fn register(config: &Config) -> Result<Founders, FoundersError> {
    check(config)?;
    let folder = config.data_dir().join("fixtures/discovery");
    let mut client = Client::new(&config.founding.registry, &folder)?;
    let root = format!("/_etcd/registry/{}", token(config).trim_matches('/'));
    let size = read(&mut client, format!("{root}/_config/size"), String::new()).await?;
    let size = &size.first().ok_or(FoundersError::Registry(NO_SIZE))?.value;
    let size = String::from_utf8_lossy(size).trim().parse::<usize>().ok().filter(|size| *size > 0);
    let size = size.ok_or(FoundersError::Registry(BAD_SIZE))?;

    let own = &config.initial_advertise_peer_urls;
    let mut pairs: Vec<_> = own.iter().map(|url| format!("{}={url}", config.name)).collect();
    pairs.sort_unstable();
    let key = format!("{root}/members/{}", member_id(own, token(config)));
    let put = PutRequest { key: key.into(), value: pairs.join(",").into(), ..Default::default() };
    let (mut is_registered, mut logged) = (false, 0);
    loop {
        // The character `0` follows `/`.
        let mut members =
            read(&mut client, format!("{root}/members/"), format!("{root}/members0")).await?;
        members.retain(|member| member.value.contains(&b'='));
        members.sort_by_key(|member| member.create_revision);
        members.truncate(size);
        let found = members.len();
        members.retain(|member| member.key != put.key);
        if members.len() == size {
            return Err(FoundersError::Registry(FULL));
        }
        if !std::mem::replace(&mut is_registered, true) {
            client.call::<PutResponse>("KV/Put", &put).await?;
            continue;
        }
        if found == size {
            info!("found all needed peers from discovery service");
            let others = members.iter().map(|member| urls(&member.value)).collect::<Option<_>>();
            let others = others.ok_or(FoundersError::Registry(BAD_URL))?;
            let names = members.iter().map(|member| name(&member.value)).collect();
            return Ok(Founders { own: own.clone(), others, names });
        }
        if std::mem::replace(&mut logged, found) != found {
            info!(found, needed = size, "waiting for peers from discovery service");
        }
        sleep(PAUSE).await;
    }
}

async fn read(
    client: &mut Client<'_>,
    key: String,
    end: String,
) -> Result<Vec<KeyValue>, FoundersError> {
    let request = RangeRequest { key: key.into(), range_end: end.into(), ..Default::default() };
    let response: RangeResponse = client.call("KV/Range", &request).await?;
    Ok(response.kvs.into_iter().filter_map(|pair| KeyValue::decode(pair).ok()).collect())
}

fn name(value: &[u8]) -> String {
    String::from_utf8_lossy(value).split('=').next().unwrap_or_default().to_owned()
}

fn urls(value: &[u8]) -> Option<Vec<PeerUrl>> {
    let pairs = str::from_utf8(value).ok()?.split(',');
    pairs.map(|pair| pair.split_once('=')?.1.trim().parse().ok()).collect()
}
