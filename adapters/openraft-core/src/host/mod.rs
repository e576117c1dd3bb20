//! The port and the connections of a process, which all its groups share.
//!
//! Nothing here depends on the types of a raft.

pub(crate) mod calls;
pub(crate) mod config;
pub(crate) mod directory;
mod fallback;
pub(crate) mod groups;
pub(crate) mod handle;
mod heartbeats;
pub(crate) mod method;
mod names;

use crate::mutex::lock;
use crate::wire::forwarded::{Answer, READ, WRITE};
use config::adjust;
use directory::Directory;
use fallback::Fallback;
use groups::Groups;
use heartbeats::Heartbeats;
use names::Names;
use raftwire::raftpb::Message;
use raftwire::transport::{
    Call, CallError, CallErrorKind, Cleartext, GroupRouter, PeerUrl, SnapshotLimits, Transport,
    TransportConfig, TransportError,
};
use raftwire::{GroupId, MemberId};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::runtime::Handle;
use tokio::sync::Notify;

/// The state that a [`Host`](handle::Host) shares with its groups.
#[derive(Clone, Debug)]
pub(crate) struct SharedHost {
    pub(crate) id: MemberId,
    url: PeerUrl,
    pub(crate) transport: Transport<Message>,
    pub(crate) runtime: Handle,
    pub(crate) snapshot_limits: SnapshotLimits,
    pub(crate) call_bytes_max: usize,
    pub(crate) fallback: Arc<Fallback>,
    pub(crate) directory: Arc<Directory>,
    pub(crate) router: Arc<GroupRouter<Message>>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) heartbeats: Heartbeats,
    /// Whether a group has an old network.
    pub(crate) is_switching: Arc<AtomicBool>,
    stopped: Arc<Notify>,
}

/// Removes the groups of a host whose runtime ends before the host has stopped. A task holds it.
struct RemoveOnDrop(SharedHost);

impl RemoveOnDrop {
    async fn wait(&self) {
        self.0.stopped.notified().await;
    }
}

impl Drop for RemoveOnDrop {
    fn drop(&mut self) {
        self.0.remove_all();
    }
}

impl SharedHost {
    fn start(
        mut config: TransportConfig,
        listener: Option<TcpListener>,
    ) -> Result<Self, TransportError> {
        if config.id == MemberId(0) {
            return Err(TransportError::Config(
                "node u64::MAX and member 0 are reserved: use member_id of another node, \
                 or call HostConfig::id after without_id",
            ));
        }
        let no_url = TransportError::Config("set urls, so that a new node can answer its leader");
        let (id, url) = (config.id, config.urls.first().ok_or(no_url)?.clone());
        let no_runtime = |_| TransportError::Config("start a host within a tokio runtime");
        let runtime = Handle::try_current().map_err(no_runtime)?;
        adjust(&mut config);
        let names = Names::default();
        config.names = names.for_transport(config.names);
        let (snapshot_limits, call_bytes_max) = (config.snapshot_limits, config.call_bytes_max);
        let allows_both = config.cleartext == Cleartext::Allow;
        let transport = Transport::new(config)?;
        let directory =
            Arc::new(Directory::new(transport.clone(), id, url.is_tls(), allows_both, names));
        let groups = Arc::<Groups>::default();
        let fallback = Arc::new(Fallback::new(transport.clone(), groups.clone()));
        let router = Arc::new(GroupRouter::with_fallback(fallback.clone()));
        transport.start(router.clone(), &runtime)?;
        if let Err(error) = listener.map_or(Ok(()), |listener| transport.serve(listener)) {
            // The handler refers to the transport, so dropping it would not end its tasks.
            runtime.spawn(async move { transport.stop().await });
            return Err(error);
        }
        let (writers, readers) = (groups.clone(), groups.clone());
        transport.answer_ordered_calls(WRITE, move |calls| writers.write(calls));
        transport.answer_calls(READ, move |Call { group, .. }| {
            let forwarded = readers.forwarded(group).map(|(it, _)| it);
            async move {
                Ok(match forwarded {
                    Ok(forwarded) => forwarded.read().await,
                    Err(text) => Answer::refused(text, false).into_bytes(),
                })
            }
        });
        let (heartbeats, answers) = Heartbeats::new();
        let host = Self {
            id,
            url,
            transport,
            runtime,
            snapshot_limits,
            call_bytes_max,
            fallback,
            directory,
            router,
            groups,
            heartbeats,
            is_switching: Arc::default(),
            stopped: Arc::default(),
        };
        let guard = RemoveOnDrop(host.clone());
        host.runtime.spawn(async move {
            tokio::select! {
                biased;
                () = guard.wait() => {}
                () = answers => {}
            }
        });
        Ok(host)
    }

    /// Returns whether a call to `member` is useless. Only a peer is dialed again and again, so only its verdict is current.
    fn is_old_peer(&self, member: MemberId) -> bool {
        self.needs_old_network(member) && self.transport.peer(member).is_some()
    }

    /// Returns whether the peer is old and not cut off. During a test's cut, the application must not use its old network.
    fn needs_old_network(&self, member: MemberId) -> bool {
        self.transport.is_old_peer(member) == Some(true)
            && self.transport.is_presumed_old(member) == Some(true)
    }

    pub(crate) fn detect_old_peers(&self) {
        self.is_switching.store(true, Relaxed);
        self.transport.detect_old_peers();
    }

    /// Returns whether `member` needs the old network, or the first lookup of its name is slow.
    pub(crate) fn is_presumed_old(&self, member: MemberId) -> bool {
        self.transport.is_presumed_old(member) == Some(true)
            && self.transport.peer(member).is_some()
    }

    /// Returns whether a call was not sent because its node is old.
    pub(crate) fn has_met_old_peer(&self, error: &CallError) -> bool {
        matches!(error.kind, CallErrorKind::Connection(_))
            && !error.may_have_run
            && self.needs_old_network(error.peer)
    }

    fn remove(&self, group: GroupId) {
        self.close_inbox(group);
        lock(&self.groups.all).remove(&group);
        self.router.remove(group);
        self.directory.forget(group);
    }

    /// Ends the requests to the node of a group, if that node has its own inbox.
    pub(crate) fn close_inbox(&self, group: GroupId) {
        let inbox = lock(&self.groups.all).get(&group).map(|it| it.inbox);
        if let Some(inbox) = inbox.filter(|inbox| *inbox != group) {
            self.router.remove(inbox);
            lock(&self.groups.inboxes).retain(|_, other| *other != group);
        }
    }

    /// Each group refers to its raft, and the raft to this host. This ends those cycles.
    fn remove_all(&self) {
        let groups: Vec<_> = lock(&self.groups.all).keys().copied().collect();
        groups.into_iter().for_each(|group| self.remove(group));
        self.stopped.notify_one();
    }
}
