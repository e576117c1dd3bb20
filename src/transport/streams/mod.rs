//! Opens, reads and writes the streams between two members.
//!
//! ```text
//! incoming:  StreamReader dials ──▶ Delivery ──bytes──▶ StreamDecoder ──▶ MessageHandler::message
//! outgoing:  the peer dials ──▶ accept ──▶ Outgoing ──▶ StreamWriter
//! ```
//!
//! If the peer cannot dial, `push.rs` and `pushed.rs` swap the roles. The frames are in `crate::codec`.

mod answers;
mod connect;
mod decoder;
#[cfg(feature = "compression")]
mod decompression;
mod delivery;
mod held_groups;
mod held_proposals;
mod open;
pub(crate) mod outgoing;
pub(crate) mod push;
mod pushed;
mod read_threshold;
mod reader;
mod upgrade;

pub(crate) use pushed::read_pushed;
pub(crate) use reader::StreamReader;
