//! A program that tests one build of raft-rs with prost. `.ci/run raft-rs-builds` compiles it for each build.
//!
//! The workspace cannot have them, because raft-rs does not compile with both codecs.

mod cluster;
mod samples;

raftwire_raft_rs_any::declare_raft!(Build = raft, prost);

fn raw_node(id: u64, log: raft::storage::MemStorage) -> cluster::Raw {
    let logger = &slog::Logger::root(slog::Discard, slog::o!());
    #[cfg(feature = "own-logger")]
    let logger = std::sync::Arc::new(raft::logger::Slogger { slog: logger.clone() });
    raft::RawNode::new(&raft::Config::new(id), log, logger).unwrap()
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    samples::check::<Build>(|bytes| prost::Message::decode(bytes).unwrap());
    cluster::join_and_catch_up(|host| host).await;
    cluster::join_and_catch_up(|host| host + 100).await;
}
