//! Builds the HTTP/2 frames of a valid client from a recipe (RFC 9113 and RFC 7541).

use super::{CALL_BYTES_MAX, Fields, Seen};
use crate::fuzzing::put_varint;
use bytes::{BufMut, Bytes};
use raftwire::fuzzing::Choices;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const PRIORITY: u8 = 2;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;

const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;
const HAS_PRIORITY: u8 = 0x20;

const TABLE_BYTES_MAX: usize = 4096;
const FIRST_DYNAMIC_INDEX: usize = 62;

/// A text and its Huffman code, from appendix C.4 of RFC 7541.
const HUFFMAN: (&str, &[u8]) = ("custom-key", b"\x25\xa8\x49\xe9\x5b\xa9\x7d\x7f");

#[derive(Clone)]
pub(super) struct Frame {
    kind: u8,
    flags: u8,
    stream: u32,
    payload: Vec<u8>,
}

impl Frame {
    pub(super) fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        bytes.put_uint(self.payload.len() as u64, 3);
        bytes.extend([self.kind, self.flags]);
        bytes.put_u32(self.stream);
        bytes.extend(&self.payload);
        bytes.into()
    }
}

#[derive(Default)]
pub(super) struct Session {
    pub(super) frames: Vec<Frame>,
    pub(super) expected: Seen,
    open: Vec<Request>,
    /// The dynamic table of HPACK, with the newest field first.
    table: Fields,
    table_bytes_max: usize,
}

struct Request {
    stream: u32,
    is_call: bool,
    body: Bytes,
    unsent: Bytes,
}

impl Session {
    pub(super) fn new(choices: &mut Choices<'_>) -> Self {
        let mut session = Self { table_bytes_max: TABLE_BYTES_MAX, ..Self::default() };
        session.settings(choices);
        for stream in (1..).step_by(2).take(choices.below(32)) {
            let at = choices.below(session.open.len());
            let open = session.open.get(at).map(|request| request.stream);
            match (choices.below(16), open) {
                (3..11, Some(_)) => session.data(choices, at),
                (11, Some(stream)) => {
                    session.open.remove(at);
                    session.put(RST_STREAM, 0, stream, [0, 0, 0, 8]);
                }
                (12, _) => session.put(PRIORITY, 0, stream, [0; 5]),
                (13, _) => session.put(PING, choices.byte() & 1, 0, choices.payload(8)),
                (14, _) => session.settings(choices),
                (15, _) => {
                    let (stream, bytes) = (open.unwrap_or(0), 1_u32 << choices.below(24));
                    session.put(WINDOW_UPDATE, 0, choices.pick(&[0, stream]), bytes.to_be_bytes());
                }
                _ => session.request(choices, stream),
            }
        }
        session
    }

    /// Changes, repeats or moves one frame. Its length stays correct.
    pub(super) fn damage(&mut self, choices: &mut Choices<'_>) {
        let [at, other] = [(); 2].map(|()| choices.below(self.frames.len()));
        let frame = &mut self.frames[at];
        match choices.below(8) {
            0 => frame.kind = choices.byte() % 11,
            1 => frame.flags ^= 1 << choices.below(6),
            2 => frame.stream = choices.number().try_into().unwrap_or(u32::MAX),
            3 => self.frames.insert(other, self.frames[at].clone()),
            4 => self.frames.swap(at, other),
            _ => choices.damage(&mut frame.payload),
        }
    }

    fn settings(&mut self, choices: &mut Choices<'_>) {
        let settings = [(1, 0), (2, 1), (4, 0), (4, 7), (4, 1 << 30), (5, 1 << 14), (5, 0xff_ffff)];
        let mut payload = Vec::new();
        for _ in 0..choices.below(3) {
            let (setting, value) = choices.pick(&settings);
            payload.put_u16(setting);
            payload.put_u32(value);
        }
        self.put(SETTINGS, 0, 0, payload);
    }

    fn request(&mut self, choices: &mut Choices<'_>, stream: u32) {
        let (is_call, mut body) = (!choices.one_in(2), Vec::new());
        for _ in 0..if is_call { 1 } else { choices.length(64) } {
            let len = choices.length(CALL_BYTES_MAX - 5);
            // The prefix of a gRPC message that is not compressed.
            body.put_uint(len as u64, 5);
            body.extend(choices.payload(len));
        }
        let path = if is_call { "/call" } else { "/" };
        let (length, text) = (body.len().to_string(), "v".repeat(choices.length(TABLE_BYTES_MAX)));
        let mut fields = vec![(":method", "POST"), (":scheme", "http"), (":path", path)];
        let optional = [
            (":authority", "a"),
            ("content-type", "application/grpc"),
            ("content-length", &length),
            ("te", "trailers"),
            ("grpc-timeout", "5S"),
            (HUFFMAN.0, &text),
        ];
        fields.extend(optional.into_iter().filter(|_| choices.one_in(2)));
        let fields = fields.into_iter().map(|(name, value)| [name.into(), value.into()]).collect();
        self.headers(choices, stream, 0, &fields);
        self.expected.heads.push(fields);
        let body = Bytes::from(body);
        self.open.push(Request { stream, is_call, unsent: body.clone(), body });
    }

