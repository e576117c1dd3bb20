//! The members of a cluster, according to the log.
//!
//! The list changes only when an entry is applied. So after the same entry, all members have the
//! same list. Raft has its own list of voters (`ConfState`). The two agree, except after
//! [`update_forgets_learner`](crate::ChangeRules::update_forgets_learner).

use bytes::Bytes;
use raftwire::MemberId;
use raftwire::transport::PeerUrl;
use std::collections::{BTreeMap, BTreeSet};
use thiserror::Error;

/// The maximum number of members in a cluster.
///
/// Some steps take quadratic time.
pub(crate) const MEMBERS_MAX: usize = 256;

/// How many refused learners a member remembers.
const TURNED_AWAY_MAX: usize = 16;

/// A change of the cluster's members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds a member with a vote.
    AddVoter {
        /// A new id. The id of a removed member cannot be used again.
        id: MemberId,
        /// The addresses for its peers.
        urls: Vec<PeerUrl>,
    },
    /// Adds a member without a vote.
    AddLearner {
        /// A new id. The id of a removed member cannot be used again.
        id: MemberId,
        /// The addresses for its peers.
        urls: Vec<PeerUrl>,
    },
    /// Gives a learner a vote.
    Promote {
        /// The learner.
        id: MemberId,
    },
    /// Changes the addresses of a member.
    Update {
        /// The member.
        id: MemberId,
        /// Its new addresses.
        urls: Vec<PeerUrl>,
    },
    /// Removes a member for good.
    Remove {
        /// The member.
        id: MemberId,
    },
    /// Makes several changes at once.
    ///
    /// Until [`LeaveJoint`](Self::LeaveJoint), a commit needs a majority of the old voters and one
    /// of the new. etcd does not support joint changes: an etcd server ends when it applies one.
    Joint(Vec<Self>),
    /// Ends a [`Joint`](Self::Joint) change. The old voters no longer count.
    LeaveJoint,
}

impl MemberChange {
    /// Returns whether this is a joint change without a change of roles, which needs no two steps.
    pub(crate) fn changes_no_vote(&self) -> bool {
        let Self::Joint(changes) = self else { return false };
        changes.iter().all(|change| matches!(change, Self::Update { .. }))
    }
}

/// Why a committed change has no effect. All members refuse it for the same reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ChangeRefused {
    /// The id belongs to a removed member.
    #[error("member {0} was removed: its id cannot be used again")]
    Removed(MemberId),
    /// The member exists already.
    #[error("member {0} exists already")]
    Exists(MemberId),
    /// There is no such member.
    #[error("there is no member {0}")]
    Unknown(MemberId),
    /// Another member has one of the addresses.
    #[error("member {0} has the same address")]
    UrlTaken(MemberId),
    /// The member is not a learner.
    #[error("member {0} is not a learner")]
    NotLearner(MemberId),
    /// Another change is not applied yet, or a joint change has not ended.
    #[error("another membership change is still in progress")]
    Pending,
    /// The cluster would have too many members, or too many learners.
    #[error("the cluster has as many learners as it may have, or {MEMBERS_MAX} members")]
    TooMany,
    /// Raft refuses the change, for example because no voter would be left.
    #[error("no voter would be left, or no vote would change")]
    Impossible,
}

/// A member, according to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberInfo {
    /// The addresses for its peers.
    pub urls: Vec<PeerUrl>,
    /// Whether it has no vote.
    pub is_learner: bool,
    /// Whether a joint change removes it. It keeps its vote until the joint change ends.
    pub is_leaving: bool,
}

/// When a removed member leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeKind {
    /// At once.
    Simple,
    /// When the joint change ends.
    Joint,
}

/// The members of a cluster, and the ids of removed members.
#[derive(Clone, Debug, Default, Eq)]
pub struct Members {
    known: BTreeMap<u64, MemberInfo>,
    removed: BTreeSet<u64>,
    /// The member that the last change has added, and the context of that entry.
    addition: Option<(MemberId, Bytes)>,
    /// The member whose addresses the last change has set.
    updated: Option<MemberId>,
    /// The last learners that were refused because of the limit of learners, oldest first.
    turned_away: Vec<(MemberId, Vec<PeerUrl>)>,
}

impl PartialEq for Members {
    fn eq(&self, other: &Self) -> bool {
        (&self.known, &self.removed) == (&other.known, &other.removed)
    }
}

impl Members {
    /// Creates the list from the contents of a snapshot.
    #[must_use]
    pub fn new(
        members: impl IntoIterator<Item = (MemberId, MemberInfo)>,
        removed: impl IntoIterator<Item = MemberId>,
    ) -> Self {
        Self {
            known: members.into_iter().map(|(id, info)| (id.0, info)).collect(),
            removed: removed.into_iter().map(|id| id.0).collect(),
            ..Self::default()
        }
    }

