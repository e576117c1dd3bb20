//! Exchanges messages between our transport and etcd's own rafthttp, over loopback.
//!
//! Each end must receive what the other sent, unchanged and in order. Both compute digests of the
//! messages. etcd's end is a program of `perf/peers/go`, in the folder that `RAFTWIRE_PEERS` names.

mod compression;
mod digest;
mod link;
mod member;
mod messages;
mod rafthttp;
mod requests;
mod secure;
mod snapshots;
mod streams;
