//! Decodes the frames of calls, and joins the pieces of their bodies. Sans-IO.
//!
//! `frame.rs` draws the frames, and `room.rs` decides whether a body gets memory.

use super::frame::{
    ANSWER, CANCEL, CLASSES, FrameHead, HEARTBEAT, LANES, PIECE, PIECE_BYTES, REQUEST, SPARE,
    Status, class_of, lane_of,
};
use crate::GroupId;
use crate::buf::Reader;
use NoFrame::Incomplete;
use bytes::{Bytes, BytesMut};
use std::sync::Arc;

/// Bodies up to this length share a block of memory, which saves an allocation for each.
const SHARED_BYTES_MAX: usize = 2 << 10;
const BLOCK_BYTES: usize = 8 << 10;

/// The receiving half of a connection. `T` is what a body holds while it occupies memory.
#[derive(Debug)]
pub(crate) struct Inbox<T> {
    bytes_max: usize,
    lanes: [Option<Partial<T>>; LANES + CLASSES],
    block: BytesMut,
    /// The name of the last request, which the next one usually has too.
    name: Arc<str>,
}

/// A body of which pieces are missing.
#[derive(Debug)]
struct Partial<T> {
    id: u64,
    head: FrameHead,
    left: usize,
    /// `None` if the pieces are discarded.
    body: Option<(Vec<u8>, T)>,
}

/// The meaning of a frame.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Arrived<T> {
    /// A link heartbeat, or a piece that is not the last.
    Nothing,
    /// A whole request or answer. The body is missing if it was not admitted.
    Whole { id: u64, head: FrameHead, body: Option<(Bytes, T)> },
    /// `was_partial` says that the body had begun to arrive, and is now discarded.
    Cancel { id: u64, was_partial: bool },
}

/// Why no frame was decoded.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NoFrame {
    Incomplete,
    Invalid(&'static str),
}

impl<T> Inbox<T> {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, lanes: [const { None }; _], block: BytesMut::new(), name: Arc::default() }
    }

    /// Decodes the first frame of `input`, and removes it. After an error, nothing has changed.
    ///
    /// `admit` gets the length of each body that begins. If it returns `None`, the body is discarded.
    pub(crate) fn decode(
        &mut self,
        input: &mut &[u8],
        admit: impl FnOnce(usize) -> Option<T>,
    ) -> Result<Arrived<T>, NoFrame> {
        let mut rest = Reader::new(input);
        let received = match rest.u8().ok_or(Incomplete)? {
            HEARTBEAT => Arrived::Nothing,
            kind @ (REQUEST | ANSWER) => self.begin(kind, false, &mut rest, admit)?,
            SPARE => match rest.u8().ok_or(Incomplete)? {
                kind @ (REQUEST | ANSWER) => self.begin(kind, true, &mut rest, admit)?,
                _ => return Err(NoFrame::Invalid("no body begins in a spare lane")),
            },
            PIECE => {
                let lane = self.lanes.get_mut(usize::from(rest.u8().ok_or(Incomplete)?));
                let Some(lane @ Some(_)) = lane else {
                    return Err(NoFrame::Invalid("a piece belongs to no call"));
                };
                let left = lane.as_ref().map_or(0, |partial| partial.left);
                add(lane, take(&mut rest, left.min(PIECE_BYTES))?)
            }
            CANCEL => {
                let id = rest.u64().ok_or(Incomplete)?;
                let mut lanes = self.lanes.iter_mut();
                let was_partial = lanes.any(|lane| lane.take_if(|it| it.id == id).is_some());
                Arrived::Cancel { id, was_partial }
            }
            _ => return Err(NoFrame::Invalid("a frame has an unknown type")),
        };
        *input = rest.rest();
        Ok(received)
    }

    fn begin(
        &mut self,
        kind: u8,
        is_spare: bool,
        rest: &mut Reader<'_>,
        admit: impl FnOnce(usize) -> Option<T>,
    ) -> Result<Arrived<T>, NoFrame> {
        let id = rest.u64().ok_or(Incomplete)?;
        let left = u32::from_be_bytes(rest.array().ok_or(Incomplete)?);
        let left = usize::try_from(left).ok().filter(|it| *it <= self.bytes_max);
        let left = left.ok_or(NoFrame::Invalid("a body is longer than the agreed limit"))?;
        let head = if kind == REQUEST {
            let (group, name_bytes) =
                (GroupId(rest.u64().ok_or(Incomplete)?), rest.u8().ok_or(Incomplete)?);
            let name = take(rest, name_bytes.into())?;
            if self.name.as_bytes() != name {
                let name =
                    str::from_utf8(name).map_err(|_| NoFrame::Invalid("a name is not UTF-8"));
                self.name = name?.into();
            }
            FrameHead::Request { group, name: self.name.clone() }
        } else {
            let status = Status::ALL.get(usize::from(rest.u8().ok_or(Incomplete)?));
            FrameHead::Answer(*status.ok_or(NoFrame::Invalid("an answer has an unknown status"))?)
        };
        let lane = if is_spare { LANES + class_of(left) } else { lane_of(left) };
        let Some(lane @ None) = self.lanes.get_mut(lane) else {
            let why = "a body begins before the last one in its lane has ended";
            return Err(NoFrame::Invalid(why));
        };
        let piece = take(rest, left.min(PIECE_BYTES))?;
        if left <= SHARED_BYTES_MAX {
            let body = admit(left).map(|held| {
                if self.block.capacity() < left {
                    self.block.reserve(BLOCK_BYTES.min(left + rest.rest().len()));
                }
                self.block.extend_from_slice(piece);
                (self.block.split().freeze(), held)
            });
            return Ok(Arrived::Whole { id, head, body });
        }
        *lane = Some(Partial { id, head, left, body: admit(left).map(|held| (Vec::new(), held)) });
        Ok(add(lane, piece))
    }
}

/// Gives a body memory of its own, so that keeping it does not keep others alive.
pub(crate) fn detach(body: Bytes) -> Bytes {
    if body.len() <= SHARED_BYTES_MAX { Bytes::copy_from_slice(&body) } else { body }
}

fn take<'a>(rest: &mut Reader<'a>, bytes: usize) -> Result<&'a [u8], NoFrame> {
    Ok(rest.take(bytes).ok_or(Incomplete)?.rest())
}

/// Adds a piece to the body in `lane`.
fn add<T>(lane: &mut Option<Partial<T>>, piece: &[u8]) -> Arrived<T> {
    if let Some(Partial { left, body, .. }) = lane {
        if let Some((body, _)) = body {
            // The memory doubles as the bytes arrive, and ends at the exact length.
            if body.capacity() - body.len() < piece.len() {
                body.reserve_exact(body.len().max(piece.len()).min(*left));
            }
            body.extend_from_slice(piece);
        }
        *left -= piece.len();
    }
    match lane.take_if(|partial| partial.left == 0) {
        Some(Partial { id, head, body, .. }) => {
            Arrived::Whole { id, head, body: body.map(|(body, held)| (body.into(), held)) }
        }
        None => Arrived::Nothing,
    }
}
