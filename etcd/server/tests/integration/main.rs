//! The tests of the member. They are one binary, so that they link once and wait side by side.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod alarms;
mod api;
mod auth;
mod cluster;
mod cold_reads;
mod counters;
mod damage;
mod failover;
mod founding;
mod gateway;
mod handover;
mod histories;
mod hostile;
mod interop;
mod kills;
mod large_values;
mod layers;
mod leases;
mod limits;
mod node;
mod observing;
mod partitions;
mod peer_port;
mod ports;
mod program;
mod proxies;
mod refusals;
mod released;
mod runbooks;
mod scale;
mod starts;
mod stolen_ids;
mod storms;
mod tools;
mod v2;
mod versions;
