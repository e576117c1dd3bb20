//! Finds the requests in a body. They are objects of JSON, with any white space between them.

use super::from_json::from_json;
use super::session::{RequestMemory, Session};
use crate::client::body::Chunks;
use crate::client::pressure::{STALL_BYTES, STALL_TIME, unless_in_the_way};
use crate::error::Error;
use crate::service::Input;
use bytes::{Buf, Bytes};
use futures_util::{StreamExt, stream};
use prost_reflect::MessageDescriptor;
use std::sync::Arc;
use tokio::time::Instant;

/// A request up to this length needs no memory of the budget.
const FREE_BYTES: usize = 2 << 10;

/// How many objects, lists and items a request may have. Each may take 700 bytes during the conversion.
const ITEMS_MAX: usize = 1 << 16;
/// With a high `--max-txn-ops`, a request may have so many for each operation.
const ITEMS_PER_OP: usize = 32;

/// The longest body with several requests that a client may announce. A stream without an end announces no length.
const STREAM_BYTES_MAX: usize = u32::MAX as usize;

/// The requests of a call.
pub(super) struct Requests {
    session: Arc<Session>,
    message: MessageDescriptor,
    pub(super) chunks: Chunks,
    /// The rest of the last chunk.
    rest: Bytes,
    /// The announced length of the body.
    length: Option<usize>,
    has_returned_any: bool,
    /// Whether the member has stopped waiting for the body.
    pub(super) has_stalled: bool,
}

impl Requests {
    pub(super) const fn new(
        session: Arc<Session>,
        message: MessageDescriptor,
        chunks: Chunks,
        length: Option<usize>,
    ) -> Self {
        Self {
            session,
            message,
            chunks,
            rest: Bytes::new(),
            length,
            has_returned_any: false,
            has_stalled: false,
        }
    }

    /// Refuses a body that is announced as too long, before it arrives.
    pub(super) fn check_length(&self, has_many: bool) -> Result<(), Error> {
        let max = if has_many { STREAM_BYTES_MAX } else { self.text_bytes_max() };
        match self.length {
            Some(bytes) if bytes > max => Err(Error::MessageTooLarge { bytes, max }),
            _ => Ok(()),
        }
    }

    /// Returns the first request. As in etcd, an empty body is an empty request.
    pub(super) async fn first(&mut self) -> Result<(Bytes, Option<RequestMemory>), Error> {
        Ok(self.next(Some(Instant::now() + STALL_TIME)).await?.unwrap_or_default())
    }

    /// Returns all requests. The client may pause between them.
    pub(super) fn into_input(self) -> Input {
        let requests = stream::try_unfold(self, |mut requests| async move {
            Ok(requests.next(None).await?.map(|(request, _room)| (request, requests)))
        });
        Input::Many(requests.fuse().boxed())
    }

    /// Returns the next request as protobuf, with its memory. The client has stalled unless it begins before `deadline`.
    async fn next(
        &mut self,
        deadline: Option<Instant>,
    ) -> Result<Option<(Bytes, Option<RequestMemory>)>, Error> {
        loop {
            self.rest.advance(self.rest.len() - self.rest.trim_ascii_start().len());
            match self.rest.first().copied() {
                Some(b'{') => break,
                // etcd keeps a watch open if its body has a stray quote or bracket, and scripts may rely on that.
                Some(_) if self.has_returned_any => return Ok(None),
                Some(_) => return Err(invalid("a request must be an object of JSON")),
                None if self.receive(deadline, false).await? => {}
                None => return Ok(None),
            }
        }
        let (text, room) = self.collect().await?;
        let (gateway, message) = (self.session.gateway.clone(), self.message.clone());
        let request = gateway.convert(text.len(), move || from_json(&message, &text)).await??;
        let max = gateway.dispatcher.member.message_bytes_max;
        if request.len() > max {
            return Err(Error::MessageTooLarge { bytes: request.len(), max });
        }
        self.has_returned_any = true;
        Ok(Some((request, room)))
    }

    /// Returns the text of the object that has begun.
    async fn collect(&mut self) -> Result<(Vec<u8>, Option<RequestMemory>), Error> {
        let (member, max) = (&self.session.gateway.dispatcher.member, self.text_bytes_max());
        let items_max = member.config.txn_ops_max.saturating_mul(ITEMS_PER_OP).max(ITEMS_MAX);
        let (mut text, mut room, mut scanner) = (Vec::new(), None, Scanner::default());
        let (mut due_bytes, mut deadline) = (0, None);
        loop {
            let end = self.rest.iter().position(|byte| scanner.is_last(*byte));
            let piece = self.rest.split_to(end.map_or(self.rest.len(), |end| end + 1));
            let bytes = text.len() + piece.len();
            if bytes > max {
                return Err(Error::MessageTooLarge { bytes: self.length.unwrap_or(bytes), max });
            }
            if scanner.items > items_max {
                return Err(Error::TooManyFields { max: items_max });
            }
            if bytes > FREE_BYTES && room.is_none() {
                let all = if end.is_some() { bytes } else { self.length.unwrap_or(max).min(max) };
                room = Some(self.session.reserve(all).await?);
                deadline = None;
            }
            text.extend_from_slice(&piece);
            if end.is_some() {
                return Ok((text, room));
            }
            if deadline.is_none() || bytes >= due_bytes {
                (due_bytes, deadline) = (bytes + STALL_BYTES, Some(Instant::now() + STALL_TIME));
            }
            if !self.receive(deadline, room.is_some()).await? {
                return Err(invalid("unexpected EOF"));
            }
        }
    }

    /// Waits for the next chunk. Returns `false` at the end of the body.
    async fn receive(&mut self, deadline: Option<Instant>, has_room: bool) -> Result<bool, Error> {
        let is_in_the_way = || self.session.is_request_in_the_way(has_room);
        let chunk = match deadline {
            Some(deadline) => unless_in_the_way(self.chunks.next(), deadline, is_in_the_way).await,
            None => Some(self.chunks.next().await),
        };
        self.has_stalled = chunk.is_none();
        let chunk =
            chunk.ok_or_else(|| invalid("the rest of the request did not arrive in time"))?;
        Ok(chunk.transpose()?.map(|chunk| self.rest = chunk).is_some())
    }

    /// base64 takes a third more than the bytes, and the names of the fields add to that.
    fn text_bytes_max(&self) -> usize {
        self.session.gateway.dispatcher.member.message_bytes_max.saturating_mul(2)
    }
}

fn invalid(cause: &str) -> Error {
    Error::Malformed { cause: cause.to_owned() }
}

/// Finds the end of an object, without checking it. `serde_json` would have to begin anew after each chunk.
#[derive(Default)]
pub(crate) struct Scanner {
    depth: usize,
    pub(crate) items: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Scanner {
    /// Takes the next byte, and returns whether the object ends with it.
    pub(crate) const fn is_last(&mut self, byte: u8) -> bool {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'"' => self.is_in_string = !self.is_in_string,
            _ if self.is_in_string => self.is_escaped = byte == b'\\',
            b'{' | b'[' => (self.depth, self.items) = (self.depth + 1, self.items + 1),
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            b',' => self.items += 1,
            _ => {}
        }
        self.depth == 0
    }
}
