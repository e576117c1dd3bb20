//! One network for all groups of a process. Groups need no registration.
//!
//! `outbox.rs` sends, `inbox.rs` receives, and `batch.rs` has what the application gets.

mod batch;
mod inbox;
mod outbox;

pub use batch::{Arrival, Batch};
pub use outbox::Outbox;

use crate::{RaftCrate, WireMessage, peers, sender};
use inbox::Inbox;
use outbox::Lists;
use raftwire::raftpb::RaftMessage;
use raftwire::transport::{
    MessageHandler, SendError, SentSnapshot, SnapshotBody, Transport, TransportConfig,
    TransportError,
};
use raftwire::{GroupId, MemberId};
use std::sync::Arc;
use std::{fmt, io};
use tokio::runtime::Handle;

/// The network of all `RawNode`s of a process, for a service with many groups. `R` comes from [`declare_raft!`](crate::declare_raft).
///
/// Messages leave through an [`Outbox`], and arrive in [`Batch`]es. Groups need no registration.
/// All clones are the same network. Give one to each thread that runs groups.
///
/// In the repository, `docs/tutorial-groups.md` has a whole program.
pub struct Host<R: RaftCrate> {
    shared: Shared<R>,
    /// The lists that the outboxes of this clone reuse.
    lists: Lists<R>,
}

/// What all clones of a host have in common.
#[derive(Clone)]
struct Shared<R: RaftCrate> {
    transport: Transport<WireMessage>,
    runtime: Handle,
    inbox: Arc<Inbox<R>>,
}

impl<R: RaftCrate> Host<R> {
    /// Starts a transport with groups, with settings from [`config`](crate::config). It sets `has_groups` itself.
    ///
    /// Then give the [transport](Self::transport) a listener with `serve` or `share`.
    ///
    /// `deliver` runs on `runtime`, and also while you send. So it must neither block nor lock a node.
    /// Let it put the arrival into a channel without a limit. The transport stops reading while the batches that you
    /// have not dropped take 64 MiB, or their payloads exhaust its `pool`.
    ///
    /// # Errors
    ///
    /// A setting is invalid.
    pub fn start(
        mut config: TransportConfig,
        runtime: &Handle,
        deliver: impl Fn(Arrival<R>) + Send + Sync + 'static,
    ) -> Result<Self, TransportError> {
        config.has_groups = true;
        let host = Self::new(&Transport::new(config)?, runtime, deliver)?;
        host.transport().start(host.handler(), runtime)?;
        Ok(host)
    }

    /// Creates the network on a transport of your own. Start that transport with the [`handler`](Self::handler).
    ///
    /// # Errors
    ///
    /// The transport lacks [`has_groups`](TransportConfig::has_groups).
    pub fn new(
        transport: &Transport<WireMessage>,
        runtime: &Handle,
        deliver: impl Fn(Arrival<R>) + Send + Sync + 'static,
    ) -> Result<Self, TransportError> {
        if !transport.config().has_groups {
            return Err(TransportError::Config("a Host needs groups; set has_groups on all hosts"));
        }
        let (transport, runtime) = (transport.clone(), runtime.clone());
        let shared = Shared { transport, runtime, inbox: Arc::new(Inbox::new(deliver)) };
        Ok(Self { shared, lists: Lists::<R>::default() })
    }

    /// Returns the handler that turns messages and events into arrivals. It refuses a snapshot with a separate body.
    ///
    /// To receive such a body, wrap it in a handler with your own `save_snapshot`. Pass on `message`, `group_message`,
    /// `takes_batches`, `batch`, `poll_ready` and `event`.
    #[must_use]
    pub fn handler(&self) -> Arc<dyn MessageHandler<WireMessage>> {
        self.shared.inbox.clone()
    }

    /// Returns the transport, which has the listeners, calls and statistics, and `forget_peer`, `remove_peer` and `stop`.
    #[must_use]
    pub const fn transport(&self) -> &Transport<WireMessage> {
        &self.shared.transport
    }

    /// Adds or moves a host, as [`Network::set_peer`](crate::Network::set_peer) does.
    ///
    /// # Errors
    ///
    /// The address is invalid, or [`Transport::set_peer`] fails.
    pub fn set_peer(&self, host: u64, address: impl fmt::Display) -> io::Result<()> {
        peers::set_peer(self.transport(), host, &address)
    }

    /// Begins to send the messages of any number of groups. The last of them leave when the outbox is dropped.
    pub fn outbox(&mut self) -> Outbox<'_, R> {
        Outbox::new(&self.shared, &mut self.lists)
    }

    /// Sends a `MsgSnapshot` that has a separate body, or that you may want to cancel. An input reports the outcome.
    ///
    /// # Errors
    ///
    /// The transport has refused the snapshot. An input reports that too.
    pub fn send_snapshot(
        &self,
        group: GroupId,
        host: MemberId,
        message: R::Message,
        body: SnapshotBody,
    ) -> Result<SentSnapshot, SendError> {
        self.shared.send_snapshot(group, host, message, body)
    }
}

impl<R: RaftCrate> Shared<R> {
    fn send_snapshot(
        &self,
        group: GroupId,
        host: MemberId,
        message: R::Message,
        body: SnapshotBody,
    ) -> Result<SentSnapshot, SendError> {
        let (message, inbox) = (R::to_wire(message), self.inbox.clone());
        let replica = message.head().to.0;
        let report = move |has_arrived| inbox.report_snapshot(group, host, replica, has_arrived);
        sender::send_snapshot(&self.transport, &self.runtime, group, host, &message, body, report)
    }
}

impl<R: RaftCrate> Clone for Host<R> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), lists: Lists::<R>::default() }
    }
}

impl<R: RaftCrate> fmt::Debug for Host<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("id", &self.transport().config().id).finish_non_exhaustive()
    }
}