    fn data(&mut self, choices: &mut Choices<'_>, at: usize) {
        let Request { stream, ref mut unsent, .. } = self.open[at];
        let kept = if choices.one_in(2) { choices.below(unsent.len()) } else { 0 };
        // With the longest padding, this fills a frame.
        let piece = unsent.split_to((unsent.len() - kept).min((16 << 10) - 256));
        let (is_last, has_trailers) = (unsent.is_empty(), choices.one_in(8));
        let flags = if is_last && !has_trailers { END_STREAM } else { 0 };
        self.put_padded(choices, DATA, flags, stream, &piece);
        if is_last {
            if has_trailers {
                self.headers(choices, stream, END_STREAM, &vec![["sum".into(), "1".into()]]);
            }
            let Request { is_call, body, .. } = self.open.remove(at);
            self.expected.calls.extend(is_call.then_some(body));
        }
    }

    fn headers(&mut self, choices: &mut Choices<'_>, stream: u32, flags: u8, fields: &Fields) {
        let block = self.compress(choices, fields);
        let mut pieces = block.chunks(block.len().div_ceil(choices.pick(&[1, 1, 2, 3])));
        let (flag, priority) = choices.pick(&[(0, &[][..]), (HAS_PRIORITY, &[0; 5])]);
        let first = [priority, pieces.next().unwrap_or_default()].concat();
        self.put_padded(choices, HEADERS, flags | flag, stream, &first);
        pieces.for_each(|piece| self.put(CONTINUATION, 0, stream, piece));
        self.frames.last_mut().expect("one was just added").flags |= END_HEADERS;
    }

    fn compress(&mut self, choices: &mut Choices<'_>, fields: &Fields) -> Vec<u8> {
        let mut block = Vec::new();
        if choices.one_in(4) {
            self.table_bytes_max = choices.length(TABLE_BYTES_MAX);
            put_integer(&mut block, 0x20, 0x1f, self.table_bytes_max);
            self.evict();
        }
        for field in fields {
            // Use the oldest matching table entry. The request then fails if the server has evicted that entry too early.
            let known = self.table.iter().rposition(|known| known[0] == field[0]);
            let index = known.map_or(0, |at| FIRST_DYNAMIC_INDEX + at);
            if known.is_some_and(|at| self.table[at] == *field) {
                put_integer(&mut block, 0x80, 0x7f, index);
                continue;
            }
            let (kind, mask) = choices.pick(&[(0x40, 0x3f), (0x40, 0x3f), (0, 0xf), (0x10, 0xf)]);
            put_integer(&mut block, kind, mask, index);
            for text in &field[usize::from(known.is_some())..] {
                let (flag, code) =
                    if text == HUFFMAN.0.as_bytes() { (0x80, HUFFMAN.1) } else { (0, &text[..]) };
                put_integer(&mut block, flag, 0x7f, code.len());
                block.extend(code);
            }
            if kind == 0x40 {
                self.table.insert(0, field.clone());
                self.evict();
            }
        }
        block
    }

    fn evict(&mut self) {
        let mut bytes = 0;
        self.table.retain(|[name, value]| {
            bytes += name.len() + value.len() + 32;
            bytes <= self.table_bytes_max
        });
    }

    fn put_padded(&mut self, choices: &mut Choices<'_>, kind: u8, flags: u8, id: u32, data: &[u8]) {
        if !choices.one_in(4) {
            return self.put(kind, flags, id, data);
        }
        let padding = choices.pick(&[0, 1, u8::MAX]);
        self.put(kind, flags | PADDED, id, [&[padding], data, &vec![0; padding.into()]].concat());
    }

    fn put(&mut self, kind: u8, flags: u8, stream: u32, payload: impl Into<Vec<u8>>) {
        self.frames.push(Frame { kind, flags, stream, payload: payload.into() });
    }
}

/// Appends an integer of HPACK. It begins in the bits `mask` of a byte whose other bits are `flags`.
fn put_integer(out: &mut Vec<u8>, flags: u8, mask: u8, value: usize) {
    out.push(flags | u8::try_from(value).unwrap_or(mask).min(mask));
    if let Some(rest) = value.checked_sub(mask.into()) {
        put_varint(out, rest as u64);
    }
}
