//! Checks the rule for early commits in all states of small clusters, and that each of its guards is needed.
//!
//! The model has no messages. The indexes that a member reports only grow within a term,
//! so a delayed message is the same as a smaller index.
//! A member's log contains only durable entries. A leader may send entries before it has stored them.
//! A leader's crash ends its term.
//! An election is one atomic step, because a voter rejects entries of older terms.
//! Clocks and leadership transfers are not modelled, because they only decide when an election begins.

mod product;

use stateright::{Checker, Model, Property};

/// Members are numbered from 0 to 4.
const MEMBERS_MAX: usize = 5;
const TERMS_MAX: usize = 4;

/// A safety condition of early commits. `docs/design.md` lists the same guards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guard {
    LeaderHasStored,
    FollowerHasStored,
    LeaderVouches,
    OwnTerm,
    OnlyVoters,
    NoChange,
    ReadsWait,
    ReaderIsCurrent,
}

#[derive(Clone, Copy, Debug)]
struct Cluster {
    members: usize,
    /// The voters at the start and after each membership change, as bit masks.
    voters: &'static [u8],
    terms: usize,
    /// The maximum number of client requests in a log.
    requests: usize,
    without: Option<Guard>,
}

/// A log with one byte per entry, starting at the lowest byte. The low 4 bits of an entry are its term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Log(u64);

const REQUEST: u8 = 0x10;
const CHANGE: u8 = 0x20;

impl Log {
    fn len(self) -> usize {
        8 - self.0.leading_zeros() as usize / 8
    }

    fn first(self, count: usize) -> Self {
        Self(self.0 & ((1 << (8 * count)) - 1))
    }

    fn term(self, index: usize) -> usize {
        usize::from((self.0 << 8).to_le_bytes()[index] & 0xf)
    }

    fn with(self, term: usize, kind: u8) -> Self {
        Self(self.0 | (term as u64 | u64::from(kind)) << (8 * self.len()))
    }

    fn count(self, kind: u8) -> usize {
        (self.0 & u64::from_le_bytes([kind; 8])).count_ones() as usize
    }

    /// Returns the length of the common prefix of the two logs.
    fn common(self, other: Self) -> usize {
        ((self.0 ^ other.0).trailing_zeros() as usize / 8).min(self.len()).min(other.len())
    }

    fn rank(self) -> (usize, usize) {
        (self.term(self.len()), self.len())
    }
}

/// One term: the leader's in-memory state, and the last index that each member has stored in this term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Term {
    leader: usize,
    log: Log,
    committed: usize,
    vouched: usize,
    /// How many membership changes the leader has applied.
    changes: usize,
    stored: [usize; MEMBERS_MAX],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    last_term: usize,
    /// Indexed by term. Index 0 is unused.
    terms: [Term; TERMS_MAX + 1],
    /// The term and the log of each member.
    members: [(usize, Log); MEMBERS_MAX],
    /// The entries that some member may have acknowledged to a client.
    answered: Log,
    has_conflict: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Elect { leader: usize, voters: u8, changes: usize },
    Propose { term: usize, kind: u8 },
    Store { term: usize, member: usize, index: usize },
    Commit { term: usize, index: usize },
    Apply { term: usize },
    Vouch { term: usize, index: usize },
}

impl Cluster {
    fn has(&self, guard: Guard) -> bool {
        self.without != Some(guard)
    }

    fn those(&self, holds: impl Fn(usize) -> bool) -> u8 {
        (0..self.members).filter(|member| holds(*member)).map(|member| 1 << member).sum()
    }

    fn is_quorum(&self, members: u8, changes: usize) -> bool {
        2 * (members & self.voters[changes]).count_ones() > self.voters[changes].count_ones()
    }

    fn elections(&self, state: &State, leader: usize, steps: &mut Vec<Step>) {
        let log = state.members[leader].1;
        let willing = self.those(|voter| state.members[voter].1.rank() <= log.rank());
        // A member knows that all membership changes in its log are committed, except perhaps the last one.
        let committed = log.first(log.common(state.answered)).count(CHANGE);
        for changes in log.count(CHANGE).saturating_sub(1)..=committed {
            let all = self.voters[changes];
            let is_smallest = |it: &u8| it.count_ones() == all.count_ones() / 2 + 1;
            let may_vote = |it: &u8| it & !(all & willing) == 0 && it >> leader & 1 == 1;
            let quorums = (0..1 << self.members).filter(is_smallest).filter(may_vote);
            steps.extend(quorums.map(|voters| Step::Elect { leader, voters, changes }));
        }
    }

