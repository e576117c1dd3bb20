//! The traits for an application's nodes and snapshots, which are the same for both releases.

use crate::wire::Nodes;
use bytes::Bytes;
use raftwire::transport::SnapshotBody;
use std::io::{self, Cursor, Read};

/// A node type that consists of an address and any other data. Memberships carry both.
pub trait NodeAddress: Sized {
    /// Returns `HOST:PORT`, or a URL such as `https://HOST:PORT`. If it is empty, call `Host::add_node`.
    fn address(&self) -> &str;

    /// Returns the rest of the node. By default there is none.
    ///
    /// The network refuses to send a node that [`from_parts`](Self::from_parts) does not restore.
    fn data(&self) -> Vec<u8> {
        Vec::new()
    }

    /// Creates a node from its [`address`](Self::address) and its [`data`](Self::data). Returns `None` if they are
    /// not valid.
    fn from_parts(address: String, data: Vec<u8>) -> Option<Self>;
}

pub(crate) fn nodes<N: NodeAddress>() -> Nodes<N> {
    Nodes {
        address: Box::new(|node| node.address().to_owned()),
        data: |node| Ok(node.data()),
        from_parts: |address, data| {
            let has_data = !data.is_empty();
            let node = N::from_parts(address, data).ok_or("from_parts refuses it")?;
            let is_whole = !has_data || !node.data().is_empty();
            Ok(is_whole.then_some(node).ok_or("its type here has no data")?)
        },
    }
}

/// The type in which a state machine stores the contents of a snapshot.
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

    /// Receives a snapshot, on a thread that may block. If the transfer breaks, `reader` returns an error instead of the end of the data.
    ///
    /// If [`uses_threads`](raftwire::transport::SnapshotLimits::uses_threads) is off, this runs on the host's thread.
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
