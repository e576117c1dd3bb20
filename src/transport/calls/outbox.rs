//! Queues requests or answers, and encodes them piece by piece. Sans-IO.
//!
//! `frame.rs` draws the frames, and `duplex.rs` writes them to the socket.

use super::frame::{CANCEL, Head, LANES, PIECE, PIECE_BYTES, lane_of};
use bytes::{Buf, BufMut, Bytes};
use std::collections::VecDeque;

/// A batch takes no further pass over the lanes once it has this many bytes.
const BATCH_BYTES: usize = 64 << 10;

/// The sending half of a connection. `T` is what a body holds until it is encoded.
#[derive(Debug)]
pub(crate) struct Outbox<T> {
    lanes: [VecDeque<Queued<T>>; LANES],
    cancels: Vec<u64>,
}

#[derive(Debug)]
struct Queued<T> {
    id: u64,
    /// `None` once the first frame is encoded.
    head: Option<Head>,
    rest: Bytes,
    _held: T,
}

impl<T> Default for Outbox<T> {
    fn default() -> Self {
        Self { lanes: Default::default(), cancels: Vec::new() }
    }
}

impl<T> Outbox<T> {
    pub(crate) fn push(&mut self, id: u64, head: Head, body: Bytes, held: T) {
        let lane = &mut self.lanes[lane_of(body.len())];
        lane.push_back(Queued { id, head: Some(head), rest: body, _held: held });
    }

    /// Removes a body from `lane`, if it is there. Returns whether a part of it was encoded.
    ///
    /// In that case, call [`cancel`](Self::cancel) too.
    pub(crate) fn remove(&mut self, lane: usize, id: u64) -> Option<bool> {
        let lane = &mut self.lanes[lane];
        let at = lane.iter().position(|queued| queued.id == id)?;
        lane.remove(at).map(|queued| queued.head.is_none())
    }

    pub(crate) fn cancel(&mut self, id: u64) {
        self.cancels.push(id);
    }

    /// Returns how many bodies and cancellations wait.
    pub(crate) fn len(&self) -> usize {
        self.cancels.len() + self.lanes.iter().map(VecDeque::len).sum::<usize>()
    }

    /// Encodes the next batch. Calls `on_whole` with the id of each body whose last piece is in it.
    pub(crate) fn encode(&mut self, out: &mut Vec<u8>, mut on_whole: impl FnMut(u64)) {
        // These come first, because they free the lanes of the receiver.
        for id in self.cancels.drain(..) {
            out.put_u8(CANCEL);
            out.put_u64(id);
        }
        while out.len() < BATCH_BYTES && self.lanes.iter().any(|lane| !lane.is_empty()) {
            for (number, lane) in (0..).zip(&mut self.lanes) {
                let share_end = out.len() + PIECE_BYTES;
                while let Some(queued) = lane.front_mut().filter(|_| out.len() < share_end) {
                    match queued.head.take() {
                        Some(head) => head.write(queued.id, queued.rest.len(), out),
                        None => out.extend([PIECE, number]),
                    }
                    out.put((&mut queued.rest).take(PIECE_BYTES));
                    if queued.rest.is_empty() {
                        on_whole(queued.id);
                        lane.pop_front();
                    }
                }
            }
        }
    }
}