    fn leader_steps(&self, term: usize, it: &Term, steps: &mut Vec<Step>) {
        let changes = it.log.count(CHANGE);
        // The leader of the last term only serves to check which entries survived. It appends only its initial empty entry.
        let is_last = term == self.terms;
        if !is_last && it.log.count(REQUEST) < self.requests {
            steps.push(Step::Propose { term, kind: REQUEST });
        }
        if !is_last && it.committed > 0 && changes == it.changes && changes + 1 < self.voters.len()
        {
            steps.push(Step::Propose { term, kind: CHANGE });
        }
        if it.log.first(it.committed).count(CHANGE) > it.changes {
            steps.push(Step::Apply { term });
        }
        for index in it.committed + 1..=it.log.len() {
            let holders = self.those(|member| it.stored[member] >= index);
            if it.log.term(index) == term && self.is_quorum(holders, it.changes) {
                steps.push(Step::Commit { term, index });
            }
            let is_plain =
                it.log.first(index).count(CHANGE) == it.log.first(it.committed).count(CHANGE);
            if index > it.vouched
                && (it.stored[it.leader] >= index || !self.has(Guard::LeaderHasStored))
                && (it.committed > 0 || !self.has(Guard::OwnTerm))
                && (is_plain || !self.has(Guard::NoChange))
            {
                steps.push(Step::Vouch { term, index });
            }
        }
    }

    /// Returns whether a follower may commit `index` if it gets all receipts.
    fn may_commit(&self, state: &State, follower: usize, index: usize) -> bool {
        let (term, log) = state.members[follower];
        let it = &state.terms[term];
        let has_stored = |member| match member {
            _ if member == it.leader => it.vouched >= index,
            _ if member == follower && !self.has(Guard::FollowerHasStored) => true,
            _ => it.stored[member] >= index,
        };
        let holders = self.those(has_stored);
        let is_quorum = |changes: usize| match self.has(Guard::OnlyVoters) {
            true => self.is_quorum(holders, changes),
            false => 2 * holders.count_ones() > self.voters[changes].count_ones(),
        };
        // The follower may have applied any number of the committed changes.
        let mut applied = 0..=log.first(log.common(state.answered)).count(CHANGE);
        let is_current = |changes| changes == log.count(CHANGE) || !self.has(Guard::NoChange);
        has_stored(follower)
            && (has_stored(it.leader) || !self.has(Guard::LeaderVouches))
            && (it.log.term(index) == term || !self.has(Guard::OwnTerm))
            && applied.any(|changes| is_current(changes) && is_quorum(changes))
    }

    /// Extends `state.answered` with all entries that some member may have committed by now.
    fn answer(&self, state: &mut State) {
        for member in 0..self.members {
            let it = state.terms[state.members[member].0];
            let is_early =
                |index: &usize| member != it.leader && self.may_commit(state, member, *index);
            let index = (it.committed + 1..=it.log.len()).rfind(is_early).unwrap_or(it.committed);
            let (log, old) = (it.log.first(index), state.answered);
            state.has_conflict |= log.common(old) < index.min(old.len());
            state.answered = if index > old.len() { log } else { old };
        }
    }

    /// Returns whether a read would see all answered entries.
    ///
    /// Checks the read index of each leader that a quorum could still confirm.
    fn reads_are_fresh(&self, state: &State) -> bool {
        (1..=state.last_term).all(|term| {
            let it = &state.terms[term];
            let confirming = self.those(|member| state.members[member].0 <= term);
            let index = it.committed.max(if self.has(Guard::ReadsWait) { it.vouched } else { 0 });
            // A reader that counts the quorum itself may have applied more changes than the leader.
            let oldest = if self.has(Guard::ReaderIsCurrent) { it.changes } else { 0 };
            let mut changes = oldest..=it.log.first(it.committed).count(CHANGE);
            let is_confirmed = it.committed > 0
                && state.members[it.leader].0 == term
                && changes.any(|changes| self.is_quorum(confirming, changes));
            !is_confirmed || index >= state.answered.len()
        })
    }
}

