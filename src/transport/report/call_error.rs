//! Why a call has no answer.
//!
//! The errors of the connection itself are in `error.rs`.

use crate::MemberId;
use crate::transport::ConnectionError;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The longest name of a handler. Its length has one byte on the wire.
pub(crate) const NAME_BYTES_MAX: usize = u8::MAX as usize;

/// Why a [call](crate::transport::Transport::call) failed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CallError {
    /// The member that was called.
    pub peer: MemberId,
    /// What went wrong.
    pub kind: CallErrorKind,
    /// If this is false, the request has not reached the handler and never will. So it is safe to repeat the call.
    pub may_have_run: bool,
    pub(crate) name: Box<str>,
    pub(crate) texts: Box<Texts>,
}

/// The parts of a call error's text that only the transport knows.
#[derive(Clone, Debug)]
pub(crate) struct Texts {
    /// The application's id of the peer.
    pub(crate) peer: String,
    pub(crate) dial_details: String,
}

/// What went wrong in a call.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum CallErrorKind {
    /// The member is neither a peer nor a [remote](crate::transport::Transport::add_remote), or it was removed.
    UnknownPeer,
    /// The transport was stopped, or has not been started.
    Stopped,
    /// There was no answer within this time.
    Timeout(Duration),
    /// The name has more than 255 bytes.
    NameTooLong,
    /// The request exceeds [`call_bytes_max`](crate::transport::TransportConfig::call_bytes_max) of either member.
    RequestTooLarge {
        /// The length of the request.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// The answer exceeds [`call_bytes_max`](crate::transport::TransportConfig::call_bytes_max) of either member.
    AnswerTooLarge {
        /// The length of the answer.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// The peer has no [handler](crate::transport::Transport::answer_calls) with this name.
    NoHandler,
    /// The peer has no memory for the request now.
    ///
    /// A caller waits for its own earlier calls. So this happens only if the calls of a broken connection still
    /// run, or to callers that the peer does not know, because these share their memory.
    Busy,
    /// The peer is etcd, or a release of raftwire without calls.
    Unsupported,
    /// The peer cannot be reached or refuses this member, or the connection broke.
    Connection(Arc<ConnectionError>),
    /// The handler returned an error or panicked. This is the text, up to 4 KiB.
    Handler(String),
}

impl From<ConnectionError> for CallErrorKind {
    fn from(error: ConnectionError) -> Self {
        Self::Connection(Arc::new(error))
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Texts { peer, dial_details } = &*self.texts;
        write!(f, "call {:?} to member {peer} failed: {}{dial_details}", self.name, self.kind)
    }
}

impl fmt::Display for CallErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut too_large = |what, bytes, bytes_max| {
            let advice = "raise TransportConfig::call_bytes_max on both members";
            write!(f, "the {what} has {bytes} bytes, and the limit is {bytes_max}: {advice}")
        };
        match self {
            Self::RequestTooLarge { bytes, bytes_max } => too_large("request", bytes, bytes_max),
            Self::AnswerTooLarge { bytes, bytes_max } => too_large("answer", bytes, bytes_max),
            Self::UnknownPeer => f.write_str("the member is not a peer"),
            Self::Stopped => f.write_str("the transport is not running"),
            Self::Timeout(timeout) => write!(f, "no answer within {timeout:?}"),
            Self::NameTooLong => write!(f, "the name has more than {NAME_BYTES_MAX} bytes"),
            Self::NoHandler => f.write_str("the peer has no handler with this name"),
            Self::Busy => f.write_str("the peer has no memory for the request: try again"),
            Self::Unsupported => f.write_str("the peer knows no calls: it is etcd"),
            Self::Connection(error) => error.fmt(f),
            Self::Handler(text) => f.write_str(text),
        }
    }
}

impl std::error::Error for CallError {}
