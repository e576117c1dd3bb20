//! openraft's requests and answers as raft messages. `docs/wire.md` has the table.
//!
//! The field `to` of a message is the number of its call, and the transport carries it even in a compact frame. A
//! reader fails for a message that no correct node writes. An answer that cannot be encoded becomes a [`failure`].
//!
//! The field `context` holds the [`Details`], for which a raft message has no fields. This failure has the text "no":
//!
//! ```text
//! 08 04   10 00 .. 58 00   62 04     3a 02 6e 6f     68 00
//! ANSWER  fields of 0      context   Details.error   vote
//! ```

pub(crate) mod append;
mod details;
pub(crate) mod forwarded;
pub(crate) mod id;
mod parts;
pub(crate) mod recent;
pub(crate) mod release;
pub(crate) mod snapshot;
pub(crate) mod votes;

use crate::format::{BoxError, Coder, Format};
use details::{Details, decode, encode};
use raftwire::raftpb::{Message, MessageType};
use release::Release;
use std::fmt::Display;

/// The type of all answers.
pub(crate) const ANSWER: MessageType = MessageType::APP_RESP;

/// The text of a failure is cut after this many characters.
const FAILURE_CHARS_MAX: usize = 4096;

/// The text for each error of a raft that gets a request. openraft's own text may have the values in an error of the store.
pub(crate) const STOPPED: &str = "its raft has stopped: the log of that node tells why";

/// Writes and reads the messages of one group, with the application's formats.
pub(crate) struct Codec<R: Release> {
    pub(crate) commands: Coder<R::Command>,
    pub(crate) ids: Coder<R::Id>,
    pub(crate) nodes: Nodes<R::Node>,
}

/// Converts the application's nodes to their address and data, and back.
pub(crate) struct Nodes<N> {
    pub(crate) address: Box<dyn Fn(&N) -> String + Send + Sync>,
    pub(crate) data: fn(&N) -> Result<Vec<u8>, BoxError>,
    pub(crate) from_parts: fn(String, Vec<u8>) -> Result<N, BoxError>,
}

fn message(message_type: MessageType, details: &Details) -> Message {
    Message { message_type, context: encode(details), ..Message::default() }
}

fn read_details(message: &Message) -> Result<Details, BoxError> {
    decode(message.context.as_ref())
}

/// Returns the answer to a request that raft has not handled.
pub(crate) fn failure(error: impl ToString) -> Message {
    let error = Some(error.to_string().chars().take(FAILURE_CHARS_MAX).collect());
    message(ANSWER, &Details { error, ..Details::default() })
}

/// Returns the text for a request that a reader has refused.
pub(crate) fn not_valid(error: impl Display) -> String {
    format!("the request is not valid: {error}")
}

/// Returns the message that tells a leader that answers were lost.
///
/// Its `context` is invalid protobuf, so it differs from each real answer.
pub(crate) fn lost_answers() -> Message {
    let context = Some(bytes::Bytes::from_static(b"\xff"));
    Message { message_type: ANSWER, reject: true, context, ..Message::default() }
}

/// Returns the text of a [`failure`], without control characters.
pub(crate) fn read_failure(answer: &Message) -> Option<String> {
    answer.context.as_ref()?;
    Some(one_line(&read_details(answer).ok()?.error?))
}

pub(crate) fn one_line(text: &str) -> String {
    text.chars().filter(|char| !char.is_control()).take(FAILURE_CHARS_MAX).collect()
}

impl<R: Release> Codec<R> {
    /// Commands, ids and whole nodes have the format `F`.
    pub(crate) fn whole<F>(address: impl Fn(&R::Node) -> String + Send + Sync + 'static) -> Self
    where
        F: Format<R::Command> + Format<R::Id> + Format<R::Node>,
    {
        let nodes = Nodes {
            address: Box::new(address),
            data: |node: &R::Node| (Coder::of::<F>().encode)(node).map(Into::into),
            from_parts: |_, data| (Coder::<R::Node>::of::<F>().decode)(data.into()),
        };
        Self { commands: Coder::of::<F>(), ids: Coder::of::<F>(), nodes }
    }

    pub(crate) fn address(&self, node: &R::Node) -> String {
        (self.nodes.address)(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire::raftpb::{Dialect, Wire};

    #[test]
    fn a_failure_has_the_bytes_that_the_module_shows() {
        let bytes = bytes::Bytes::from(failure("no").encode(Dialect::V3_6));
        assert_eq!(format!("{bytes:x}"), "08041000180020002800300040005000580062043a026e6f6800");
    }

    #[test]
    fn a_failure_is_short_and_has_one_line() {
        assert_eq!(read_failure(&failure("no\nraft")).unwrap(), "noraft");
        assert_eq!(read_failure(&failure("x".repeat(2 << 20))).unwrap().len(), FAILURE_CHARS_MAX);
    }
}
