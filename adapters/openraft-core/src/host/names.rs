//! Turns the transport's ids back into those of the application, for logs, errors and metrics.

use crate::mutex::lock;
use crate::wire::id::{NodeId, member_id, member_of, to_number};
use raftwire::MemberId;
use raftwire::transport::internal::MemberNames;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};

/// Maps members to the ids of their nodes, for ids that are not numbers.
///
/// The map has its own lock, because the transport looks up names while the directory is locked.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names(Arc<Mutex<HashMap<MemberId, String>>>);

/// Removes one entry from [`Names`] when it is dropped.
#[derive(Debug)]
pub(crate) struct Name(Names, MemberId);

impl Names {
    pub(crate) fn add(&self, member: MemberId, node: &impl NodeId) -> Option<Name> {
        let text = to_number(node).is_none().then(|| node.to_string())?;
        lock(&self.0).insert(member, text);
        Some(Name(self.clone(), member))
    }

    /// Returns these names for the transport. `others` names the members that no membership has named yet.
    pub(crate) fn for_transport(&self, others: MemberNames) -> MemberNames {
        let (names, others) = (self.clone(), if others.are_own() { others } else { numbers() });
        MemberNames::new(move |member| {
            let text = lock(&names.0).get(&member).cloned();
            text.unwrap_or_else(|| others.of(member))
        })
    }
}

/// Shows each member as a decimal number. For a node whose id is a string, that number is the string's hash.
pub(crate) fn numbers() -> MemberNames {
    MemberNames::new(|member| member_id(member.0).0.to_string())
}

/// Shows the host's own node by its text, and all others as [`numbers`].
pub(crate) fn with_own(node: String) -> MemberNames {
    let (own, others) = (member_of(&node), numbers());
    MemberNames::new(move |member| if member == own { node.clone() } else { others.of(member) })
}

impl Drop for Name {
    fn drop(&mut self) {
        lock(&self.0.0).remove(&self.1);
    }
}
