//! Finds out which cluster this member belongs to, and who the others are.
//!
//! | log | `--initial-cluster-state` | what happens |
//! |---|---|---|
//! | exists | | the member continues. Its ids are in the log |
//! | none | `new` | all founders compute the same ids from their addresses, and wait until most of them answer |
//! | none | `existing` | another member knows the ids |
//!
//! A member without a log must be new. One that has lost its log has forgotten its votes and the entries
//! that it acknowledged. So it refuses to start if another member lists it as started.

use super::data_dir::wal_dir;
use super::founders::{self, Founders, FoundersError, hosts};
use super::ports::Ports;
use crate::config::{ClusterState, Config};
use crate::peer::PeerClient;
use crate::state::{cluster_id, member_id};
use futures_util::future::join_all;
use hyper::body::Incoming;
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::{Request, Response, StatusCode};
use raftwire::transport::PeerUrl;
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::{Founder, NodeConfig};
use raftwire_storage::disk::OsDisk;
use raftwire_storage::wal::{self, Metadata, WalError};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use thiserror::Error;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::info;

/// How long a member may take to list the others, as in etcd.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// How long a founder may take, as in etcd.
const FOUNDER_ANSWER_TIME_MAX: Duration = Duration::from_secs(1);
/// How long to wait before founders are asked again.
const FOUNDER_PAUSE: Duration = Duration::from_millis(50);

/// The header with the id of the cluster.
const CLUSTER_ID: HeaderName = HeaderName::from_static("x-etcd-cluster-id");

/// Why the cluster is unknown.
#[derive(Debug, Error)]
pub(super) enum ClusterError {
    #[error("{0}")]
    Founders(#[from] FoundersError),
    #[error("no member of --initial-cluster answers")]
    NoAnswer,
    #[error(
        "the cluster has no member with the addresses of --initial-advertise-peer-urls: add it \
        first, for example with `etcdctl member add`"
    )]
    NotAdded,
    #[error(
        "member {0} has already been bootstrapped, but its data directory is empty. Check --data-dir. If \
        the data is lost, remove the member from the cluster, and add a new one"
    )]
    HasStarted(MemberId),
    #[error(
        "the cluster exists, and has removed the founder {0}. To join it as a new member, run `etcdctl \
        member add`, and start with --initial-cluster-state existing"
    )]
    WasRemoved(MemberId),
    #[error("cannot answer the other founders: {0}")]
    Listen(#[from] io::Error),
    #[error("cannot read the log: {0}")]
    Log(#[from] WalError),
}

/// A member, as the others tell it.
#[derive(Deserialize)]
struct ListedMember {
    id: u64,
    #[serde(rename = "peerURLs")]
    peer_urls: Option<Vec<String>>,
    #[serde(rename = "clientURLs", default)]
    client_urls: Vec<String>,
    #[serde(rename = "isLearner", default)]
    is_learner: bool,
}

impl ListedMember {
    /// A member publishes its addresses before it serves clients.
    fn has_started(&self) -> bool {
        !self.client_urls.is_empty()
    }

    fn urls(&self) -> Vec<PeerUrl> {
        self.peer_urls.iter().flatten().filter_map(|url| url.parse().ok()).collect()
    }
}

/// The names of the founders, by their ids.
type Names = BTreeMap<u64, String>;

/// Returns the settings of the member, and adds the names of the founders that it knows.
pub(super) async fn find(
    config: &Config,
    ports: &Ports,
    names: &mut Names,
) -> Result<NodeConfig, ClusterError> {
    let owner = wal::owner(&OsDisk::default(), &wal_dir(config))?;
    let (id, cluster, members) = match (owner, config.initial_cluster_state) {
        (Some(Metadata { member, cluster }), _) => {
            let urls = config.initial_advertise_peer_urls.clone();
            let this = Founder { id: MemberId(member), urls, is_learner: false };
            (this.id, ClusterId(cluster), vec![this])
        }
        (None, ClusterState::New) => found(config, ports, names).await?,
        (None, ClusterState::Existing) => {
            join(config, &PeerClient::new(ports.peer_tls().cloned())).await?
        }
    };
    names.insert(id.0, config.name.clone());
    Ok(NodeConfig { members, ..config.node(id, cluster) })
}

type Cluster = (MemberId, ClusterId, Vec<Founder>);

async fn found(config: &Config, ports: &Ports, names: &mut Names) -> Result<Cluster, ClusterError> {
    let Founders { own, others, names: listed } = Founders::find(config).await?;
    let token = founders::token(config);
    names.extend(others.iter().map(|urls| member_id(urls, token).0).zip(listed));
    let id = member_id(&own, token);
    let founder =
        |urls: Vec<PeerUrl>| Founder { id: member_id(&urls, token), urls, is_learner: false };
    let members: Vec<_> = others.into_iter().chain([own]).map(founder).collect();
    let cluster = cluster_id(members.iter().map(|founder| founder.id));
    info!("the data directory has no log, so this member founds a cluster");
    let _introduction = introduce(ports, cluster, &members)?;
    let mut is_logged = false;
    // One client for all rounds logs a fault of TLS only once.
    let client = PeerClient::new(ports.peer_tls().cloned());
    while !is_first_start(id, cluster, &members, &client).await? {
        if !std::mem::replace(&mut is_logged, true) {
            info!("waiting until most members of --initial-cluster answer");
        }
        sleep(FOUNDER_PAUSE).await;
    }
    Ok((id, cluster, members))
}

/// Asks the other founders whether the member `id` has ever started. Returns `false` if too few of them
/// answer.
///
/// Without this check, a majority without data would found the cluster again, and lose all keys.
async fn is_first_start(
    id: MemberId,
    cluster: ClusterId,
    founders: &[Founder],
    client: &PeerClient,
) -> Result<bool, ClusterError> {
    let others = founders.iter().filter(|founder| founder.id != id);
    let answers = others.map(|other| list(&other.urls, client, FOUNDER_ANSWER_TIME_MAX));
    let answers: Vec<_> = join_all(answers).await.into_iter().flatten().collect();
    check_not_started(id, answers.iter().flat_map(|(_, members)| members))?;
    // A member that lists another one as started has applied the entries of all founders.
    let lacks_this = |(other, members): &(ClusterId, Vec<ListedMember>)| {
        *other == cluster
            && members.iter().any(ListedMember::has_started)
            && members.iter().all(|member| member.id != id.0)
    };
    if answers.iter().any(lacks_this) {
        return Err(ClusterError::WasRemoved(id));
    }
    Ok(2 * (answers.len() + 1) > founders.len())
}

/// Fails if the member `id` is listed as started.
fn check_not_started<'a>(
    id: MemberId,
    mut listed: impl Iterator<Item = &'a ListedMember>,
) -> Result<(), ClusterError> {
    match listed.any(|member| member.id == id.0 && member.has_started()) {
        true => Err(ClusterError::HasStarted(id)),
        false => Ok(()),
    }
}

