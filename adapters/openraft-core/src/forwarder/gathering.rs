//! Gathers commands while the leader's raft syncs earlier ones, so that the next sync covers them all.
//!
//! openraft 0.9 syncs its log once for each entry, and takes no other write meanwhile. A command that arrives during a
//! sync would wait in raft's queue. It waits here instead, and shares an entry with the others that wait.
//!
//! The next pack leaves as soon as raft has *stored* the last one, without waiting for its commit. So no command reaches
//! the disk later than it would without packing. Several packs may wait for their commit at the same time, and none of them
//! delays the next one.

use super::{ABANDONED, Answers, NotWritten, Packing, Shared, Written, lock};
use crate::wire::release::Release;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use std::panic::AssertUnwindSafe;
use std::sync::Weak;
use tokio::sync::mpsc;
use tokio::task::unconstrained;

/// The checked commands of a batch from this or another node, each with its encoded length.
pub(super) struct Share<R: Release, T> {
    commands: Vec<(R::Command, usize)>,
    /// Takes the result of each command, as soon as its entry has one.
    results: mpsc::UnboundedSender<Written<R::LogId, T>>,
}

impl<R: Release, T: Send + 'static> Shared<R, T> {
    /// Writes the commands with the next packs, and answers them in their order.
    pub(super) async fn write_gathered(
        &self,
        commands: Vec<(R::Command, usize)>,
        answer: Answers<'_, R::LogId, T>,
    ) {
        let (count, (results, mut written)) = (commands.len(), mpsc::unbounded_channel());
        drop(self.gathering.send(Share { commands, results }));
        for _ in 0..count {
            let abandoned = || Err(NotWritten::Unknown(ABANDONED.to_owned()));
            answer(written.recv().await.unwrap_or_else(abandoned));
        }
    }

    /// Packs the commands of all shares together. Ends early once nobody waits for a result.
    async fn write_shares(
        &self,
        packing: Option<Packing<R::Command, T>>,
        shares: Vec<Share<R, T>>,
    ) {
        // For each command, `owners` holds the index of its sender in `senders`.
        let (mut commands, mut owners, mut senders) = (Vec::new(), Vec::new(), Vec::new());
        for share in shares {
            commands.extend(share.commands);
            owners.resize(commands.len(), senders.len());
            senders.push(share.results);
        }
        let mut owners = owners.into_iter();
        let mut answer = |written| drop(owners.next().map(|owner| senders[owner].send(written)));
        let cancelled = async {
            for sender in &senders {
                sender.closed().await;
            }
        };
        tokio::select! {
            biased;
            () = self.write_now(packing, commands, &mut answer) => {}
            () = cancelled => {}
        }
    }
}

/// Passes the shares on to raft, whenever it has stored the earlier ones. Ends when the forwarder is dropped.
pub(super) async fn run<R: Release, T: Send + 'static>(
    shared: Weak<Shared<R, T>>,
    mut queue: mpsc::UnboundedReceiver<Share<R, T>>,
) {
    let (mut running, mut storing) = (FuturesUnordered::new(), FuturesUnordered::new());
    loop {
        let mut shares = Vec::new();
        tokio::select! {
            // Send the commands to raft first. Only then ask raft whether it has stored everything.
            biased;
            Some(_) = running.next() => continue,
            Some(()) = storing.next() => continue,
            _ = queue.recv_many(&mut shares, usize::MAX), if storing.is_empty() => {}
        }
        let Some(shared) = shared.upgrade() else { return };
        shares.retain(|it| !it.results.is_closed());
        let (local, packing) = (shared.local.clone(), *lock(&shared.packing));
        let write = async move { shared.write_shares(packing, shares).await };
        // A panic in the application's `Packing` fails only this round.
        running.push(AssertUnwindSafe(unconstrained(write)).catch_unwind());
        storing.push(async move { local.stored().await });
    }
}
