//! Starts transports on TCP, and waits for them. The other test programs use this file too.

#![allow(clippy::disallowed_methods, reason = "a test may wait")]

use raftwire::transport::{
    MessageHandler, PeerStats, PeerUrl, Transport, TransportConfig, TransportMessage,
};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Starts a transport on a free port. Returns its URL too.
pub(crate) fn start<M: TransportMessage>(
    config: TransportConfig,
    handler: Arc<impl MessageHandler<M>>,
    runtime: &Handle,
) -> (Transport<M>, PeerUrl) {
    let scheme = if config.tls.is_some() { "https" } else { "http" };
    let transport = Transport::new(config).unwrap();
    transport.start(handler, runtime).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("{scheme}://{}", listener.local_addr().unwrap());
    transport.serve(listener).unwrap();
    (transport, url.parse().unwrap())
}

pub(crate) fn address_of(url: &PeerUrl) -> SocketAddr {
    url.authority().parse().unwrap()
}

/// Whether both streams are open in both directions.
pub(crate) fn all_open(peer: &PeerStats) -> bool {
    peer.streams.iter().all(|stream| stream.is_incoming_open && stream.is_outgoing_open)
}

/// Blocks the thread until a condition holds. The limit only ends a test that would hang.
pub(crate) fn block_until(what: &str, mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < Duration::from_secs(60), "not in time: {what}");
        std::thread::sleep(Duration::from_millis(1));
    }
}
