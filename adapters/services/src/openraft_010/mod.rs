//! The store and the rival network for openraft 0.10.

#[cfg(feature = "grpc")]
mod rival;
mod store;

#[cfg(feature = "grpc")]
pub use rival::{
    Answer, Appended, Client, Link, Opening, Request, Rival, add_routes, answer, rival,
};
pub use store::Machine;
