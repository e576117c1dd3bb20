//! What a node remembers of the leaders that call it, and of its own elections.

use crate::host::calls::Caller;
use crate::wire::release::{AppTypes, Release};
use raftwire::MemberId;
use std::borrow::Cow;
use std::time::Duration;
use tokio::time::Instant;

/// The longest time for which a candidate refuses appends while its vote requests get no answer.
const PROTECTION_MAX: Duration = Duration::from_secs(1);

/// The term and the node of a vote. Raft accepts no leader whose rank is below that of its own vote.
type Rank<R> = (Option<u64>, Option<<R as AppTypes>::Id>);

pub(crate) struct Leaders<R: Release> {
    /// The rank of the latest known leader, and the number of committed entries that this leader has reported.
    latest: (Rank<R>, u64),
    /// The calls of the last append and of the last heartbeat.
    callers: [Option<Caller>; 2],
    /// The latest election that this node started and in which one of its vote requests failed.
    unanswered: Rank<R>,
    /// The latest election that this node started and in which one of its vote requests got an answer.
    answered: Rank<R>,
    protects_since: Option<Instant>,
}

impl<R: Release> Leaders<R> {
    pub(super) fn new() -> Self {
        let (latest, callers, unanswered, answered) = Default::default();
        Self { latest, callers, unanswered, answered, protects_since: None }
    }

    /// Records an append or a heartbeat.
    pub(super) fn record(
        &mut self,
        vote: &R::Vote,
        committed: u64,
        by: Caller,
        is_heartbeat: bool,
    ) {
        let claim = (rank::<R>(vote), committed);
        if claim > self.latest {
            self.latest = claim;
        }
        let [append, heartbeat] = &mut self.callers;
        *(if is_heartbeat { heartbeat } else { append }) = Some(by);
    }

    /// Returns the latest commit index. `own` is the vote of this node's raft, which may know of a later leader.
    pub(super) fn committed(&mut self, own: &R::Vote) -> u64 {
        if R::split_vote(own).1 && self.is_later(own) {
            self.latest = (rank::<R>(own), 0);
        }
        self.latest.1
    }

    pub(super) fn is_later(&self, vote: &R::Vote) -> bool {
        rank::<R>(vote) > self.latest.0
    }

    /// Returns the numbers of the last calls, if `leader` has made them.
    pub(super) fn calls_of(&self, leader: MemberId) -> impl Iterator<Item = MemberId> + use<R> {
        self.callers.into_iter().flatten().filter(move |it| it.peer == leader).map(|it| it.number)
    }

    /// Records how a request for a vote has ended.
    pub(crate) fn asked(&mut self, vote: &R::Vote, is_answered: bool) {
        let last = if is_answered { &mut self.answered } else { &mut self.unanswered };
        *last = rank::<R>(vote).max(last.clone());
        if is_answered {
            self.protects_since = None;
        }
    }

    /// Whether to refuse a request, because raft's answer would depose its leader too early.
    ///
    /// After a network fault, the leader's connection may recover before the candidate's connection. The candidate learns that
    /// its log is behind only from the answer to a vote request. Until then it keeps raising its term, and deposes each new leader.
    pub(super) fn protects_leader(&mut self, leader: &R::Vote) -> bool {
        self.answered < self.unanswered
            && rank::<R>(leader) < self.unanswered
            && self.protects_since.get_or_insert_with(Instant::now).elapsed() < PROTECTION_MAX
    }
}

fn rank<R: Release>(vote: &R::Vote) -> Rank<R> {
    let leader = R::split_vote(vote).0;
    (leader.term, leader.node.map(Cow::into_owned))
}
