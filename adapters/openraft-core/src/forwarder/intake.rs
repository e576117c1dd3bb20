//! Passes the queued writes of all nodes to the raft of this one, in their order. Each gets its own answer.
//!
//! openraft 0.9 takes no write while it syncs its log. A command that arrives meanwhile waits here, and not in raft's queue.
//! The next [portion](super::portions) leaves as soon as raft has *stored* the last one, without waiting for its commit.
//! With packing, the small commands of a portion share entries.

use super::blocks::BLOCKS;
use super::local_raft::{LocalRaft, NotWritten, Written};
use super::order::{Checked, Command};
use super::packing::{Packing, pack_length};
use super::portions::Portions;
use super::queue;
use super::replies::Replies;
use super::shared::{Owner, Remote, Request, Shared, catch_panic, may_pin};
use crate::host::groups::{Forwarded, OpenWrite};
use crate::mutex::lock;
use crate::wire::forwarded::Answer;
use crate::wire::one_line;
use crate::wire::release::Release;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use raftwire::transport::Call;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::task::{Poll, ready};
use tokio::task::unconstrained;
use tokio::time::Instant;

/// How many requests the intake takes from its queue at once.
const BATCH_WRITES_MAX: usize = 1024;

/// Runs the intake of a forwarder. Ends when the forwarder is dropped.
pub(super) async fn run<R: Release>(
    forwarder: Weak<Shared<R>>,
    raft: Arc<dyn LocalRaft<R>>,
    mut queue: queue::Receiver<Request<R>>,
) {
    let (forwarder, raft) = (&forwarder, &*raft);
    let (mut running, mut storing) = (FuturesUnordered::new(), FuturesUnordered::new());
    let (mut waiting, mut count_max, mut portions) = (VecDeque::new(), 0, Portions::new());
    let mut portion = Vec::new();
    loop {
        tokio::select! {
            // Send the commands to raft first. Only then ask raft whether it has stored everything.
            biased;
            Some(()) = running.next() => continue,
            Some((entries, time)) = storing.next() => portions.record(entries, time),
            is_open = queue.wait() => {
                if !is_open {
                    return;
                }
                let_others_run().await;
            }
        }
        let Some(shared) = forwarder.upgrade() else { return };
        queue.take(&mut waiting, BATCH_WRITES_MAX);
        if waiting.is_empty() {
            continue;
        }
        let packing = *lock(&shared.packing);
        // Only the leader gathers commands. A follower must refuse them at once, even if its disk hangs.
        let gathers = R::SYNCS_EACH_ENTRY && shared.leads();
        if gathers && !storing.is_empty() {
            // While a disk hangs, callers give up. Drop their writes, so that the queue does not grow.
            if waiting.len() > count_max {
                waiting.retain(|it| shared.is_wanted(&it.owner));
                count_max = 2 * waiting.len();
            }
            continue;
        }
        // Skip canceled writes at the front of the queue, so that they do not delay the others.
        while waiting.pop_front_if(|it| gathers && !shared.is_wanted(&it.owner)).is_some() {}
        let (count_all, lengths) = (waiting.len(), waiting.iter().map(|it| it.length));
        let count = if gathers { portions.count(lengths, packing.is_some()) } else { count_all };
        portion.extend(waiting.drain(..count));
        shared.claim(&mut portion);
        shared.detach_remote(&mut portion);
        let mut commands = Vec::with_capacity(count);
        commands.extend(portion.drain(..).filter_map(|request| match request {
            Request { owner, copy: Some(copy), .. } => Some((owner, copy)),
            Request { owner, copy: None, .. } => shared.copy(owner),
        }));
        portion.shrink_to(4 * count);
        waiting.shrink_to(4 * count_all);
        count_max = count_max.min(2 * waiting.len());
        let (entries, mut owners) = shared.pack(packing, commands);
        if gathers {
            let (began, count) = (Instant::now(), entries.len());
            storing.push(raft.stored().map(move |()| (count, began.elapsed())));
        }
        if entries.is_empty() {
            continue;
        }
        // Do not let tokio's budget interrupt a batch. A later batch could then reach raft first.
        let mut results = raft.write_all(entries);
        running.push(unconstrained(poll_fn(move |cx| {
            let Some(shared) = forwarder.upgrade() else { return Poll::Ready(()) };
            let mut replies = Replies::new(&shared);
            while !owners.all.is_empty()
                && let Some(written) = ready!(results.poll_next_unpin(cx))
            {
                owners.share(written, |owner, written| replies.add(owner, written));
            }
            Poll::Ready(())
        })));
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

impl<R: Release> Shared<R> {
    fn is_wanted(&self, owner: &Owner) -> bool {
        match owner {
            Owner::Own(number, _) => lock(&self.order).command(*number).is_some(),
            Owner::Remote(Remote { call, .. }) => call.as_ref().is_some_and(Call::is_open),
        }
    }

    /// Keeps the requests whose callers still wait.
    fn claim(&self, requests: &mut Vec<Request<R>>) {
        // Filter the requests from other nodes before locking the order. Dropping such a request locks its connection.
        requests.retain(|it| matches!(it.owner, Owner::Own(..)) || self.is_wanted(&it.owner));
        let (order, now) = (&mut *lock(&self.order), Instant::now());
        requests.retain(|request| match &request.owner {
            Owner::Own(number, attempt) => order.claim(*number, *attempt, now),
            Owner::Remote(_) => true,
        });
    }

    /// Copies small forwarded commands out of the connection's buffer, if decoded values may refer to that buffer.
    fn detach_remote(&self, requests: &mut [Request<R>]) {
        let commands = requests.iter_mut().filter_map(|request| match &mut request.owner {
            Owner::Remote(Remote { call: Some(call), .. }) => Some(&mut call.request),
            _ => None,
        });
        let shared = commands.filter(|bytes| may_pin(bytes, &self.local.codec.commands));
        BLOCKS.copy(&mut Vec::from_iter(shared));
    }

    /// Makes a copy of a command for raft, or refuses the command.
    fn copy(self: &Arc<Self>, owner: Owner) -> Option<(Owner, Checked<R>)> {
        let coder = &self.local.codec.commands;
        let copy = catch_panic(|| {
            let bytes = match &owner {
                Owner::Own(number, _) => match lock(&self.order).command(*number) {
                    Some(Command::Plain(command)) => self.encode(command)?,
                    Some(Command::Encoded(bytes)) => bytes.clone(),
                    None => return Err("its caller has gone".into()),
                },
                Owner::Remote(Remote { call, .. }) => {
                    call.as_ref().ok_or("it has an answer")?.request.clone()
                }
            };
            let length = bytes.len();
            Ok((coder.at_leader(bytes)?, length))
        });
        match copy {
            Ok(copy) => Some((owner, copy)),
            Err(error) => {
                let reason = one_line(&format!("cannot decode the command: {error}"));
                Replies::new(self).add(owner, Err(NotWritten::Invalid(reason)));
                None
            }
        }
    }
}

/// The callers of a batch of entries.
struct Owners<R: Release> {
    packing: Option<Packing<R::Command, R::Response>>,
    /// Each caller, with the number of commands in its entry.
    all: VecDeque<(Owner, usize)>,
}

impl<R: Release> Shared<R> {
    /// Returns the entries for these commands, in their order.
    fn pack(
        self: &Arc<Self>,
        packing: Option<Packing<R::Command, R::Response>>,
        commands: Vec<(Owner, Checked<R>)>,
    ) -> (Vec<R::Command>, Owners<R>) {
        let (mut entries, mut all) =
            (Vec::with_capacity(commands.len()), VecDeque::with_capacity(commands.len()));
        let mut commands = commands.into_iter();
        while commands.len() > 0 {
            let count = packing.map_or(1, |packing| {
                let next = commands.as_slice().iter().map(|(_, checked)| checked);
                pack_length(next.take_while(|it| (packing.takes)(&it.0)).map(|it| it.1))
            });
            let taken = commands.by_ref().take(count).map(|(owner, (command, _))| {
                all.push_back((owner, count));
                command
            });
            let Some(packing) = packing.filter(|_| count > 1) else {
                entries.extend(taken);
                continue;
            };
            let (taken, coder) = (Vec::from_iter(taken), &self.local.codec.commands);
            // Commands that pass the check alone may fail together, for example because the pack is nested deeper.
            match catch_panic(|| Ok(coder.for_own_raft(&(packing.pack)(taken), usize::MAX))) {
                Ok(Some((pack, _))) => entries.push(pack),
                _ => {
                    let owners = all.split_off(all.len() - count).into_iter();
                    for (owner, (command, _)) in owners.filter_map(|it| self.copy(it.0)) {
                        entries.push(command);
                        all.push_back((owner, 1));
                    }
                }
            }
        }
        // The requests are no longer needed, and the commit may take long.
        for (owner, _) in &mut all {
            if let Owner::Remote(Remote { call: Some(call), .. }) = owner {
                call.request = Bytes::new();
            }
        }
        (entries, Owners { packing, all })
    }
}

impl<R: Release> Owners<R> {
    /// Splits the result of the next entry, and calls `reply` once for each of its commands.
    fn share(&mut self, written: Written<R>, mut reply: impl FnMut(Owner, Written<R>)) {
        let count = self.all.front().map_or(0, |it| it.1);
        let mut reply = |written| self.all.pop_front().map(|it| reply(it.0, written)).unwrap_or(());
        let error = match (written, self.packing.filter(|_| count > 1)) {
            (written, None) => return reply(written),
            (Err(error), _) => error,
            (Ok((log_id, response)), Some(packing)) => {
                NotWritten::Unknown(match catch_panic(|| Ok((packing.unpack)(response, count))) {
                    Ok(all) if all.len() == count => {
                        return all.into_iter().for_each(|it| reply(Ok((log_id.clone(), it))));
                    }
                    Ok(all) => format!(
                        "its state machine or Packing has returned {} responses for {count} commands",
                        all.len()
                    ),
                    Err(_) => "its Packing has panicked".to_owned(),
                })
            }
        };
        (0..count).for_each(|_| reply(Err(error.clone())));
    }
}

impl<R: Release> Forwarded for Shared<R> {
    fn write(&self, calls: &mut dyn Iterator<Item = Call>, open: &OpenWrite) {
        self.intake.add(calls.map(|call| {
            let length = call.request.len();
            let owner = Owner::Remote(Remote { call: Some(call), _open: open.clone() });
            Request { owner, copy: None, length }
        }));
    }

    fn read(&self) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            let read = self.restart.read(&*self.raft).await;
            let answer = read.and_then(|log_id| self.local.codec.confirmed(log_id.as_ref()));
            answer.unwrap_or_else(|error| Answer::refused(error.to_string(), false)).into_bytes()
        })
    }
}
