//! A call by a member that has no id yet.
//!
//! Calls between members are in `calls.rs`.

use crate::MemberId;
use crate::raftpb::Message;
use crate::transport::net::proxy::Purpose;
use crate::transport::peer::Peer;
use crate::transport::peer::contact::dial_details;
use crate::transport::report::call_error::{CallError, CallErrorKind, Texts};
use crate::transport::{ConnectionError, PeerUrl, Transport, TransportConfig, TransportError};
use bytes::Bytes;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::{self, Instant};

/// Makes one [call](Transport::call) to whichever member listens at `url`. A member that joins can ask for its id this way.
///
/// `config` has the settings of the cluster, such as its id, TLS and secret. Its `id` and `urls` are ignored, and the handler
/// sees a random id as the caller. Each such call opens two connections.
///
/// # Errors
///
/// As [`Transport::call`]. If no member has answered, [`CallError::peer`] is 0.
///
/// # Panics
///
/// Panics outside of a tokio runtime with time and I/O enabled.
pub async fn call_address(
    mut config: TransportConfig,
    url: &PeerUrl,
    name: &str,
    request: Bytes,
    timeout: Duration,
) -> Result<Bytes, CallError> {
    // The highest bit keeps the id apart from those that an application counts up.
    config.id = MemberId(RandomState::new().hash_one(()) | 1 << 63);
    config.urls.clear();
    config.is_for_one_call = true;
    let start = Instant::now();
    let urls = std::slice::from_ref(url);
    let unknown = Peer::new(MemberId(0), urls, &config, Arc::default());
    let reached = time::timeout(timeout, reach(config.clone(), &unknown, url)).await;
    match reached.unwrap_or(Err(CallErrorKind::Timeout(timeout))) {
        Ok((transport, peer)) => {
            transport.call(peer, name, request, timeout.saturating_sub(start.elapsed())).await
        }
        Err(kind) => {
            let difference = match &kind {
                CallErrorKind::Connection(error) => unknown.difference(error, &config),
                _ => None,
            };
            let dialed = if config.names.are_own() { urls } else { &[] };
            let dial_details = dial_details(dialed, difference.as_deref());
            let texts = Box::new(Texts { peer: "0".to_owned(), dial_details });
            Err(CallError {
                peer: MemberId(0),
                kind,
                may_have_run: false,
                name: name.into(),
                texts,
            })
        }
    }
}

/// Starts a transport, and adds the member at `url` as its remote.
async fn reach(
    config: TransportConfig,
    unknown: &Peer,
    url: &PeerUrl,
) -> Result<(Transport<Message>, MemberId), CallErrorKind> {
    let failed = |error: TransportError| ConnectionError::Dial(error.into());
    let urls = std::slice::from_ref(url);
    let transport = Transport::new(config).map_err(failed)?;
    transport.start(Arc::new(|_, _: Message| {}), &Handle::current()).map_err(failed)?;
    let (context, _) = transport.tasks.running().map_err(failed)?;
    let mut client = context.connect(Purpose::Upgrade, unknown, url).await?;
    let member = client.greet(&context, url, None).await?.member;
    let member = member.ok_or(CallErrorKind::Unsupported)?;
    transport.add_remote(member, urls).map_err(failed)?;
    Ok((transport, member))
}
