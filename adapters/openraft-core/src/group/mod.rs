//! One raft group on one host: its state, and the requests that it receives.
//!
//! The group's server, its clients and its forwarder share one [`LocalNode`](local_node::LocalNode).

mod addresses;
mod leaders;
pub(crate) mod limits;
pub(crate) mod local_node;
pub(crate) mod placement;
pub(crate) mod throttle;