impl Model for Cluster {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let voters = self.voters[0];
        let first = Step::Elect { leader: 0, voters, changes: 0 };
        self.next_state(&State::default(), first).into_iter().collect()
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        for member in (0..self.members).filter(|_| state.last_term < self.terms) {
            self.elections(state, member, steps);
        }
        for (term, it) in state.terms.iter().enumerate().skip(1) {
            if it.log.len() > 0 && state.members[it.leader].0 == term {
                self.leader_steps(term, it, steps);
            }
            for member in (0..self.members).filter(|member| state.members[*member].0 <= term) {
                let index = it.stored[member].max(state.members[member].1.common(it.log));
                let indexes = index.max(it.stored[member] + 1)..=it.log.len().min(index + 1);
                steps.extend(indexes.map(|index| Step::Store { term, member, index }));
            }
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut state = *state;
        let State { last_term, terms, members, .. } = &mut state;
        match step {
            Step::Elect { leader, voters, changes } => {
                *last_term += 1;
                let log = members[leader].1.with(*last_term, 0);
                terms[*last_term] = Term { leader, log, changes, ..Term::default() };
                for voter in (0..self.members).filter(|voter| voters >> voter & 1 == 1) {
                    members[voter].0 = *last_term;
                }
            }
            Step::Propose { term, kind } => terms[term].log = terms[term].log.with(term, kind),
            Step::Store { term, member, index } => {
                let (old, new) = (members[member].1, terms[term].log.first(index));
                members[member] = (term, if old.common(new) == index { old } else { new });
                terms[term].stored[member] = index;
            }
            Step::Commit { term, index } => terms[term].committed = index,
            Step::Apply { term } => terms[term].changes += 1,
            Step::Vouch { term, index } => terms[term].vouched = index,
        }
        self.answer(&mut state);
        // Clear the terms that all members have left, so that states that differ only in those terms are equal.
        let oldest = state.members[..self.members].iter().map(|it| it.0).min().unwrap_or(0);
        state.terms[..oldest].fill(Term::default());
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let is_kept = |_: &Self, it: &State| {
            !it.has_conflict && it.terms[it.last_term].log.common(it.answered) == it.answered.len()
        };
        let is_early =
            |_: &Self, it: &State| it.last_term == 1 && it.answered.len() > it.terms[1].committed;
        vec![
            Property::always(KEPT, is_kept),
            Property::always(FRESH, Self::reads_are_fresh),
            Property::sometimes("a follower commits before its leader", is_early),
        ]
    }
}

const KEPT: &str = "the newest leader has each answered entry";
const FRESH: &str = "a read sees each answered entry";

const THREE: Cluster =
    Cluster { members: 3, voters: &[0b111], terms: 2, requests: 2, without: None };
const THREE_TERMS: Cluster = Cluster { terms: 3, requests: 1, ..THREE };
const LEARNER: Cluster = Cluster { members: 4, requests: 1, ..THREE };
const FIVE: Cluster = Cluster { members: 5, voters: &[0b11111], ..LEARNER };
/// A learner is promoted to a voter, and then another voter is removed.
const CHANGES: Cluster = Cluster { voters: &[0b0111, 0b1111, 0b1101], ..LEARNER };
/// The second leader may inherit a change that is not committed.
const INHERITED: Cluster = Cluster { voters: &[0b111, 0b101], ..THREE_TERMS };

#[test]
fn real_members_keep_to_the_rule() {
    for cluster in [THREE, THREE_TERMS, LEARNER, FIVE, CHANGES, INHERITED] {
        let counts = product::compare(&cluster, 300);
        assert!(!counts.contains(&0), "{cluster:?}: {counts:?}");
    }
}

#[test]
#[ignore = "it is slow without optimisation"]
fn early_commits_are_safe_in_all_states() {
    for cluster in [THREE, THREE_TERMS, LEARNER, FIVE, CHANGES, INHERITED] {
        let checker = cluster.checker().spawn_dfs().join();
        println!("{cluster:?}: {} states", checker.unique_state_count());
        checker.assert_properties();
    }
}

#[test]
#[ignore = "it is slow without optimisation"]
fn each_guard_is_needed() {
    for (guard, cluster, broken) in [
        (Guard::LeaderHasStored, THREE, KEPT),
        (Guard::FollowerHasStored, THREE, KEPT),
        (Guard::LeaderVouches, THREE, FRESH),
        (Guard::OwnTerm, Cluster { terms: 4, requests: 0, ..THREE }, KEPT),
        (Guard::OnlyVoters, LEARNER, KEPT),
        (Guard::NoChange, CHANGES, KEPT),
        (Guard::ReadsWait, THREE, FRESH),
        (Guard::ReaderIsCurrent, CHANGES, FRESH),
    ] {
        let cluster = Cluster { without: Some(guard), ..cluster };
        let finish = stateright::HasDiscoveries::AnyOf([broken].into());
        let checker = cluster.checker().finish_when(finish).spawn_bfs().join();
        assert!(checker.discovery(broken).is_some(), "without {guard:?}, still {broken}");
    }
}
