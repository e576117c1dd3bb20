//! The errors of streams, of `send`, and of the transport.
//!
//! Each error includes its cause in its text. So `source` skips the cause, and no text is printed twice.
//!
//! The errors of the codecs are in `crate::error`, and those of calls in `call_error.rs`.

use crate::error::{DecodeError, DecodeErrorKind, EncodeError, Fault};
use crate::http::{BodyError, BodyErrorKind, HeadError};
use crate::raftpb::MessageType;
use crate::transport::StreamKind;
use std::time::Duration;
use std::{fmt, io};

/// Why a stream could not be opened, or why it ended.
///
/// The transport reconnects by itself, so the caller need not act on an error. The operator may have to.
/// [`fault`](Self::fault) tells where the cause is, and whether another attempt can help.
///
/// `Dial` and `Io` with the kind [`io::ErrorKind::InvalidData`] mean that TLS has refused a certificate or a setting.
/// The text names the cause. A downcast to `rustls::Error` may fail.
#[derive(Debug)]
#[non_exhaustive]
pub enum ConnectionError {
    /// The peer has no address to dial.
    NoUrl,
    /// The connection failed.
    Dial(io::Error),
    /// There was no connection or no response within this time.
    DialTimeout(Duration),
    /// The response is not valid HTTP/1.1.
    Head(HeadError),
    /// The peer answered with TLS, so its URL must begin with `https`.
    NeedsTls,
    /// The connection ended within the head of the response.
    HeadTruncated,
    /// The peer's version header is invalid.
    Version,
    /// The peer has version 2.0 or reports none, so it does not offer this stream.
    Unsupported(StreamKind),
    /// 404: the peer does not know this member, or does not know it yet.
    UnknownMember,
    /// 410 or 403 from a member of this cluster: this member was removed from the cluster. With an adapter, a new membership can undo that.
    Removed,
    /// One of the two members is older than the other accepts.
    IncompatibleVersion,
    /// 412: the peer belongs to another cluster.
    ClusterMismatch,
    /// 412: another member listens at this address.
    MemberMismatch,
    /// Only one of the two members uses a [dialect](crate::raftpb::Dialect) that etcd cannot read, or has
    /// [groups](crate::transport::TransportConfig::has_groups). They would misread each other.
    DialectMismatch,
    /// The peer sent another HTTP status. The text is the first line of the response's body.
    Status(u16, String),
    /// The response to a probe does not contain the peer's time.
    ProbeResponse,
    /// The HTTP body is invalid or incomplete.
    Body(BodyError),
    /// A frame is invalid, or the memory budget is exhausted.
    Decode(DecodeError),
    /// The socket failed.
    Io(io::Error),
    /// The peer sent nothing for this long.
    ReadTimeout(Duration),
    /// This process did not read the stream for this long. The transport drops unread proposals and messages from `send_own`, because they may be too old.
    Stale(Duration),
    /// The peer sent less than 64 KiB of an HTTP body in this time.
    SlowBody(Duration),
    /// The socket accepted nothing for this long.
    WriteTimeout(Duration),
    /// The peer closed the stream, at the end of a frame.
    Closed,
    /// The peer sent bytes where the protocol allows none.
    UnexpectedBytes,
    /// The peer opened a new connection for the stream, so the old one was closed.
    Replaced,
    /// This member has ended the stream, because it has had no message for the peer. The next message opens a new one.
    Idle,
    /// The stream cannot carry the next message, so this member ended it.
    ///
    /// Encoding the message panicked, or the stream is one of etcd 2 and the message has a new term.
    Aborted,
    /// The transport was stopped, or the peer was removed.
    Stopped,
    /// The [`MessageHandler`](crate::transport::MessageHandler) panicked. The message is lost.
    Panicked,
    /// The [body of a snapshot](crate::transport::SnapshotBody) could not be read, or has another length than announced.
    Snapshot(io::Error),
    /// The embedder has [canceled](crate::transport::SentSnapshot::cancel) the snapshot.
    Canceled,
    /// The address of the connection is [no longer](crate::transport::Transport::update_peer) one of the peer.
    Moved,
    /// The embedder has [cut](crate::transport::Transport::cut_to) the link to the peer.
    Cut,
    /// The peer sent an invalid frame on a connection for [calls](crate::transport::Transport::call).
    InvalidCall(&'static str),
    /// Posted messages without a `Content-Length` exceed the limit that they share, which has this many bytes.
    ///
    /// The limit is half of [the budget](crate::buf::PoolConfig::budget_bytes), and a sixteenth for unknown addresses.
    /// The first MiB of each message does not count.
    ChunkedLimit(usize),
    /// The peer sent invalid bytes on a compressed stream.
    InvalidCompression(crate::transport::CompressionError),
    /// The two members have no secret in common.
    SecretMismatch,
    /// This member has a secret, and the peer has none. The peer's own requests get status 401.
    NoSecret,
    /// Another server has answered, such as the one of [an old network](crate::transport::Transport::is_old_peer).
    NotRaftwire,
}

impl fmt::Display for ConnectionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoUrl => f.write_str("the peer has no address"),
            Self::Dial(error) => write!(f, "cannot connect: {error}"),
            Self::DialTimeout(timeout) => write!(f, "no response within {timeout:?}"),
            Self::Head(error) => write!(f, "invalid HTTP response: {error}"),
            Self::NeedsTls => f.write_str("the peer needs TLS: use https in its URL"),
            Self::HeadTruncated => f.write_str("connection closed within the response head"),
            Self::Version => f.write_str("invalid X-Server-Version header"),
            Self::Unsupported(kind) => {
                write!(f, "the peer is too old for the {kind} stream, or is still starting")
            }
            Self::UnknownMember => f.write_str("the peer does not know this member"),
            Self::Removed => f.write_str("this member was removed from the cluster"),
            Self::IncompatibleVersion => {
                f.write_str("the versions of the members are incompatible")
            }
            Self::ClusterMismatch => f.write_str("the peer belongs to another cluster"),
            Self::MemberMismatch => f.write_str("another member listens at this address"),
            Self::DialectMismatch => {
                f.write_str("the peer uses another dialect, or differs in has_groups")
            }
            Self::Status(status, text) if text.is_empty() => {
                write!(f, "the peer answered with status {status}")
            }
            Self::Status(status, text) => {
                write!(f, "the peer answered with status {status}: {text}")
            }
            Self::ProbeResponse => f.write_str("the response to a probe is invalid"),
            // This happens whenever a peer is killed. The text of the HTTP error would mislead the reader.
            Self::Body(BodyError { kind: BodyErrorKind::Truncated, .. }) => {
                f.write_str("the peer died or closed the connection")
            }
            Self::Body(error) => write!(f, "invalid HTTP body: {error}"),
            Self::Decode(error) if error.fault() == Fault::Local => write!(f, "{error}"),
            Self::Decode(error) => write!(f, "invalid stream: {error}"),
            // The same over TLS.
            Self::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                f.write_str("the peer died or closed the connection")
            }
            Self::Io(error) => write!(f, "socket failed: {error}"),
            Self::ReadTimeout(timeout) => write!(f, "nothing received for {timeout:?}"),
            Self::Stale(timeout) => {
                write!(
                    f,
                    "not read for {timeout:?}: this process was frozen, or its runtime blocked"
                )
            }
            Self::SlowBody(timeout) => write!(f, "less than 64 KiB received in {timeout:?}"),
            Self::WriteTimeout(timeout) => write!(f, "the socket accepted nothing for {timeout:?}"),
            Self::Closed => f.write_str("closed by the peer"),
            Self::UnexpectedBytes => f.write_str("the peer sent unexpected bytes"),
            Self::Replaced => f.write_str("replaced by a newer connection"),
            Self::Idle => f.write_str("there are no messages for the peer"),
            Self::Aborted => f.write_str("the stream cannot carry the next message"),
            Self::Stopped => f.write_str("stopped"),
            Self::Canceled => f.write_str("the snapshot was canceled"),
            Self::Moved => f.write_str("the peer has moved to another address"),
            Self::Cut => f.write_str("the peer is cut off by cut_peer"),
            Self::InvalidCall(why) => write!(f, "invalid frame of a call: {why}"),
            Self::InvalidCompression(why) => write!(f, "invalid compressed stream: {why}"),
            Self::ChunkedLimit(bytes) => write!(
                f,
                "chunked messages exceed their shared limit of {bytes} bytes: let the proxy keep \
                 Content-Length, or raise PoolConfig::budget_bytes on the receiver"
            ),
            Self::SecretMismatch => {
                f.write_str("the peer has another secret: give all members the same secret")
            }
            Self::NoSecret => {
                f.write_str("the peer has no secret: give all members the same secret")
            }
            Self::NotRaftwire => f.write_str("the server at this address does not speak raftwire"),
            Self::Panicked => f.write_str("the handler panicked"),
            Self::Snapshot(error) => write!(f, "cannot read the snapshot: {error}"),
        }
    }
}

