//! Gathers the writes that begin together into batches. A batch has one timer, and one look-up of the leader.
//!
//! No write waits here for a later one, or for the answer to an earlier one. A batch makes only one attempt. If the leader has
//! refused a command, the caller retries it as a single write.

use super::{Forwarder, NotWritten, Shared, lock};
use crate::error::Error;
use crate::wire::forwarded::{BATCH_BYTES_MAX, BATCH_WRITES_MAX, COMMAND_PREFIX_BYTES};
use crate::wire::release::Release;
use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::sync::{Mutex, Weak};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::unconstrained;
use tokio::time::{Instant, timeout};

pub(super) struct Waiting<R: Release, T> {
    pub(super) command: Checked<R::Command>,
    pub(super) timeout: Duration,
    pub(super) caller: Caller<R, T>,
}

/// A command that has passed the check of its format.
pub(super) enum Checked<C> {
    /// A command for the local raft, and its encoded length.
    Own(C, usize),
    Encoded(Bytes),
}

pub(super) type Caller<R, T> = oneshot::Sender<Reply<R, T>>;

pub(super) enum Reply<R: Release, T> {
    Written(R::LogId, T),
    Failed(Error),
    /// The command is in no log. Its timeout began at this time.
    NotTaken(Instant),
}

/// Writes with the same timeout. One of the two lists of commands is empty.
struct Batch<R: Release, T> {
    own: Vec<(R::Command, usize)>,
    encoded: Vec<Bytes>,
    encoded_bytes: usize,
    callers: Vec<Caller<R, T>>,
    timeout: Duration,
}

/// Runs the batches of a forwarder, and begins them in the order of the queue. Ends when the forwarder is dropped.
pub(super) async fn run<R: Release, T: Send + 'static>(
    shared: Weak<Shared<R, T>>,
    mut queue: mpsc::UnboundedReceiver<Waiting<R, T>>,
) {
    let (mut running, mut waiting) = (FuturesUnordered::new(), Vec::new());
    loop {
        tokio::select! {
            biased;
            Some(_) = running.next() => continue,
            first = queue.recv() => waiting.extend(first),
        }
        let_others_run().await;
        if !queue.is_empty() {
            queue.recv_many(&mut waiting, BATCH_WRITES_MAX - 1).await;
        }
        let Some(shared) = shared.upgrade() else { return };
        let count = waiting.len();
        let mut writes = waiting.drain(..).filter(|it| !it.caller.is_closed()).peekable();
        while let Some(first) = writes.peek() {
            let mut batch = Batch::new(first.timeout);
            while let Some(write) = writes.next_if(|it| batch.takes(it)) {
                batch.push(write);
            }
            let forwarder = Forwarder { shared: shared.clone(), timeout: batch.timeout };
            // If tokio made a batch yield, a later one could reach raft first.
            let write = unconstrained(batch.write(forwarder));
            // A panic in the application's `Packing` fails only this batch.
            running.push(AssertUnwindSafe(write).catch_unwind());
        }
        drop(writes);
        waiting.shrink_to(4 * count);
    }
}

/// Yields once, so that other ready tasks can add their writes to the batch.
/// A multi-threaded runtime would otherwise start the batch right after its first write.
///
/// tokio's `yield_now` would also poll the sockets.
async fn let_others_run() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

impl<R: Release, T: Send + 'static> Batch<R, T> {
    const fn new(timeout: Duration) -> Self {
        Self {
            own: Vec::new(),
            encoded: Vec::new(),
            encoded_bytes: 0,
            callers: Vec::new(),
            timeout,
        }
    }

    fn takes(&self, write: &Waiting<R, T>) -> bool {
        let fits = match &write.command {
            Checked::Own(..) => self.encoded.is_empty(),
            Checked::Encoded(bytes) => {
                self.own.is_empty()
                    && self.encoded_bytes + COMMAND_PREFIX_BYTES + bytes.len() <= BATCH_BYTES_MAX
            }
        };
        self.callers.is_empty() || (fits && write.timeout == self.timeout)
    }

    fn push(&mut self, write: Waiting<R, T>) {
        self.callers.push(write.caller);
        match write.command {
            Checked::Own(command, bytes) => self.own.push((command, bytes)),
            Checked::Encoded(bytes) => {
                self.encoded_bytes += COMMAND_PREFIX_BYTES + bytes.len();
                self.encoded.push(bytes);
            }
        }
    }

    async fn write(self, forwarder: Forwarder<R, T>) {
        let (Self { own, encoded, callers, .. }, start) = (self, Instant::now());
        match forwarder.look_up_leader() {
            Some((leader, true)) if encoded.is_empty() => {
                forwarder.write_own_batch(&leader, own, callers, start).await;
            }
            Some((leader, _)) if own.is_empty() => {
                Box::pin(forwarder.send_batch(&leader, encoded, callers, start)).await;
            }
            _ => reply_all(callers, || Reply::NotTaken(start)),
        }
    }
}

impl<R: Release, T: Send + 'static> Forwarder<R, T> {
    async fn write_own_batch(
        &self,
        leader: &R::Id,
        commands: Vec<(R::Command, usize)>,
        callers: Vec<Caller<R, T>>,
        start: Instant,
    ) {
        let callers = Mutex::new(callers.into_iter());
        let mut answer = |written| {
            let Some(caller) = lock(&callers).next() else { return };
            let _ = caller.send(match written {
                Ok((log_id, response)) => Reply::Written(log_id, response),
                Err(NotWritten::Refused(_)) => Reply::NotTaken(start),
                Err(NotWritten::Unknown(reason)) => Reply::Failed(Error::failed(leader, reason)),
            });
        };
        tokio::select! {
            biased;
            _ = timeout(self.timeout, self.shared.write_packed(commands, &mut answer)) => {}
            () = poll_fn(|cx| poll_cancelled(lock(&callers).as_mut_slice(), cx)) => return,
        }
        reply_all(&mut *lock(&callers), || Reply::Failed(self.unanswered(leader)));
    }
}

/// Returns `Ready` once all callers have cancelled their writes.
pub(super) fn poll_cancelled<M>(
    callers: &mut [oneshot::Sender<M>],
    cx: &mut Context<'_>,
) -> Poll<()> {
    let are_gone = callers.iter_mut().rev().all(|caller| caller.poll_closed(cx).is_ready());
    if are_gone { Poll::Ready(()) } else { Poll::Pending }
}

pub(super) fn reply_all<R: Release, T>(
    callers: impl IntoIterator<Item = Caller<R, T>>,
    reply: impl Fn() -> Reply<R, T>,
) {
    callers.into_iter().for_each(|caller| _ = caller.send(reply()));
}
