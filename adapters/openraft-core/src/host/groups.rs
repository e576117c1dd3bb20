//! The groups of a host.

use super::calls::Calls;
use crate::mutex::lock;
use crate::wire::forwarded::Answer;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use raftwire::GroupId;
use raftwire::transport::Call;
use rustc_hash::FxHashMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// The leader's side of a forwarder.
pub(crate) trait Forwarded: Send + Sync {
    /// Accepts writes from another node. The method must consume all of `calls`.
    ///
    /// Each write holds a clone of `open` until it is answered.
    fn write(&self, calls: &mut dyn Iterator<Item = Call>, open: &OpenWrite);

    fn read(&self) -> BoxFuture<'_, Bytes>;
}

/// Keeps the forwarder alive until the write of another node is answered.
pub(crate) type OpenWrite = Arc<oneshot::Sender<()>>;

pub(crate) struct Group {
    pub(crate) calls: Arc<Calls>,
    /// The group of the transport in which requests arrive. A node whose id differs from that of its host has a separate one.
    pub(crate) inbox: GroupId,
    /// Takes the writes and reads of other nodes. The receiver learns when the last [`OpenWrite`] is dropped.
    forwarded: Option<(Arc<dyn Forwarded>, OpenWrite, oneshot::Receiver<()>)>,
    /// Each task keeps an earlier forwarder until it has answered its writes. The tasks end with the group.
    replaced: JoinSet<()>,
}

impl Group {
    pub(crate) fn new(calls: Arc<Calls>, inbox: GroupId) -> Self {
        Self { calls, inbox, forwarded: None, replaced: JoinSet::new() }
    }

    pub(crate) fn forward_to(&mut self, forwarded: Arc<dyn Forwarded>, runtime: &Handle) {
        while self.replaced.try_join_next().is_some() {}
        let (open, closed) = oneshot::channel();
        if let Some((old, _, closed)) = self.forwarded.replace((forwarded, open.into(), closed)) {
            let keep = async move {
                let _ = closed.await;
                drop(old);
            };
            self.replaced.spawn_on(keep, runtime);
        }
    }
}

#[derive(Default)]
pub(crate) struct Groups {
    pub(crate) all: Mutex<FxHashMap<GroupId, Group>>,
    /// The group for the inbox of each known node that has its own, also on other hosts.
    pub(crate) inboxes: Mutex<FxHashMap<GroupId, GroupId>>,
}

impl Groups {
    /// Passes each write to the forwarder of its group, or refuses it. Consecutive writes of a group need only one look-up.
    pub(crate) fn write(&self, calls: impl Iterator<Item = Call>) {
        let mut calls = calls.peekable();
        while let Some(inbox) = calls.peek().map(|call| call.group) {
            let mut run = std::iter::from_fn(|| calls.next_if(|call| call.group == inbox));
            match self.forwarded(inbox) {
                Ok((forwarded, open)) => forwarded.write(&mut run, &open),
                Err(text) => {
                    let refusal = Answer::refused(text, false).into_bytes();
                    run.for_each(|call| call.answer(Ok(refusal.clone())));
                }
            }
        }
    }

    /// Returns the forwarder of the node with this inbox, or why there is none.
    pub(crate) fn forwarded(
        &self,
        inbox: GroupId,
    ) -> Result<(Arc<dyn Forwarded>, OpenWrite), String> {
        let group = lock(&self.inboxes).get(&inbox).copied().unwrap_or(inbox);
        match lock(&self.all).get(&group) {
            Some(Group { inbox: other, .. }) if *other != inbox => Err(no_such_node(group)),
            Some(Group { forwarded: Some((it, open, _)), .. }) => Ok((it.clone(), open.clone())),
            _ => Err(format!("group {} has not called Network::forwarder", group.0)),
        }
    }
}

pub(crate) fn no_such_node(group: GroupId) -> String {
    let causes = "it was replaced, or has not called Network::with_replica";
    format!("its host has no such replica of group {}: {causes}", group.0)
}

impl fmt::Debug for Groups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(lock(&self.all).keys()).finish()
    }
}
