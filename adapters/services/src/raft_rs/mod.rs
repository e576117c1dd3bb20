//! The store and the rival network for raft-rs.

mod rival;
mod store;

pub use rival::{Event, Rival};
pub use store::{Log, Store};
