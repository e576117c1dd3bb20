//! The requests that a raft sends to one other node: votes, appends and snapshots.
//!
//! Each client of openraft has a [`Target`](target::Target). The other files decide when and how it sends.

mod deadline;
pub(crate) mod pace;
mod repeater;
mod snapshots;
pub(crate) mod straggler;
pub(crate) mod switch;
pub(crate) mod target;
pub(crate) mod window;
