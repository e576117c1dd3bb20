//! Appends and proposals that wait until their group is ready, while other groups get their messages.
//!
//! A waiting message is a copy. Otherwise a few small ones would keep so many receive blocks alive that all streams
//! would copy their payloads.
//!
//! `delivery.rs` asks the handler. `held_proposals.rs` does the same for a transport without groups.

use crate::GroupId;
use crate::raftpb::{Dialect, EncodedMessage, RaftMessage};
use crate::transport::MessageClass;
use crate::transport::net::timer::Ticks;
use crate::transport::report::message_class::ClassCounts;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

/// How many bytes one group may hold. Further messages of that group are dropped.
///
/// That is about four full appends. A group also may not hold more than the stream has left of [`BYTES_MAX`].
const GROUP_BYTES_MAX: usize = 4 << 20;
/// How many bytes all groups of a stream may hold. The peer chooses the number of groups, so their sum needs a limit.
const BYTES_MAX: usize = 64 << 20;

/// What a message costs besides its bytes, at most. It includes the entry of its group.
const OVERHEAD_BYTES: usize = 512;

/// How often all groups are asked again. The handler of a group may be removed without waking anybody.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// The waiting messages of one stream.
pub(super) struct HeldGroups {
    groups: BTreeMap<GroupId, Held>,
    bytes: usize,
    /// The groups whose waker was called.
    woken: (mpsc::Sender<GroupId>, mpsc::Receiver<GroupId>),
    ask_again: Ticks,
}

/// The waiting messages of one group, in the order in which they arrived.
struct Held {
    messages: VecDeque<(MessageClass, EncodedMessage)>,
    bytes: usize,
    waker: Arc<GroupWaker>,
}

/// Tells the stream's task which group to ask. So the task does not ask all blocked groups after each read.
struct GroupWaker {
    group: GroupId,
    is_woken: AtomicBool,
    woken: mpsc::Sender<GroupId>,
    task: Waker,
}

impl Wake for GroupWaker {
    fn wake(self: Arc<Self>) {
        if !self.is_woken.swap(true, Ordering::AcqRel) && self.woken.send(self.group).is_ok() {
            self.task.wake_by_ref();
        }
    }
}

impl HeldGroups {
    pub(super) fn new() -> Self {
        let ask_again = Ticks::new(ASK_AGAIN);
        Self { groups: BTreeMap::new(), bytes: 0, woken: mpsc::channel(), ask_again }
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    #[inline]
    pub(super) fn holds(&self, group: GroupId) -> bool {
        self.groups.contains_key(&group)
    }

    /// Adds a copy of a message. Returns `false` if there is no room for it.
    #[cold]
    pub(super) fn push<M: RaftMessage>(
        &mut self,
        group: GroupId,
        message: &M,
        dialect: Dialect,
        task: &Waker,
    ) -> bool {
        let held_bytes = self.groups.get(&group).map_or(0, |held| held.bytes);
        if held_bytes >= GROUP_BYTES_MAX.min(BYTES_MAX.saturating_sub(self.bytes)) {
            return false;
        }
        let Some(encoded) = EncodedMessage::new(message, dialect) else { return false };
        let held = self.groups.entry(group).or_insert_with(|| {
            let (is_woken, woken) = (AtomicBool::new(false), self.woken.0.clone());
            let waker = Arc::new(GroupWaker { group, is_woken, woken, task: task.clone() });
            // The handler knows only the task's waker so far. The next poll passes it this one.
            waker.clone().wake();
            Held { messages: VecDeque::new(), bytes: 0, waker }
        });
        held.bytes += encoded.len() + OVERHEAD_BYTES;
        self.bytes += encoded.len() + OVERHEAD_BYTES;
        held.messages.push_back((MessageClass::of(message.head().message_type), encoded));
        true
    }

    /// Passes the messages of woken groups to `deliver`, while `poll_ready` agrees. Returns how many.
    #[cold]
    pub(super) fn release<M: RaftMessage>(
        &mut self,
        cx: &mut Context<'_>,
        poll_ready: impl Fn(GroupId, MessageClass, &mut Context<'_>) -> Poll<()>,
        deliver: impl Fn(GroupId, M),
    ) -> u32 {
        while self.ask_again.poll(cx).is_ready() {
            self.groups.values().for_each(|held| held.waker.clone().wake());
        }
        let mut delivered = 0;
        // A handler may wake its group at once. That group has to wait for the next poll.
        let woken: Vec<_> = self.woken.1.try_iter().collect();
        for group in woken {
            let Some(held) = self.groups.get_mut(&group) else { continue };
            held.waker.is_woken.swap(false, Ordering::AcqRel);
            let waker = Waker::from(held.waker.clone());
            while let Some((class, _)) = held.messages.front()
                && poll_ready(group, *class, &mut Context::from_waker(&waker)).is_ready()
                && let Some((_, encoded)) = held.messages.pop_front()
            {
                held.bytes -= encoded.len() + OVERHEAD_BYTES;
                self.bytes -= encoded.len() + OVERHEAD_BYTES;
                if let Some(message) = encoded.decode() {
                    delivered += 1;
                    deliver(group, message);
                }
            }
            if held.messages.is_empty() {
                self.groups.remove(&group);
            }
        }
        delivered
    }

    /// Counts the waiting messages.
    pub(super) fn counts(&self) -> ClassCounts {
        let mut counts = ClassCounts::default();
        let messages = self.groups.values().flat_map(|held| &held.messages);
        messages.for_each(|(class, _)| counts.add(*class));
        counts
    }
}
