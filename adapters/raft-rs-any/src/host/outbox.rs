//! Sorts the messages of many groups by their host and stream, so that one look-up and one lock serve many messages.

use super::Shared;
use crate::sender::{replaces, send_to};
use crate::{RaftCrate, WireMessage};
use raftwire::raftpb::MessageType;
use raftwire::transport::{Burst, SnapshotBody};
use raftwire::{GroupId, MemberId};
use rustc_hash::FxHashMap;
use std::fmt;

/// A list is passed to the transport at this length. So its messages are still in the cache, and the writer does not wait
/// long for the lock.
const LIST_MESSAGES_MAX: usize = 64;

/// The lists of hosts that have left are freed once there are this many hosts.
const HOSTS_MAX: usize = 1024;

type List<R> = Vec<(GroupId, <R as RaftCrate>::Message)>;

/// For each host: its appends, its answers to appends, and its other messages. Each of the three usually has a queue of its own.
pub(super) type Lists<R> = FxHashMap<MemberId, [List<R>; 3]>;

/// Collects the messages of one pass over the groups, so that they share writes. See [`Host::outbox`](crate::Host::outbox).
///
/// A message may leave at any time, and at the latest when the outbox is dropped. So add the persisted messages of a `Ready`
/// only after the sync. Drop the outbox before you wait for that sync, so that the followers write their logs meanwhile.
#[must_use = "an outbox sends only what you give it"]
pub struct Outbox<'a, R: RaftCrate> {
    shared: &'a Shared<R>,
    lists: &'a mut Lists<R>,
    burst: Burst<'a, WireMessage>,
}

impl<'a, R: RaftCrate> Outbox<'a, R> {
    pub(super) fn new(shared: &'a Shared<R>, lists: &'a mut Lists<R>) -> Self {
        // After a panic, the last outbox may have left messages. They must not leave late.
        lists.values_mut().flatten().for_each(Vec::clear);
        Self { shared, lists, burst: shared.transport.burst() }
    }

    /// Sends the messages of a `Ready`, also snapshots, as [`Network::send`](crate::Network::send) does. It never blocks.
    ///
    /// Each node must have the id of its host.
    #[inline]
    pub fn send(&mut self, group: GroupId, messages: impl IntoIterator<Item = R::Message>) {
        self.send_via(group, messages, MemberId);
    }

    /// Does what [`send`](Self::send) does, for nodes with ids of their own. `host_of` returns the host of a node.
    #[inline]
    pub fn send_via(
        &mut self,
        group: GroupId,
        messages: impl IntoIterator<Item = R::Message>,
        mut host_of: impl FnMut(u64) -> MemberId,
    ) {
        for message in messages {
            let head = R::head(&message);
            let to = host_of(head.to.0);
            let stream = match head.message_type {
                MessageType::APP => 0,
                MessageType::APP_RESP => 1,
                MessageType::SNAP => {
                    let _ = self.shared.send_snapshot(group, to, message, SnapshotBody::empty());
                    continue;
                }
                _ => 2,
            };
            let list = &mut self.lists.entry(to).or_default()[stream];
            list.pop_if(|(it, last)| *it == group && replaces(&head, &R::head(last)));
            list.push((group, message));
            if list.len() >= LIST_MESSAGES_MAX {
                pass_on(self.shared, &self.burst, to, list);
            }
        }
    }
}

#[inline(never)]
fn pass_on<R: RaftCrate>(
    shared: &Shared<R>,
    burst: &Burst<'_, WireMessage>,
    to: MemberId,
    list: &mut List<R>,
) {
    let messages = list.drain(..).map(|(group, message)| (group, R::to_wire(message)));
    shared.inbox.report_refusals(to, &send_to(burst, &shared.inbox.repeats, to, false, messages));
}

impl<R: RaftCrate> Drop for Outbox<'_, R> {
    fn drop(&mut self) {
        for (to, lists) in &mut *self.lists {
            for list in lists.iter_mut().filter(|list| !list.is_empty()) {
                pass_on(self.shared, &self.burst, *to, list);
            }
        }
        if self.lists.len() > HOSTS_MAX {
            self.lists.clear();
        }
    }
}

impl<R: RaftCrate> fmt::Debug for Outbox<'_, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outbox").finish_non_exhaustive()
    }
}
