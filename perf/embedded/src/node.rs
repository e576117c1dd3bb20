//! What the nodes of all libraries have in common.

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use raftwire::transport::PeerStats;
use raftwire_embedded::Load;
use tokio::sync::mpsc::{self, UnboundedSender};

pub(super) type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Each byte of a value. It is a letter, so that JSON need not escape it.
pub(super) const VALUE_BYTE: u8 = b'v';

pub(super) const HEARTBEAT_MS: u64 = 2000;

pub(super) trait Node: Send + Sync {
    /// Connects to the other nodes. The leader returns once it leads.
    fn connect(&self, urls: Vec<String>) -> BoxFuture<'_, Outcome<()>>;

    /// Runs a load, and returns the number of values. The leader returns once all nodes have them.
    fn run(&self, load: Load) -> BoxFuture<'_, Outcome<u64>>;

    /// Sends the leader's commit index now, so that the followers need not wait for a heartbeat to apply the last entries.
    fn announce_commit(&self) -> BoxFuture<'_, Outcome<()>> {
        Box::pin(async { Ok(()) })
    }

    /// Returns the statistics of raftwire. They are empty on any other network.
    fn peers(&self) -> Vec<PeerStats>;
}

/// Waits until all streams of raftwire are open. Before that, each message would be a request of its own.
pub(super) async fn streams_open(node: &dyn Node) {
    let streams = || node.peers().into_iter().flat_map(|peer| peer.streams);
    while !streams().all(|it| it.is_incoming_open && it.is_outgoing_open) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

pub(super) fn value(load: Load) -> Bytes {
    vec![VALUE_BYTE; load.bytes as usize].into()
}

/// Returns a queue of messages that wait for a connection.
pub(super) fn outgoing<T: Send + 'static>() -> (UnboundedSender<T>, BoxStream<'static, T>) {
    let (sender, mut queued) = mpsc::unbounded_channel();
    (sender, stream::poll_fn(move |cx| queued.poll_recv(cx)).boxed())
}
