//! Compares addresses. A host's name and its IP address are the same, as in etcd.
//!
//! Source: etcd `pkg/netutil/netutil.go`.

use raftwire::transport::PeerUrl;
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use thiserror::Error;
use tokio::net::lookup_host;
use tokio::time::{Instant, sleep};
use tracing::warn;

/// How long a name may stay unknown, as in etcd. The name of a new pod appears after its start.
pub(in crate::bootstrap) const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Error)]
#[error("failed to resolve {url}: {error}")]
pub(in crate::bootstrap) struct Unresolved {
    url: PeerUrl,
    error: io::Error,
}

/// Returns which of the `members` has one of the `wanted` lists of addresses.
///
/// The function first compares the addresses as text. Only if no member matches does it resolve host names.
pub(in crate::bootstrap) async fn position(
    members: &[Vec<PeerUrl>],
    wanted: &[&[PeerUrl]],
    patience: Duration,
) -> Result<Option<usize>, Unresolved> {
    let mut pairs = Vec::new();
    for a in wanted.iter().filter(|urls| !urls.is_empty()) {
        let fitting = members.iter().enumerate().filter(|(_, b)| a.len() == b.len());
        pairs.extend(fitting.map(|(position, b)| (position, *a, &b[..])));
    }
    if let Some((position, ..)) = pairs.iter().find(|(_, a, b)| a.iter().all(|it| b.contains(it))) {
        return Ok(Some(*position));
    }
    let end = Instant::now() + patience;
    loop {
        let mut failed = None;
        for (position, a, b) in &pairs {
            match async { Ok(covers(a, b).await? && covers(b, a).await?) }.await {
                Ok(true) => return Ok(Some(*position)),
                Ok(false) => {}
                Err(error) => failed = Some(error),
            }
        }
        match failed {
            Some(error) if Instant::now() < end => warn!("{error}. Trying again"),
            failed => return failed.map_or(Ok(None), Err::<_, Unresolved>),
        }
        sleep(PAUSE).await;
    }
}

/// Returns whether each of `urls` is among `all`.
async fn covers(all: &[PeerUrl], urls: &[PeerUrl]) -> Result<bool, Unresolved> {
    'urls: for url in urls.iter().filter(|url| !all.contains(url)) {
        for other in all.iter().filter(|other| other.is_tls() == url.is_tls()) {
            if is_same_socket(url, other).await? {
                continue 'urls;
            }
        }
        return Ok(false);
    }
    Ok(true)
}

/// Returns whether two addresses have the same host and the same port of TCP, whatever their schemes are.
pub(super) async fn is_same_socket(a: &PeerUrl, b: &PeerUrl) -> Result<bool, Unresolved> {
    if a.is_unix() || b.is_unix() || a.port() != b.port() {
        return Ok(false);
    }
    let (a, b) = (resolve(a).await?, resolve(b).await?);
    Ok(a.iter().any(|address| b.contains(address)))
}

pub(super) async fn resolve(url: &PeerUrl) -> Result<Vec<IpAddr>, Unresolved> {
    let found = lookup_host((url.host(), url.port())).await;
    let found = found.map_err(|error| Unresolved { url: url.clone(), error })?;
    Ok(found.map(|address| address.ip().to_canonical()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn finds_a_member_by_any_spelling_of_its_host() {
        let urls = |text: &str| text.split(',').map(|it| it.parse().unwrap()).collect::<Vec<_>>();
        let members =
            ["http://localhost:1", "http://[::1]:2,http://127.0.0.1:3", "http://127.0.0.1:1"];
        let members = members.map(urls);
        for (wanted, expected) in [
            ("http://127.0.0.1:1", Some(2)),
            ("http://[::ffff:127.0.0.1]:1", Some(0)),
            ("http://localhost:3,http://[0:0::1]:2", Some(1)),
            ("http://localhost:3,http://127.0.0.1:3", None),
            ("http://127.0.0.1:3", None),
            ("http://127.0.0.2:1", None),
            ("https://127.0.0.1:1", None),
        ] {
            let found = position(&members, &[&urls(wanted)], Duration::ZERO).await.unwrap();
            assert_eq!(found, expected, "{wanted}");
        }
    }
}
