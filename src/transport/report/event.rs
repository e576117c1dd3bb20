//! The events that the transport reports to its handler.
//!
//! `context/mod.rs` emits them, and `log.rs` logs them.

use crate::transport::{ConnectionError, MessageClass};
use crate::{GroupId, MemberId};
use std::net::SocketAddr;
use std::{fmt, io};

/// One of a peer's two streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(clippy::exhaustive_enums, reason = "the protocol has no more")]
pub enum StreamKind {
    /// `msgappv2`, which carries each `MsgApp`.
    MsgApp,
    /// `message`, which carries everything else.
    Message,
}

impl StreamKind {
    pub(crate) const ALL: [Self; 2] = [Self::MsgApp, Self::Message];

    /// Returns the name in the path of the request: `msgapp` or `message`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::MsgApp => "msgapp",
            Self::Message => "message",
        }
    }
}

impl fmt::Display for StreamKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The direction of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(clippy::exhaustive_enums, reason = "there are two")]
pub enum Direction {
    /// From the peer, usually on a connection that this member dialed.
    Incoming,
    /// To the peer, usually on a connection that the peer dialed.
    Outgoing,
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Incoming => "from",
            Self::Outgoing => "to",
        })
    }
}

/// How to log a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Loudness {
    Warning,
    /// The failure is expected: the peer may be starting, or is on the old network.
    Usual,
    /// Another task has the same failure, and logs the warning.
    Echo,
}

/// What the log adds to the event of a failure.
#[derive(Clone, Copy, Default)]
#[cfg_attr(not(feature = "tracing"), expect(dead_code, reason = "there is no log"))]
pub(crate) struct LogDetails<'a> {
    /// The address that was dialed.
    pub(crate) address: Option<&'a dyn fmt::Display>,
    /// The member that a refused request claims to come from.
    pub(crate) sender: Option<MemberId>,
    /// The other member's value and ours, for a setting that differs.
    pub(crate) difference: Option<&'a str>,
}

