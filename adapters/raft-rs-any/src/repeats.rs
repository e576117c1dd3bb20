//! Keeps raft-rs from sending the same entries to a follower again and again.
//!
//! raft-rs repeats its probe at each answer to a heartbeat, and heartbeats overtake appends. It also sends up to 256
//! appends of any size at once. So the adapter remembers which entries it has queued on the current connection:
//!
//! | the append | what is queued |
//! |---|---|
//! | has only new entries | the append |
//! | has entries that were already queued, and new ones | an append with the new ones |
//! | has only entries that were already queued | a *check* (see below), or nothing |
//! | does not fit into the queue, or follows one that did not | a check |
//!
//! A check is an append without entries, which names the last entry of the original as its predecessor. It arrives after
//! all earlier appends. If the follower has that entry, it confirms it. Otherwise it rejects the check, and raft-rs's next
//! append has its entries again. So no timer has to guess whether an append is lost or only slow.

use crate::message::{WireEntry, WireMessage};
use crate::mutex::lock;
use raftwire::raftpb::{Head, MessageType, RaftMessage};
use raftwire::transport::internal::{AppendWay, Outlet, PeerLifetime, Sending};
use raftwire::transport::{QueueLevel, SendError};
use raftwire::{GroupId, MemberId};
use rustc_hash::FxHashMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

/// A repeat with fewer bytes costs little more than a check, and replaces a lost append sooner.
const REPEAT_BYTES_MIN: usize = 256;

/// The checks for the same entries become rarer, down to one for this many repeats.
const REPEATS_PER_CHECK_MAX: u32 = 16;

/// After this many repeats without a message from the follower, the whole append is sent again.
/// The follower's answers probably bypass raftwire.
const UNHEARD_REPEATS_MAX: u32 = 16;

/// How many replicas of one peer are remembered. Groups end without notice. Forgetting a replica costs at most a copy.
const REPLICAS_MAX: usize = 1 << 16;

/// If this many bytes or messages of appends wait to be posted when the stream opens, the stream sends them instead.
const BACKLOG_BYTES_MIN: usize = 1 << 20;
const BACKLOG_MESSAGES_MIN: usize = 16;

type SharedQueued = Arc<Mutex<Queued>>;

/// The entries that were queued, for each host.
#[derive(Default)]
pub(crate) struct Repeats {
    hosts: Mutex<FxHashMap<MemberId, (PeerLifetime, SharedQueued)>>,
    /// Whether a heartbeat was sent. Heartbeats cause raft-rs's repeats, so all appends before the first one are sent unchanged.
    are_expected: AtomicBool,
    /// Whether any message has reached the adapter. An application with its own handler may never pass messages to it.
    hears: AtomicBool,
}

/// The entries that were queued for the replicas on one host.
#[derive(Default)]
pub(crate) struct Queued {
    way: Option<AppendWay>,
    runs: FxHashMap<(GroupId, MemberId), Run>,
}

/// Consecutive entries that were queued in one term.
#[derive(Clone, Copy, Debug, Default)]
struct Run {
    term: u64,
    /// The index before the first entry.
    start: u64,
    last: u64,
    /// The last index of raft's latest append, also if it was not queued.
    offered: u64,
    /// The commit index of raft's latest append.
    commit: u64,
    /// A rejection of a lower index may answer an append from before these entries.
    rejected_min: u64,
    /// How many repeats have come since the last new entry.
    repeats: u32,
    /// How many messages the peer had sent at the last repeat, and how many repeats have come since the last message.
    heard: (u64, u32),
}

impl Repeats {
    /// Returns what was queued for the host of `outlet`.
    pub(crate) fn of(&self, host: MemberId, outlet: &Outlet<'_>) -> SharedQueued {
        let mut hosts = lock(&self.hosts);
        if let Some((_, queued)) = hosts.get(&host).filter(|(lifetime, _)| lifetime.has(outlet)) {
            return queued.clone();
        }
        hosts.retain(|_, (lifetime, _)| !lifetime.is_over());
        let queued = SharedQueued::default();
        hosts.insert(host, (outlet.lifetime(), queued.clone()));
        queued
    }

    /// Records that a heartbeat was sent.
    #[inline]
    pub(crate) fn expect(&self) {
        raise(&self.are_expected);
    }

    /// Records a message from a host. If it shows that queued entries are missing, they may be repeated.
    #[inline]
    pub(crate) fn hear(&self, host: MemberId, group: GroupId, message: &WireMessage) {
        raise(&self.hears);
        if message.head().reject {
            self.rejected(host, group, &message.head());
        }
    }

    #[cold]
    fn rejected(&self, host: MemberId, group: GroupId, answer: &Head) {
        let queued = lock(&self.hosts).get(&host).map(|(_, queued)| queued.clone());
        if let Some(queued) = &queued
            && let Some(run) = lock(queued).runs.get_mut(&(group, answer.from))
            && (answer.message_type, answer.term) == (MessageType::APP_RESP, run.term)
            && (answer.index == run.start || (run.rejected_min..=run.last).contains(&answer.index))
        {
            run.last = run.start;
        }
    }
}

/// Sets a flag. It is read first, because each write would take its cache line from the other threads.
#[inline]
fn raise(flag: &AtomicBool) {
    if !flag.load(Relaxed) {
        flag.store(true, Relaxed);
    }
}

