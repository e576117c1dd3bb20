//! The last events, for watchers that begin in the past.

use crate::event::{Action, Event};
use crate::path;
use std::collections::VecDeque;
use std::sync::Arc;

/// How many events the history keeps, as in etcd.
pub(crate) const EVENTS_MAX: usize = 1000;

/// The history keeps fewer events if their JSON would be longer than this. Each dump has all of them.
const BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    /// One event for each index, oldest first.
    pub(crate) events: VecDeque<Arc<Event>>,
    /// The position of the oldest event in etcd's ring of [`EVENTS_MAX`] places.
    pub(crate) front: usize,
    bytes: usize,
}

impl History {
    pub(crate) fn push(&mut self, event: Arc<Event>) {
        self.bytes += event.bytes;
        while self.events.len() >= EVENTS_MAX || self.bytes > BYTES_MAX {
            let Some(oldest) = self.events.pop_front() else { break };
            self.bytes -= oldest.bytes;
            self.front = (self.front + 1) % EVENTS_MAX;
        }
        self.events.push_back(event);
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn first_index(&self) -> u64 {
        self.events.front().map_or(0, |event| event.index)
    }

    pub(crate) fn last_index(&self) -> u64 {
        self.events.back().map_or(0, |event| event.index)
    }

    /// Returns the first event from the index `since` on that concerns a watcher of the clean path `watched`.
    ///
    /// etcd's rules differ from those for new events. Hidden keys count here, and so does the deletion of any directory
    /// whose path is a prefix of the watched one.
    pub(crate) fn find(
        &self,
        watched: &[u8],
        is_recursive: bool,
        since: u64,
    ) -> Option<&Arc<Event>> {
        let first = self.events.partition_point(|event| event.index < since);
        self.events.range(first..).filter(|event| !event.is_refresh).find(|event| {
            let path = &*event.node.path;
            let removes_dir =
                matches!(event.action, Action::Delete | Action::Expire) && event.node.is_dir;
            path == watched
                || (is_recursive && path::below(watched, path).is_some())
                || (removes_dir && watched.starts_with(path))
        })
    }
}
