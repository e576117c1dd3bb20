//! What the network needs to know of an application's types.

use bytes::Bytes;
use openraft::impls::leader_id_adv;
use openraft::{BasicNode, Entry, EntryPayload, NodeInfo, RaftTypeConfig};
use raftwire::MemberId;
use raftwire::transport::SnapshotBody;
use std::fmt;
use std::io::{self, Cursor, Read};

pub(crate) type LeaderId = leader_id_adv::LeaderId<u64, u64>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type LogId = openraft::LogId<LeaderId>;
type PayloadOf<C> = EntryPayload<<C as RaftTypeConfig>::D, u64, <C as RaftTypeConfig>::Node>;

/// The types that the network can carry. It is implemented for every `declare_raft_types!` that fits.
pub trait TypeConfig:
    RaftTypeConfig<
        D: AsRef<Bytes> + From<Bytes>,
        Node: NodeAddress,
        NodeId = u64,
        Term = u64,
        LeaderId = LeaderId,
        Vote = Vote,
        Payload = PayloadOf<Self>,
        Entry = Entry<LeaderId, PayloadOf<Self>>,
    >
{
}

impl<C, D, N> TypeConfig for C
where
    C: RaftTypeConfig<
            D = D,
            Node = N,
            NodeId = u64,
            Term = u64,
            LeaderId = LeaderId,
            Vote = Vote,
            Payload = EntryPayload<D, u64, N>,
            Entry = Entry<LeaderId, EntryPayload<D, u64, N>>,
        >,
    D: openraft::AppData + AsRef<Bytes> + From<Bytes>,
    N: openraft::Node + NodeAddress,
{
}

/// Returns the id that a node has in the transport.
///
/// The transport has no member 0, so node 0 is member `u64::MAX`. No node may have the id `u64::MAX`.
#[must_use]
pub const fn member_id(node: u64) -> MemberId {
    MemberId(match node {
        0 => u64::MAX,
        u64::MAX => 0,
        _ => node,
    })
}

/// The data of an entry. It is `Bytes` with the `Display` that openraft demands, which shows only the length.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Payload(pub Bytes);

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl AsRef<Bytes> for Payload {
    fn as_ref(&self) -> &Bytes {
        &self.0
    }
}

impl From<Bytes> for Payload {
    fn from(bytes: Bytes) -> Self {
        Self(bytes)
    }
}

/// A node type that consists of an address and any other data. Memberships carry both.
pub trait NodeAddress: Sized {
    /// Returns `HOST:PORT`, or a URL such as `https://HOST:PORT`.
    fn address(&self) -> &str;

    /// Returns the rest of the node. By default there is none.
    fn data(&self) -> Vec<u8> {
        Vec::new()
    }

    /// Creates a node from its [`address`](Self::address) and its [`data`](Self::data). Returns `None` if they are
    /// not valid.
    fn from_parts(address: String, data: Vec<u8>) -> Option<Self>;
}

impl NodeAddress for BasicNode {
    fn address(&self) -> &str {
        &self.addr
    }

    fn from_parts(addr: String, _: Vec<u8>) -> Option<Self> {
        Some(Self { addr })
    }
}

impl NodeAddress for NodeInfo {
    fn address(&self) -> &str {
        &self.raft_addr
    }

    fn data(&self) -> Vec<u8> {
        self.data.clone().into_bytes()
    }

    fn from_parts(raft_addr: String, data: Vec<u8>) -> Option<Self> {
        Some(Self { raft_addr, data: String::from_utf8(data).ok()? })
    }
}

/// The data of a snapshot, as a state machine has it.
///
/// The ready-made types hold a whole snapshot in memory, so set
/// [`database_bytes_max`](raftwire::transport::SnapshotLimits::database_bytes_max) with them. For a large snapshot,
/// implement this trait for a type that names a file.
pub trait SnapshotData: Sized + Send + 'static {
    /// Returns the bytes to send. This must not block, but the body's reader may.
    ///
    /// # Errors
    ///
    /// openraft tries again later.
    fn into_body(self) -> io::Result<SnapshotBody>;

    /// Receives a snapshot, on a thread that may block. `reader` ends only if the snapshot is complete.
    ///
    /// # Errors
    ///
    /// The leader gets the error's text.
    fn receive(reader: &mut dyn Read) -> io::Result<Self>;
}

impl SnapshotData for Bytes {
    fn into_body(self) -> io::Result<SnapshotBody> {
        let bytes = self.len() as u64;
        Ok(SnapshotBody::new(Cursor::new(self), bytes))
    }

    fn receive(reader: &mut dyn Read) -> io::Result<Self> {
        Vec::receive(reader).map(Self::from)
    }
}

impl SnapshotData for Vec<u8> {
    fn into_body(self) -> io::Result<SnapshotBody> {
        Bytes::from(self).into_body()
    }

    fn receive(reader: &mut dyn Read) -> io::Result<Self> {
        let mut bytes = Self::new();
        reader.read_to_end(&mut bytes)?;
        Ok(bytes)
    }
}

/// All of its bytes are sent, whatever its position.
impl SnapshotData for Cursor<Vec<u8>> {
    fn into_body(self) -> io::Result<SnapshotBody> {
        self.into_inner().into_body()
    }

    fn receive(reader: &mut dyn Read) -> io::Result<Self> {
        Vec::receive(reader).map(Self::new)
    }
}