impl Queued {
    /// Sends what the follower needs of an append.
    #[inline]
    pub(crate) fn send(
        &mut self,
        all: &Repeats,
        outlet: &mut Outlet<'_>,
        append: &WireMessage,
        sending: Sending,
    ) -> Result<(), SendError> {
        match outlet.append_way() {
            None => outlet.send(append, sending),
            Some(AppendWay::Stream(_)) if append.entries().is_empty() => {
                outlet.send(append, sending)
            }
            Some(way) => self.send_on(way, all, outlet, append, sending),
        }
    }

    fn send_on(
        &mut self,
        way: AppendWay,
        all: &Repeats,
        outlet: &mut Outlet<'_>,
        append: &WireMessage,
        sending: Sending,
    ) -> Result<(), SendError> {
        if self.way != Some(way) || self.runs.len() > REPLICAS_MAX {
            self.restart(way, outlet);
        }
        let (head, entries) = (append.head(), append.entries());
        // If no message reaches the adapter, treat the follower as silent. Its rejections would not arrive here.
        let received =
            |outlet: &Outlet<'_>| if all.hears.load(Relaxed) { outlet.received() } else { 0 };
        let run = self.runs.entry((sending.group, head.to)).or_default();
        let has_news = std::mem::replace(&mut run.commit, head.commit) != head.commit;
        if entries.is_empty() {
            // raft-rs also sends an empty append at each answer to a heartbeat. Each posted one takes a round trip.
            let is_repeat = !has_news && (head.term, head.index) == (run.term, run.offered);
            return if is_repeat && !run.is_check_due() {
                Ok(())
            } else {
                outlet.send(append, sending)
            };
        }
        let end = head.index.saturating_add(entries.len() as u64);
        let continues = run.offer(&head, end);
        let check = || append.without_first(entries.len());
        if head.index > run.last {
            // An earlier append did not fit. A check for it is already queued, so it does no harm if this check is refused.
            run.rejected_min = end.saturating_add(1);
            let _ = outlet.send(&check(), sending);
            return Ok(());
        }
        let known = usize::try_from(run.last.min(end) - head.index).unwrap_or(0);
        let sent = if known == 0
            || !all.are_expected.load(Relaxed)
            || is_small(&entries[..known])
            || (!continues && run.is_unheard(received(outlet)))
        {
            outlet.send(append, sending)
        } else if known < entries.len() {
            run.rejected_min = run.rejected_min.min(run.last);
            outlet.send(&append.without_first(known), sending)
        } else if !continues && run.is_check_due() {
            run.rejected_min = run.rejected_min.min(end);
            outlet.send(&check(), sending)
        } else {
            Ok(())
        };
        match sent {
            Ok(()) if end > run.last => (run.last, run.repeats) = (end, 0),
            // After an error, raft-rs would read its whole window from the log again at each answer. The rejection of
            // this check lets it continue once, when the queue has drained.
            Err(SendError::QueueFull) if continues => {
                run.rejected_min = end.saturating_add(1);
                return outlet.send(&check(), Sending { ignores_limits: true, ..sending });
            }
            _ => {}
        }
        sent
    }

    /// Forgets all entries. The last connection may have lost them.
    #[cold]
    fn restart(&mut self, way: AppendWay, outlet: &mut Outlet<'_>) {
        // The stream would overtake the backlog. The follower would reject its appends, and then get the backlog twice.
        if let (Some(AppendWay::Pipeline(_)), AppendWay::Stream(_)) = (self.way, way) {
            outlet.drop_posted_appends(|QueueLevel { messages, bytes, .. }| {
                bytes >= BACKLOG_BYTES_MIN || messages >= BACKLOG_MESSAGES_MIN
            });
        }
        (self.way, self.runs) = (Some(way), FxHashMap::default());
    }
}

impl Run {
    /// Records an append that ends at `end`, and begins a new run if it lies outside of this one.
    ///
    /// Returns whether the append begins where the previous append to this follower ended.
    fn offer(&mut self, head: &Head, end: u64) -> bool {
        let is_same_term = head.term == self.term;
        let continues = is_same_term && head.index == self.offered;
        if !(continues || (is_same_term && (self.start..=self.last).contains(&head.index))) {
            let rejected_min = if is_same_term { self.offered.saturating_add(1) } else { 0 };
            let Head { term, index: start, commit, .. } = *head;
            *self = Self { term, start, last: start, commit, rejected_min, ..Self::default() };
        }
        self.offered = end;
        continues
    }

    /// Counts a repeat. Returns true if no message has come from the host during many repeats.
    ///
    /// The host then probably answers on the application's old network, where the adapter cannot see a rejection.
    /// `messages` is the total number of messages received from the host.
    fn is_unheard(&mut self, messages: u64) -> bool {
        let (before, repeats) = self.heard;
        self.heard = (messages, if messages == before { repeats.wrapping_add(1) } else { 1 });
        self.heard.1.is_multiple_of(UNHEARD_REPEATS_MAX)
    }

    /// Counts a repeat, and returns whether a check replaces it.
    fn is_check_due(&mut self) -> bool {
        self.repeats = self.repeats.wrapping_add(1);
        self.repeats.is_power_of_two() || self.repeats.is_multiple_of(REPEATS_PER_CHECK_MAX)
    }
}

fn is_small(entries: &[WireEntry]) -> bool {
    const FIELD_BYTES: usize = 8;
    entries.iter().map(|it| FIELD_BYTES + it.payload_bytes()).sum::<usize>() < REPEAT_BYTES_MIN
}
