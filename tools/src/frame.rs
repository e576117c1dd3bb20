//! The two streams, and the names of frame kinds in JSON.

use raftwire::codec::FrameKind;
use serde::{Deserialize, Deserializer, Serializer};

/// One of etcd's two streams.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "a release has it like this")]
pub enum Stream {
    /// `/raft/stream/msgapp`, which replicates the log.
    #[default]
    MsgAppV2,
    /// `/raft/stream/message`, which carries all other messages.
    Message,
}

const KINDS: [FrameKind; 4] =
    [FrameKind::LinkHeartbeat, FrameKind::AppEntries, FrameKind::MsgApp, FrameKind::Message];

/// Writes the name of a frame kind.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
pub(crate) fn serialize_kind<S: Serializer>(
    kind: &FrameKind,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(kind.name())
}

/// Reads a frame kind from its name.
pub(crate) struct KindName(pub(crate) FrameKind);

impl<'de> Deserialize<'de> for KindName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        let kind = KINDS.into_iter().find(|kind| kind.name() == name).ok_or_else(|| {
            serde::de::Error::unknown_variant(
                &name,
                &["linkHeartbeat", "AppEntries", "MsgApp", "message"],
            )
        })?;
        Ok(Self(kind))
    }
}
