//! The stream of many raft groups. Only raftwire reads it.
//!
//! ```text
//! 00                                                                  link heartbeat
//! 01 | varints: group, from, to, term, index | an AppEntries frame of msgappv2
//! 02 | varint: group                         | a frame of the message stream
//! 80 + type | varints: group, from, to, term, logTerm, index, commit   a short frame
//! ```
//!
//! An encoder writes short frames only [if you ask for them](Encoder::with_short_frames).
//!
//! A frame carries the state that [`msgappv2`](super::msgappv2) keeps at both ends. That takes about
//! ten bytes. In return neither end knows anything about a group between two frames, so a group costs
//! no memory, and may come and go without notice. The codec is always [strict](super::Mode::Strict).
//!
//! ```
//! use bytes::{Buf, BufMut};
//! use raftwire::buf::{Pool, ReceiveBuffer, WriteQueue};
//! use raftwire::codec::{CodecConfig, FrameKind, groups};
//! use raftwire::raftpb::{Message, MessageType};
//! use raftwire::{GroupId, MemberId};
//!
//! let commit_only = Message {
//!     message_type: MessageType::APP,
//!     term: 2, log_term: 2, index: 12, commit: 15,
//!     from: MemberId(3), to: MemberId(4),
//!     ..Message::default()
//! };
//! let mut queue = WriteQueue::new();
//! groups::Encoder::new(CodecConfig::default()).encode(GroupId(9), &commit_only, &mut queue)?;
//! assert_eq!(queue.chunk(), [1, 9, 3, 4, 2, 12, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 15]);
//!
//! let mut decoder = groups::Decoder::<Message>::new(CodecConfig::default());
//! let mut received = ReceiveBuffer::new(Pool::default());
//! # let now = std::time::Instant::now();
//! received.space(decoder.needed(), now)?.room().expect("within the budget").put(&mut queue);
//! let frame = decoder.decode(&mut received)?.expect("the frame is complete");
//! assert_eq!((decoder.group(), frame.kind), (GroupId(9), FrameKind::AppEntries));
//! assert_eq!(frame.message, commit_only);
//!
//! let vote = Message { message_type: MessageType::VOTE, ..Message::default() };
//! groups::Encoder::new(CodecConfig::default()).encode(GroupId(9), &vote, &mut queue)?;
//! assert_eq!(queue.chunk()[..12], [2, 9, 0, 0, 0, 0, 0, 0, 0, 30, 0x08, 5]); // kind, group, length, first field
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod decoder;
#[allow(clippy::indexing_slicing, reason = "it writes bytes of this member")]
mod encoder;
mod short;

pub use decoder::Decoder;
pub use encoder::Encoder;

use super::{CodecConfig, Mode};
use crate::MemberId;

const LINK_HEARTBEAT: u8 = 0;
const APP_ENTRIES: u8 = 1;
const MESSAGE: u8 = 2;
/// The other seven bits have the type of the message.
const SHORT: u8 = 0x80;

/// Returns the settings for the frames within frames. Their member ids come from each frame.
fn inner_config(config: CodecConfig) -> CodecConfig {
    CodecConfig { mode: Mode::Strict, local: MemberId(0), remote: MemberId(0), ..config }
}
