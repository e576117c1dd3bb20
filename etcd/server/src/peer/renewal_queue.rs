//! Collects the renewals of leases into batches.

use crate::mutex::lock;
use std::collections::VecDeque;
use std::sync::Mutex;
use tokio::sync::oneshot;

/// How many batches are on their way at a time.
const SENDERS_MAX: usize = 4;
/// How many ids a batch has. They take 32 KiB, and a member accepts 64 KiB in a request.
const BATCH_IDS_MAX: usize = 4096;
/// How much memory the waiting renewals may take. Further callers try again later.
const QUEUE_BYTES_MAX: usize = 4 << 20;
/// What a caller takes in the queue besides its ids, with its channel.
const CALLER_BYTES: usize = 128;

/// The renewals that wait for a request to the leader.
#[derive(Debug, Default)]
pub(super) struct RenewalQueue {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    callers: VecDeque<WaitingRenewal>,
    bytes: usize,
    senders: usize,
    /// The last term whose leader takes one lease in a request.
    single_requests: Option<u64>,
}

#[derive(Debug)]
struct WaitingRenewal {
    ids: Vec<i64>,
    answer: oneshot::Sender<Vec<i64>>,
}

/// Renewals that were queued.
pub(super) struct Pushed {
    /// The times to live of the first leases. There may be none.
    pub(super) answer: oneshot::Receiver<Vec<i64>>,
    /// Whether the caller must start a sender, which calls [`RenewalQueue::take`] until it gets `None`.
    pub(super) needs_sender: bool,
}

/// The renewals of one request.
pub(super) struct Batch(Vec<WaitingRenewal>);

impl RenewalQueue {
    /// Queues renewals. Returns `None` if the queue is full.
    pub(super) fn push(&self, ids: &[i64]) -> Option<Pushed> {
        let mut state = lock(&self.state);
        if state.bytes + bytes(ids) > QUEUE_BYTES_MAX {
            return None;
        }
        let (sender, answer) = oneshot::channel();
        state.bytes += bytes(ids);
        state.callers.push_back(WaitingRenewal { ids: ids.to_vec(), answer: sender });
        let needs_sender = state.senders < SENDERS_MAX;
        state.senders += usize::from(needs_sender);
        Some(Pushed { answer, needs_sender })
    }

    /// Takes the next batch. If there is none, the sender must end.
    pub(super) fn take(&self) -> Option<Batch> {
        let mut state = lock(&self.state);
        let (mut callers, mut ids) = (Vec::new(), 0);
        while let Some(caller) = state.callers.pop_front() {
            if ids > 0 && ids + caller.ids.len() > BATCH_IDS_MAX {
                state.callers.push_front(caller);
                break;
            }
            state.bytes -= bytes(&caller.ids);
            // The lease of a client that has left must not live longer.
            if !caller.answer.is_closed() {
                ids += caller.ids.len();
                callers.push(caller);
            }
        }
        state.senders -= usize::from(callers.is_empty());
        (!callers.is_empty()).then_some(Batch(callers))
    }

    /// Returns whether the leader of `term` takes only one lease in a request.
    pub(super) fn needs_single_requests(&self, term: u64) -> bool {
        lock(&self.state).single_requests == Some(term)
    }

    pub(super) fn set_single_requests(&self, term: u64) {
        lock(&self.state).single_requests = Some(term);
    }
}

impl Batch {
    pub(super) fn ids(&self) -> Vec<i64> {
        self.0.iter().flat_map(|caller| &caller.ids).copied().collect()
    }

    /// Gives each caller its part of the times to live. The last ones may be missing.
    pub(super) fn answer(self, ttls: &[i64]) {
        let mut ttls = ttls.iter().copied();
        for WaitingRenewal { ids, answer } in self.0 {
            // An error means that the client has left.
            let _ = answer.send(ttls.by_ref().take(ids.len()).collect());
        }
    }
}

const fn bytes(ids: &[i64]) -> usize {
    CALLER_BYTES + size_of_val(ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_the_bytes_the_batches_and_the_senders() {
        let queue = RenewalQueue::default();
        let pushed: Vec<_> = std::iter::from_fn(|| queue.push(&[7; 1000])).take(9999).collect();
        assert_eq!(pushed.len(), QUEUE_BYTES_MAX / 8128);
        assert_eq!(pushed.iter().filter(|it| it.needs_sender).count(), SENDERS_MAX);
        assert_eq!(queue.take().unwrap().ids().len(), 4000);
        drop(pushed);
        assert!(queue.take().is_none(), "all callers have left");
        assert!(queue.push(&[7; 1000]).unwrap().needs_sender);
    }

    #[test]
    fn gives_each_caller_its_part_of_a_short_answer() {
        let queue = RenewalQueue::default();
        let pushed = [&[1, 2][..], &[3, 4], &[5]].map(|ids| queue.push(ids).unwrap());
        let batch = queue.take().unwrap();
        assert_eq!(batch.ids(), [1, 2, 3, 4, 5]);
        batch.answer(&[10, 20, 30]);
        let answers = pushed.map(|mut it| it.answer.try_recv().unwrap());
        assert_eq!(answers, [&[10, 20][..], &[30], &[]]);
    }
}
