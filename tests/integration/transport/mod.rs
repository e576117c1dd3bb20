//! The transport as its embedder sees it: two members in one process, or one member and a scripted peer.
//!
//! Time is virtual, except in `tcp`: the clock advances whenever all tasks wait.

#![allow(clippy::cast_possible_truncation, reason = "the numbers are small")]

mod accepting;
mod access;
mod batches;
mod calls;
mod calls_wire;
mod cleartext;
mod compression;
mod config;
mod crowds;
mod delivery;
mod dialing;
mod duplex;
mod environment_proxy;
mod etcd_2;
mod faults;
mod full_disk;
mod groups;
#[cfg(unix)]
mod handler_runtime;
mod held_appends;
mod held_proposals;
mod limits;
mod metrics;
mod moving;
mod names;
mod old_peers;
mod one_way;
mod pipeline;
mod probing;
mod proxied;
mod rafthttp;
mod refusals;
mod remotes;
mod secret;
mod secure;
mod shared_port;
mod slow_links;
mod snapshot_parts;
mod snapshots;
mod stopping;
mod strangers;
mod successors;
mod support;
mod tcp;
mod warnings;
mod writer_batches;
mod writer_end;
mod writer_lanes;
mod writer_queue;
mod writer_timeouts;
