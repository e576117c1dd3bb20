//! A client of gRPC that sends what libraries do not.

use bytes::{Buf, Bytes};
use prost::Message;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const END_STREAM: u8 = 1;

pub(crate) const PUT: &str = "/etcdserverpb.KV/Put";
pub(crate) const RANGE: &str = "/etcdserverpb.KV/Range";
pub(crate) const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// What the member sends on a stream, apart from the head of a response.
#[derive(Debug, PartialEq)]
pub(crate) enum Answer {
    Data(Bytes),
    /// The code and the text.
    Status(u8, String),
    Reset(u32),
}

impl Answer {
    pub(crate) fn message<A: Message + Default>(self) -> A {
        let Self::Data(data) = self else { panic!("no message: {self:?}") };
        A::decode(data.slice(5..)).unwrap()
    }

    pub(crate) fn is_status(&self, code: u8, part: &str) -> bool {
        matches!(self, Self::Status(own, text) if *own == code && text.contains(part))
    }
}

/// Returns a message with its prefix.
pub(crate) fn prefixed(flag: u8, message: &[u8]) -> Vec<u8> {
    [&[flag], &u32::try_from(message.len()).unwrap().to_be_bytes()[..], message].concat()
}

/// Returns a message that is not compressed, with its prefix.
pub(crate) fn plain(message: &impl Message) -> Vec<u8> {
    prefixed(0, &message.encode_to_vec())
}

/// It ignores the windows of the member.
pub(crate) struct Connection {
    socket: TcpStream,
    next_stream: u32,
}

impl Connection {
    /// Connects, and lets the member send `window` bytes on each stream.
    pub(crate) fn new(address: &str, window: u32) -> Self {
        let mut socket = TcpStream::connect(address).unwrap();
        socket.set_nodelay(true).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        socket.write_all(raftwire_http2::PREFACE).unwrap();
        let mut connection = Self { socket, next_stream: 1 };
        connection.write(4, 0, 0, &[&[0, 4], &window.to_be_bytes()[..]].concat());
        connection
    }

    fn write(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let len = u32::try_from(payload.len()).unwrap().to_be_bytes();
        let frame = [&len[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat();
        self.socket.write_all(&frame).unwrap();
    }

    /// Begins a request, and returns its stream.
    pub(crate) fn open(&mut self, path: &str, more: &[(&str, &str)]) -> u32 {
        // `:method: POST` and `:scheme: http`
        let mut fields = vec![0x83, 0x86];
        for (name, value) in
            [(":path", path), ("content-type", "application/grpc")].iter().chain(more)
        {
            fields.push(0);
            for text in [name, value] {
                fields.push(text.len().try_into().unwrap());
                fields.extend(text.bytes());
            }
        }
        let stream = self.next_stream;
        self.next_stream += 2;
        self.write(HEADERS, 4, stream, &fields);
        stream
    }

    pub(crate) fn send(&mut self, stream: u32, data: &[u8]) {
        data.chunks(16 << 10).for_each(|part| self.write(DATA, 0, stream, part));
    }

    /// Sends a whole request, and returns its stream.
    pub(crate) fn begin(&mut self, path: &str, fields: &[(&str, &str)], body: &[u8]) -> u32 {
        let stream = self.open(path, fields);
        self.end(stream, body);
        stream
    }

    /// Sends the rest of a request.
    pub(crate) fn end(&mut self, stream: u32, rest: &[u8]) {
        self.send(stream, rest);
        self.write(DATA, END_STREAM, stream, &[]);
    }

    /// Sends a whole request, and returns the first answer to it.
    pub(crate) fn call(&mut self, path: &str, fields: &[(&str, &str)], body: &[u8]) -> Answer {
        let stream = self.begin(path, fields, body);
        self.answer(stream)
    }

    /// Returns the next answer on a stream, and drops those on others.
    pub(crate) fn answer(&mut self, stream: u32) -> Answer {
        loop {
            match self.next() {
                (id, Some(answer)) if id == stream => return answer,
                _ => {}
            }
        }
    }

    /// Reads a frame, and returns its stream.
    pub(crate) fn next(&mut self) -> (u32, Option<Answer>) {
        let mut head = [0; 9];
        self.socket.read_exact(&mut head).unwrap();
        let mut head = &head[..];
        let mut payload = vec![0; head.get_uint(3).try_into().unwrap()];
        self.socket.read_exact(&mut payload).unwrap();
        let (kind, flags, stream) = (head.get_u8(), head.get_u8(), head.get_u32());
        let answer = match kind {
            DATA => Some(Answer::Data(payload.into())),
            HEADERS if flags & END_STREAM != 0 => {
                // The member sends fields as text.
                let text = String::from_utf8_lossy(&payload).replace("%20", " ");
                let value = text.split_once("grpc-status").unwrap().1;
                let code = value[1..=usize::from(value.as_bytes()[0])].parse().unwrap();
                Some(Answer::Status(code, text))
            }
            RST_STREAM => Some(Answer::Reset((&payload[..]).get_u32())),
            _ => None,
        };
        (stream, answer)
    }
}
