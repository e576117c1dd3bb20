//! Accepting: the requests of each accepted connection are answered, until one opens a stream.
//!
//! ```text
//! listener ──▶ serve_connection ──requests──▶ HttpServer ──▶ route ──▶ StreamWriter
//!                                                              ├─────▶ MessageReceiver ──▶ MessageHandler
//!                                                              ├─────▶ SnapshotReader ───▶ MessageHandler
//!                                                              └─────▶ HttpHandler
//! ```
//!
//! The streams that this member reads are in `receive`, because it dials them.

mod connection;
#[cfg(feature = "tls-no-provider")]
mod cpu_share;
#[cfg(feature = "etcd-2")]
mod etcd_2;
mod excursion;
mod greeting;
mod http_server;
mod listener;
mod message_request;
mod posted;
mod route;
#[cfg(feature = "tls-no-provider")]
mod secure;
mod snapshot_parts;
mod snapshot_request;

pub(crate) use connection::serve_connection;
#[cfg(feature = "tls-no-provider")]
pub(crate) use cpu_share::CpuShare;
pub use listener::Listener;
pub(crate) use listener::{ERROR_PAUSE, Port, accept_connections, concerns_one_connection};
pub(crate) use snapshot_parts::PartedSnapshots;
