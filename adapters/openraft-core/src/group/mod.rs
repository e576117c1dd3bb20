//! One raft group on one host: its state, and the requests that it receives.
//!
//! The group's server, its clients and its forwarder share one [`Link`](link::Link).

mod leaders;
pub(crate) mod link;
pub(crate) mod places;
pub(crate) mod replica;
pub(crate) mod throttle;
