//! Decodes what has been read, and hands the messages to the handler: one by one, or as a batch.
//!
//! In both cases `admit` sees each frame first. It removes the frames that the handler must not get.

use super::{Delivered, Delivery};
use crate::GroupId;
use crate::raftpb::Head;
use crate::transport::report::message_class::{ClassCounts, is_peer_message};
use crate::transport::{ConnectionError, Event, MessageClass, StreamKind, TransportMessage};
use std::task::{Context, ready};

/// How many messages the reader delivers before it yields. The writers then send the handler's answers.
///
/// On a busy link with messages of 64 bytes each way, a limit of 256 costs 0.012 system calls per message, and
/// 1024 costs 0.0044. A higher limit delays the first answer: 1024 messages take a quarter of a millisecond.
const MESSAGES_PER_POLL: u32 = 1024;

/// What one call of `deliver` has done.
#[derive(Default)]
struct Tally {
    frames: u32,
    delivered: u32,
    /// Whether a proposal or a read has arrived.
    has_request: bool,
}

impl<M: TransportMessage> Delivery<'_, M> {
    /// Passes received messages to the handler, up to [`MESSAGES_PER_POLL`].
    pub(super) fn deliver(&mut self, cx: &mut Context<'_>) -> Result<Delivered, ConnectionError> {
        let mut tally = Tally::default();
        let result = match self.batch.take() {
            Some(mut batch) => {
                let result = self.deliver_batch(&mut batch, &mut tally, cx);
                self.batch = Some(batch);
                result
            }
            None => self.deliver_each(&mut tally, cx),
        };
        self.since_yield.frames += tally.frames;
        if tally.has_request {
            self.peer.record_request();
        }
        if tally.delivered > 0 {
            self.counters.received_messages(tally.delivered);
            self.context.emit(&Event::Delivered { peer: self.peer.id });
        }
        if let Some(dropped) = self.dropped.take() {
            self.report_dropped(&dropped);
        }
        result
    }

    #[inline(never)]
    fn deliver_batch(
        &mut self,
        batch: &mut Vec<(GroupId, M)>,
        tally: &mut Tally,
        cx: &mut Context<'_>,
    ) -> Result<Delivered, ConnectionError> {
        let (handler, from) = (&self.context.handler, self.peer.id);
        if handler.poll_ready(from, cx).is_pending() {
            return Ok(Delivered::NotReady);
        }
        // The messages before a bad frame are delivered too.
        let decoded = self.decoder.decode_batch(batch, MESSAGES_PER_POLL as usize);
        let count = |batch: &[_]| u32::try_from(batch.len()).unwrap_or(u32::MAX);
        tally.frames = count(batch);
        batch.retain(|(_, message)| self.admit(&message.head(), tally).is_some());
        tally.delivered = count(batch);
        if !batch.is_empty() {
            handler.batch(from, batch);
            batch.clear();
        }
        decoded.map(|()| if tally.frames == 0 { Delivered::Nothing } else { Delivered::Progress })
    }

    #[inline]
    fn deliver_each(
        &mut self,
        tally: &mut Tally,
        cx: &mut Context<'_>,
    ) -> Result<Delivered, ConnectionError> {
        let (context, from) = (self.context, self.peer.id);
        if self.held.len() > 0 && !self.is_stale {
            tally.delivered += self.deliver_held(cx);
        }
        if !self.held_groups.is_empty() && !self.is_stale {
            tally.delivered += self.deliver_held_groups(cx);
        }
        let waits_for_appends = self.kind == StreamKind::MsgApp && !context.config.has_groups;
        while tally.frames < MESSAGES_PER_POLL {
            if context.handler.poll_ready(from, cx).is_pending()
                || (waits_for_appends && context.handler.poll_append_ready(from, cx).is_pending())
            {
                return Ok(Delivered::NotReady);
            }
            // With `?`, the compiler would copy the message once more.
            let frame = match self.decoder.decode() {
                Ok(Some(frame)) => frame,
                Ok(None) if self.decoder.advance()? => continue,
                Ok(None) if tally.frames == 0 => return Ok(Delivered::Nothing),
                Ok(None) => break,
                Err(error) => return Err(error.into()),
            };
            tally.frames += 1;
            if !frame.deviations.is_empty() {
                self.counters.deviated();
            }
            let Some(class) = self.admit(&frame.message.head(), tally) else { continue };
            match (self.decoder.group(), class) {
                (Some(group), _) if self.is_group_ready(group, class, cx) => {
                    tally.delivered += 1;
                    context.handler.group_message(from, group, frame.message);
                }
                (Some(group), _) => {
                    let dialect = context.config.codec.dialect;
                    if !self.held_groups.push(group, &frame.message, dialect, cx.waker()) {
                        self.count_dropped(class);
                    }
                }
                (None, MessageClass::Proposal) if !self.is_ready_for_proposal(cx) => {
                    if !self.held.push(frame.message, frame.len) {
                        self.count_dropped(class);
                    }
                }
                // To wait here would hold back the heartbeats behind this append.
                (None, MessageClass::Append)
                    if !waits_for_appends
                        && context.handler.poll_append_ready(from, cx).is_pending() =>
                {
                    self.count_dropped(class);
                }
                (None, _) => {
                    tally.delivered += 1;
                    context.handler.message(from, frame.message);
                }
            }
        }
        Ok(Delivered::Progress)
    }

    /// Returns the class of a message, or `None` if the handler must not get it.
    #[inline(always)]
    fn admit(&mut self, head: &Head, tally: &mut Tally) -> Option<MessageClass> {
        if head.is_link_heartbeat() {
            self.peer.progress.receive(head);
            self.decoder.tick();
            return None;
        }
        if self.peer.is_ignored() {
            return None;
        }
        let (class, config) = (MessageClass::of(head.message_type), &self.context.config);
        if (class == MessageClass::Other && !is_peer_message(head.message_type))
            || (self.is_answers && class != MessageClass::AppendResponse)
            || (!config.has_groups && head.to != config.id)
        {
            self.counters.rejected();
            return None;
        }
        tally.has_request |= matches!(class, MessageClass::Proposal | MessageClass::ReadIndex);
        (!self.is_stale || !class.is_bulk()).then_some(class)
    }

    /// Whether a message of `group` can be delivered now. Only appends, proposals and own messages ever wait.
    #[inline]
    fn is_group_ready(&self, group: GroupId, class: MessageClass, cx: &mut Context<'_>) -> bool {
        !class.is_bulk()
            || (!self.held_groups.holds(group)
                && self.context.handler.poll_group_ready(self.peer.id, group, class, cx).is_ready())
    }

    /// Passes held messages to the groups that have become ready. Returns how many.
    fn deliver_held_groups(&mut self, cx: &mut Context<'_>) -> u32 {
        let (handler, from) = (&self.context.handler, self.peer.id);
        self.held_groups.release(
            cx,
            |group, class, cx| {
                ready!(handler.poll_ready(from, cx));
                handler.poll_group_ready(from, group, class, cx)
            },
            |group, message| handler.group_message(from, group, message),
        )
    }

    /// Whether the handler is ready for a proposal, and no earlier one waits.
    fn is_ready_for_proposal(&self, cx: &mut Context<'_>) -> bool {
        self.held.len() == 0
            && self.context.handler.poll_proposal_ready(self.peer.id, cx).is_ready()
    }

    /// Passes held proposals to the handler while it is ready. Returns how many.
    #[cold]
    fn deliver_held(&mut self, cx: &mut Context<'_>) -> u32 {
        let (handler, from) = (&self.context.handler, self.peer.id);
        let mut delivered = 0;
        while self.held.len() > 0
            && handler.poll_ready(from, cx).is_ready()
            && handler.poll_proposal_ready(from, cx).is_ready()
            && let Some(proposal) = self.held.pop()
        {
            delivered += 1;
            handler.message(from, proposal);
        }
        delivered
    }

    #[cold]
    fn count_dropped(&mut self, class: MessageClass) {
        self.dropped.get_or_insert_default().add(class);
    }

    fn report_dropped(&self, dropped: &ClassCounts) {
        for (class, messages) in dropped.iter() {
            self.counters.dropped_messages(messages);
            self.context.emit(&Event::Dropped { peer: self.peer.id, class, messages });
        }
    }
}

impl<M: TransportMessage> Drop for Delivery<'_, M> {
    fn drop(&mut self) {
        // The stream has ended. The next one may open much later, so the waiting messages are dropped.
        let mut dropped = self.held_groups.counts();
        (0..self.held.len()).for_each(|_| dropped.add(MessageClass::Proposal));
        self.report_dropped(&dropped);
    }
}
