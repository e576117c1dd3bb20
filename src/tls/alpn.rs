//! The name by which a peer's handshake differs from others on a shared port.
//!
//! A peer offers the name after its usual protocols, and no server selects it. So the handshake with any server ends as it would without it.
//!
//! `handshake.rs` makes the handshake.

use std::error::Error;
use std::{fmt, io};
use tokio_rustls::rustls::server::Acceptor;

pub(super) const PEER_PROTOCOL: &[u8] = b"raftwire";

/// The first bytes of a record of the handshake.
const HANDSHAKE: [u8; 2] = [22, 3];

/// Whether a connection that begins with `bytes` is TLS from a peer. Returns `None` if more bytes are needed.
pub(crate) fn is_hello_of_peer(mut bytes: &[u8]) -> Option<bool> {
    if HANDSHAKE.iter().zip(bytes).any(|(one, other)| one != other) {
        return Some(false);
    }
    let mut acceptor = Acceptor::default();
    while let Ok(1..) = acceptor.read_tls(&mut bytes) {
        match acceptor.accept() {
            Ok(None) => {}
            Ok(Some(accepted)) => {
                let mut offered = accepted.client_hello().alpn().into_iter().flatten();
                return Some(offered.any(|name| name == PEER_PROTOCOL));
            }
            Err(_) => return Some(false),
        }
    }
    None
}

/// Whether a handshake has failed because the server speaks none of the offered protocols.
pub(crate) fn lacks_protocol(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<NoProtocol>())
}

#[derive(Debug)]
pub(super) struct NoProtocol;

impl fmt::Display for NoProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("remote error: tls: no application protocol")
    }
}

impl Error for NoProtocol {}
