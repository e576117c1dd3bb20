//! Queues requests or answers, and encodes them piece by piece. Sans-IO.
//!
//! `frame.rs` draws the frames, and `duplex.rs` writes them to the socket.

use super::frame::{
    CANCEL, CLASSES, FrameHead, LANES, PIECE, PIECE_BYTES, SPARE, class_of, lane_of,
};
use bytes::{Buf, BufMut, Bytes};
use std::collections::VecDeque;

/// A batch takes no further pass over the classes once it has this many bytes.
pub(crate) const BATCH_BYTES: usize = 64 << 10;

/// The sending half of a connection. `T` is what a body holds until it is encoded.
#[derive(Debug)]
pub(crate) struct Outbox<T> {
    classes: [VecDeque<Queued<T>>; CLASSES],
    cancels: Vec<u64>,
    /// Whether the receiver accepts spare lanes.
    pub(crate) has_spare_lanes: bool,
    /// Whether a body has waited because the receiver accepts no spare lanes yet.
    pub(crate) wants_spare_lanes: bool,
}

#[derive(Debug)]
struct Queued<T> {
    id: u64,
    /// `None` once the first frame is encoded.
    head: Option<FrameHead>,
    lane: usize,
    rest: Bytes,
    _held: T,
}

impl<T> Default for Outbox<T> {
    fn default() -> Self {
        let (classes, cancels) = Default::default();
        Self { classes, cancels, has_spare_lanes: false, wants_spare_lanes: false }
    }
}

impl<T> Outbox<T> {
    pub(crate) fn push(&mut self, id: u64, head: FrameHead, body: Bytes, held: T) {
        let (class, lane) = (class_of(body.len()), lane_of(body.len()));
        self.classes[class].push_back(Queued {
            id,
            head: Some(head),
            lane,
            rest: body,
            _held: held,
        });
    }

    /// Removes a body from `class`, if it is there. Returns whether a part of it was encoded.
    ///
    /// In that case, call [`cancel`](Self::cancel) too.
    pub(crate) fn remove(&mut self, class: usize, id: u64) -> Option<bool> {
        let class = &mut self.classes[class];
        let at = class.iter().position(|queued| queued.id == id)?;
        class.remove(at).map(|queued| queued.head.is_none())
    }

    pub(crate) fn cancel(&mut self, id: u64) {
        self.cancels.push(id);
    }

    /// Returns how many bodies and cancellations wait.
    pub(crate) fn len(&self) -> usize {
        self.cancels.len() + self.classes.iter().map(VecDeque::len).sum::<usize>()
    }

    /// Encodes the next batch. Calls `on_whole` with the id of each body whose last piece is in it.
    pub(crate) fn encode(&mut self, out: &mut Vec<u8>, mut on_whole: impl FnMut(u64)) {
        // These come first, because they free the lanes of the receiver.
        for id in self.cancels.drain(..) {
            out.put_u8(CANCEL);
            out.put_u64(id);
        }
        while out.len() < BATCH_BYTES && self.classes.iter().any(|class| !class.is_empty()) {
            let share_end = out.len() + PIECE_BYTES;
            while out.len() < share_end && self.encode_piece(0, out, &mut on_whole) {}
            for class in 1..CLASSES {
                self.encode_piece(class, out, &mut on_whole);
            }
        }
    }

    /// Returns false if the class has no body, or no free lane.
    #[expect(clippy::cast_possible_truncation, reason = "there are 15 lanes")]
    fn encode_piece(
        &mut self,
        class: usize,
        out: &mut Vec<u8>,
        on_whole: &mut impl FnMut(u64),
    ) -> bool {
        let Some(next) = self.classes[class].front() else { return false };
        let mut firsts = self.classes.iter().filter_map(VecDeque::front);
        let is_taken = class > 0
            && next.head.is_some()
            && firsts.any(|other| other.head.is_none() && other.lane == next.lane);
        if is_taken && !self.has_spare_lanes {
            self.wants_spare_lanes = true;
            return false;
        }
        let queued = &mut self.classes[class][0];
        if is_taken {
            queued.lane = LANES + class;
            out.put_u8(SPARE);
        }
        match queued.head.take() {
            Some(head) => head.write(queued.id, queued.rest.len(), out),
            None => out.extend([PIECE, queued.lane as u8]),
        }
        out.put((&mut queued.rest).take(PIECE_BYTES));
        if queued.rest.is_empty() {
            on_whole(queued.id);
            self.classes[class].pop_front();
        }
        true
    }
}
