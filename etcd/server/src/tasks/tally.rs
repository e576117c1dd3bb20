//! Decides whose data is wrong when the answers of the members differ.

use crate::member::Member;
use crate::peer::PeerHash;
use raftwire::MemberId;
use raftwire_mvcc::HashKv;
use raftwire_mvcc::messages::RangeRequest;

/// The result of a comparison.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Tally {
    /// Whether more than half of the voters, and at least two, have the same answer.
    pub(super) has_majority: bool,
    /// The members that disagree with the majority. If there is no majority, those that disagree with this member.
    pub(super) suspects: Vec<MemberId>,
}

impl Tally {
    /// Compares the answer of this member with those that the others have given.
    pub(super) fn new<T: PartialEq>(
        member: &Member,
        own: T,
        others: impl IntoIterator<Item = (MemberId, T)>,
    ) -> Self {
        let answers: Vec<_> = [(member.id, own)].into_iter().chain(others).collect();
        Self::count(&member.status().voters, &answers)
    }

    /// Compares etcd's hashes. Those from before different compactions cannot be compared.
    pub(super) fn of_hashes(member: &Member, own: HashKv, others: &[PeerHash]) -> Self {
        Self::new(member, own.hash, comparable(own, others).map(|(id, other)| (id, other.hash)))
    }

    /// Counts the answers, of which the first is that of this member.
    fn count<T: PartialEq>(voters: &[u64], answers: &[(MemberId, T)]) -> Self {
        let votes = |answer: &T| {
            answers.iter().filter(|(id, other)| other == answer && voters.contains(&id.0)).count()
        };
        let majority = answers.iter().find(|(_, answer)| votes(answer) > (voters.len() / 2).max(1));
        let right = majority.or_else(|| answers.first()).map(|(_, answer)| answer);
        let suspects = answers.iter().filter(|(_, answer)| Some(answer) != right);
        Self { has_majority: majority.is_some(), suspects: suspects.map(|(id, _)| *id).collect() }
    }

    /// Returns whether the majority has other data than a member.
    pub(super) fn outvotes(&self, id: MemberId) -> bool {
        self.has_majority && self.suspects.contains(&id)
    }

    /// Returns the suspects for a line of the log.
    pub(super) fn names(&self) -> String {
        self.suspects.iter().map(MemberId::to_string).collect::<Vec<_>>().join(",")
    }
}

pub(super) fn answered(hashes: &[PeerHash]) -> impl Iterator<Item = (MemberId, HashKv)> {
    hashes.iter().filter_map(|(id, hash)| Some((*id, hash.ok()?)))
}

/// Returns the hashes that must be the same as `own`.
pub(super) fn comparable(
    own: HashKv,
    others: &[PeerHash],
) -> impl Iterator<Item = (MemberId, HashKv)> {
    answered(others).filter(move |(_, other)| other.compact_revision == own.compact_revision)
}

/// Returns whether any key exists. If none does, the hashes of healthy members may differ, because etcd then also
/// hashes the rows that a compaction has not removed yet.
pub(super) async fn has_keys(member: &Member, revision: i64) -> Option<bool> {
    let (store, key, range_end) = (member.store().clone(), "\0".into(), "\0".into());
    let all = RangeRequest { key, range_end, revision, count_only: true, ..Default::default() };
    Some(member.budgets.hashes.run(move || store.range(&all)).await.ok()?.ok()?.count > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_all_voters_decides() {
        // The members have the ids 1, 2, and so on. `-` is no answer.
        let cases: [(&[u64], &str, bool, &[u64]); 10] = [
            (&[1, 2, 3], "aaa", true, &[]),
            (&[1, 2, 3], "baa", true, &[1]),
            (&[1, 2, 3], "aab", true, &[3]),
            (&[1, 2, 3], "ab-", false, &[2]),
            (&[1, 2, 3], "abc", false, &[2, 3]),
            (&[1, 2], "ab", false, &[2]),
            (&[1, 2, 3, 4, 5], "abb--", false, &[2, 3]),
            // The answers of learners do not count for a majority. One voter alone is no majority against a learner.
            (&[1, 2], "abbb", false, &[2, 3, 4]),
            (&[2], "ab", false, &[2]),
            (&[2, 3], "abb", true, &[1]),
        ];
        for (voters, text, has_majority, suspects) in cases {
            let answers = (1..).map(MemberId).zip(text.chars()).filter(|(_, it)| *it != '-');
            let suspects = suspects.iter().copied().map(MemberId).collect();
            let tally = Tally::count(voters, &answers.collect::<Vec<_>>());
            assert_eq!(tally, Tally { has_majority, suspects }, "{text}");
        }
    }
}
