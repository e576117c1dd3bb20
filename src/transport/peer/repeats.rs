//! Keeps raft-rs from sending the same entries to a follower again and again.
//!
//! raft-rs repeats its probe at each answer to a heartbeat, and heartbeats overtake appends. It also sends up to 256
//! appends of any size at once. So the transport remembers which entries it has queued on the current connection:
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

use crate::raftpb::{Head, MessageType, Parts, RaftMessage};
use crate::transport::peer::Peer;
use crate::transport::send::{PipelineLane, Sending};
use crate::transport::{MessageClass, SendError, StreamKind};
use crate::{GroupId, MemberId};
use bytes::Bytes;
use rustc_hash::FxHashMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A repeat with fewer bytes costs little more than a check, and replaces a lost append sooner.
const REPEAT_BYTES_MIN: usize = 256;

/// The checks for the same entries become rarer, down to one for this many repeats.
const REPEATS_PER_CHECK_MAX: u32 = 16;

/// After this many repeats without a message from the follower, the whole append is sent. Its answers seem to take another way.
const UNHEARD_REPEATS_MAX: u32 = 16;

/// How many replicas of one peer are remembered. Groups end without notice. Forgetting a replica costs at most a copy.
const REPLICAS_MAX: usize = 1 << 16;

/// If this many bytes or messages of appends wait to be posted when the stream opens, the stream sends them instead.
const BACKLOG_BYTES_MIN: usize = 1 << 20;
const BACKLOG_MESSAGES_MIN: usize = 16;

/// The entries that were queued for the replicas on one peer.
#[derive(Debug, Default)]
pub(crate) struct Repeats {
    state: Mutex<State>,
    are_expected: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    way: Way,
    runs: FxHashMap<(GroupId, MemberId), Run>,
}

/// The connection that carries the appends, with its number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Way {
    #[default]
    Neither,
    Stream(u64),
    Pipeline(u64),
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
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a heartbeat to the peer. Heartbeats cause raft-rs's repeats, so all appends before the first one are sent unchanged.
    pub(crate) fn expect(&self) {
        self.are_expected.store(true, Relaxed);
    }

    /// Sends what the follower needs of an append.
    pub(crate) fn send<M: RaftMessage>(
        &self,
        peer: &Peer,
        append: &M,
        sending: Sending,
    ) -> Result<(), SendError> {
        let send = |message: &M, sending| peer.send(message, MessageClass::Append, sending);
        let (head, entries, way) = (append.head(), append.entries(), Way::of(peer));
        if way == Way::Neither || (entries.is_empty() && matches!(way, Way::Stream(_))) {
            return send(append, sending);
        }
        let mut state = self.state();
        if state.way != way || state.runs.len() > REPLICAS_MAX {
            state.restart(way, peer);
        }
        let run = state.runs.entry((sending.group, head.to)).or_default();
        let has_news = std::mem::replace(&mut run.commit, head.commit) != head.commit;
        if entries.is_empty() {
            // raft-rs also sends an empty append at each answer to a heartbeat. Each posted one takes a round trip.
            let is_repeat = !has_news && (head.term, head.index) == (run.term, run.offered);
            return if is_repeat && !run.is_check_due() { Ok(()) } else { send(append, sending) };
        }
        let end = head.index.saturating_add(entries.len() as u64);
        let continues = run.offer(&head, end);
        let check = || without_first(append, entries.len());
        if head.index > run.last {
            // An earlier append did not fit. Its check is queued, so this one may fail.
            run.rejected_min = end.saturating_add(1);
            let _ = send(&check(), sending);
            return Ok(());
        }
        let known = usize::try_from(run.last.min(end) - head.index).unwrap_or(0);
        let sent = if known == 0
            || !self.are_expected.load(Relaxed)
            || is_small::<M>(entries.iter().take(known))
            || (!continues && run.is_unheard(peer))
        {
            send(append, sending)
        } else if known < entries.len() {
            run.rejected_min = run.rejected_min.min(run.last);
            send(&without_first(append, known), sending)
        } else if !continues && run.is_check_due() {
            run.rejected_min = run.rejected_min.min(end);
            send(&check(), sending)
        } else {
            Ok(())
        };
        match sent {
            Ok(()) if end > run.last => (run.last, run.repeats) = (end, 0),
            // After an error, raft-rs would read its whole window from the log again at each answer. The rejection of
            // this check lets it continue once, when the queue has drained.
            Err(SendError::QueueFull) if continues => {
                run.rejected_min = end.saturating_add(1);
                return send(&check(), Sending { ignores_limits: true, ..sending });
            }
            _ => {}
        }
        sent
    }

    /// Records a message with `reject` from the peer. If it shows that queued entries are missing, they may be repeated.
    #[cold]
    pub(crate) fn rejected(&self, group: GroupId, answer: &Head) {
        if let Some(run) = self.state().runs.get_mut(&(group, answer.from))
            && (answer.message_type, answer.term) == (MessageType::APP_RESP, run.term)
            && (answer.index == run.start || (run.rejected_min..=run.last).contains(&answer.index))
        {
            run.last = run.start;
        }
    }
}

