//! Shares a port with the application's own server.
//!
//! ```text
//! TcpListener ──▶ Acceptor ──▶ the transport, as on a port of its own
//!                     └──────▶ SharedListener ──▶ axum, tonic
//! ```
//!
//! The acceptor looks at the first bytes of a connection, and leaves them in the socket. So both sides get a plain `TcpStream`,
//! and each makes its own TLS handshake. `owner.rs` interprets the bytes. `pending.rs` limits the connections that wait.

mod acceptor;
mod listener;
mod owner;
mod pending;

pub use acceptor::Acceptor;
pub use listener::SharedListener;
