//! Accepts connections, and passes each request to the folder that handles it.
//!
//! ```text
//! listener ──▶ serve_connection ──requests──▶ HttpServer ──▶ route ──▶ StreamWriter
//!                                                              ├─────▶ MessageReceiver ──▶ MessageHandler
//!                                                              ├─────▶ SnapshotReader ───▶ MessageHandler
//!                                                              └─────▶ HttpHandler
//! ```
//!
//! A new kind of request needs an `Endpoint` in `route.rs`, and its answer in `connection.rs`.

mod connection;
mod greeting;
mod http_server;
mod listener;
mod route;
mod runtime_choice;
#[cfg(feature = "tls-no-provider")]
mod secure;

pub(crate) use connection::serve_connection;
pub use listener::Listener;
pub(crate) use listener::{ERROR_PAUSE, Port, accept_connections, concerns_one_connection};
