//! The messages that a queue has lost and not reported yet.

use super::batch::Batch;
use crate::GroupId;
use crate::transport::MessageClass;
use crate::transport::report::message_class::ClassCounts;
use std::collections::BTreeSet;

/// How many messages of each class are lost, and whose they were.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    pub(crate) counts: ClassCounts,
    groups: BTreeSet<(MessageClass, GroupId)>,
}

impl Losses {
    pub(super) fn add(&mut self, batch: &Batch) {
        self.counts.add_all(batch.counts());
        self.groups.extend(batch.groups.iter().map(|&(group, class)| (class, group)));
    }

    /// Returns each group that has lost a message of `class`.
    pub(crate) fn groups(&self, class: MessageClass) -> Vec<GroupId> {
        // A stream without groups does not record them.
        if self.groups.is_empty() {
            return vec![GroupId(0)];
        }
        self.groups.iter().filter(|(it, _)| *it == class).map(|(_, group)| *group).collect()
    }
}