/// Answers other founders that wait, with a list of all founders. Stops when the result is dropped.
fn introduce(ports: &Ports, cluster: ClusterId, founders: &[Founder]) -> io::Result<JoinSet<()>> {
    let urls = |founder: &Founder| founder.urls.iter().map(ToString::to_string).collect::<Vec<_>>();
    let members = founders.iter().map(|it| json!({ "id": it.id.0, "peerURLs": urls(it) }));
    let members = members.collect::<serde_json::Value>().to_string();
    ports.answer_members(move |request: Request<Incoming>| {
        let (status, text) = match request.uri().path() {
            "/members" => (StatusCode::OK, members.clone()),
            _ => (StatusCode::SERVICE_UNAVAILABLE, "the member is starting\n".to_owned()),
        };
        let mut response = Response::new(text);
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let cluster = HeaderValue::from_str(&cluster.to_string());
        response.headers_mut().extend(cluster.ok().map(|id| (CLUSTER_ID, id)));
        // Later requests must reach the member itself.
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        response
    })
}

async fn join(config: &Config, client: &PeerClient) -> Result<Cluster, ClusterError> {
    let (advertised, Founders { own, others, .. }) =
        (&config.initial_advertise_peer_urls, Founders::find(config).await?);
    let others = others.iter().flatten().chain(&own).filter(|url| !advertised.contains(url));
    let listed = list(others, client, ANSWER_TIME_MAX).await;
    let (cluster, members) = listed.ok_or(ClusterError::NoAnswer)?;
    // As in etcd, this member also recognises itself by the addresses that --initial-cluster lists under its name.
    let all: Vec<_> = members.iter().map(ListedMember::urls).collect();
    let this = hosts::position(&all, &[advertised, &own], hosts::PATIENCE).await;
    let this = this.map_err(FoundersError::from)?.ok_or(ClusterError::NotAdded)?;
    let id = MemberId(members[this].id);
    // The member that has answered may be behind, so all others are asked too.
    let others = members.iter().filter(|member| member.id != id.0);
    let answers =
        others.map(async |other| list(&other.urls(), client, FOUNDER_ANSWER_TIME_MAX).await);
    let answers = join_all(answers).await;
    check_not_started(id, members.iter().chain(answers.iter().flatten().flat_map(|(_, all)| all)))?;
    let founder = |member: &ListedMember| {
        let (urls, is_learner) = (member.urls(), member.is_learner);
        Founder { id: MemberId(member.id), urls, is_learner }
    };
    Ok((id, cluster, members.iter().map(founder).collect()))
}

/// Asks for the cluster and its members. Returns the first answer from one of the `urls`.
async fn list(
    urls: impl IntoIterator<Item = &PeerUrl>,
    client: &PeerClient,
    time_max: Duration,
) -> Option<(ClusterId, Vec<ListedMember>)> {
    for url in urls {
        let asked = async {
            let request = Request::get("/members").body(Default::default()).ok()?;
            let response = client.ask_any(std::slice::from_ref(url), &request).await?;
            let cluster = response.headers().get(CLUSTER_ID)?.to_str().ok()?.parse().ok()?;
            Some((cluster, serde_json::from_slice(response.body()).ok()?))
        };
        if let Ok(Some(answer)) = timeout(time_max, asked).await {
            return Some(answer);
        }
    }
    None
}
