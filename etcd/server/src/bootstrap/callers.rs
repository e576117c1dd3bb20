//! Answers on the port for members before the member starts, and notes who calls.
//!
//! The flags of the first member name no other member, and an old directory may name none either.
//! But running members ask each of their peers for streams, again and again: etcd every 100 ms, and
//! raftwire at least every 200 ms. Each request names its sender. So a member that listens for a
//! moment hears of a cluster that it has forgotten.
//!
//! Delaying the election is not enough. A member that has lost its data could still become the leader later, and serve clients.

use super::ports::Ports;
use super::roll_call::{CLUSTER_ID, shown};
use crate::config::{Config, ListenUrl};
use crate::mutex::lock;
use crate::state::ETCD_VERSION;
use hyper::body::Incoming;
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use hyper::{Request, Response, StatusCode};
use raftwire::transport::PeerUrl;
use raftwire::{ClusterId, MemberId};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io};
use tokio::task::JoinSet;
use tokio::time::sleep;

/// How long a member listens. Each running peer asks at least twice for each stream in this time.
pub(super) const SHORT_WAIT: Duration = Duration::from_millis(400);
/// The same if the machine may have just come up. A peer then repeats its unanswered SYN only after 1 s.
const LONG_WAIT: Duration = Duration::from_millis(1300);
const STEP: Duration = Duration::from_millis(20);

/// How many callers are noted, and how many addresses of each.
const CALLERS_MAX: usize = 64;
const URLS_MAX: usize = 8;

/// The header without which the answer to a request for a stream counts as one of etcd 2.0.
const SERVER_VERSION: HeaderName = HeaderName::from_static("x-server-version");

/// A running member that takes this address for that of a peer.
#[derive(Clone, Debug)]
pub(super) struct CallingPeer {
    pub(super) id: MemberId,
    pub(super) cluster: ClusterId,
    /// The member that it expects here. Only a request for a stream tells that.
    pub(super) expects: Option<MemberId>,
    pub(super) urls: Vec<PeerUrl>,
}

impl CallingPeer {
    fn of(headers: &HeaderMap) -> Option<Self> {
        let urls: String = parse(headers, "x-peerurls").unwrap_or_default();
        Some(Self {
            id: parse(headers, "x-server-from")?,
            cluster: parse(headers, CLUSTER_ID.as_str())?,
            expects: parse(headers, "x-raft-to"),
            urls: urls.split(',').filter_map(|url| url.parse().ok()).take(URLS_MAX).collect(),
        })
    }
}

impl fmt::Display for CallingPeer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {} at {}", self.id, shown(&self.urls))
    }
}

/// The members that have called. Dropping it ends the answers.
pub(super) struct Callers {
    noted: Arc<Mutex<BTreeMap<MemberId, CallingPeer>>>,
    _tasks: [JoinSet<()>; 2],
}

impl Callers {
    /// Begins to answer for a member of `cluster`. `members` is the answer to `GET /members`, if it has one.
    pub(super) fn answer(
        ports: &Ports,
        cluster: ClusterId,
        members: Option<String>,
    ) -> io::Result<Self> {
        let noted = Arc::<Mutex<BTreeMap<MemberId, CallingPeer>>>::default();
        let shared = noted.clone();
        let tasks = ports.answer_peers(move |request: Request<Incoming>| {
            if let Some(caller) = CallingPeer::of(request.headers()) {
                let mut noted = lock(&shared);
                if noted.len() < CALLERS_MAX {
                    let expects = caller.expects.or_else(|| noted.get(&caller.id)?.expects);
                    noted.insert(caller.id, CallingPeer { expects, ..caller });
                }
            }
            respond(&request, cluster, members.as_deref())
        })?;
        Ok(Self { noted, _tasks: [tasks, ports.answer_probes(None)?] })
    }

    /// Returns those that have called so far.
    pub(super) fn all(&self) -> Vec<CallingPeer> {
        lock(&self.noted).values().cloned().collect()
    }
}

/// Returns false if the system chooses the ports for members. No other member can know those.
pub(super) fn are_possible(config: &Config) -> bool {
    !config.listen_peer_urls.iter().all(ListenUrl::has_any_port)
}

/// Returns how long a member listens before it founds a cluster alone.
pub(super) fn wait_of_only_founder(config: &Config) -> Duration {
    let is_local = |url: &PeerUrl| match url.host().parse::<IpAddr>() {
        Ok(ip) => ip.is_loopback() || ip.is_unspecified(),
        Err(_) => url.is_unix() || url.host() == "localhost",
    };
    if config.initial_advertise_peer_urls.iter().all(is_local) { SHORT_WAIT } else { LONG_WAIT }
}

/// Waits in steps, so that a time in which this process does not run counts as one step.
pub(super) async fn wait(time: Duration) {
    for _ in 0..time.as_millis() / STEP.as_millis() {
        sleep(STEP).await;
    }
}

fn respond(
    request: &Request<Incoming>,
    cluster: ClusterId,
    members: Option<&str>,
) -> Response<String> {
    let asker: Option<ClusterId> = parse(request.headers(), CLUSTER_ID.as_str());
    let (status, text) = match (request.uri().path(), members) {
        ("/members", Some(members)) => (StatusCode::OK, members),
        _ if asker.is_some_and(|asker| asker != cluster) => {
            (StatusCode::PRECONDITION_FAILED, "cluster ID mismatch\n")
        }
        _ => (StatusCode::SERVICE_UNAVAILABLE, "the member is starting\n"),
    };
    let mut response = Response::new(text.to_owned());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response.headers_mut().insert(SERVER_VERSION, HeaderValue::from_static(ETCD_VERSION));
    let cluster = HeaderValue::from_str(&cluster.to_string());
    response.headers_mut().extend(cluster.ok().map(|id| (CLUSTER_ID, id)));
    // Later requests must reach the member itself.
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

fn parse<T: FromStr>(headers: &HeaderMap, name: &str) -> Option<T> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}
