//! The clients: they write at each node, and note what happens.

use super::process::Process;
use crate::net;
use crate::service::{Command, Filler};
use crate::trace::trace;
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use tokio::time::timeout;

/// Clients give up a node that stops or freezes. So its unfinished writes count for no network.
pub(super) struct Clients {
    /// The number of a write is its index.
    pub(super) writes: Vec<Write>,
    pub(super) patience: Duration,
    results: (Sender<Ending>, Receiver<Ending>),
}

/// The number of a write, the time, and whether it has succeeded.
type Ending = (usize, u64, bool);

pub(super) struct Write {
    pub(super) group: usize,
    pub(super) bytes: usize,
    node: u64,
    begin_ms: u64,
    pub(super) result: Option<(u64, bool)>,
    /// When the client has left the node.
    left_ms: Option<u64>,
}

impl Clients {
    pub(super) fn new(patience: Duration) -> Self {
        Self { writes: Vec::new(), patience, results: channel() }
    }

    pub(super) fn write(&mut self, process: &Process, group: usize, bytes: usize, now_ms: u64) {
        let (number, node) = (self.writes.len(), process.id);
        let (result, left_ms) = (None, None);
        self.writes.push(Write { group, bytes, node, begin_ms: now_ms, result, left_ms });
        let command = Command { number: number as u64, filler: Filler(bytes) };
        let written = process.replicas[group].write(command);
        let (results, patience) = (self.results.0.clone(), self.patience);
        process.spawn(async move {
            let result = timeout(patience, written).await.unwrap_or_else(|late| Err(late.into()));
            let end_ms = net::with(|net| net.now_ms);
            if result.is_err() || end_ms - now_ms > 500 {
                trace!("write {number} in group {group} after {} ms: {result:?}", end_ms - now_ms);
            }
            let _ = results.send((number, end_ms, result.is_ok()));
        });
    }

    pub(super) fn collect(&mut self) {
        for (number, end_ms, is_ok) in self.results.1.try_iter() {
            self.writes[number].result = Some((end_ms, is_ok));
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
        let is_it = |write: &Write| write.group == group && matches!(write.result, Some((_, true)));
        (0..).zip(&self.writes).filter(|(_, write)| is_it(write)).map(|it| it.0).collect()
    }

    /// Counts the writes from `first` on that have failed.
    pub(super) fn failed(&self, first: usize) -> u64 {
        let has_failed = |write: &&Write| match write.result {
            Some((end_ms, is_ok)) => !is_ok && write.left_ms.is_none_or(|left| end_ms < left),
            None => write.left_ms.is_none(),
        };
        self.writes[first..].iter().filter(has_failed).count() as u64
    }

    /// Returns the longest time from a write until it, or a later one of its node and group, has succeeded.
    pub(super) fn longest_wait_ms(&self, first: usize, last_ms: u64) -> u64 {
        let (mut next_success, mut longest) = (BTreeMap::new(), 0);
        for write in self.writes[first..].iter().rev() {
            let session = (write.node, write.group, write.left_ms);
            let end_ms =
                next_success.entry(session).or_insert_with(|| write.left_ms.unwrap_or(last_ms));
            if let Some((ms, true)) = write.result {
                *end_ms = ms.min(*end_ms);
            }
            longest = longest.max(end_ms.saturating_sub(write.begin_ms));
        }
        longest
    }
}