impl State {
    /// Forgets all entries. The last connection may have lost them.
    #[cold]
    fn restart(&mut self, way: Way, peer: &Peer) {
        let posted = peer.pipeline(PipelineLane::Append);
        let backlog = posted.level();
        // The stream would overtake the backlog. The follower would reject its appends, and then get the backlog twice.
        if matches!((self.way, way), (Way::Pipeline(_), Way::Stream(_)))
            && (backlog.bytes >= BACKLOG_BYTES_MIN || backlog.messages >= BACKLOG_MESSAGES_MIN)
        {
            posted.end_moved();
        }
        *self = Self { way, runs: FxHashMap::default() };
    }
}

impl Way {
    fn of(peer: &Peer) -> Self {
        let posted = || peer.pipeline(PipelineLane::Append).connection().map(Self::Pipeline);
        let stream = peer.queue(StreamKind::MsgApp).connection().map(Self::Stream);
        stream.or_else(posted).unwrap_or_default()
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

    /// Counts a repeat, and returns whether the peer's answers seem to bypass the transport, on an old network.
    ///
    /// The transport then cannot see the rejection of a check.
    fn is_unheard(&mut self, peer: &Peer) -> bool {
        let messages = peer.counters(StreamKind::Message).received_count();
        let messages = messages + peer.pipeline_counters.received_count();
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

fn is_small<'a, M: RaftMessage>(entries: impl Iterator<Item = &'a M::Entry>) -> bool {
    const FIELD_BYTES: usize = 8;
    let len = |payload: Option<&Bytes>| payload.map_or(0, Bytes::len);
    let bytes = |it| FIELD_BYTES + len(M::entry(it).data) + len(M::entry_extras(it).context);
    entries.map(bytes).sum::<usize>() < REPEAT_BYTES_MIN
}

/// Returns the append that the leader would send to a follower with the first `count` entries of `append`.
#[cold]
fn without_first<M: RaftMessage>(append: &M, count: usize) -> M {
    let mut head = append.head();
    if let Some(previous) = append.entries().iter().take(count).next_back().map(M::entry) {
        (head.index, head.log_term) = (previous.index, previous.term);
    }
    let copy = |entry| {
        let (it, extras) = (M::entry(entry), M::entry_extras(entry));
        let mut copy = M::make_entry(it.entry_type, it.term, it.index, it.data.cloned());
        M::set_entry_extras(&mut copy, extras.sync_log, extras.context.cloned());
        copy
    };
    let mut rest = M::from_parts(Parts {
        head,
        entries: append.entries().iter().skip(count).map(copy).collect(),
        charge: None,
        context: append.context().cloned(),
        snapshot: None,
        responses: Vec::new(),
    });
    rest.set_extras(append.extras());
    rest
}
