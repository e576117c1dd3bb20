//! The frames of calls. Sans-IO. Numbers are big-endian.
//!
//! ```text
//! 00                                                                    link heartbeat
//! 01 | id: 8 | length: 4 | group: 8 | length of name: 1 | name | piece  a request begins
//! 02 | id: 8 | length: 4 | status: 1 | piece                            an answer begins
//! 03 | lane: 1 | piece                                                  the body in this lane continues
//! 04 | id: 8                                                            the call is canceled
//! 06                                                                    the body of the next frame takes a spare lane
//! ```
//!
//! A piece has [`PIECE_BYTES`], or the rest of its body. In this example, call 6 is canceled. Call 7 sends `hi` to the
//! handler `put` of group 9, which fails with `no`. Then the last byte of a body in lane 1 follows.
//!
//! ```hex
//! 04 0000000000000006
//! 01 0000000000000007 00000002 0000000000000009 03 707574 6869
//! 02 0000000000000007 00000002 01 6e6f
//! 03 01 ab
//! ```
//!
//! `outbox.rs` cuts bodies into pieces, and `inbox.rs` decodes the frames.

use crate::GroupId;
use bytes::BufMut;
use std::sync::Arc;

pub(crate) const HEARTBEAT: u8 = 0;
pub(crate) const REQUEST: u8 = 1;
pub(crate) const ANSWER: u8 = 2;
pub(crate) const PIECE: u8 = 3;
pub(crate) const CANCEL: u8 = 4;
pub(crate) const SPARE: u8 = 6;

/// No call has this id. A cancel frame with this id says that the sender accepts [`SPARE`], and release 0.1.6 ignores it.
pub(crate) const KNOWS_SPARE: u64 = 0;

/// A piece takes 1.3 ms at 100 Mbit/s.
pub(crate) const PIECE_BYTES: usize = 16 << 10;

/// Bodies have a lane for each range of lengths. The lanes alternate, and each carries one body after the other.
pub(crate) const LANES: usize = 3;

/// Returns the lane of a body with this length.
pub(crate) const fn lane_of(bytes: usize) -> usize {
    (bytes > PIECE_BYTES) as usize + (bytes > 1 << 20) as usize
}

/// The bodies of one class differ in length by a factor of 2 at most, except in the first and the last class.
///
/// Each class has a spare lane, whose number is [`LANES`] plus the class. So no body waits for a much longer one.
pub(crate) const CLASSES: usize = 12;

pub(crate) fn class_of(bytes: usize) -> usize {
    (bytes.div_ceil(PIECE_BYTES).next_power_of_two().ilog2() as usize).min(CLASSES - 1)
}

/// The fields of a request or an answer, without its body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FrameHead {
    Request { group: GroupId, name: Arc<str> },
    Answer(Status),
}

/// What the body of an answer is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    /// The handler's answer.
    Answered,
    /// The text of the handler's error.
    Failed,
    /// The length of the handler's answer, in 8 bytes.
    TooLarge,
    /// Empty. No handler has run.
    NoHandler,
    /// Empty. No handler has run.
    Busy,
}

impl Status {
    /// In the order of their numbers.
    pub(crate) const ALL: [Self; 5] =
        [Self::Answered, Self::Failed, Self::TooLarge, Self::NoHandler, Self::Busy];
}

impl FrameHead {
    /// Writes the frame up to its piece.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "both lengths were compared with their limits"
    )]
    pub(crate) fn write(&self, id: u64, body_bytes: usize, out: &mut Vec<u8>) {
        out.put_u8(if matches!(self, Self::Request { .. }) { REQUEST } else { ANSWER });
        out.put_u64(id);
        out.put_u32(body_bytes as u32);
        match self {
            Self::Request { group, name } => {
                out.put_u64(group.0);
                out.put_u8(name.len() as u8);
                out.put_slice(name.as_bytes());
            }
            Self::Answer(status) => out.put_u8(*status as u8),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hex_example;
    use crate::transport::calls::outbox::Outbox;

    #[test]
    fn writes_the_layout_of_the_module_documentation() {
        let request = FrameHead::Request { group: GroupId(9), name: "put".into() };
        let (mut outbox, mut out) = (Outbox::default(), Vec::new());
        outbox.push(7, request, "hi".into(), ());
        outbox.push(7, FrameHead::Answer(Status::Failed), "no".into(), ());
        outbox.cancel(6);
        outbox.encode(&mut out, drop);

        // The example omits the first frame of the long body.
        let first_frame = out.len()..out.len() + 14 + PIECE_BYTES;
        outbox.push(8, FrameHead::Answer(Status::Answered), vec![0xab; PIECE_BYTES + 1].into(), ());
        outbox.encode(&mut out, drop);
        out.drain(first_frame);
        assert_eq!(out, hex_example(include_str!("frame.rs")));
    }
}
