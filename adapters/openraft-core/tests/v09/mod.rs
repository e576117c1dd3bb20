//! The tests that only openraft 0.9 has.

#[cfg(target_os = "linux")]
mod distant_snapshots;
mod encoded;
mod forwarding;
mod group_commit;
mod node;
mod notices;
mod pipelined_notices;
mod simulation;
mod snapshots;
pub(crate) mod store;
mod stuck;
mod types;