/// An event of a stream, or of messages that were sent.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Event<'a> {
    /// A stream has opened. [`Ended`](Self::Ended) always follows.
    #[non_exhaustive]
    Opened {
        /// The other end of the stream.
        peer: MemberId,
        /// Which of its streams.
        kind: StreamKind,
        /// The direction of the stream.
        direction: Direction,
        /// The number of the connection, counted from 1 for each stream and direction. When a peer
        /// reconnects, the new connection may open before the old one ends.
        connection: u64,
    },
    /// An open stream has ended.
    #[non_exhaustive]
    Ended {
        /// The other end of the stream.
        peer: MemberId,
        /// Which of its streams.
        kind: StreamKind,
        /// The direction of the stream.
        direction: Direction,
        /// The number that the connection had in [`Opened`](Self::Opened).
        connection: u64,
        /// Why it ended.
        error: &'a ConnectionError,
    },
    /// A stream from a peer could not be opened.
    ///
    /// The transport dials again. It reports each kind of error once for each address, until the stream opens.
    ///
    /// [`ConnectionError::Removed`] means that this member was removed from the cluster for good. etcd then stops
    /// the process.
    #[non_exhaustive]
    Failed {
        /// The peer that was dialed.
        peer: MemberId,
        /// Which of its streams.
        kind: StreamKind,
        /// Why it was not opened.
        error: &'a ConnectionError,
    },
    /// The process of a peer seems to have ended: a stream from it ended, and its address refuses a new one.
    ///
    /// If the peer leads, a raft with pre-vote need not wait for its election timeout. The evidence may be false,
    /// because a firewall or a proxy may refuse too. So first wait for one more heartbeat, and ignore the event if the
    /// leader's leases rely on the timeouts of its followers. A machine that hangs or vanishes causes no event.
    /// In a large cluster an idle peer has no streams, so it causes no event either.
    ///
    /// The event comes once for each of the two streams, after the last message of that stream.
    #[non_exhaustive]
    Gone {
        /// The peer that was dialed.
        peer: MemberId,
    },
    /// Messages or a snapshot could not be sent as requests of their own.
    ///
    /// [`Lost`](Self::Lost) or [`SnapshotLost`](Self::SnapshotLost) follows for them.
    /// The transport tries again with the next message. For messages it reports the same error only once, as for
    /// [`Failed`](Self::Failed). For snapshots it reports every error.
    #[non_exhaustive]
    NotPosted {
        /// The peer that was dialed.
        peer: MemberId,
        /// Why the messages were not sent.
        error: &'a ConnectionError,
    },
    /// Queued messages are lost, because their stream has ended.
    ///
    /// The event follows [`Ended`](Self::Ended), and each lost message is counted in exactly one event. If the
    /// stream ended within a batch, the first messages of that batch may have arrived nevertheless. Tell
    /// your raft that the peer is unreachable.
    #[non_exhaustive]
    Lost {
        /// The receiver of the messages.
        peer: MemberId,
        /// The class of the messages.
        class: MessageClass,
        /// The number of messages.
        messages: usize,
        /// Each group that has lost one of them.
        groups: &'a [GroupId],
    },
    /// Received messages were dropped, because the handler was not ready for them.
    ///
    /// See [`poll_proposal_ready`](crate::transport::MessageHandler::poll_proposal_ready),
    /// [`poll_append_ready`](crate::transport::MessageHandler::poll_append_ready) and
    /// [`poll_group_ready`](crate::transport::MessageHandler::poll_group_ready).
    #[non_exhaustive]
    Dropped {
        /// The sender of the messages.
        peer: MemberId,
        /// The class of the messages.
        class: MessageClass,
        /// The number of messages.
        messages: usize,
    },
    /// The peer has accepted a [snapshot](crate::transport::Transport::send_snapshot). Reported once for each.
    #[non_exhaustive]
    SnapshotWritten {
        /// The receiver of the snapshot.
        peer: MemberId,
        /// The group of the snapshot.
        group: GroupId,
    },
    /// A [snapshot](crate::transport::Transport::send_snapshot) was lost. Reported once for each.
    #[non_exhaustive]
    SnapshotLost {
        /// The receiver of the snapshot.
        peer: MemberId,
        /// The group of the snapshot.
        group: GroupId,
    },
    /// Bytes were received and are not decoded yet.
    ///
    /// Use this to measure when messages arrive. The last `Read` event before a message is the read that
    /// completed the message.
    #[non_exhaustive]
    Read {
        /// The sender.
        peer: MemberId,
        /// The stream that was read.
        kind: StreamKind,
    },
    /// All messages that were received together have been [delivered](crate::transport::MessageHandler::message).
    ///
    /// Use this to wake a thread once for all of them.
    #[non_exhaustive]
    Delivered {
        /// The sender.
        peer: MemberId,
    },
    /// The socket has accepted a complete batch.
    ///
    /// Use this to measure when messages leave. On `msgapp` the messages leave in the order in which they were
    /// sent. On `message`, small ones may overtake large ones. Link heartbeats cause no event.
    #[non_exhaustive]
    Written {
        /// The receiver of the messages.
        peer: MemberId,
        /// The stream that was written.
        kind: StreamKind,
        /// The number of messages in the batch.
        messages: usize,
    },
    /// A probe of the peer failed.
    ///
    /// Reported once, until a probe succeeds. The streams may still work.
    #[non_exhaustive]
    Unhealthy {
        /// The peer that was probed.
        peer: MemberId,
        /// Why the probe failed.
        error: &'a ConnectionError,
    },
    /// A probe of the peer succeeded, after at least one had failed. A member of another cluster answers probes too.
    #[non_exhaustive]
    Healthy {
        /// The peer that was probed.
        peer: MemberId,
    },
    /// The clocks of this member and the peer differ by more than a second.
    ///
    /// Reported once, until the difference is smaller again. raft does not depend on clocks, but leases and
    /// certificates do.
    #[non_exhaustive]
    ClocksDiffer {
        /// The peer that was probed.
        peer: MemberId,
        /// How many microseconds the peer's clock is ahead. Negative if it is behind.
        ahead_us: i64,
    },
    /// A request on an accepted connection was refused, or the connection was closed without a response.
    #[non_exhaustive]
    Refused {
        /// The address of the client, if known.
        from: Option<SocketAddr>,
        /// The HTTP status of the response, or `None` if the connection was closed without one.
        status: Option<u16>,
        /// The text of the response.
        reason: &'a str,
    },
    /// The listener returned an error instead of a connection, for example because the process has too
    /// many open files. The transport tries again after 100 ms.
    #[non_exhaustive]
    NotAccepted {
        /// The error.
        error: &'a io::Error,
    },
    /// A connection or a listener has no TLS, although the settings ask for it. See [`Cleartext`](crate::transport::Cleartext).
    #[non_exhaustive]
    Cleartext {
        /// The peer, if this member has dialed it.
        peer: Option<MemberId>,
        /// What lacks TLS.
        reason: &'a str,
    },
}

