//! A node with one raft, and a state machine that only counts.

use std::net::TcpListener;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures_util::future::{BoxFuture, try_join_all};
use raftwire::raftpb::Message;
use raftwire::transport::{PeerStats, Transport};
use raftwire_embedded::{Commands, LEADER, Load, Network};
use raftwire_services::Shared;
use tokio::sync::{Mutex, oneshot};

use super::batcher::Batcher;
use super::{Plan, Rafts, Release, ToLeader};
use crate::ledger::Ledger;
use crate::node::{HEARTBEAT_MS, Node, Outcome, record_latency, streams_open};
use crate::pauses::after_pause;
use crate::production::{DISK, peer_url};

/// On a busy machine, the default timeout would cause elections.
const ELECTION_MS: Range<u64> = 20_000..21_000;

/// How often the leader removes entries from its log under load.
const PURGE_PAUSE: Duration = Duration::from_millis(20);

pub(crate) struct Openraft<R: Release> {
    id: u64,
    raft: R,
    shape: Commands,
    network: Network,
    /// Only rival networks have a batcher, and only if they pack or forward commands.
    batcher: OnceLock<Batcher<R::Command>>,
    /// Only the contender `raftwire` has them.
    ours: Option<(Transport<Message>, R::Forwarder)>,
}

pub(crate) async fn start<R: Release>(
    id: u64,
    network: Network,
    shape: Commands,
    listener: TcpListener,
    url: &str,
    ledger: Shared<Ledger>,
) -> Outcome<Openraft<R>> {
    let plan = Plan {
        id,
        network,
        groups: None,
        are_packed: shape.are_packed,
        heartbeat_ms: HEARTBEAT_MS,
        election_ms: ELECTION_MS,
        has_ticks: true,
        snapshot_entries: shape.kept_entries() / 4,
        // A follower that got a snapshot would skip entries. So the leader purges only in `purge`.
        kept_entries: if id == LEADER { u64::MAX } else { shape.kept_entries() },
        disk: DISK.get().cloned(),
        ledger,
    };
    let Rafts { mut all, transport } = plan.start::<R>(url, listener).await?;
    let (raft, forwarder) = all.remove(0);
    let ours = transport.zip(forwarder);
    Ok(Openraft { id, raft, shape, network, batcher: OnceLock::new(), ours })
}

impl<R: Release> Node for Openraft<R> {
    fn connect(&self, urls: Vec<String>) -> BoxFuture<'_, Outcome<()>> {
        Box::pin(async move {
            if self.ours.is_none() && (self.shape.are_packed || self.id != LEADER) {
                self.batcher.get_or_init(|| self.start_batcher(&urls[0]));
            }
            if self.id == LEADER {
                let url = |it: String| if self.ours.is_some() { peer_url(&it) } else { it };
                self.raft.found(&Vec::from_iter(urls.into_iter().map(url))).await?;
                streams_open(self).await;
                if self.shape.are_forwarded {
                    tokio::spawn(purge(self.raft.clone(), self.shape));
                }
            }
            Ok(())
        })
    }

    fn run(&self, load: Load) -> BoxFuture<'_, Outcome<u64>> {
        Box::pin(async move {
            let command = R::commands(load, self.shape.has_vector, self.network)?;
            let end = Instant::now() + load.time;
            let propose = |_| tokio::spawn(self.propose(command.clone(), load.pause, end));
            let counts = tokio::select! {
                counts = try_join_all((0..load.window).map(propose)) => counts?,
                Err(error) = purge(self.raft.clone(), self.shape) => return Err(error),
            };
            if self.id == LEADER {
                self.raft.wait_for_followers().await?;
            }
            counts.into_iter().sum()
        })
    }

    fn announce_commit(&self) -> BoxFuture<'_, Outcome<()>> {
        Box::pin(self.raft.send_heartbeat())
    }

    fn peers(&self) -> Vec<PeerStats> {
        self.ours.iter().flat_map(|(transport, _)| transport.stats()).collect()
    }
}

impl<R: Release> Openraft<R> {
    fn start_batcher(&self, leader_url: &str) -> Batcher<R::Command> {
        let Self { id, shape, network, .. } = *self;
        let idle = Mutex::new(Vec::<R::ToLeader>::new());
        let shared = Arc::new((self.raft.clone(), leader_url.to_owned(), idle));
        Batcher::start(shape.value_bytes, move |mut commands| {
            let shared = shared.clone();
            async move {
                let (raft, url, idle) = &*shared;
                if shape.are_packed && commands.len() > 1 {
                    commands = vec![R::pack(commands)];
                }
                if id == LEADER {
                    return raft.write(commands.remove(0)).await;
                }
                let kept = idle.lock().await.pop();
                let mut leader = match kept {
                    Some(leader) => leader,
                    None => Box::pin(R::ToLeader::connect(network, url)).await?,
                };
                leader.write(commands).await?;
                idle.lock().await.push(leader);
                Ok(())
            }
        })
    }

    /// Returns a future that writes one value at a time until `end`. Its result is the number of writes.
    fn propose(
        &self,
        command: impl Fn(u64) -> R::Command + Send + 'static,
        pause: Option<Duration>,
        end: Instant,
    ) -> BoxFuture<'static, Outcome<u64>> {
        let (raft, batcher) = (self.raft.clone(), self.batcher.get().cloned());
        let forwarder = self.ours.as_ref().map(|it| it.1.clone());
        Box::pin(async move {
            let (mut count, mut now) = (0, Instant::now());
            while count == 0 || now < end {
                if let Some(mean) = pause {
                    let (wake, woken) = oneshot::channel();
                    after_pause(mean, || _ = wake.send(()));
                    woken.await?;
                    now = Instant::now();
                }
                let command = command(count);
                match (&forwarder, &batcher) {
                    (Some(forwarder), _) => R::forward(forwarder, command).await?,
                    (_, Some(batcher)) => batcher.write(command).await?,
                    (None, None) => raft.write(command).await?,
                }
                let began = std::mem::replace(&mut now, Instant::now());
                record_latency(now - began, 1);
                count += 1;
            }
            Ok(count)
        })
    }
}

/// Removes old entries that all followers have, again and again. It does nothing at a follower.
async fn purge(raft: impl Release, shape: Commands) -> Outcome<()> {
    let kept = shape.kept_entries();
    loop {
        let last = raft.last_at_all_nodes().await?;
        if let Some(last) = last.filter(|last| *last > kept) {
            raft.purge_log(last - kept).await?;
        }
        tokio::time::sleep(PURGE_PAUSE).await;
    }
}
