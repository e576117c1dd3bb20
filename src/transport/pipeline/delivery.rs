//! Checks a message that came in a request, and passes it to the handler.
//!
//! `receiver.rs` decodes the message. The messages of streams take `streams/delivery.rs`.

use crate::error::{DecodeError, DecodeErrorKind};
use crate::http::Headers;
use crate::raftpb::MessageType;
use crate::transport::context::TaskContext;
use crate::transport::context::remotes::sender;
use crate::transport::peer::contact::Membership;
use crate::transport::protocol::identity::{GROUP, is_raftwire};
use crate::transport::protocol::response::HttpResponse;
use crate::transport::report::message_class::is_peer_message;
use crate::transport::{Event, MessageClass, TransportMessage};
use crate::{GroupId, MemberId};
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Poll, ready};
use tokio::time::timeout;

/// A status, and its reason.
pub(crate) type Refused = (u16, &'static str);

/// Where a request comes from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    /// The sender that the head names.
    pub(crate) named: Option<MemberId>,
    pub(crate) group: GroupId,
    /// See [`Slot::is_peer`](crate::transport::context::slots::Slot::is_peer).
    pub(crate) is_peer: bool,
    is_raftwire: bool,
}

impl Origin {
    /// Returns a refusal with etcd's text. Only raftwire gets the cause too.
    pub(crate) fn refusal(&self, status: u16, text: &str, cause: &str) -> HttpResponse {
        match self.is_raftwire {
            true => HttpResponse::error(status, &format!("{text}: {cause}")),
            false => HttpResponse::error(status, text),
        }
    }
}

pub(crate) const CODEC_LIMITS: &str = "TransportConfig::codec.limits";

/// Returns the text of `error`. If a limit is the cause, the text names the `setting`.
pub(crate) fn explain_undecodable(error: &DecodeError, setting: &str) -> String {
    match error.kind {
        DecodeErrorKind::Limit { .. } => format!("{error}: raise {setting} on the receiver"),
        _ => error.to_string(),
    }
}

impl<M: TransportMessage> TaskContext<M> {
    /// Reads the origin of a request. The error is the response.
    pub(crate) fn origin(&self, headers: &Headers, is_peer: bool) -> Result<Origin, HttpResponse> {
        let named = sender(headers);
        let group = match headers.get(GROUP) {
            Some(text) => std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()),
            None => Some(GroupId(0)),
        };
        match (group, self.config.has_groups) {
            // With groups, the ids in a message do not tell which member has sent it.
            (Some(_), true) if named.is_none() => Err(HttpResponse::error(400, "invalid from")),
            (Some(group), true) | (Some(group @ GroupId(0)), false) => {
                Ok(Origin { named, group, is_peer, is_raftwire: is_raftwire(headers) })
            }
            _ => Err(HttpResponse::error(400, "invalid group")),
        }
    }

    /// Checks whether raft may process a message.
    pub(crate) fn check(&self, from: MemberId, message: &M) -> Result<(), Refused> {
        let head = message.head();
        let removed = "cannot process message from removed member";
        // 403 ends the member that sent the request. It may only forward a message of a removed one.
        if self.peers.membership(from) == Membership::Removed {
            return Err((403, removed));
        }
        if head.message_type == MessageType::SNAP && self.is_of_removed(message) {
            return Err((500, removed));
        }
        if head.to != self.config.id && !self.config.has_groups {
            return Err((500, "cannot process message to mismatch member"));
        }
        if !is_peer_message(head.message_type) {
            return Err((500, "members do not send this type of message"));
        }
        Ok(())
    }

    fn is_of_removed(&self, message: &M) -> bool {
        !self.config.has_groups && self.peers.membership(message.head().from) == Membership::Removed
    }

    /// Passes a message to the handler as soon as the handler is ready. Returns `false` if it was dropped instead.
    pub(crate) async fn deliver(
        &self,
        from: MemberId,
        group: GroupId,
        message: M,
    ) -> Result<bool, Refused> {
        if self.peers.receiver(from).is_some_and(|sender| sender.is_ignored()) {
            return Ok(false);
        }
        let lifts_ban = || self.handler.lifts_ban(from, group, &message);
        if self.peers.membership(from) == Membership::Removed
            && catch_unwind(AssertUnwindSafe(lifts_ban)).unwrap_or(false)
        {
            self.peers.lift_ban(from);
        }
        self.check(from, &message)?;
        if self.is_of_removed(&message) {
            return Ok(false);
        }
        let (handler, has_groups) = (&self.handler, self.config.has_groups);
        let class = MessageClass::of(message.head().message_type);
        let is_ready = poll_fn(|cx| {
            ready!(handler.poll_ready(from, cx));
            match class {
                // The requests of other groups follow on this connection, and must not wait.
                MessageClass::Append | MessageClass::Proposal if has_groups => {
                    Poll::Ready(handler.poll_group_ready(from, group, class, cx).is_ready())
                }
                MessageClass::Append => handler.poll_append_ready(from, cx).map(|()| true),
                MessageClass::Proposal => handler.poll_proposal_ready(from, cx).map(|()| true),
                _ => Poll::Ready(true),
            }
        });
        // The client waits for `head`. If it got no response, it would take this member for dead.
        let is_ready = timeout(self.config.timeouts.head / 2, is_ready).await;
        if !is_ready.map_err(|_| (500, "the handler is busy"))? {
            self.emit(&Event::Dropped { peer: from, class, messages: 1 });
            return Ok(false);
        }
        let deliver = || match has_groups {
            true => handler.group_message(from, group, message),
            false => handler.message(from, message),
        };
        catch_unwind(AssertUnwindSafe(deliver)).map_err(|_| (500, "the handler panicked"))?;
        Ok(true)
    }
}
