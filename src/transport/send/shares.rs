//! Counts what each group has in a send queue, so that no group takes it all.
//!
//! A group is known here only while it has queued messages.
//!
//! `queue.rs` holds the messages, and chooses their lanes.

use crate::GroupId;
use crate::transport::MessageClass;
use crate::transport::{QueueLevel, QueueLimits};
use rustc_hash::FxHashMap;
use std::collections::hash_map::Entry;

/// The queued messages of one group.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Share {
    pub(super) messages: usize,
    pub(super) bytes: usize,
}

impl Share {
    /// Whether the group may queue another message in a lane with this `level`.
    ///
    /// One busy group gets half of the lane, two get a third each, and so on. As much stays free for the others.
    pub(super) fn has_room(self, level: QueueLevel, limits: &QueueLimits) -> bool {
        self.messages < limits.messages_max
            && self.bytes < limits.bytes_max.saturating_sub(level.bytes)
    }

    /// Subtracts a message. Returns whether it was the last one.
    fn subtract(&mut self, bytes: usize) -> bool {
        self.messages -= 1;
        self.bytes -= bytes;
        self.messages == 0
    }
}

/// The shares of all groups in one lane.
#[derive(Debug, Default)]
pub(super) struct Shares {
    /// The share of one group, which is kept outside of `others`. So a lane with one message at a time never uses that map.
    first: Option<(GroupId, Share)>,
    others: FxHashMap<GroupId, Share>,
}

impl Shares {
    #[inline]
    pub(super) fn of(&self, group: GroupId) -> Share {
        match self.first {
            Some((first, share)) if first == group => share,
            _ => self.others.get(&group).copied().unwrap_or_default(),
        }
    }

    #[inline]
    pub(super) fn add(&mut self, group: GroupId, bytes: usize) {
        if self.first.is_none() && self.others.is_empty() {
            self.first = Some((group, Share::default()));
        }
        let share = match &mut self.first {
            Some((first, share)) if *first == group => share,
            _ => self.others.entry(group).or_default(),
        };
        share.messages += 1;
        share.bytes += bytes;
    }

    /// Subtracts the messages of a written batch, each with its group, its class and its bytes.
    pub(super) fn subtract(&mut self, messages: &[(GroupId, MessageClass, usize)]) {
        for &(group, _, bytes) in messages {
            if let Some((_, share)) = self.first.as_mut().filter(|first| first.0 == group) {
                if share.subtract(bytes) {
                    self.first = None;
                }
            } else if let Entry::Occupied(mut entry) = self.others.entry(group)
                && entry.get_mut().subtract(bytes)
            {
                entry.remove();
            }
        }
    }

    /// Frees the memory that an earlier burst has needed.
    pub(super) fn shrink(&mut self) {
        self.others.shrink_to_fit();
    }
}
