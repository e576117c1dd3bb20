//! The store and the rival network for openraft 0.9.

#[cfg(feature = "grpc")]
mod rival;
mod store;

#[cfg(feature = "grpc")]
pub use rival::{Answer, Client, Link, Request, Rival, Types, add_routes, answer, rival};
pub use store::Machine;
