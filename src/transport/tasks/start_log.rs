//! Logs the start of a transport that has an adapter.

use crate::transport::TransportConfig;
use crate::transport::peer::peers::Peers;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use tracing::{info, warn};

/// How long an application may take to give the transport a listener.
const LISTENER_WAIT: Duration = Duration::from_secs(10);

/// Logs the settings that must fit those of the peers. Later it warns once if the listener was forgotten.
pub(crate) fn log_start(
    config: &TransportConfig,
    peers: Arc<Peers>,
) -> impl Future<Output = ()> + use<> {
    let address = config.urls.first().map(tracing::field::display);
    info!(
        id = %config.names.of(config.id),
        cluster = config.cluster.0,
        address,
        has_secret = config.has_secret(),
        has_tls = config.has_tls(),
        version = env!("CARGO_PKG_VERSION"),
        "started a host"
    );
    async move {
        let mut all = Vec::new();
        while all.is_empty() {
            sleep(LISTENER_WAIT).await;
            all = peers.all();
        }
        // A member that only dials needs no listener.
        if !peers.detection.has_listener() && all.iter().all(|it| it.status().carried == 0) {
            warn!("this host has peers but no listener: call serve or share on its transport");
        }
    }
}
