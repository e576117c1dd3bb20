//! Counts votes and acknowledgements.
//!
//! During a joint change there are two sets of voters, and a decision needs a majority of each. An
//! empty set agrees to everything, so that a single set needs no special case.

use raftwire::MemberId;

/// The result of a vote. During a joint change, the lower result of the two sets counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum VoteResult {
    Lost,
    Pending,
    Won,
}

/// With more voters than this, counting allocates.
const VOTERS_ON_STACK: usize = 8;

const fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// Returns the highest index that a majority of `voters` has acknowledged.
pub(crate) fn majority_index(voters: &[MemberId], acked: impl Fn(MemberId) -> u64) -> u64 {
    let count = voters.len();
    if count == 0 {
        return u64::MAX;
    }
    let (mut stack, mut heap) = ([0; VOTERS_ON_STACK], Vec::new());
    let indexes = if count <= VOTERS_ON_STACK {
        &mut stack[..count]
    } else {
        heap.resize(count, 0);
        &mut heap[..]
    };
    for (index, voter) in indexes.iter_mut().zip(voters) {
        *index = acked(*voter);
    }
    indexes.sort_unstable();
    indexes[count - majority(count)]
}

/// Returns the result of a vote among `voters`. `vote` returns `None` for a missing vote.
pub(crate) fn vote_result(
    voters: &[MemberId],
    vote: impl Fn(MemberId) -> Option<bool>,
) -> VoteResult {
    if voters.is_empty() {
        return VoteResult::Won;
    }
    let count = |wanted| voters.iter().filter(|voter| vote(**voter) == wanted).count();
    let (granted, missing) = (count(Some(true)), count(None));
    if granted >= majority(voters.len()) {
        VoteResult::Won
    } else if granted + missing >= majority(voters.len()) {
        VoteResult::Pending
    } else {
        VoteResult::Lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire_testkit::raft_script::{Command, commands, scripts};

    fn ids(count: u64) -> Vec<MemberId> {
        (1..=count).map(MemberId).collect()
    }

    #[test]
    fn counts_as_defined() {
        // All combinations of three indexes for up to five voters, and one large group.
        for count in 0..=5 {
            for mut code in 0..3_u64.pow(u32::try_from(count).unwrap()) {
                let mut acked = Vec::new();
                for _ in 0..count {
                    acked.push(code % 3);
                    code /= 3;
                }
                assert_index(&acked);
            }
        }
        assert_index(&(0..21).map(|number| number * 7 % 21).collect::<Vec<_>>());
    }

    fn assert_index(acked: &[u64]) {
        let of = |id: MemberId| acked[usize::try_from(id.0).unwrap() - 1];
        let is_on_majority =
            |index: &u64| 2 * acked.iter().filter(|it| *it >= index).count() > acked.len();
        let expected = (0..=21).rev().find(is_on_majority).unwrap_or(u64::MAX);
        assert_eq!(majority_index(&ids(acked.len() as u64), of), expected, "{acked:?}");
    }

    #[test]
    #[ignore = "needs the folder RAFT_MODULE"]
    fn agrees_with_the_scripts_of_gos_raft() {
        for path in scripts("quorum/testdata") {
            for command in commands(&path) {
                let result = run(&command);
                assert_eq!(command.expected.lines().last(), Some(&result[..]), "{}", command.at);
            }
        }
    }

    fn run(command: &Command) -> String {
        let voters = |key| -> Vec<MemberId> {
            let numbers = command.values(key).iter().filter(|value| *value != "zero");
            numbers.map(|value| value.parse().unwrap()).collect()
        };
        let (one, other) = (voters("cfg"), voters("cfgj"));
        let mut all: Vec<MemberId> = Vec::new();
        for id in one.iter().chain(&other) {
            if !all.contains(id) {
                all.push(*id);
            }
        }
        let value = |key, id| {
            let position = all.iter().position(|other| *other == id).unwrap();
            command.values(key)[position].clone()
        };
        if command.name == "vote" {
            let vote = |id| match &value("votes", id)[..] {
                "_" => None,
                vote => Some(vote == "y"),
            };
            let result = vote_result(&one, vote).min(vote_result(&other, vote));
            return format!("Vote{result:?}");
        }
        let acked = |id| value("idx", id).parse().unwrap_or(0);
        match majority_index(&one, acked).min(majority_index(&other, acked)) {
            u64::MAX => "<empty majority quorum>∞".to_owned(),
            index => index.to_string(),
        }
    }
}
