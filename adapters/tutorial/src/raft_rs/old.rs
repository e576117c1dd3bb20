//! The network before raftwire: one unary call for each message. The switch deletes this file.

use crate::cli::Addresses;
use crate::grpc::{self, Result};
use crate::node::{Event, Events, decode, encode};
use raft::eraftpb::Message;
use std::collections::BTreeMap;
use tokio::sync::mpsc::{Sender, channel};

pub struct OldNetwork(BTreeMap<u64, Sender<Message>>);

impl OldNetwork {
    pub fn start(addresses: &Addresses, events: Events) -> Result<Self> {
        let mut queues = BTreeMap::new();
        for (&to, address) in addresses {
            let (client, events) = (grpc::channel(address)?, events.clone());
            let (queue, mut messages) = channel(64);
            queues.insert(to, queue);
            tokio::spawn(async move {
                while let Some(message) = messages.recv().await {
                    if grpc::call(&client, "raft", encode(&message)).await.is_err() {
                        let _ = events.send(Event::OldUnreachable(to));
                    }
                }
            });
        }
        Ok(Self(queues))
    }

    /// Drops the message if the queue is full. raft repeats it.
    pub fn send(&self, message: Message) {
        let _ = self.0[&message.to].try_send(message);
    }
}

/// Receives the messages that other nodes send on this network.
pub fn receive(events: &Events, body: &str) -> Result<String> {
    events.send(Event::OldMessage(decode(body)?))?;
    Ok(String::new())
}
