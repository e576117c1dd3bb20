//! The tests that both releases pass. The test program of each release brings `openraft`, `adapter`, `store` and `Types`.

mod allocations;
pub(crate) mod batches;
mod calls;
pub(crate) mod cluster;
mod comebacks;
mod commands;
mod crowds;
mod departures;
mod forwarding;
mod lines;
mod moves;
mod outages;
mod reads;
mod replicas;
pub(crate) mod simulated;
mod snapshots;
pub(crate) mod state;
mod stragglers;
pub(crate) mod switching;
mod tls;
mod transfers;
mod upgrades;
