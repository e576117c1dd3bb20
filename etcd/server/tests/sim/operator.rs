//! The operator of the cluster. It adds, promotes and removes members, one at a time or jointly.
//!
//! A removed member never comes back. So the operator removes a voter only if three others are
//! left, even if all removals without an answer take effect.

use fastrand::Rng;
use raftwire::MemberId;
use raftwire::transport::PeerUrl;
use raftwire_consensus::MemberChange;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of members.
const MEMBERS_MAX: usize = 7;
/// The minimum number of voters.
const VOTERS_MIN: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct Operator {
    pub(crate) voters: BTreeSet<u64>,
    pub(crate) learners: BTreeSet<u64>,
    pub(crate) is_joint: bool,
    /// The changes without an answer, by request id.
    unresolved: BTreeMap<u64, MemberChange>,
    next_member: u64,
}

pub(crate) fn urls(member: u64, port: u64) -> Vec<PeerUrl> {
    let url = format!("http://10.0.{}.{}:{}", member / 200, member % 200, port);
    vec![url.parse().expect("an address")]
}

impl Operator {
    pub(crate) fn new(founders: u64) -> Self {
        Self { voters: (1..=founders).collect(), next_member: founders + 1, ..Self::default() }
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = u64> {
        self.voters.iter().chain(&self.learners).copied()
    }

    /// Chooses a change and remembers it.
    pub(crate) fn pick(&mut self, id: u64, random: &mut Rng) -> Option<MemberChange> {
        let change = self.choose(random)?;
        self.unresolved.insert(id, change.clone());
        Some(change)
    }

    fn choose(&mut self, random: &mut Rng) -> Option<MemberChange> {
        if self.is_joint {
            return Some(MemberChange::LeaveJoint);
        }
        match random.u32(..10) {
            0..3 => self.add(random),
            3..5 => self.promote(random),
            5..7 => self.remove(random),
            7 => {
                let id = one_of(self.voters.iter(), random)?;
                Some(MemberChange::Update {
                    id: MemberId(id),
                    urls: urls(id, random.u64(1..60_000)),
                })
            }
            _ => self.change_jointly(random),
        }
    }

    /// Chooses several changes at once.
    ///
    /// A majority of the old voters must stay. Otherwise a member that has not heard of the change
    /// could never elect a leader after the others are gone.
    fn change_jointly(&mut self, random: &mut Rng) -> Option<MemberChange> {
        let mut parts = Vec::new();
        for _ in 0..random.u32(0..3) {
            parts.extend(self.promote(random));
        }
        if random.bool() {
            parts.extend(self.add(random));
        }
        let mut seen = BTreeSet::new();
        parts.retain(|part| seen.insert(member_of(part)));
        let coming =
            parts.iter().filter(|part| !matches!(part, MemberChange::AddLearner { .. })).count();
        let leaving = self.unresolved.values().map(removals).sum::<usize>();
        let old = self.voters.len();
        let going = (old - (old / 2 + 1))
            .min((old + coming).saturating_sub(VOTERS_MIN))
            .saturating_sub(leaving);
        let mut voters: Vec<_> = self.voters.iter().copied().collect();
        random.shuffle(&mut voters);
        voters.truncate(random.usize(0..=going));
        parts.extend(voters.into_iter().map(|id| MemberChange::Remove { id: MemberId(id) }));
        (!parts.is_empty()).then_some(MemberChange::Joint(parts))
    }

    fn add(&mut self, random: &mut Rng) -> Option<MemberChange> {
        if self.members().count() >= MEMBERS_MAX {
            return None;
        }
        let id = self.next_member;
        self.next_member += 1;
        let (id, urls) = (MemberId(id), urls(id, 2380));
        Some(match random.u32(..4) {
            0 => MemberChange::AddVoter { id, urls },
            _ => MemberChange::AddLearner { id, urls },
        })
    }

    fn promote(&self, random: &mut Rng) -> Option<MemberChange> {
        Some(MemberChange::Promote { id: MemberId(one_of(self.learners.iter(), random)?) })
    }

    fn remove(&self, random: &mut Rng) -> Option<MemberChange> {
        if random.bool()
            && let Some(learner) = one_of(self.learners.iter(), random)
            && !self.unresolved.values().any(|change| promotes(change, learner))
        {
            return Some(MemberChange::Remove { id: MemberId(learner) });
        }
        let leaving = self.unresolved.values().map(removals).sum::<usize>();
        if self.voters.len() < VOTERS_MIN + 1 + leaving {
            return None;
        }
        Some(MemberChange::Remove { id: MemberId(one_of(self.voters.iter(), random)?) })
    }

    /// Records that the first member has applied a change. Returns the new members.
    pub(crate) fn changed(&mut self, id: u64) -> Vec<u64> {
        let Some(change) = self.unresolved.remove(&id) else { return Vec::new() };
        self.apply(&change)
    }

    /// Records that a change was refused or not proposed.
    pub(crate) fn refused(&mut self, id: u64) {
        self.unresolved.remove(&id);
    }

    fn apply(&mut self, change: &MemberChange) -> Vec<u64> {
        match change {
            MemberChange::AddVoter { id, .. } => {
                self.voters.insert(id.0);
                return vec![id.0];
            }
            MemberChange::AddLearner { id, .. } => {
                self.learners.insert(id.0);
                return vec![id.0];
            }
            MemberChange::Promote { id } => {
                self.learners.remove(&id.0);
                self.voters.insert(id.0);
            }
            MemberChange::Remove { id } => {
                self.learners.remove(&id.0);
                self.voters.remove(&id.0);
            }
            MemberChange::Joint(parts) => {
                self.is_joint = true;
                return parts.iter().flat_map(|part| self.apply(part)).collect();
            }
            MemberChange::LeaveJoint => self.is_joint = false,
            _ => {}
        }
        Vec::new()
    }
}

fn member_of(change: &MemberChange) -> u64 {
    match change {
        MemberChange::AddVoter { id, .. }
        | MemberChange::AddLearner { id, .. }
        | MemberChange::Promote { id }
        | MemberChange::Remove { id } => id.0,
        _ => 0,
    }
}

fn promotes(change: &MemberChange, member: u64) -> bool {
    match change {
        MemberChange::Promote { id } => id.0 == member,
        MemberChange::Joint(parts) => parts.iter().any(|part| promotes(part, member)),
        _ => false,
    }
}

fn removals(change: &MemberChange) -> usize {
    match change {
        MemberChange::Remove { .. } => 1,
        MemberChange::Joint(parts) => parts.iter().map(removals).sum(),
        _ => 0,
    }
}

fn one_of<'a>(ids: impl Iterator<Item = &'a u64>, random: &mut Rng) -> Option<u64> {
    let ids: Vec<_> = ids.copied().collect();
    if ids.is_empty() { None } else { Some(ids[random.usize(..ids.len())]) }
}
