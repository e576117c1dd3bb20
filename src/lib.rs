//! A raft transport: the network for openraft, raft-rs or a raft of your own.
//!
//! It speaks etcd's peer protocol, and has no raft and no log of its own.
//!
//! | you have | start with |
//! |---|---|
//! | openraft 0.10 or 0.9 | `Host`, in the crate `raftwire-openraft-010` or `raftwire-openraft-09` |
//! | raft-rs | `Network`, in the crate `raftwire-raft-rs-any` |
//! | a raft of your own, and its sockets | [`codec::Codec`], for your own message type |
//! | a raft of your own, without a network | `transport::Transport`, with the feature `net` |
//! | the streams of etcd | [`codec::msgappv2::Decoder`], as in [the example below](#the-codec-alone) |
//!
//! A `Transport` connects this process to its peers, and passes each received message to your handler:
//!
//! ```
//! # #[cfg(all(feature = "net", feature = "secret"))] mod example {
//! use raftwire::raftpb::Message;
//! use raftwire::transport::{MessageHandler, Secret, Transport, TransportConfig};
//! use raftwire::{ClusterId, MemberId};
//! use std::{error::Error, net::TcpListener, sync::Arc};
//!
//! async fn run(handler: Arc<impl MessageHandler<Message>>, message: Message) -> Result<(), Box<dyn Error>> {
//!     let mut config = TransportConfig::new(MemberId(1), ClusterId(7));
//!     config.secret = Some(Secret::new(std::env::var("CLUSTER_SECRET")?));
//!     let transport = Transport::new(config)?;
//!     transport.start(handler, &tokio::runtime::Handle::current())?;
//!     transport.serve(TcpListener::bind("10.0.0.1:2380")?)?;
//!     transport.add_peer(MemberId(2), &["http://10.0.0.2:2380".parse()?])?;
//!     transport.send(&message)?;
//!     transport.stop().await;
//!     Ok(())
//! }
//! # }
//! ```
//!
//! # Features
//!
//! ```toml
//! [dependencies]
//! # No release is on crates.io, so depend on a checkout.
//! raftwire = { path = "../raftwire", features = ["net", "secret"] }
//! ```
//!
//! | feature | adds |
//! |---|---|
//! | none | [`raftpb`]: messages and their protobuf encoding; [`codec`]: `Codec`, and the encoders and decoders of etcd's streams; [`buf`]: buffers |
//! | `framed` (default) | the traits of `tokio_util::codec` for `Codec`, and `codec::framed` for etcd's streams |
//! | `http` | `http`: HTTP/1.1 heads and chunked bodies, and the request for a stream of etcd |
//! | `net` | `transport`: both streams over sockets, with tokio |
//! | `tls` | `tls`: TLS with etcd's settings, which `transport` uses for peers with `https` |
//! | `tls-no-provider` | the same with your own provider for rustls, such as ring. It does not build aws-lc-rs |
//! | `secret` | `transport::Secret`: members prove themselves with a shared secret |
//! | `axum` | `transport::SharedListener` as a listener for axum. tonic needs no feature |
//! | `compression` | `TransportConfig::compresses`: streams and snapshots with Zstandard. It needs a C compiler |
//! | `prometheus` | `transport::Metrics`: etcd's metrics of the peer transport, and more |
//! | `serde` | statistics in the JSON of etcd's `/v2/stats` |
//! | `tracing` | log lines for the events of `transport` |
//! | `log` | the same lines for the crate `log`, if the program has no subscriber of `tracing` |
//! | `raft-rs` | encoding and decoding of raft-rs's `eraftpb::Message` |
//! | `etcd-2` | `codec::msgapp`, and its stream in `transport`: for members of etcd 2.0 to 2.2 |
//! | `prost` | `raftpb::plain`: the messages as prost generates them |
//!
//! Only `transport` and `tls` open sockets, read the clock and start threads. The other modules have no
//! channel, and no lock except in the pools of [`buf`].
//!
//! # The codec alone
//!
//! This encodes a message into a write queue, receives the bytes into a pooled block, and decodes
//! them. The payload of the decoded message is a slice of that block.
//!
//! ```
//! use bytes::{Buf, BufMut, Bytes};
//! use raftwire::buf::{Pool, ReceiveBuffer, WriteQueue};
//! use raftwire::codec::{CodecConfig, msgappv2};
//! use raftwire::MemberId;
//! use raftwire::raftpb::{Entry, EntryType, Message, MessageType};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let message = Message {
//!     message_type: MessageType::APP,
//!     from: MemberId(1),
//!     to: MemberId(2),
//!     term: 5,
//!     log_term: 5,
//!     index: 10,
//!     entries: vec![Entry { term: 5, index: 11, data: Some(Bytes::from("put")), ..Entry::default() }].into(),
//!     ..Message::default()
//! };
//!
//! // Member 1 queues the message. One vectored write sends the whole queue.
//! let mut encoder = msgappv2::Encoder::new(CodecConfig::default());
//! let mut queue = WriteQueue::new();
//! encoder.encode(&message, &mut queue)?;
//!
//! // Member 2 receives into a pooled block, and decodes in place.
//! let pool = Pool::default();
//! let mut received = ReceiveBuffer::new(pool);
//! let mut decoder = msgappv2::Decoder::<Message>::new(CodecConfig::default());
//! # let now = std::time::Instant::now();
//! received.space(decoder.needed(), now)?.room().expect("within the budget").put(&mut queue);
//! let frame = decoder.decode(&mut received)?.expect("the frame is complete");
//! assert!(!frame.is_link_heartbeat(), "pass it to raft");
//! assert_eq!(frame.message, message);
//! # Ok(())
//! # }
//! ```

#![forbid(unsafe_code)]
#![warn(missing_docs)]
#![warn(clippy::exhaustive_enums)]
#![cfg_attr(docsrs, feature(doc_cfg))]

// Modules that read a peer's bytes must not index slices, because that can panic. `buf/reader.rs` has the rules.
#[cfg(test)]
mod boundary;
pub mod buf;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub mod codec;
mod dialect;
mod enums;
pub mod error;
#[cfg(feature = "__fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
#[cfg(feature = "http")]
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub mod http;
mod id;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub mod raftpb;
#[cfg(feature = "tls-no-provider")]
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub mod tls;
#[cfg(feature = "net")]
pub mod transport;

pub use id::{ClusterId, GroupId, IdError, MemberId};

/// Returns the bytes of the first `hex` example in the module documentation of `source`.
#[cfg(test)]
fn hex_example(source: &str) -> Vec<u8> {
    let example = source.split("```").find_map(|text| text.strip_prefix("hex")).unwrap();
    const_hex::decode(example.replace("//!", "").replace(char::is_whitespace, "")).unwrap()
}
