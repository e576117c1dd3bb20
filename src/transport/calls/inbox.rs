//! Decodes the frames of calls, and joins the pieces of their bodies. Sans-IO.

use super::frame::{
    ANSWER, CANCEL, HEARTBEAT, Head, LANES, PIECE, PIECE_BYTES, REQUEST, Status, lane_of,
};
use crate::GroupId;
use bytes::{Buf, Bytes, TryGetError};

/// The receiving half of a connection. `T` is what a body holds while it occupies memory.
#[derive(Debug)]
pub(crate) struct Inbox<T> {
    bytes_max: usize,
    lanes: [Option<Partial<T>>; LANES],
}

/// A body of which pieces are missing.
#[derive(Debug)]
struct Partial<T> {
    id: u64,
    head: Head,
    left: usize,
    /// `None` if the pieces are discarded.
    body: Option<(Vec<u8>, T)>,
}

/// The meaning of a frame.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Received<T> {
    /// A link heartbeat, or a piece that is not the last.
    Nothing,
    /// A whole request or answer. The body is missing if it was not admitted.
    Whole { id: u64, head: Head, body: Option<(Bytes, T)> },
    /// `was_partial` says that the body had begun to arrive, and is now discarded.
    Cancel { id: u64, was_partial: bool },
}

/// Why no frame was decoded.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NoFrame {
    Incomplete,
    Invalid(&'static str),
}

impl From<TryGetError> for NoFrame {
    fn from(_: TryGetError) -> Self {
        Self::Incomplete
    }
}

impl<T> Inbox<T> {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, lanes: [const { None }; LANES] }
    }

    /// Decodes the first frame of `input`, and removes it. After an error, nothing has changed.
    ///
    /// `admit` gets the length of each body that begins. If it returns `None`, the body is discarded.
    pub(crate) fn decode(
        &mut self,
        input: &mut &[u8],
        admit: impl FnOnce(usize) -> Option<T>,
    ) -> Result<Received<T>, NoFrame> {
        let mut rest = *input;
        let received = match rest.try_get_u8()? {
            HEARTBEAT => Received::Nothing,
            kind @ (REQUEST | ANSWER) => self.begin(kind, &mut rest, admit)?,
            PIECE => {
                let lane = self.lanes.get_mut(usize::from(rest.try_get_u8()?));
                let Some(lane @ Some(_)) = lane else {
                    return Err(NoFrame::Invalid("a piece belongs to no call"));
                };
                let left = lane.as_ref().map_or(0, |partial| partial.left);
                add(lane, take(&mut rest, left.min(PIECE_BYTES))?)
            }
            CANCEL => {
                let id = rest.try_get_u64()?;
                let mut lanes = self.lanes.iter_mut();
                let was_partial = lanes.any(|lane| lane.take_if(|it| it.id == id).is_some());
                Received::Cancel { id, was_partial }
            }
            _ => return Err(NoFrame::Invalid("a frame has an unknown type")),
        };
        *input = rest;
        Ok(received)
    }

    fn begin(
        &mut self,
        kind: u8,
        rest: &mut &[u8],
        admit: impl FnOnce(usize) -> Option<T>,
    ) -> Result<Received<T>, NoFrame> {
        let id = rest.try_get_u64()?;
        let left = usize::try_from(rest.try_get_u32()?).ok().filter(|it| *it <= self.bytes_max);
        let left = left.ok_or(NoFrame::Invalid("a body is longer than the agreed limit"))?;
        let head = if kind == REQUEST {
            let (group, name_bytes) = (GroupId(rest.try_get_u64()?), rest.try_get_u8()?);
            let name = str::from_utf8(take(rest, name_bytes.into())?);
            let name = name.map_err(|_| NoFrame::Invalid("a name is not UTF-8"))?.into();
            Head::Request { group, name }
        } else {
            let status = Status::ALL.get(usize::from(rest.try_get_u8()?));
            Head::Answer(*status.ok_or(NoFrame::Invalid("an answer has an unknown status"))?)
        };
        let lane = &mut self.lanes[lane_of(left)];
        if lane.is_some() {
            return Err(NoFrame::Invalid(
                "a body begins before the last one in its lane has ended",
            ));
        }
        let piece = take(rest, left.min(PIECE_BYTES))?;
        *lane = Some(Partial { id, head, left, body: admit(left).map(|held| (Vec::new(), held)) });
        Ok(add(lane, piece))
    }
}

fn take<'a>(rest: &mut &'a [u8], bytes: usize) -> Result<&'a [u8], NoFrame> {
    rest.split_off(..bytes).ok_or(NoFrame::Incomplete)
}

/// Adds a piece to the body in `lane`.
fn add<T>(lane: &mut Option<Partial<T>>, piece: &[u8]) -> Received<T> {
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
            Received::Whole { id, head, body: body.map(|(body, held)| (body.into(), held)) }
        }
        None => Received::Nothing,
    }
}
