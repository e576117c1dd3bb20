//! Decodes the raft messages that a member writes to a `message` stream. That stream has all votes and answers.

use bytes::{Buf, BytesMut};
use raftwire::http::{Body, HeadLimits, ResponseHead, Step};
use raftwire::raftpb::{Message, Wire};
use raftwire::transport::internal::Decompressor;
use std::fmt::Debug;
use std::sync::Arc;

const STREAM_REQUEST: &[u8] = b"GET /raft/stream/message/";

/// Sees each message at the moment when its last byte enters the socket.
pub(crate) trait Observer: Send + Sync + Debug {
    fn sent(&self, message: &Message);
}

/// Decodes the traffic of one accepted connection.
#[derive(Debug)]
pub(super) struct Tap {
    observer: Arc<dyn Observer>,
    /// The first bytes that the member has read.
    request: Vec<u8>,
    /// Written bytes that still have their HTTP framing.
    response: BytesMut,
    /// `None` until the head of the response is complete.
    body: Option<Body>,
    /// Set if the stream is compressed.
    decompressor: Option<Decompressor>,
    frames: BytesMut,
}

impl Tap {
    pub(super) fn new(observer: Arc<dyn Observer>) -> Self {
        let (request, response, frames) = Default::default();
        Self { observer, request, response, body: None, decompressor: None, frames }
    }

    pub(super) fn read(&mut self, bytes: &[u8]) {
        self.request.extend(bytes.iter().take(STREAM_REQUEST.len() - self.request.len()));
    }

    pub(super) fn wrote(&mut self, bytes: &[u8]) {
        if self.request != STREAM_REQUEST {
            return;
        }
        self.response.extend_from_slice(bytes);
        self.remove_framing();
        while let Some(length) = self.frames.first_chunk().copied().map(usize::from_be_bytes)
            && self.frames.len() >= 8 + length
        {
            let frame = self.frames.split_to(8 + length).freeze();
            self.observer.sent(&Message::decode(&frame.slice(8..)).unwrap());
        }
    }

    fn remove_framing(&mut self) {
        if self.body.is_none()
            && let Some((head, length)) =
                ResponseHead::parse(&self.response, &HeadLimits::default()).unwrap()
        {
            self.response.advance(length);
            self.decompressor =
                head.headers.get("X-Raftwire-Compression").map(|_| Decompressor::default());
            self.body = Some(if head.status == 200 { Body::chunked() } else { Body::none() });
        }
        let Some(body) = &mut self.body else { return };
        loop {
            match body.step(&self.response).unwrap() {
                Some(Step::Framing(count)) => self.response.advance(count),
                Some(Step::Payload(count)) => {
                    let payload = self.response.split_to(count);
                    let Some(decompressor) = &mut self.decompressor else {
                        self.frames.extend_from_slice(&payload);
                        continue;
                    };
                    let mut sections = &payload[..];
                    while let plain @ [_, ..] =
                        decompressor.next(&mut sections, usize::MAX).unwrap()
                    {
                        self.frames.extend_from_slice(plain);
                    }
                }
                Some(Step::End) | None => return,
            }
        }
    }
}
