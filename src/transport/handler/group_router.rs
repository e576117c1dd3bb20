//! Passes messages and events to a handler for each raft group.
//!
//! The frames of groups are in `codec::groups`. `streams/held_groups.rs` holds the messages of a group that is not ready.

use crate::transport::{Event, MessageClass, MessageHandler, SnapshotReader};
use crate::{GroupId, MemberId};
use rustc_hash::FxHashMap;
use std::sync::{Arc, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::task::{Context, Poll, ready};
use std::{fmt, io};
use tokio::sync::watch;

type Handler<M> = Arc<dyn MessageHandler<M>>;

/// The handler of each group, and a channel whose closing ends the snapshots that the handler receives.
///
/// The first snapshot creates the channel, so that an idle group stays small.
type Groups<M> = FxHashMap<GroupId, (Handler<M>, OnceLock<watch::Sender<()>>)>;

/// The handler of a transport [with groups](crate::transport::TransportConfig::has_groups). Each group has a handler of its
/// own, which is written as for a transport without groups.
///
/// | a group's handler | gets |
/// |---|---|
/// | `message`, `save_snapshot` | the messages and snapshots of the group |
/// | `event` | the outcomes of the group's snapshots, each [`Event::Lost`] that names the group, and each [`Event::Gone`] |
/// | `poll_ready`, `poll_append_ready`, `poll_proposal_ready` | asked for appends and proposals only, as [`poll_group_ready`](MessageHandler::poll_group_ready) describes |
///
/// ```
/// use raftwire::raftpb::Message;
/// use raftwire::transport::{Driver, GroupRouter, Transport, TransportConfig};
/// use raftwire::{ClusterId, GroupId, MemberId};
/// use std::sync::Arc;
///
/// let driver = Driver::start()?;
/// let mut config = TransportConfig::new(MemberId(1), ClusterId(7));
/// config.has_groups = true;
/// let transport = Transport::<Message>::new(config)?;
/// let router = Arc::new(GroupRouter::new());
/// transport.start(router.clone(), driver.handle())?;
/// router.insert(GroupId(42), Arc::new(|from, message| println!("{from} sent {message:?}")));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct GroupRouter<M> {
    groups: RwLock<Groups<M>>,
    fallback: Option<Handler<M>>,
}

impl<M> GroupRouter<M> {
    /// Creates a router that drops the messages of unknown groups.
    #[must_use]
    pub fn new() -> Self {
        Self { groups: RwLock::default(), fallback: None }
    }

    /// Creates a router whose `fallback` gets all events, and the messages and snapshots of unknown groups.
    ///
    /// Its [`group_message`](MessageHandler::group_message) may create the group, and [`insert`](Self::insert) it.
    #[must_use]
    pub fn with_fallback(fallback: Arc<dyn MessageHandler<M>>) -> Self {
        Self { groups: RwLock::default(), fallback: Some(fallback) }
    }

    /// Sets the handler of a group, and returns the one that it had.
    pub fn insert(
        &self,
        group: GroupId,
        handler: Arc<dyn MessageHandler<M>>,
    ) -> Option<Arc<dyn MessageHandler<M>>> {
        let mut groups = self.write();
        let (old, end) = groups.remove(&group).unzip();
        groups.insert(group, (handler, end.unwrap_or_default()));
        old
    }

    /// Removes and returns the handler of a group. On another thread, it may still get a last call.
    ///
    /// The snapshots that arrive for the group fail.
    pub fn remove(&self, group: GroupId) -> Option<Arc<dyn MessageHandler<M>>> {
        self.write().remove(&group).map(|(old, _)| old)
    }

    fn read(&self) -> RwLockReadGuard<'_, Groups<M>> {
        self.groups.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Groups<M>> {
        self.groups.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a clone, so that the handler runs without the lock and may insert or remove groups.
    fn find(&self, group: GroupId) -> Option<Handler<M>> {
        self.read().get(&group).map(|(handler, _)| handler.clone())
    }

    fn for_snapshot(&self, group: GroupId) -> io::Result<Handler<M>> {
        let unknown = || io::Error::new(io::ErrorKind::NotFound, format!("no group {group}"));
        self.find(group).or_else(|| self.fallback.clone()).ok_or_else(unknown)
    }
}

impl<M: 'static> MessageHandler<M> for GroupRouter<M> {
    fn message(&self, from: MemberId, message: M) {
        self.group_message(from, GroupId(0), message);
    }

    fn group_message(&self, from: MemberId, group: GroupId, message: M) {
        match (self.find(group), &self.fallback) {
            (Some(handler), _) => handler.message(from, message),
            (None, Some(fallback)) => fallback.group_message(from, group, message),
            (None, None) => {}
        }
    }

    fn save_snapshot(
        &self,
        from: MemberId,
        snapshot: &M,
        database: &mut SnapshotReader,
    ) -> io::Result<()> {
        self.for_snapshot(database.group())?.save_snapshot(from, snapshot, database)
    }

    fn expect_snapshot(&self, group: GroupId) -> io::Result<Option<watch::Receiver<()>>> {
        let end = self
            .read()
            .get(&group)
            .map(|(_, end)| end.get_or_init(watch::Sender::default).subscribe());
        self.for_snapshot(group)?.expect_snapshot(group).map(|_| end)
    }

    fn lifts_ban(&self, from: MemberId, group: GroupId, message: &M) -> bool {
        self.find(group).is_some_and(|handler| handler.lifts_ban(from, group, message))
    }

    fn event(&self, event: &Event<'_>) {
        if event.is_traffic() {
            return self.fallback.iter().for_each(|fallback| fallback.event(event));
        }
        let handlers: Vec<_> = match event {
            Event::SnapshotWritten { group, .. } | Event::SnapshotLost { group, .. } => {
                self.find(*group).into_iter().collect()
            }
            Event::Lost { groups, .. } => groups.iter().filter_map(|it| self.find(*it)).collect(),
            Event::Gone { .. } => {
                self.read().values().map(|(handler, _)| handler.clone()).collect()
            }
            _ => Vec::new(),
        };
        handlers.iter().chain(&self.fallback).for_each(|handler| handler.event(event));
    }

    fn poll_group_ready(
        &self,
        from: MemberId,
        group: GroupId,
        class: MessageClass,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        let found = self.find(group);
        let Some(handler) = found.as_ref().or(self.fallback.as_ref()) else {
            return Poll::Ready(());
        };
        ready!(handler.poll_ready(from, cx));
        handler.poll_group_ready(from, group, class, cx)
    }
}

impl<M> Default for GroupRouter<M> {
    fn default() -> Self {
        Self::new()
    }
}

impl<M> fmt::Debug for GroupRouter<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupRouter").field("groups", &self.read().len()).finish_non_exhaustive()
    }
}
