//! The tests that both adapters pass. Each adapter includes this module, and brings `adapter`, `store` and `Types`.

mod allocations;
pub(crate) mod batches;
mod calls;
pub(crate) mod cluster;
mod comebacks;
mod commands;
mod crowds;
mod departures;
mod forwarding;
pub(crate) mod lines;
mod moves;
pub(crate) mod outages;
mod reads;
pub(crate) mod simulated;
pub(crate) mod snapshots;
mod stragglers;
mod tls;
mod transfers;
mod upgrades;
