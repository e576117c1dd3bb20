//! The clients: they write at each node, and note what happens.

use super::process::Process;
use crate::net;
use crate::service::{Command, Filler};
use crate::trace::trace;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use tokio::time::timeout;

/// Clients give up a node that stops or freezes. So its unfinished writes count for no network.
pub(super) struct Clients {
    /// The number of a write is its index. Each attempt is a write of its own.
    pub(super) writes: Vec<Write>,
    results: (Sender<Ending>, Receiver<Ending>),
    /// For each group, how many writes have landed.
    landed: Vec<usize>,
}

/// The number of a write, the time, and whether it has succeeded.
type Ending = (usize, u64, bool);

/// What a client asks for.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Request {
    pub(super) role: Role,
    pub(super) group: usize,
    pub(super) bytes: usize,
    pub(super) answer_bytes: usize,
    pub(super) patience_ms: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Role {
    #[default]
    Single,
    /// One client sends these writes in order, without waiting for answers. `first` is the number of its first one.
    InBurst { first: usize },
    /// A small write beside one with a large answer.
    Beside,
    /// The client has given up the write `first`, and sends it again.
    Repeat { first: usize },
    /// The client has given up the write `first`, and writes a newer value at another node.
    Newer { first: usize },
}

#[derive(Default)]
pub(super) struct Write {
    pub(super) request: Request,
    pub(super) node: u64,
    pub(super) begin_ms: u64,
    pub(super) is_at_leader: bool,
    pub(super) result: Option<(u64, bool)>,
    /// When the client has left the node.
    pub(super) left_ms: Option<u64>,
    /// When the first node has applied the write, and its position in the list of its group.
    pub(super) landing: Option<(u64, usize)>,
}

impl Clients {
    pub(super) fn new(groups: usize) -> Self {
        Self { writes: Vec::new(), results: channel(), landed: vec![0; groups] }
    }

    pub(super) fn write(&mut self, process: &Process, request: Request, now_ms: u64) {
        let Request { role, group, bytes, answer_bytes, patience_ms } = request;
        let number = self.writes.len();
        let is_at_leader = process.replicas[group].leading_term().is_some();
        self.writes.push(Write {
            request,
            node: process.id,
            begin_ms: now_ms,
            is_at_leader,
            ..Write::default()
        });
        let command = Command { number: number as u64, filler: Filler(bytes), answer_bytes };
        let (written, results) = (process.replicas[group].write(command), self.results.0.clone());
        process.spawn(async move {
            let result = timeout(Duration::from_millis(patience_ms), written).await;
            let result = result.unwrap_or_else(|late| Err(late.into()));
            let end_ms = net::with(|net| net.now_ms);
            if result.is_err() || end_ms - now_ms > 500 {
                let ms = end_ms - now_ms;
                trace!("write {number} ({role:?}) in group {group} after {ms} ms: {result:?}");
            }
            let _ = results.send((number, end_ms, result.is_ok()));
        });
    }

    pub(super) fn collect(&mut self) {
        for (number, end_ms, is_ok) in self.results.1.try_iter() {
            self.writes[number].result = Some((end_ms, is_ok));
        }
    }

    /// Takes the writes that a node has applied in a group.
    pub(super) fn note_applied(&mut self, group: usize, numbers: &[u64], now_ms: u64) {
        for (position, number) in numbers.iter().enumerate().skip(self.landed[group]) {
            let write = &mut self.writes[usize::try_from(*number).expect("an index")];
            write.landing.get_or_insert((now_ms, position));
            if let Some(ms) = write.given_up_ms() {
                trace!("write {number} lands {} ms after it was given up", now_ms - ms);
            }
            self.landed[group] = position + 1;
        }
    }

    pub(super) fn leave(&mut self, node: u64, now_ms: u64) {
        for write in self.writes.iter_mut().filter(|write| write.node == node) {
            write.left_ms.get_or_insert(now_ms);
        }
    }

    pub(super) fn are_done(&self) -> bool {
        self.writes.iter().all(|write| write.result.is_some() || write.left_ms.is_some())
    }

    pub(super) fn acknowledged(&self, group: usize) -> Vec<u64> {
        let is_it = |write: &Write| write.request.group == group && write.has_succeeded();
        (0..).zip(&self.writes).filter(|(_, write)| is_it(write)).map(|it| it.0).collect()
    }
}

impl Write {
    pub(super) const fn has_succeeded(&self) -> bool {
        matches!(self.result, Some((_, true)))
    }

    pub(super) fn has_failed(&self) -> bool {
        match self.result {
            Some((end_ms, is_ok)) => !is_ok && self.left_ms.is_none_or(|left| end_ms < left),
            None => self.left_ms.is_none(),
        }
    }

    /// Returns when the node has told the client of an error, or has learned that the client is gone.
    pub(super) fn given_up_ms(&self) -> Option<u64> {
        self.result.and_then(|(end_ms, is_ok)| (!is_ok).then_some(end_ms))
    }
}
