//! Sends the messages of a case through each stream.

use crate::fields::compare;
use crate::link::{Link, Stream};
use crate::model::Model;
use crate::{Case, Failure};
use raftwire::raftpb::{MessageType, RaftMessage};

impl Case {
    /// Checks that `M` keeps the fields of the messages, also through each stream.
    ///
    /// # Errors
    ///
    /// A field has changed, or a codec has refused a message.
    pub fn round_trip<M: RaftMessage>(&self) -> Result<(), Failure> {
        // Decoders create both types without asking: for AppEntries frames, and for link heartbeats.
        for needed in [MessageType::APP, MessageType::HEARTBEAT] {
            if !M::knows_message_type(needed) {
                return Err(Failure(format!(
                    "each stream carries {needed}. Make `knows_message_type` accept it"
                )));
            }
        }
        let mut messages = Vec::new();
        for (group, model) in self.known_by::<M>() {
            let message = build::<M>(&model)?;
            messages.push((group, model, message));
        }
        for stream in [Stream::MsgAppV2, Stream::Message, Stream::Groups] {
            let carried = messages.iter().filter(|(_, Model { head, .. }, _)| {
                stream != Stream::MsgAppV2
                    || head.message_type == MessageType::APP
                    || head.is_link_heartbeat()
            });
            let mut link = Link::new(stream, self.dialect, self.from, self.to);
            for (group, _, message) in carried.clone() {
                link.send(*group, message)?;
            }
            let (mut sizes, when) =
                (self.piece_bytes.into_iter().cycle(), format!("after {stream}"));
            for (_, model, _) in carried {
                compare(model, &link.receive(&mut sizes)?, &when)?;
            }
        }
        Ok(())
    }
}

/// Creates an `M`, and checks its fields.
pub(crate) fn build<M: RaftMessage>(model: &Model) -> Result<M, Failure> {
    let message = model.build();
    compare(model, &message, "in a new message").map(|()| message)
}
