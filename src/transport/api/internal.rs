//! For raftwire's own adapters, tools and tests. These items may change in any release.

use crate::error::EncodeErrorKind::{Entries, Limit};
use crate::raftpb::RaftMessage;
use crate::transport::calls::Call;
use crate::transport::calls::handlers::CallHandler;
use crate::transport::calls::ordered::Ordered;
use crate::transport::peer::contact::{KindChange, Membership, dial_details};
use crate::transport::report::call_error::{CallError, CallErrorKind, Texts};
use crate::transport::send::PipelineLane;
use crate::transport::{
    Burst, ConnectionError, QueueLimits, SendError, SnapshotLimits, StreamKind, Transport,
    TransportConfig, TransportMessage, lock,
};
use crate::{GroupId, MemberId};
use bytes::Bytes;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use tokio::time::Instant;

pub use crate::transport::calls::ordered::{CallResult, OrderedCaller};
pub use crate::transport::calls::replies::Answers;
pub use crate::transport::net::proxy::{Dialer, Purpose, Via};
pub use crate::transport::net::timer::LazyTimer;
pub use crate::transport::peer::outlet::{AppendWay, Outlet, PeerLifetime};
#[cfg(feature = "compression")]
pub use crate::transport::protocol::compression::Decompressor;
pub use crate::transport::report::names::MemberNames;
pub use crate::transport::send::deferral::{Commits, Deferral};
pub use crate::transport::send::queue::Sending;

#[doc(hidden)]
impl<M> Transport<M> {
    /// Returns the settings, for the adapters.
    #[must_use]
    pub fn config(&self) -> &TransportConfig {
        &self.config
    }

    /// Returns whether a peer is still reading appends that this member has sent.
    ///
    /// This covers appends in HTTP requests, and the first `written_bytes` of the stream.
    #[must_use]
    pub fn is_reading_appends(&self, peer: MemberId, written_bytes: u64) -> bool {
        let within = self.config.timeouts.write;
        self.peers.find(peer).is_some_and(|it| {
            let has_posted = it.pipeline(PipelineLane::Append).level().bytes > 0;
            it.progress.is_reading_appends(written_bytes, within)
                || (has_posted && it.progress.is_reading_posts(within))
        })
    }

    /// Returns whether a heartbeat would be sent at once. Without a stream, it waits one round trip for each earlier heartbeat.
    #[must_use]
    pub fn is_ready_for_heartbeat(&self, peer: MemberId) -> bool {
        self.peers.find(peer).is_some_and(|it| {
            let lane = it.pipeline(PipelineLane::Control);
            it.queue(StreamKind::Message).is_open() || lane.is_open() && lane.level().messages == 0
        })
    }

    /// Returns whether the appends to a peer may be deferred while it is a straggler.
    #[must_use]
    pub fn may_defer(&self, peer: MemberId) -> bool {
        self.peers.find(peer).is_some_and(|peer| peer.may_defer())
    }

    /// Returns the text of `error` with the peer, and with the size and the setting of a limit.
    #[must_use]
    pub fn explain(&self, peer: MemberId, error: SendError) -> String {
        let advice = match error {
            SendError::QueueFull => {
                let QueueLimits { messages_max, bytes_max } = self.config.queue;
                let SnapshotLimits { sending_max, waiting_bytes_max, .. } =
                    self.config.snapshot_limits;
                format!(
                    ": the limit is {messages_max} messages or {bytes_max} bytes (TransportConfig::queue), \
                     and {sending_max} snapshots with {waiting_bytes_max} bytes of waiting ones (snapshot_limits)"
                )
            }
            SendError::Encode(error) if matches!(error.kind, Limit { .. } | Entries { .. }) => {
                " (TransportConfig::codec.limits on all members)".to_owned()
            }
            _ => String::new(),
        };
        format!("cannot send to member {}: {error}{advice}", self.config.names.of(peer))
    }

    /// Returns a suffix for the text of `error`, with the peer's address and both values of a differing setting. It is empty without an adapter.
    #[must_use]
    pub fn dial_details(&self, peer: MemberId, error: &ConnectionError) -> String {
        let is_wanted = self.config.names.are_own() && error.fault().is_some();
        let Some(peer) = self.peers.receiver(peer).filter(|_| is_wanted) else {
            return String::new();
        };
        let urls = peer.contact().urls();
        dial_details(&urls, peer.difference(error, &self.config).as_deref())
    }

    /// Like [`is_old_peer`](Self::is_old_peer), but also returns true while the first lookup of the peer's name is slow.
    ///
    /// The old network does its own lookup. Raft would time out if the two lookups ran one after the other.
    #[must_use]
    pub fn is_presumed_old(&self, peer: MemberId) -> Option<bool> {
        let peer = self.peers.receiver(peer).filter(|_| self.peers.detection.is_on())?;
        // During a cut, the adapter must give its messages to this transport, which drops them.
        if peer.is_cut() { Some(false) } else { peer.contact().is_presumed_old() }
    }

    /// Waits until [`is_presumed_old`](Self::is_presumed_old) differs from `known`, and returns the new value.
    pub async fn presumed_old_changed(&self, peer: MemberId, known: Option<bool>) -> Option<bool> {
        loop {
            let changed = self.peers.detection.changed.notified();
            match self.is_presumed_old(peer) {
                now if now == known => changed.await,
                now => return now,
            }
        }
    }

    /// Says whether a membership names `member`. If none does, the transport forgets it once it is silent or unused.
    ///
    /// It does not do so at once, because a leader that removes itself needs answers until that change is committed.
    pub fn set_named(&self, member: MemberId, is_named: bool) {
        match is_named {
            true => drop(self.peers.confirm_peer(member)),
            false => self.peers.change_kind(member, KindChange::Released),
        }
    }

