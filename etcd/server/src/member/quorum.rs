//! Refuses changes of the members that would endanger the quorum, as etcd does.

use super::handle::Member;
use crate::error::Error;
use raftwire::MemberId;
use std::time::Duration;

/// A member counts once it has been connected for this time.
const CONNECTED_MIN: Duration = Duration::from_secs(5);

/// The members with a vote.
struct Voters {
    /// Their number.
    all: usize,
    /// How many have ever started.
    started: usize,
    /// How many this member is connected to, itself included.
    connected: usize,
}

/// Counts the voters without `except`.
fn voters(member: &Member, except: Option<MemberId>) -> Voters {
    let own = member.status().id;
    let mut voters = Voters { all: 0, started: 0, connected: 0 };
    for voter in member.cluster().members() {
        let id = MemberId(voter.id);
        if voter.is_learner || Some(id) == except {
            continue;
        }
        let connected = member.node.connected_for(id);
        voters.all += 1;
        voters.started += usize::from(!voter.name.is_empty());
        voters.connected +=
            usize::from(id == own || connected.is_some_and(|time| time >= CONNECTED_MIN));
    }
    voters
}

/// Checks that a quorum is left when a new member has been added, but has not started.
pub(crate) fn check_addition(member: &Member, is_learner: bool) -> Result<(), Error> {
    let voters = voters(member, None);
    // A single member is in danger in any case.
    if !member.config.protects_quorum || voters.all == 1 {
        return Ok(());
    }
    let quorum = quorum(voters.all + 1);
    if !is_learner && voters.started < quorum {
        return Err(Error::NotEnoughStarted);
    }
    if voters.connected < quorum { Err(Error::Unhealthy) } else { Ok(()) }
}

/// Checks that a quorum is left without `id`.
pub(crate) fn check_removal(member: &Member, id: MemberId) -> Result<(), Error> {
    let voters = voters(member, Some(id));
    let status = member.status();
    if !member.config.protects_quorum || !status.voters.contains(&id.0) {
        return Ok(());
    }
    let quorum = quorum(voters.all);
    if voters.started < quorum {
        return Err(Error::NotEnoughStarted);
    }
    // A member that is down may always go.
    let is_down = id != status.id && member.node.connected_for(id).is_none();
    if voters.connected < quorum && !is_down { Err(Error::Unhealthy) } else { Ok(()) }
}

fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}
