//! Encodes messages for a connection: as frames of a stream, or as HTTP requests.
//!
//! This file chooses the codec, and adds the head of a request. The frames are in `codec`.

use crate::GroupId;
use crate::buf::WriteQueue;
use crate::codec::{CodecConfig, groups, message, msgappv2};
use crate::error::{EncodeError, EncodeErrorKind};
use crate::raftpb::{Head, Message, Parts, RaftMessage, is_bare_link_heartbeat};
use crate::transport::protocol::etcd_2;
use crate::transport::protocol::identity::GROUP;
use crate::transport::protocol::identity::KnownFrames;
use crate::transport::protocol::stream_codec::StreamCodec;

/// The encoder of a connection.
#[derive(Debug)]
pub(crate) enum Encoder {
    MsgAppV2(msgappv2::Encoder),
    Message(message::Encoder),
    Groups(groups::Encoder),
    Etcd2(etcd_2::Encoder),
    Request(RequestEncoder),
}

impl Encoder {
    pub(crate) fn stream(codec: StreamCodec, config: CodecConfig) -> Self {
        match codec {
            StreamCodec::MsgAppV2 => Self::MsgAppV2(msgappv2::Encoder::new(config)),
            StreamCodec::Message => Self::Message(message::Encoder::new(config)),
            StreamCodec::Groups(_) => Self::Groups(groups::Encoder::new(config)),
            StreamCodec::Etcd2 { term } => Self::Etcd2(etcd_2::Encoder::new(
                CodecConfig { may_drop_fields: true, ..config },
                term,
            )),
        }
    }

    /// Lets the stream use the frames that its reader knows.
    pub(crate) fn for_reader(self, known: KnownFrames) -> Self {
        match self {
            Self::Groups(encoder) => Self::Groups(encoder.with_short_frames(known.has_short)),
            other => other,
        }
    }

    /// Returns the state that [`restore`](Self::restore) goes back to.
    #[inline]
    pub(super) fn state(&self) -> Option<msgappv2::Checkpoint> {
        match self {
            Self::MsgAppV2(encoder) => Some(encoder.checkpoint()),
            _ => None,
        }
    }

    pub(super) fn restore(&mut self, state: Option<msgappv2::Checkpoint>) {
        if let (Self::MsgAppV2(encoder), Some(state)) = (self, state) {
            encoder.restore(state);
        }
    }

    /// Encodes a link heartbeat, which may be a progress report. `TransportConfig::check` refuses limits that are too low for it.
    pub(super) fn encode_heartbeat(&mut self, head: Head, queue: &mut WriteQueue) {
        let heartbeat: Message = Parts::plain(head, Vec::new(), None);
        match self {
            Self::Groups(encoder) => drop(encoder.encode(GroupId(0), &heartbeat, queue)),
            _ => drop(self.encode(GroupId(0), &heartbeat, queue)),
        }
    }

    #[inline]
    pub(super) fn encode<M: RaftMessage>(
        &mut self,
        group: GroupId,
        message: &M,
        queue: &mut WriteQueue,
    ) -> Result<(), EncodeError> {
        match self {
            Self::MsgAppV2(encoder) => encoder.encode(message, queue).map(drop),
            Self::Message(encoder) => encoder.encode(message, queue).map(drop),
            Self::Etcd2(encoder) => encoder.encode(message, queue).map(drop),
            // The receiver would take it for a progress report. Without groups, no peer has the id 0.
            Self::Groups(_)
                if message.head().is_link_heartbeat() && !is_bare_link_heartbeat(message) =>
            {
                Err(EncodeError::new(EncodeErrorKind::NoIds))
            }
            Self::Groups(encoder) => encoder.encode(group, message, queue).map(drop),
            Self::Request(encoder) => encoder.encode(group, message, queue),
        }
    }
}

/// Encodes each message as a request with a body.
#[derive(Debug)]
pub(crate) struct RequestEncoder {
    codec: CodecConfig,
    /// The head, before and after the value of `Content-Length`.
    head: (Vec<u8>, Vec<u8>),
}

/// The length of the longest message that a transport accepts has ten digits.
const LENGTH_DIGITS: usize = 10;

impl RequestEncoder {
    pub(crate) fn new(codec: CodecConfig, head: (Vec<u8>, Vec<u8>)) -> Self {
        Self { codec, head }
    }

    #[inline(never)]
    fn encode<M: RaftMessage>(
        &self,
        group: GroupId,
        message: &M,
        queue: &mut WriteQueue,
    ) -> Result<(), EncodeError> {
        let mark = queue.mark();
        queue.put_framing(&self.head.0);
        // The length is known once the message is written. Spaces before it have no meaning.
        let length = queue.put_later(LENGTH_DIGITS);
        if group != GroupId(0) {
            queue.put_framing(format!("\r\n{GROUP}: {group}").as_bytes());
        }
        queue.put_framing(&self.head.1);
        match message::encode_bare(message, &self.codec, queue) {
            Ok(len) => {
                queue.fill(length, format!("{len:LENGTH_DIGITS$}").as_bytes());
                Ok(())
            }
            Err(error) => {
                queue.rollback(mark);
                Err(error)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemberId;
    use crate::raftpb::MessageType;
    use crate::transport::StreamKind;

    #[test]
    fn refuses_a_heartbeat_that_the_peer_would_take_for_a_progress_report() {
        let codec = StreamCodec::Groups(StreamKind::Message);
        let (mut encoder, mut queue) =
            (Encoder::stream(codec, CodecConfig::default()), WriteQueue::new());
        let head = Head { commit: 1, ..Head::link_heartbeat() };
        let heartbeat: Message = Parts::plain(head, Vec::new(), None);
        let error = encoder.encode(GroupId(9), &heartbeat, &mut queue).unwrap_err();
        assert_eq!((error.kind, queue.len()), (EncodeErrorKind::NoIds, 0));
        encoder.encode_heartbeat(head, &mut queue);
        assert!(queue.len() > 1, "a report has its fields");
    }

    #[test]
    fn forgets_the_members_of_a_message_that_was_removed() {
        let append = |from| Message {
            message_type: MessageType::APP,
            from: MemberId(from),
            index: 5,
            ..Message::default()
        };
        let mut encoder = msgappv2::Encoder::new(CodecConfig::default());
        for removed in [2, 3] {
            let checkpoint = encoder.checkpoint();
            encoder.encode(&append(removed), &mut WriteQueue::new()).unwrap();
            encoder.restore(checkpoint);
            encoder.encode(&append(1), &mut WriteQueue::new()).unwrap();
            assert_eq!(encoder.kind(&append(1)), crate::codec::FrameKind::AppEntries);
        }
    }

    #[cfg(feature = "raft-rs")]
    #[test]
    fn writes_no_hint_of_raft_rs_to_an_etcd() {
        let len = |commit_term, may_drop_fields| {
            let config = CodecConfig { may_drop_fields, ..CodecConfig::default() };
            let vote = raft_proto::eraftpb::Message { commit_term, ..Default::default() };
            let mut queue = WriteQueue::new();
            let mut encoder = Encoder::stream(StreamCodec::Message, config);
            encoder.encode(GroupId(0), &vote, &mut queue).unwrap();
            queue.len()
        };
        assert_eq!((len(2, true), len(2, false)), (len(0, true), len(0, true) + 2));
    }
}