impl Event<'_> {
    /// Whether the event reports normal traffic: [`Read`](Self::Read), [`Delivered`](Self::Delivered) or
    /// [`Written`](Self::Written).
    ///
    /// There are thousands of them per second, so logs usually omit them.
    #[must_use]
    pub const fn is_traffic(&self) -> bool {
        matches!(self, Self::Read { .. } | Self::Delivered { .. } | Self::Written { .. })
    }
}

impl fmt::Display for Event<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Opened { peer, kind, direction, .. } => {
                write!(f, "{kind} stream {direction} {peer} opened")
            }
            Self::Ended { peer, kind, direction, error, .. } => {
                write!(f, "{kind} stream {direction} {peer} ended: {error}")
            }
            Self::Failed { peer, kind, error } => {
                write!(f, "cannot open {kind} stream from {peer}: {error}")
            }
            Self::Gone { peer } => write!(f, "the process of {peer} seems to have ended"),
            Self::NotPosted { peer, error } => write!(f, "cannot post messages to {peer}: {error}"),
            Self::Lost { peer, class, messages, .. } => {
                write!(f, "lost {messages} {class} messages to {peer}")
            }
            Self::Dropped { peer, class, messages } => {
                write!(f, "dropped {messages} {class} messages from {peer}")
            }
            Self::SnapshotWritten { peer, .. } => write!(f, "wrote a snapshot to {peer}"),
            Self::SnapshotLost { peer, .. } => write!(f, "lost a snapshot to {peer}"),
            Self::Read { peer, kind } => write!(f, "received bytes from {peer} on {kind}"),
            Self::Delivered { peer } => write!(f, "delivered messages from {peer}"),
            Self::Written { peer, kind, messages } => {
                write!(f, "wrote {messages} messages to {peer} on {kind}")
            }
            Self::Unhealthy { peer, error } => write!(f, "the probe of {peer} failed: {error}"),
            Self::Healthy { peer } => write!(f, "the probe of {peer} succeeded again"),
            Self::ClocksDiffer { peer, ahead_us } => {
                let seconds = ahead_us.unsigned_abs() as f64 / 1e6;
                let place = if *ahead_us < 0 { "behind" } else { "ahead" };
                write!(f, "the clock of {peer} is {seconds:.1} s {place}")
            }
            Self::Refused { from, status, reason } => {
                match status {
                    Some(status) => write!(f, "refused a request with {status}")?,
                    None => f.write_str("closed a connection")?,
                }
                if let Some(from) = from {
                    write!(f, " from {from}")?;
                }
                write!(f, ": {}", reason.trim_end())
            }
            Self::NotAccepted { error } => write!(f, "cannot accept connections: {error}"),
            Self::Cleartext { reason, .. } => write!(f, "traffic is not encrypted: {reason}"),
        }
    }
}
