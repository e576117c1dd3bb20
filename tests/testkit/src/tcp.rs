//! Starts transports on TCP.

use raftwire::transport::{
    MessageHandler, PeerStats, PeerUrl, Transport, TransportConfig, TransportMessage,
};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use tokio::runtime::Handle;

/// Starts a transport on a free port. Returns its URL too.
pub fn start<M: TransportMessage>(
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

pub fn address_of(url: &PeerUrl) -> SocketAddr {
    url.authority().parse().unwrap()
}

/// Whether both streams are open in both directions.
pub fn all_open(peer: &PeerStats) -> bool {
    peer.streams.iter().all(|stream| stream.is_incoming_open && stream.is_outgoing_open)
}
