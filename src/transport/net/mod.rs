//! Sockets, timers, proxies, and HTTP on one connection.

pub(crate) mod alarm;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod body;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod client;
pub(crate) mod first;
pub(crate) mod names;
pub(crate) mod progress;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod proxy;
pub(crate) mod receipts;
pub(crate) mod socket;
