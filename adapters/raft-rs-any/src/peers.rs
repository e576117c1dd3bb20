//! Adds a host to the transport, for `Network` and `Host`.

use crate::WireMessage;
use raftwire::MemberId;
use raftwire::transport::{PeerUrl, Transport};
use std::{fmt, io};

/// Adds or moves a host, and logs a failure.
pub(crate) fn set_peer(
    transport: &Transport<WireMessage>,
    host: u64,
    address: &dyn fmt::Display,
) -> io::Result<()> {
    let result = try_set_peer(transport, host, &address.to_string());
    #[cfg(feature = "tracing")]
    if let Err(error) = &result {
        // Use `Debug`, so that a line break in the address cannot split the log line.
        tracing::warn!(peer = host, error = ?error.to_string(), "cannot add a peer");
    }
    result
}

fn try_set_peer(transport: &Transport<WireMessage>, host: u64, address: &str) -> io::Result<()> {
    let config = transport.config();
    if config.id.0 == host {
        return Ok(());
    }
    let url = PeerUrl::from_address(address, config.has_tls()).map_err(|error| {
        let text = format!("invalid address \"{address}\" of node {host}: {error}");
        io::Error::new(io::ErrorKind::InvalidInput, text)
    })?;
    Ok(transport.set_peer(MemberId(host), &[url])?)
}