impl ConnectionError {
    /// Returns where the cause is. [`Fault::is_transient`] tells whether another attempt can help.
    ///
    /// Returns `None` if nothing has failed, for example because a newer connection has replaced this one.
    /// Unlike [`DecodeError::fault`], this blames the settings for an exceeded limit, and the network for a truncated frame.
    #[must_use]
    pub fn fault(&self) -> Option<Fault> {
        use io::ErrorKind::{InvalidData, InvalidInput, Unsupported};
        Some(match self {
            Self::Dial(it) if matches!(it.kind(), InvalidInput | Unsupported) => Fault::Settings,
            Self::Dial(it) | Self::Io(it) if it.kind() == InvalidData => Fault::Settings,
            Self::NoUrl
            | Self::NeedsTls
            | Self::Removed
            | Self::IncompatibleVersion
            | Self::ClusterMismatch
            | Self::MemberMismatch
            | Self::DialectMismatch
            | Self::ChunkedLimit(_)
            | Self::SecretMismatch
            | Self::NoSecret
            | Self::NotRaftwire
            | Self::Status(401, _)
            | Self::Decode(DecodeError { kind: DecodeErrorKind::Limit { .. }, .. }) => {
                Fault::Settings
            }
            Self::Dial(_)
            | Self::DialTimeout(_)
            | Self::HeadTruncated
            | Self::Io(_)
            | Self::ReadTimeout(_)
            | Self::SlowBody(_)
            | Self::WriteTimeout(_)
            | Self::Closed
            | Self::Body(BodyError { kind: BodyErrorKind::Truncated, .. })
            | Self::Decode(DecodeError { kind: DecodeErrorKind::Truncated, .. }) => Fault::Network,
            Self::Head(_)
            | Self::Version
            | Self::Unsupported(_)
            | Self::UnknownMember
            | Self::Status(..)
            | Self::ProbeResponse
            | Self::Body(_)
            | Self::UnexpectedBytes
            | Self::InvalidCall(_)
            | Self::InvalidCompression(_) => Fault::Peer,
            Self::Decode(error) => error.fault(),
            Self::Panicked | Self::Aborted => Fault::Caller,
            Self::Snapshot(_) | Self::Stale(_) => Fault::Local,
            Self::Replaced
            | Self::Idle
            | Self::Stopped
            | Self::Canceled
            | Self::Moved
            | Self::Cut => {
                return None;
            }
        })
    }

