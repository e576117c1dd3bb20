//! The rival network: a task for each peer, and one call for all messages that wait.

use crate::BoxError;
use crate::grpc::{Client, Format, RAFT, Routes, SNAPSHOT};
use bytes::Bytes;
use protobuf::Message as _;
use raft::eraftpb::Message;
use raft::{RawNode, SnapshotStatus, Storage};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// As in raftwire.
const QUEUE_MESSAGES_MAX: usize = 4096;

/// What the network tells its node.
#[allow(clippy::large_enum_variant, reason = "most events are messages")]
pub enum Event {
    Message(Message),
    Unreachable(u64),
    SnapshotSent { to: u64, has_arrived: bool },
}

impl Event {
    pub fn apply(self, node: &mut RawNode<impl Storage>) {
        match self {
            Self::Message(message) => _ = node.step(message),
            Self::Unreachable(to) => node.report_unreachable(to),
            Self::SnapshotSent { to, has_arrived: true } => {
                node.report_snapshot(to, SnapshotStatus::Finish);
            }
            Self::SnapshotSent { to, .. } => node.report_snapshot(to, SnapshotStatus::Failure),
        }
    }
}

type Deliver = Arc<dyn Fn(Event) + Send + Sync>;

pub struct Rival<F> {
    client: Box<dyn Fn(u64) -> Client<F> + Send + Sync>,
    deliver: Deliver,
    runtime: Handle,
    queues: BTreeMap<u64, Sender<Message>>,
}

impl<F: Format> Rival<F> {
    /// Adds the network's methods to `routes`. `client` takes the id of a node.
    pub fn start(
        routes: Routes<F>,
        client: impl Fn(u64) -> Client<F> + Send + Sync + 'static,
        deliver: impl Fn(Event) + Send + Sync + 'static,
    ) -> Self {
        let deliver: Deliver = Arc::new(deliver);
        let handler = |deliver: Deliver, batch| std::future::ready(receive(&deliver, batch));
        routes.with(RAFT, &deliver, handler).with(SNAPSHOT, &deliver, handler);
        Self {
            client: Box::new(client),
            deliver,
            runtime: Handle::current(),
            queues: BTreeMap::new(),
        }
    }

    pub fn send(&mut self, message: Message) {
        let (to, deliver) = (message.to, self.deliver.clone());
        // A snapshot has a call of its own, so that heartbeats need not wait for its end.
        if message.has_snapshot() {
            let call = call(&(self.client)(to), SNAPSHOT, &[message]);
            self.runtime.spawn(async move {
                let has_arrived = call.await.is_ok();
                deliver(Event::SnapshotSent { to, has_arrived });
            });
            return;
        }
        let queue = self.queues.entry(to).or_insert_with(|| {
            let (queue, messages) = channel(QUEUE_MESSAGES_MAX);
            self.runtime.spawn(send_all((self.client)(to), to, messages, deliver));
            queue
        });
        if queue.try_send(message).is_err() {
            (self.deliver)(Event::Unreachable(to));
        }
    }
}

async fn send_all<F: Format>(
    client: Client<F>,
    to: u64,
    mut queue: Receiver<Message>,
    deliver: Deliver,
) {
    let mut batch = Vec::new();
    while queue.recv_many(&mut batch, QUEUE_MESSAGES_MAX).await > 0 {
        if call(&client, RAFT, &batch).await.is_err() {
            deliver(Event::Unreachable(to));
        }
        batch.clear();
    }
}

fn call<F: Format>(
    client: &Client<F>,
    method: &str,
    batch: &[Message],
) -> impl Future<Output = Result<(), BoxError>> + use<F> {
    let encode = |it: &Message| Bytes::from(it.write_to_bytes().expect("a valid message"));
    client.call(method, &Vec::from_iter(batch.iter().map(encode)))
}

fn receive(deliver: &Deliver, batch: Vec<Bytes>) -> Result<(), BoxError> {
    for bytes in batch {
        deliver(Event::Message(Message::parse_from_carllerche_bytes(&bytes)?));
    }
    Ok(())
}
