//! Receiving: a task dials the peer for each stream, and passes the messages to the handler.
//!
//! ```text
//! the connection that this member dialed ──▶ Delivery ──bytes──▶ StreamDecoder ──▶ MessageHandler::message
//! ```
//!
//! Posted messages and snapshots arrive in `accept`, because the peer dials for them.

mod answers;
mod connect;
mod decoder;
mod delivery;
#[cfg(feature = "etcd-2")]
mod etcd_2;
mod held_groups;
mod held_proposals;
mod pushed;
mod read_threshold;
mod reader;
#[cfg(feature = "compression")]
mod unpacking;
mod upgrade;

pub(crate) use answers::Answers;
pub(crate) use pushed::read_pushed;
pub(crate) use reader::StreamReader;