    /// Returns the members, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = (MemberId, &MemberInfo)> {
        self.known.iter().map(|(&id, info)| (MemberId(id), info))
    }

    /// Returns the ids of removed members. They are never used again.
    pub fn removed(&self) -> impl Iterator<Item = MemberId> {
        self.removed.iter().map(|&id| MemberId(id))
    }

    pub(crate) fn is_removed(&self, id: MemberId) -> bool {
        self.removed.contains(&id.0)
    }

    /// Returns the context of the entry that has added a member, if that was the last change.
    ///
    /// It is etcd's JSON form of a member, which may have a name and addresses for clients.
    #[must_use]
    pub fn context(&self, id: MemberId) -> Option<&[u8]> {
        self.addition.as_ref().filter(|(added, _)| *added == id).map(|(_, context)| &context[..])
    }

    /// Returns the member whose addresses the last change has set, even if they are the same as before.
    #[must_use]
    pub const fn updated(&self) -> Option<MemberId> {
        self.updated
    }

    pub(crate) const fn set_updated(&mut self, id: Option<MemberId>) {
        self.updated = id;
    }

    pub(crate) fn set_addition(&mut self, addition: Option<(MemberId, Bytes)>) {
        self.addition = addition;
    }

    pub(crate) fn get(&self, id: MemberId) -> Option<&MemberInfo> {
        self.known.get(&id.0)
    }

    /// Returns whether `id` is a member or was one.
    pub(crate) fn has_had(&self, id: MemberId) -> bool {
        self.known.contains_key(&id.0) || self.is_removed(id)
    }

    /// Returns the number of learners.
    pub(crate) fn learners(&self) -> usize {
        self.known.values().filter(|known| known.is_learner).count()
    }

    pub(crate) fn clear_learner(&mut self, id: MemberId) {
        self.known.entry(id.0).and_modify(|known| known.is_learner = false);
    }

    /// Remembers a learner that was refused because of the limit of learners.
    pub(crate) fn turn_away(&mut self, id: MemberId, urls: Vec<PeerUrl>) {
        if self.turned_away.len() >= TURNED_AWAY_MAX {
            self.turned_away.remove(0);
        }
        self.turned_away.push((id, urls));
    }

    /// Applies all of `changes`, or none.
    pub(crate) fn apply(
        &mut self,
        changes: &[MemberChange],
        kind: ChangeKind,
    ) -> Result<(), ChangeRefused> {
        let mut changed = self.clone();
        for change in changes {
            changed.apply_one(change, kind)?;
        }
        *self = changed;
        Ok(())
    }

    /// Ends a joint change. Returns the members that it removes.
    pub(crate) fn leave_joint(&mut self) -> Vec<MemberId> {
        let leaving = self.known.iter().filter(|(_, known)| known.is_leaving);
        let gone: Vec<_> = leaving.map(|(id, _)| *id).collect();
        self.known.retain(|_, known| !known.is_leaving);
        self.removed.extend(&gone);
        gone.into_iter().map(MemberId).collect()
    }

    fn apply_one(&mut self, change: &MemberChange, kind: ChangeKind) -> Result<(), ChangeRefused> {
        match change {
            MemberChange::AddVoter { id, urls } | MemberChange::AddLearner { id, urls } => {
                if self.is_removed(*id) {
                    return Err(ChangeRefused::Removed(*id));
                }
                if self.known.contains_key(&id.0) {
                    return Err(ChangeRefused::Exists(*id));
                }
                if self.known.len() >= MEMBERS_MAX {
                    return Err(ChangeRefused::TooMany);
                }
                self.check_urls(*id, urls)?;
                let is_learner = matches!(change, MemberChange::AddLearner { .. });
                self.known
                    .insert(id.0, MemberInfo { urls: urls.clone(), is_learner, is_leaving: false });
            }
            MemberChange::Promote { id } => {
                // A leader promotes only learners that it knows. So it has accepted this one, with a higher
                // limit. The voters must not differ from those of the leader.
                let turned_away = self.turned_away.iter().rfind(|(other, _)| other == id);
                if let Some((_, urls)) = turned_away.filter(|_| !self.has_had(*id)) {
                    let voter = MemberChange::AddVoter { id: *id, urls: urls.clone() };
                    return self.apply_one(&voter, kind);
                }
                let known = self.member(*id)?;
                if !known.is_learner {
                    return Err(ChangeRefused::NotLearner(*id));
                }
                known.is_learner = false;
            }
            MemberChange::Update { id, urls } => {
                // As in etcd, an unknown member is reported before an address in use.
                self.member(*id)?;
                self.check_urls(*id, urls)?;
                self.member(*id)?.urls.clone_from(urls);
            }
            MemberChange::Remove { id } => {
                let known = self.member(*id)?;
                if kind == ChangeKind::Joint {
                    known.is_leaving = true;
                } else {
                    self.known.remove(&id.0);
                    self.removed.insert(id.0);
                }
            }
            // The caller has split a joint change into its parts.
            MemberChange::Joint(_) | MemberChange::LeaveJoint => {}
        }
        Ok(())
    }

    fn member(&mut self, id: MemberId) -> Result<&mut MemberInfo, ChangeRefused> {
        if self.is_removed(id) {
            return Err(ChangeRefused::Removed(id));
        }
        self.known.get_mut(&id.0).ok_or(ChangeRefused::Unknown(id))
    }

    fn check_urls(&self, id: MemberId, urls: &[PeerUrl]) -> Result<(), ChangeRefused> {
        let taken = self.known.iter().find(|(other, known)| {
            **other != id.0 && known.urls.iter().any(|url| urls.contains(url))
        });
        taken.map_or(Ok(()), |(other, _)| Err(ChangeRefused::UrlTaken(MemberId(*other))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(port: u16) -> Vec<PeerUrl> {
        vec![format!("http://127.0.0.1:{port}").parse().unwrap()]
    }

    fn copy(members: &Members) -> Members {
        let known = members.iter().map(|(id, info)| (id, info.clone()));
        Members::new(known, members.removed())
    }

    fn two() -> Members {
        let mut members = Members::default();
        let voter = MemberChange::AddVoter { id: MemberId(1), urls: urls(1) };
        let learner = MemberChange::AddLearner { id: MemberId(2), urls: urls(2) };
        members.apply(&[voter, learner], ChangeKind::Simple).unwrap();
        members
    }

    #[test]
    fn refuses_what_etcd_refuses() {
        let (one, two_, three) = (MemberId(1), MemberId(2), MemberId(3));
        let mut members = two();
        let add = MemberChange::AddVoter { id: three, urls: urls(3) };
        members.apply(&[add, MemberChange::Remove { id: three }], ChangeKind::Simple).unwrap();
        for (change, refused) in [
            (MemberChange::AddVoter { id: one, urls: urls(9) }, ChangeRefused::Exists(one)),
            (MemberChange::AddLearner { id: three, urls: urls(9) }, ChangeRefused::Removed(three)),
            (
                MemberChange::AddVoter { id: MemberId(4), urls: urls(2) },
                ChangeRefused::UrlTaken(two_),
            ),
            (MemberChange::Promote { id: one }, ChangeRefused::NotLearner(one)),
            (MemberChange::Promote { id: MemberId(4) }, ChangeRefused::Unknown(MemberId(4))),
            (MemberChange::Update { id: one, urls: urls(2) }, ChangeRefused::UrlTaken(two_)),
            (MemberChange::Update { id: three, urls: urls(2) }, ChangeRefused::Removed(three)),
            (MemberChange::Remove { id: MemberId(4) }, ChangeRefused::Unknown(MemberId(4))),
            (MemberChange::Remove { id: three }, ChangeRefused::Removed(three)),
        ] {
            let before = members.clone();
            let changes = std::slice::from_ref(&change);
            assert_eq!(members.apply(changes, ChangeKind::Simple), Err(refused), "{change:?}");
            assert_eq!(members, before);
        }
    }

    #[test]
    fn applies_all_of_a_joint_change_or_none() {
        let mut members = two();
        let good = MemberChange::Promote { id: MemberId(2) };
        let bad = MemberChange::Promote { id: MemberId(1) };
        assert!(members.apply(&[good.clone(), bad], ChangeKind::Joint).is_err());
        assert_eq!(members, two());
        members
            .apply(&[good, MemberChange::Remove { id: MemberId(1) }], ChangeKind::Joint)
            .unwrap();
        assert!(!members.is_removed(MemberId(1)));
        assert_eq!(copy(&members), members);
        assert_eq!(members.leave_joint(), [MemberId(1)]);
        let left: Vec<_> = members.iter().map(|(id, known)| (id.0, known.is_learner)).collect();
        assert_eq!(left, [(2, false)]);
        assert!(members.is_removed(MemberId(1)));
    }

    #[test]
    fn refuses_too_many_members() {
        let mut members = two();
        let add = |id| MemberChange::AddVoter { id: MemberId(id), urls: Vec::new() };
        let changes: Vec<_> = (3..=MEMBERS_MAX as u64).map(add).collect();
        members.apply(&changes, ChangeKind::Joint).unwrap();
        assert_eq!(members.apply(&[add(1000)], ChangeKind::Simple), Err(ChangeRefused::TooMany));
    }

    #[test]
    fn a_member_may_keep_its_address_in_an_update() {
        let mut members = two();
        let update = MemberChange::Update { id: MemberId(1), urls: urls(1) };
        members.apply(&[update], ChangeKind::Simple).unwrap();
        assert_eq!(copy(&members), members);
    }
}
