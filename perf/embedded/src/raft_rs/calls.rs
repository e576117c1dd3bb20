//! Carries the messages of raft-rs in unary calls.

use std::net::TcpListener;

use bytes::Bytes;
use raft::eraftpb::{Entry, Message};
use raftwire_embedded::Network;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::{self, UnboundedSender};

use super::{Way, Work};
use crate::node::Outcome;
use crate::{raft_codec, unary};

/// A raft-rs message in a form that serde can encode.
/// It has only the fields that the benchmark needs: one leader is elected, and no message is lost.
#[derive(Serialize, Deserialize)]
struct Fields {
    msg_type: i32,
    from: u64,
    to: u64,
    term: u64,
    log_term: u64,
    index: u64,
    commit: u64,
    reject: bool,
    reject_hint: u64,
    /// The term, the index and the value of each entry.
    entries: Vec<(u64, u64, String)>,
}

impl Fields {
    fn of(message: &Message) -> Outcome<Self> {
        let Message { from, to, term, log_term, index, commit, reject, reject_hint, .. } = *message;
        let entry = |it: &Entry| Ok((it.term, it.index, str::from_utf8(&it.data)?.to_owned()));
        let entries = message.entries.iter().map(entry).collect::<Outcome<_>>()?;
        let msg_type = message.get_msg_type() as i32;
        Ok(Self { msg_type, from, to, term, log_term, index, commit, reject, reject_hint, entries })
    }

    fn into_message(self) -> Outcome<Message> {
        let Self { from, to, term, log_term, index, commit, reject, reject_hint, .. } = self;
        let msg_type =
            raft_codec::message_type(self.msg_type).ok_or("unknown message type")?.into();
        let entries = self.entries.into_iter().map(|(term, index, value)| Entry {
            term,
            index,
            data: value.into_bytes().into(),
            ..Entry::default()
        });
        let head =
            Message { msg_type, from, to, term, log_term, index, commit, ..Message::default() };
        Ok(Message { reject, reject_hint, entries: entries.collect(), ..head })
    }
}

/// Serves the calls of the other nodes, and passes the raft messages in them to the local node.
pub(super) fn serve(
    network: Network,
    listener: TcpListener,
    work: UnboundedSender<Work>,
) -> Outcome<()> {
    let deliver = move |request: Bytes| -> Outcome<Bytes> {
        for fields in unary::decode::<Vec<Fields>>(network, &request)? {
            drop(work.send(Work::Message(fields.into_message()?)));
        }
        Ok(Bytes::new())
    };
    unary::serve(network, listener, move |request| std::future::ready(deliver(request)))
}

/// Returns a sender of messages to another node. It makes one call at a time, so that the messages stay in order.
pub(super) fn way_to(network: Network, url: &str) -> Outcome<Way> {
    let (client, (sender, mut queued)) =
        (unary::Client::new(network, url)?, mpsc::unbounded_channel());
    let calls = async move {
        let mut messages = Vec::new();
        while queued.recv_many(&mut messages, usize::MAX).await > 0 {
            let all = messages.drain(..).map(|it| Fields::of(&it)).collect::<Outcome<Vec<_>>>()?;
            client.call(unary::encode(network, &all)?).await?;
        }
        Outcome::Ok(())
    };
    tokio::spawn(async {
        calls.await.inspect_err(|error| eprintln!("a call of raft-rs: {error}"))
    });
    Ok(Box::new(move |message| drop(sender.send(message))))
}
