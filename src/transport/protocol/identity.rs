//! The HTTP headers with which members identify themselves, in requests and responses.
//!
//! `accept/route.rs` and `protocol/request.rs` check the headers of the other member.
//!
//! Source: etcd 3.7.4, `rafthttp/stream.go:586-590`, `util.go:74-77` and `http.go:367-368`.
//! The headers are the same since 3.4. Names are spelled as Go canonicalises them.

#[cfg(feature = "secret")]
use super::secret::Keyring;
use super::stream_codec::StreamCodec;
use crate::MemberId;
use crate::http::Headers;
use crate::transport::{StreamKind, Version};
use std::str::FromStr;

pub(crate) const CLUSTER_ID: &str = "X-Etcd-Cluster-Id";
pub(crate) const MIN_CLUSTER_VERSION: &str = "X-Min-Cluster-Version";
pub(crate) const PEER_URLS: &str = "X-Peerurls";
/// The term of a stream of etcd 2.
pub(crate) const RAFT_TERM: &str = "X-Raft-Term";
pub(crate) const RAFT_TO: &str = "X-Raft-To";
pub(crate) const SERVER_FROM: &str = "X-Server-From";
pub(crate) const SERVER_VERSION: &str = "X-Server-Version";

/// Names a dialect that etcd cannot read. etcd does not have this header.
///
/// Members with different dialects would misread each other's messages, and lose fields without an error.
pub(crate) const DIALECT: &str = "X-Raftwire-Dialect";

/// Names the group of a posted message or snapshot, in hex. Without it, the group is 0.
pub(crate) const GROUP: &str = "X-Raftwire-Group";

/// Says that a member with groups reads short frames, in requests and responses. Its value is [`SHORT_FRAMES`].
///
/// Members compare the whole value, so another kind of frame needs another header.
pub(crate) const FRAMES: &str = "X-Raftwire-Frames";
pub(crate) const SHORT_FRAMES: &str = "short";

/// The path at which a member says that it is up, and learns whether its peer wants streams.
pub(crate) const ARRIVAL_PATH: &str = "/raftwire/arrival";

/// The path and the protocol of a connection for calls.
pub(crate) const CALLS_PATH: &str = "/raftwire/calls";
pub(crate) const CALLS_PROTOCOL: &str = "raftwire-calls";

/// The longest request or answer that a member accepts, in decimal. A member without calls does not send this header.
pub(crate) const CALL_BYTES_MAX: &str = "X-Raftwire-Call-Bytes";

/// The protocol of a `msgapp` connection that also carries the answers.
pub(crate) const DUPLEX_PROTOCOL: &str = "raftwire-duplex";

/// Marks the response to raftwire's probe, if the member offers that protocol.
pub(crate) const DUPLEX: &str = "X-Raftwire-Duplex";

/// Marks a probe as a greeting. In the response, its value is the id of the member.
pub(crate) const GREETING: &str = "X-Raftwire-Greeting";

/// Names the [`Process`] of the sender, in requests and responses. Only raftwire's own dialects have this header.
pub(crate) const PROCESS: &str = "X-Raftwire-Process";

/// The path and the protocol of a stream whose sender has dialed.
pub(crate) const PUSH_PREFIX: &str = "/raftwire/push/";
pub(crate) const PUSH_PROTOCOL: &str = "raftwire-push";

/// Offers compression, asks for it, or marks a compressed body. Its value is [`ZSTD`].
pub(crate) const COMPRESSION: &str = "X-Raftwire-Compression";
pub(crate) const ZSTD: &str = "zstd";

/// A random number that tells one run of a transport from the others with the same id. It is no secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process(pub(crate) u64);

impl Process {
    pub(crate) fn of(headers: &Headers) -> Option<Self> {
        u64::from_str_radix(std::str::from_utf8(headers.get(PROCESS)?).ok()?, 16).ok().map(Self)
    }
}

/// Says which optional kinds of frames the reader of a connection can decode.
///
/// The reader announces these kinds in its HTTP headers. See [`Identity::process_and_frame_headers`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KnownFrames {
    pub(crate) has_short: bool,
}

