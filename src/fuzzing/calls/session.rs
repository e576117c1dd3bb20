//! Builds the frames of calls from a recipe. It does not use the outbox, so the lanes alternate in any order.

use super::{BYTES_MAX, admit};
use crate::GroupId;
use crate::fuzzing::Choices;
use crate::transport::calls::frame::{CANCEL, FrameHead, HEARTBEAT, PIECE, PIECE_BYTES, Status};
use crate::transport::calls::inbox::Arrived;
use bytes::{Buf, BufMut, Bytes};

/// The longest body of the first two lanes.
const LANE_BYTES_MAX: [usize; 2] = [PIECE_BYTES, 1 << 20];

const STEPS_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Session {
    pub(super) bytes_max: usize,
    pub(super) stream: Vec<u8>,
    /// What the inbox must return before the first damaged or invalid frame.
    pub(super) expected: Vec<Arrived<()>>,
    pub(super) is_damaged: bool,
    /// The valid frames are followed by one that the inbox must reject.
    pub(super) is_invalid: bool,
    lanes: [Option<Call>; 3],
}

struct Call {
    id: u64,
    head: FrameHead,
    body: Bytes,
    unsent: Bytes,
}

impl Session {
    pub(super) fn new(choices: &mut Choices<'_>) -> Self {
        let bytes_max = choices.pick(&[BYTES_MAX, BYTES_MAX, 2 * PIECE_BYTES, 64]);
        let mut session = Self { bytes_max, ..Self::default() };
        for _ in 0..STEPS_MAX {
            if choices.is_empty() || session.is_invalid {
                break;
            }
            let (start, damages) = (session.stream.len(), choices.one_in(32));
            session.is_damaged |= damages;
            session.step(choices);
            if damages {
                let mut frames = session.stream.split_off(start);
                choices.damage(&mut frames);
                session.stream.extend(frames);
            }
        }
        session
    }

    fn step(&mut self, choices: &mut Choices<'_>) {
        let number: u8 = choices.pick(&[1, 2]);
        let lane = usize::from(number);
        match choices.below(8) {
            0..3 => self.begin(choices),
            3 => self.stream.push(HEARTBEAT),
            4 => {
                let open = self.lanes[lane].as_ref();
                let id = open.map_or_else(|| choices.number(), |call| call.id);
                self.stream.push(CANCEL);
                self.stream.put_u64(id);
                let mut lanes = self.lanes.iter_mut();
                let was_partial = lanes.any(|lane| lane.take_if(|call| call.id == id).is_some());
                self.expect(Arrived::Cancel { id, was_partial });
            }
            kind => {
                while self.lanes[lane].is_some() {
                    self.stream.extend([PIECE, number]);
                    self.put_piece(lane);
                    if kind < 7 {
                        break;
                    }
                }
            }
        }
    }

    fn begin(&mut self, choices: &mut Choices<'_>) {
        let len = match choices.below(64) {
            0..48 => choices.length(4 * PIECE_BYTES),
            48..63 => (1 + choices.below(3)) * PIECE_BYTES + choices.below(3) - 1,
            _ => LANE_BYTES_MAX[1] + choices.below(2),
        };
        let head = if choices.one_in(2) {
            FrameHead::Answer(choices.pick(&Status::ALL))
        } else {
            let name = "n".repeat(choices.pick(&[3, 0, 127, 128, 255])).into();
            FrameHead::Request { group: GroupId(choices.number()), name }
        };
        let (id, body) = (choices.number(), Bytes::from(choices.payload(len)));
        head.write(id, len, &mut self.stream);
        let lane = LANE_BYTES_MAX.partition_point(|max| *max < len);
        if len > self.bytes_max || self.lanes[lane].is_some() {
            self.is_invalid = true;
            return;
        }
        self.lanes[lane] = Some(Call { id, head, unsent: body.clone(), body });
        self.put_piece(lane);
    }

    fn put_piece(&mut self, lane: usize) {
        let ended = self.lanes[lane].take_if(|call| {
            self.stream.put((&mut call.unsent).take(PIECE_BYTES));
            call.unsent.is_empty()
        });
        if let Some(Call { id, head, body, .. }) = ended {
            self.expect(Arrived::Whole { id, head, body: admit(body.len()).map(|()| (body, ())) });
        }
    }

    fn expect(&mut self, received: Arrived<()>) {
        if !self.is_damaged {
            self.expected.push(received);
        }
    }
}