    /// Whether this is the status with which a proxy answers while the server behind it is down.
    pub(crate) const fn is_from_proxy(&self) -> bool {
        matches!(self, Self::Status(502..=504, _))
    }

    /// Creates the error for a response with this body.
    ///
    /// Control characters are left out, so that the peer cannot forge lines in a log.
    pub(crate) fn status(status: u16, body: &[u8]) -> Self {
        let body = String::from_utf8_lossy(body);
        let line = body.lines().next().unwrap_or_default();
        Self::Status(status, line.chars().filter(|char| !char.is_control()).collect())
    }
}

impl std::error::Error for ConnectionError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Dial(error) | Self::Io(error) | Self::Snapshot(error) => error.source(),
            _ => None,
        }
    }
}

impl From<HeadError> for ConnectionError {
    fn from(error: HeadError) -> Self {
        Self::Head(error)
    }
}

impl From<BodyError> for ConnectionError {
    fn from(error: BodyError) -> Self {
        Self::Body(error)
    }
}

impl From<DecodeError> for ConnectionError {
    fn from(error: DecodeError) -> Self {
        Self::Decode(error)
    }
}

/// Why [`send`](crate::transport::Transport::send) refused a message.
///
/// | variants | cause | what to do |
/// |---|---|---|
/// | `NoStream`, `QueueFull` | the peer or the network | Tell raft that the peer is unreachable. A later message may pass. |
/// | `UnknownPeer` | the membership | Drop the message, or add the peer. |
/// | `WrongMethod`, `Encode`, `NoGroups` | the caller | Correct the message or the settings. The same call fails again. |
/// | `Stopped` | the caller | Stop sending. |
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SendError {
    /// The receiver is neither a peer nor a [remote](crate::transport::Transport::add_remote). The log warns once if it was never added.
    UnknownPeer,
    /// The peer has opened no stream, and has no address to which the message could be posted.
    ///
    /// The transport also returns this error before it starts. It may do so for a moment after a request has
    /// failed, or after it has learned the first address of the receiver.
    NoStream,
    /// The [queue](crate::transport::QueueLimits) is full, because the peer or the network is too slow. Or
    /// [as many snapshots as allowed](crate::transport::SnapshotLimits::sending_max) are being sent to the peer, and no more may wait.
    QueueFull,
    /// A `MsgSnap` is sent with [`send_snapshot`](crate::transport::Transport::send_snapshot), and every other message
    /// with [`send`](crate::transport::Transport::send).
    WrongMethod,
    /// The message is too large, or has a field that the stream cannot carry.
    Encode(EncodeError),
    /// The transport was stopped.
    Stopped,
    /// The group is not 0, and [`has_groups`](crate::transport::TransportConfig::has_groups) is false.
    NoGroups,
    /// Members do not send each other messages of this type. Use [`send_own`](crate::transport::Transport::send_own) for
    /// types of your own.
    MessageType(MessageType),
}

