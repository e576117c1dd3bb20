//! Counts what each group has in a send queue, so that no group takes it all.
//!
//! No group can starve another while the queue is short. So the first bytes of a queue are not counted, which saves a
//! hash look-up for most messages.
//! The map has a group only while the queue has counted messages of that group.
//!
//! `queue/locked.rs` asks for the shares, and chooses the lanes.

use crate::GroupId;
use crate::transport::{QueueLevel, QueueLimits};
use rustc_hash::FxHashMap;
use std::collections::hash_map::Entry;

/// Returns how many bytes a lane may hold before its messages are counted by group. By default that is 128 KiB, or about 14,000 heartbeats.
pub(super) fn unshared_bytes(limits: &QueueLimits) -> usize {
    (limits.bytes_max / 512).min(limits.messages_max.saturating_mul(32)).min(128 << 10)
}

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
    #[inline]
    pub(super) fn has_room(self, level: QueueLevel, limits: &QueueLimits) -> bool {
        self.messages < limits.messages_max
            && self.bytes < limits.bytes_max.saturating_sub(level.bytes)
    }
}

/// The shares of all groups in one lane.
#[derive(Debug, Default)]
pub(super) struct Shares(FxHashMap<GroupId, Share>);

impl Shares {
    #[inline]
    pub(super) fn of(&self, group: GroupId) -> Share {
        if self.0.is_empty() { Share::default() } else { self.find(group) }
    }

    #[inline(never)]
    fn find(&self, group: GroupId) -> Share {
        self.0.get(&group).copied().unwrap_or_default()
    }

    pub(super) fn add(&mut self, group: GroupId, bytes: usize) {
        let share = self.0.entry(group).or_default();
        share.messages += 1;
        share.bytes += bytes;
    }

    /// Subtracts the messages of a written batch, each with its group and its bytes.
    pub(super) fn subtract(&mut self, messages: &[(GroupId, usize)]) {
        for &(group, bytes) in messages {
            let Entry::Occupied(mut entry) = self.0.entry(group) else { continue };
            let share = entry.get_mut();
            share.messages -= 1;
            share.bytes -= bytes;
            if share.messages == 0 {
                entry.remove();
            }
        }
    }

    /// Frees the memory that an earlier burst has needed.
    pub(super) fn shrink(&mut self) {
        self.0.shrink_to_fit();
    }
}
