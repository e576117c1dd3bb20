//! etcd's services. A method takes a `Caller` and a request, and knows no HTTP.
//!
//! ```text
//! decode, encode   messages from and to bytes
//! read_ahead       frees the store from a slow client
//! range, events    read the store without blocking
//! defragment       shrinks the file
//! kv, watch, lease, keep_alive, cluster, maintenance, auth, election, lock, health     the services
//! services         Services: one of each
//! table            a row for each method
//! call             admits a request, calls its method, and counts it
//! scrape           the metrics as text
//! v2               the v2 API, which has no row in the table
//! ```

mod auth;
mod call;
mod cluster;
mod decode;
mod defragment;
mod downgrade;
mod election;
mod encode;
mod events;
mod health;
mod keep_alive;
mod kv;
mod lease;
mod lock;
mod maintenance;
mod range;
mod read_ahead;
mod scrape;
mod services;
mod table;
#[cfg(test)]
mod tests;
pub(crate) mod v2;
mod watch;

pub(crate) use call::{Dispatcher, Metadata};
pub(crate) use decode::Input;
pub(crate) use encode::{Encoded, PREFIX_BYTES, ResponseBytes};
pub(crate) use health::Check;
pub(crate) use table::{Kind, MethodId};
