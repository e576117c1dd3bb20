//! raft-rs on tonic: a task for each peer, and one call for all messages that wait.

use super::node::{Request, Requests};
use crate::service::BoxError;
use crate::service::grpc::{Channels, Routes};
use crate::service::state::lock;
use bytes::Bytes;
use protobuf::Message as _;
use raft::eraftpb::Message;
use std::collections::BTreeMap;
use std::sync::Mutex;
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// As in raftwire.
const QUEUE_MESSAGES_MAX: usize = 4096;

pub(super) struct Plain {
    channels: Channels,
    group: u64,
    node: Requests,
    queues: Mutex<BTreeMap<u64, Sender<Message>>>,
}

impl Plain {
    pub(super) fn new(channels: Channels, routes: &Routes, at: (u64, u64), node: Requests) -> Self {
        routes.add(at, "messages", &node, receive);
        Self { channels, group: at.1, node, queues: Mutex::default() }
    }

    pub(super) fn send(&self, message: Message) {
        let (to, node) = (message.to, self.node.clone());
        // A snapshot has a call of its own, so that heartbeats need not wait for its end.
        if message.has_snapshot() {
            let call = call(&self.channels, (to, self.group), &[message]);
            tokio::spawn(async move {
                node.send(Request::SnapshotSent { to, has_arrived: call.await.is_ok() }).is_ok()
            });
            return;
        }
        let start = || {
            let (queue, messages) = channel(QUEUE_MESSAGES_MAX);
            tokio::spawn(send_all(self.channels.clone(), (to, self.group), messages, node));
            queue
        };
        if lock(&self.queues).entry(to).or_insert_with(start).try_send(message).is_err() {
            let _ = self.node.send(Request::Unreachable(to));
        }
    }
}

async fn send_all(
    channels: Channels,
    to: (u64, u64),
    mut queue: Receiver<Message>,
    node: Requests,
) {
    let mut batch = Vec::new();
    while queue.recv_many(&mut batch, QUEUE_MESSAGES_MAX).await > 0 {
        if call(&channels, to, &batch).await.is_err() {
            let _ = node.send(Request::Unreachable(to.0));
        }
        batch.clear();
    }
}

fn call(
    channels: &Channels,
    to: (u64, u64),
    batch: &[Message],
) -> impl Future<Output = Result<(), BoxError>> + use<> {
    let encode = |it: &Message| Bytes::from(it.write_to_bytes().expect("a valid message"));
    channels.call(to, "messages", &Vec::from_iter(batch.iter().map(encode)))
}

async fn receive(node: Requests, batch: Vec<Bytes>) -> Result<(), BoxError> {
    for bytes in batch {
        let message = Message::parse_from_carllerche_bytes(&bytes)?;
        node.send(Request::Message(message)).map_err(|_| "the node has stopped")?;
    }
    Ok(())
}
