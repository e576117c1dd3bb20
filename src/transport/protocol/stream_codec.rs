//! The codecs of the streams.
//!
//! This file only names them. `send/encoder.rs` and `streams/decoder.rs` create the encoders and decoders.

use crate::transport::StreamKind;

/// The codec of a stream.
///
/// Each kind of stream has one. `msgapp` has another one, for members of etcd 2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamCodec {
    MsgAppV2,
    Message,
    /// Carries the messages of many groups, on either stream.
    Groups(StreamKind),
    /// Carries only the `MsgApp`s of one term.
    Etcd2 {
        term: u64,
    },
}

impl StreamCodec {
    pub(crate) const fn kind(self) -> StreamKind {
        match self {
            Self::MsgAppV2 | Self::Etcd2 { .. } => StreamKind::MsgApp,
            Self::Message => StreamKind::Message,
            Self::Groups(kind) => kind,
        }
    }
}

impl From<StreamKind> for StreamCodec {
    fn from(kind: StreamKind) -> Self {
        match kind {
            StreamKind::MsgApp => Self::MsgAppV2,
            StreamKind::Message => Self::Message,
        }
    }
}