impl fmt::Display for SendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::UnknownPeer => "the receiver is not a peer",
            Self::NoStream => "the peer has opened no stream",
            Self::QueueFull => "the queue to the peer is full",
            Self::WrongMethod => "use send_snapshot for a MsgSnap, and send for other messages",
            Self::Encode(error) => return write!(f, "cannot encode the message: {error}"),
            Self::Stopped => "the transport was stopped",
            Self::NoGroups => "set TransportConfig::has_groups to send in a group",
            Self::MessageType(found) => {
                return write!(
                    f,
                    "no peer accepts the message type {found}; use send_own for your own types"
                );
            }
        })
    }
}

impl std::error::Error for SendError {}

/// Why a call to a [`Transport`](crate::transport::Transport) failed.
///
/// `Io` comes from the system. Each other variant is a mistake of the caller: correct the setting, the argument or the
/// order of calls.
#[derive(Debug)]
#[non_exhaustive]
pub enum TransportError {
    /// A setting is invalid.
    Config(&'static str),
    /// There is no such peer.
    UnknownPeer,
    /// The peer is this member itself, or member 0.
    InvalidPeer,
    /// The transport has not been started. Call [`start`](crate::transport::Transport::start) first.
    NotStarted,
    /// The transport has already been started.
    Started,
    /// The transport was stopped.
    Stopped,
    /// The listener cannot be used.
    Io(io::Error),
    /// A URL, a listener or a socket does not fit the settings for TLS. See [`Cleartext`](crate::transport::Cleartext).
    Cleartext(String),
    /// Strangers could get in. See [`trusts_network`](crate::transport::TransportConfig::trusts_network).
    Unguarded(String),
    /// An address is neither `HOST:PORT` nor a URL.
    Address(String),
}

impl fmt::Display for TransportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(what) => write!(f, "invalid configuration: {what}"),
            Self::UnknownPeer => f.write_str("no such peer"),
            Self::InvalidPeer => f.write_str("a peer cannot be this member or member 0"),
            Self::NotStarted => f.write_str("the transport has not been started"),
            Self::Started => f.write_str("the transport has already been started"),
            Self::Stopped => f.write_str("the transport was stopped"),
            Self::Io(error) => write!(f, "cannot use the listener: {error}"),
            Self::Cleartext(text) | Self::Unguarded(text) | Self::Address(text) => {
                f.write_str(text)
            }
        }
    }
}

impl std::error::Error for TransportError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Io(error) => error.source(),
            _ => None,
        }
    }
}

impl From<io::Error> for TransportError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<TransportError> for io::Error {
    fn from(error: TransportError) -> Self {
        let kind = match &error {
            TransportError::Io(cause) => cause.kind(),
            _ => io::ErrorKind::InvalidInput,
        };
        Self::new(kind, error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::EncodeErrorKind;
    use crate::raftpb::Dialect;
    use std::error::Error as _;

    #[test]
    fn prints_the_cause_once() {
        let kind = EncodeErrorKind::NoField { field: "Message.priority", dialect: Dialect::V3_6 };
        let error = SendError::Encode(EncodeError::new(kind));
        let text = "cannot encode the message: dialect V3_6 has no field for Message.priority; \
            set `Dialect::RaftRs` at both ends";
        assert_eq!(error.to_string(), text);
        assert!(error.source().is_none());

        let refused = ConnectionError::Dial(io::Error::other("refused"));
        assert_eq!(refused.to_string(), "cannot connect: refused");
        assert!(refused.source().is_none());
    }

    #[test]
    fn contains_the_first_line_of_a_response() {
        let text = |body: &str| ConnectionError::status(500, body.as_bytes()).to_string();
        let expected = "the peer answered with status 500: the disk is full";
        assert_eq!(text("the disk\u{7} is full\nsecond line\n"), expected);
        assert_eq!(text(""), "the peer answered with status 500");
    }

    #[test]
    fn does_not_call_a_killed_peer_an_http_error() {
        let text = |kind| ConnectionError::Body(BodyError { kind, offset: 24 }).to_string();
        assert_eq!(text(BodyErrorKind::Truncated), "the peer died or closed the connection");
        let over_tls = ConnectionError::Io(io::ErrorKind::UnexpectedEof.into());
        assert_eq!(over_tls.to_string(), text(BodyErrorKind::Truncated));
        assert!(text(BodyErrorKind::ChunkSize).starts_with("invalid HTTP body: "));
    }
}