    /// Sets whether the streams with `member` stay open while it gets no messages.
    ///
    /// With more than six such peers, the transport closes idle streams anyway.
    pub fn set_watched(&self, member: MemberId, is_watched: bool) {
        if let Some(peer) = self.peers.receiver(member) {
            peer.rest.is_unwatched.store(!is_watched, Ordering::SeqCst);
        }
    }

    /// Returns whether `member` is banned by [`remove_peer`](Self::remove_peer).
    #[must_use]
    pub fn is_banned(&self, member: MemberId) -> bool {
        self.peers.membership(member) == Membership::Removed
    }
}

#[doc(hidden)]
impl<M: TransportMessage> Transport<M> {
    /// Sets a handler that gets its calls in the order of their arrival, in the task of their connection.
    /// Consecutive calls that arrive together form one batch. A batch may contain canceled calls, so check [`Call::is_open`].
    ///
    /// The handler must not block, because the caller's other connections wait for it. It may call [`Call::answer`] after it has returned.
    /// Requests of up to 2 KiB share one buffer, so a kept request keeps that buffer allocated.
    pub fn answer_ordered_calls(
        &self,
        name: &str,
        handler: impl Fn(std::vec::Drain<'_, Call>) + Send + Sync + 'static,
    ) {
        self.handlers.set(name, &CallHandler::Ordered(Arc::new(handler)));
    }

    /// Begins a call that overtakes no earlier call of `caller` to this peer and group. Returns its id.
    ///
    /// The caller's sink later gets `token` and the result. An answer of up to 2 KiB shares its memory with
    /// others. The call has no timeout: see [`withdraw_call`](Self::withdraw_call). `now` is the current time.
    ///
    /// # Errors
    ///
    /// The call has not begun. If earlier calls wait for a silent connection, withdraw them, and begin them again.
    pub fn begin_ordered_call(
        &self,
        caller: &mut OrderedCaller,
        receiver @ (to, group): (MemberId, GroupId),
        request: &Bytes,
        token: u64,
        now: Instant,
    ) -> Result<u64, CallErrorKind> {
        self.check_call(&caller.name, request)?;
        let last = caller.last.as_ref().filter(|it| it.0 == receiver);
        if let Some(link) = last.and_then(|it| it.1.upgrade())
            && let Ok(id) = link.begin(caller, (group, token), request, Some(now))
        {
            return Ok(id);
        }
        let peer = self.peers.receiver(to).ok_or(ConnectionError::Stopped)?;
        let link = self.link(&peer);
        let links = lock(&peer.calls.links);
        let older = links.iter().filter(|it| it.as_ptr() != Arc::as_ptr(&link));
        if older.filter_map(Weak::upgrade).any(|it| it.has_unsent(group)) {
            return Err(ConnectionError::Replaced.into());
        }
        caller.last = Some((receiver, Arc::downgrade(&link)));
        link.begin(caller, (group, token), request, None)
    }

    /// Withdraws an ordered call if its handler cannot have run, and returns whether it has done so. The sink then gets no result.
    ///
    /// With `cancels`, any other call is canceled.
    #[must_use]
    pub fn withdraw_call(
        &self,
        caller: &OrderedCaller,
        (to, group): (MemberId, GroupId),
        (id, token): (u64, u64),
        cancels: bool,
    ) -> bool {
        let Some(peer) = self.peers.receiver(to) else { return false };
        let (links, caller) =
            (lock(&peer.calls.links), Ordered { group, sink: caller.sink.clone(), token });
        links.iter().filter_map(Weak::upgrade).any(|link| link.withdraw(id, &caller, cancels))
    }

    /// Completes the error of a call.
    #[must_use]
    pub fn call_error(
        &self,
        peer: MemberId,
        name: &str,
        kind: CallErrorKind,
        may_have_run: bool,
    ) -> CallError {
        let (kind, dial_details) = match &kind {
            CallErrorKind::Connection(error) => match **error {
                ConnectionError::Stopped if self.tasks.running().is_ok() => {
                    (CallErrorKind::UnknownPeer, String::new())
                }
                ConnectionError::Stopped => (CallErrorKind::Stopped, String::new()),
                _ => (kind.clone(), self.dial_details(peer, error)),
            },
            _ => (kind, String::new()),
        };
        let texts = Box::new(Texts { peer: self.config.names.of(peer), dial_details });
        CallError { peer, kind, may_have_run, name: name.into(), texts }
    }
}

#[doc(hidden)]
impl<M: RaftMessage> Burst<'_, M> {
    /// Lets an adapter send to one peer. Returns `None` if the peer is unknown.
    ///
    /// `send` runs under the lock of a queue, so it must not call the transport or the application.
    #[inline]
    pub fn with_outlet<T>(
        &self,
        peer: MemberId,
        send: impl FnOnce(&mut Outlet<'_>) -> T,
    ) -> Option<T> {
        let peers = &self.transport.peers;
        let peer = peers.destination(peer).ok()?;
        Some(send(&mut Outlet::new(peers, &peer)))
    }
}

#[doc(hidden)]
impl SnapshotLimits {
    /// With `false`, each snapshot is one request, as it is to etcd. Tests and benchmarks compare the two forms.
    pub const fn set_sends_parts(&mut self, sends_parts: bool) {
        self.sends_parts = sends_parts;
    }
}

#[doc(hidden)]
impl CallError {
    /// Returns a suffix for the text of `kind`, with the dialed address and both values of a differing setting.
    #[must_use]
    pub fn dial_details(&self) -> &str {
        &self.texts.dial_details
    }
}
