//! Makes the TLS handshake on an accepted connection.
//!
//! The certificates and their checks are in `crate::tls`.

use super::connection::while_held;
use crate::tls::TlsError;
use crate::transport::context::TaskContext;
use crate::transport::context::slots::Slot;
use crate::transport::net::socket::below_tls;
use crate::transport::{BoxSocket, Event};
use std::io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};

impl<M: 'static> TaskContext<M> {
    /// Adds TLS to a connection if the settings have it. Returns `None` if the connection has ended.
    pub(crate) async fn secure(
        &self,
        socket: BoxSocket,
        slot: &mut Slot,
        adds_tls: bool,
    ) -> Option<BoxSocket> {
        let Some(tls) = self.config.tls.as_ref().filter(|_| adds_tls) else {
            return Some(socket);
        };
        let (from, is_peer) = (slot.from, slot.is_peer);
        let handshake = tls.accept(below_tls(socket), from.map(|from| from.ip()));
        let handshake = async {
            match is_peer {
                true => handshake.await,
                false => self.strangers_share.run(handshake).await,
            }
        };
        match while_held(self, slot, handshake).await? {
            Ok(stream) => {
                if stream.get_ref().1.peer_certificates().is_some() {
                    slot.authenticated();
                }
                Some(Box::new(stream))
            }
            // The client has left, as a probe of the port does. Nothing was refused.
            Err(error)
                if matches!(
                    error.kind(),
                    UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe
                ) =>
            {
                None
            }
            Err(error) => {
                let reason = format!("the TLS handshake failed: {error}");
                self.emit(&match error.get_ref().is_some_and(|cause| cause.is::<TlsError>()) {
                    true => Event::NotAccepted { error: &error },
                    false => Event::Refused { from, status: None, reason: &reason },
                });
                None
            }
        }
    }
}