impl KnownFrames {
    pub(crate) fn of(headers: &Headers) -> Self {
        Self { has_short: headers.get(FRAMES) == Some(SHORT_FRAMES.as_bytes()) }
    }
}

/// The values that this member sends in its headers, and compares with those of peers.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) id_text: String,
    pub(crate) cluster_text: String,
    pub(crate) version: Version,
    pub(crate) version_text: String,
    /// The lowest version that a peer may have.
    pub(crate) version_min: Version,
    /// `None` for etcd's dialects, which all members can read.
    pub(crate) dialect: Option<&'static str>,
    /// The value of [`PROCESS`], if there is a dialect.
    pub(crate) process_text: Option<String>,
    pub(crate) has_groups: bool,
    pub(crate) is_duplex: bool,
    pub(crate) compresses: bool,
    /// The value of [`PEER_URLS`]. Empty if this member has no addresses.
    pub(crate) urls_text: String,
    #[cfg(feature = "secret")]
    pub(crate) keyring: Option<Keyring>,
}

impl Identity {
    /// Returns the codec that this member uses on a stream.
    pub(crate) fn codec(&self, kind: StreamKind) -> StreamCodec {
        if self.has_groups { StreamCodec::Groups(kind) } else { kind.into() }
    }

    /// Returns the headers that tell a peer the id of this process, and which frames it reads.
    pub(crate) fn process_and_frame_headers(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let process = self.process_text.as_deref().map(|text| (PROCESS, text));
        process.into_iter().chain(self.has_groups.then_some((FRAMES, SHORT_FRAMES)))
    }

    /// Returns the receiver for the header of a `POST`. Only groups need it, because their messages do not name the member.
    pub(crate) fn posted_to(&self, to: MemberId) -> Option<MemberId> {
        self.has_groups.then_some(to)
    }

    /// Whether this member wants the answers to a stream on the stream's connection.
    pub(crate) fn wants_duplex(&self, codec: StreamCodec) -> bool {
        self.is_duplex && codec == self.codec(StreamKind::MsgApp)
    }

    /// Whether this member compresses, and the headers of a peer name the same compression.
    pub(crate) fn compresses_with(&self, headers: &Headers) -> bool {
        self.compresses && headers.get(COMPRESSION) == Some(ZSTD.as_bytes())
    }

    /// Whether the headers name this member's cluster.
    pub(crate) fn is_cluster_of(&self, headers: &Headers) -> bool {
        headers.get(CLUSTER_ID) == Some(self.cluster_text.as_bytes())
    }

    /// Whether the headers of a peer name the same dialect.
    pub(crate) fn has_dialect_of(&self, headers: &Headers) -> bool {
        headers.get(DIALECT) == self.dialect.map(str::as_bytes)
    }
}

/// Whether a request comes from raftwire. Other clients get exactly the responses of etcd.
pub(crate) fn is_raftwire(headers: &Headers) -> bool {
    headers.get("User-Agent").is_some_and(|agent| agent.starts_with(b"raftwire/"))
}

/// Whether a request asks for [`DUPLEX_PROTOCOL`], or a response grants it.
pub(crate) fn names_duplex(headers: &Headers) -> bool {
    headers.get("Upgrade") == Some(DUPLEX_PROTOCOL.as_bytes())
}

/// Reads the header [`CALL_BYTES_MAX`].
pub(crate) fn read_call_bytes_max(headers: &Headers) -> Option<usize> {
    parse_header(headers, CALL_BYTES_MAX)
}

/// Returns the value of a header, or `None` if it is missing or invalid.
pub(crate) fn parse_header<T: FromStr>(headers: &Headers, name: &str) -> Option<T> {
    str::from_utf8(headers.get(name)?).ok()?.parse().ok()
}

/// Reads a version header. A missing one means 2.0. Returns `None` if the version is invalid.
pub(crate) fn read_version(headers: &Headers, name: &str) -> Option<Version> {
    match headers.get(name) {
        // Go does not distinguish an empty header from a missing one.
        None | Some(b"") => Some(Version::UNREPORTED),
        Some(text) => std::str::from_utf8(text).ok()?.parse().ok(),
    }
}
