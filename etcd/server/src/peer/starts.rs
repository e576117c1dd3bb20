//! Makes sure that the other members know when one has started, also after they were killed.
//!
//! A member with an empty directory asks the others whether it has run before. They list it with
//! client URLs once they have applied the entry that publishes them. Two gaps remain after that:
//!
//! | gap | closed by |
//! |---|---|
//! | a killed member has the entry, but neither its database nor its commit index on disk covers it | [`answer_members`] also lists what the log has |
//! | a quorum has committed the entry, and another member lacks it | [`CurrentPeers::await_listed`] waits for the others |

use super::CurrentPeers;
use crate::member::Member;
use crate::state::{MemberAttributes, go_json};
use raftwire_consensus::json::MemberJson;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a list of members waits for the replay of the log. The member that asks waits for 1 s.
const REPLAY_TIME_MAX: Duration = Duration::from_millis(500);
/// How long a new member waits until the others list it.
const LISTING_TIME_MAX: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(5);

/// What the log had at the start, beyond the database.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogAtStart {
    /// The members that have published themselves. Such an entry proves a start even if it is not committed.
    pub(crate) started: BTreeMap<u64, MemberAttributes>,
    /// The index of the last committed change of members.
    pub(crate) last_change: u64,
}

/// Returns the list of members, with what the log had at the start. So a restart forgets nothing.
pub(super) async fn answer_members(member: &Member, unapplied: &LogAtStart) -> Option<String> {
    let replayed = async {
        while member.node.with_status(|status| status.applied) < unapplied.last_change {
            sleep(PAUSE).await;
        }
    };
    timeout(REPLAY_TIME_MAX, replayed).await.ok()?;
    let mut members = member.cluster().members_json();
    for member in members.iter_mut().filter(|member| !member.has_started()) {
        if let Some(attributes) = unapplied.started.get(&member.id).cloned() {
            (member.name, member.client_urls) = (attributes.name, attributes.client_urls);
        }
    }
    Some(go_json(&members) + "\n")
}

impl CurrentPeers {
    /// Waits until each member that answers lists this one as started, but only for a moment.
    pub(crate) async fn await_listed(&self) {
        let is_this = |it: &MemberJson| it.id == self.member.id.0 && it.has_started();
        let listed = async {
            while !self.lists().await.iter().all(|(_, list)| list.iter().any(is_this)) {
                sleep(PAUSE).await;
            }
        };
        // A quorum is enough to serve.
        let _ = timeout(LISTING_TIME_MAX, listed).await;
    }
}
