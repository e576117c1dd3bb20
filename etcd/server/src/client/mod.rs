//! The port for clients, with gRPC and plain HTTP.
//!
//! ```text
//! accept     accepts connections, with TLS
//! http1      HTTP/1.1
//! health     the paths of the probes
//! http       all paths that are not for gRPC
//! gzip       unpacks messages
//! grpc       the messages and the status of gRPC in HTTP
//! http2      passes the requests of a connection on
//! listener   Clients: tells HTTP/1.1 from HTTP/2, and stops
//! ```

mod accept;
mod grpc;
mod gzip;
mod health;
mod http;
mod http1;
mod http2;
mod listener;

pub(crate) use accept::{Acceptor, Port};
pub(crate) use grpc::status;
pub(crate) use http1::{respond, serve_http1};
pub(crate) use listener::{Clients, Serves};
