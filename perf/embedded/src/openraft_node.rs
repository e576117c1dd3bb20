//! What the nodes of both releases of openraft share. Their types differ, but have the same names and methods.

use std::io;
use std::ops::Range;
use std::time::Duration;

use raftwire::transport::TransportConfig;
use raftwire::{ClusterId, MemberId};
use raftwire_services::disk::Disk;

use crate::node::Outcome;
use crate::production::{self, TLS, peer_url};

/// On a busy machine, the default timeout would cause elections.
pub(super) const ELECTION_MS: Range<u64> = 20_000..21_000;

/// How often the leader removes entries from its log under load.
pub(super) const PURGE_PAUSE: Duration = Duration::from_millis(20);

pub(super) fn host_settings(id: MemberId, url: &str) -> Outcome<TransportConfig> {
    let mut settings = TransportConfig::new(id, ClusterId(1));
    settings.urls = vec![peer_url(url).parse()?];
    settings.tls = TLS.get().cloned();
    Ok(settings)
}

/// An entry of a log.
pub(super) trait Recorded: Sized {
    /// Returns what goes to the disk in production.
    fn record(entries: &[Self]) -> Vec<u8>;
}

impl<E: Recorded> Disk<E> for production::Disk {
    fn encode(&self, entries: &[E]) -> Vec<u8> {
        E::record(entries)
    }

    fn write(&self, bytes: Vec<u8>) -> impl Future<Output = io::Result<()>> + Send + 'static {
        Self::write(self, bytes)
    }
}

/// Defines `config`, `on_rival` and the node `Openraft`. The module needs `commands`, `pack`, `Client`, `ToLeader`, and the names of its release.
macro_rules! define_node {
    () => {
        use futures_util::future::{BoxFuture, try_join_all};
        use raftwire::raftpb::Message;
        use raftwire::transport::{PeerStats, Transport};
        use raftwire_embedded::{ANSWER_TIME_MAX, LEADER, Load};
        use std::time::{Duration, Instant};
        use $crate::node::{HEARTBEAT_MS, Node, record_latency, streams_open};
        use $crate::openraft_node::{ELECTION_MS, PURGE_PAUSE};
        use $crate::{batcher::Batcher, pauses::after_pause, production::peer_url};

        type Store = (Synced<MemoryLog<Types>, Disk>, Machine<Types, Ledger>);

        /// Starts a raft on a rival network.
        async fn on_rival(
            id: u64,
            network: Network,
            group: Option<u32>,
            config: Arc<Config>,
            (log, machine): Store,
        ) -> Outcome<Raft> {
            let factory = rival(move |target, url| Client::new(network, group, target, url));
            Ok(Raft::new(id, config, factory, log, machine).await?)
        }

        pub(super) struct Openraft {
            id: u64,
            raft: Raft,
            shape: Commands,
            network: Network,
            /// Only rival networks have a batcher, and only if they pack or forward commands.
            batcher: std::sync::OnceLock<Batcher<Command>>,
            /// Only the contender `raftwire` has them.
            ours: Option<(Transport<Message>, Forwarder<Types>)>,
        }

        fn config(id: u64, kept: u64) -> Arc<Config> {
            Arc::new(Config {
                heartbeat_interval: HEARTBEAT_MS,
                election_timeout_min: ELECTION_MS.start,
                election_timeout_max: ELECTION_MS.end,
                // A follower that got a snapshot would skip entries. So the leader purges only in `purge`.
                max_in_snapshot_log_to_keep: if id == LEADER { u64::MAX } else { kept },
                snapshot_policy: SnapshotPolicy::LogsSinceLast(kept / 4),
                ..Config::default()
            })
        }

        impl Node for Openraft {
            fn connect(&self, urls: Vec<String>) -> BoxFuture<'_, Outcome<()>> {
                Box::pin(async move {
                    if self.ours.is_none() && (self.shape.are_packed || self.id != LEADER) {
                        self.batcher.get_or_init(|| self.start_batcher(&urls[0]));
                    }
                    if self.id == LEADER {
                        let url = |it: String| if self.ours.is_some() { peer_url(&it) } else { it };
                        let nodes = (1..).zip(urls.into_iter().map(url).map(BasicNode::new));
                        self.raft.initialize(nodes.collect::<BTreeMap<_, _>>()).await?;
                        let wait = self.raft.wait(Some(ANSWER_TIME_MAX));
                        wait.applied_index_at_least(Some(1), "the election").await?;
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
                    let command = commands(load, self.shape.has_vector, self.network)?;
                    let end = Instant::now() + load.time;
                    let propose = |_| tokio::spawn(self.propose(command.clone(), load.pause, end));
                    let counts = tokio::select! {
                        counts = try_join_all((0..load.window).map(propose)) => counts?,
                        Err(error) = purge(self.raft.clone(), self.shape) => return Err(error),
                    };
                    if self.id == LEADER {
                        let wait = self.raft.wait(Some(ANSWER_TIME_MAX));
                        wait.metrics(|it| at_all_nodes(it) == it.last_log_index, "the followers")
                            .await?;
                    }
                    counts.into_iter().sum()
                })
            }

            fn announce_commit(&self) -> BoxFuture<'_, Outcome<()>> {
                Box::pin(async { Ok(self.raft.trigger().heartbeat().await?) })
            }

            fn peers(&self) -> Vec<PeerStats> {
                self.ours.iter().flat_map(|(transport, _)| transport.stats()).collect()
            }
        }

        impl Openraft {
            fn on_raftwire(
                id: u64,
                raft: Raft,
                shape: Commands,
                network: Network,
                host: &Host,
                forwarder: Forwarder<Types>,
            ) -> Self {
                let packing = Packing::new(pack, |(), count| vec![(); count]);
                forwarder.set_packing(shape.are_packed.then_some(packing));
                let ours =
                    Some((host.transport().clone(), forwarder.with_timeout(ANSWER_TIME_MAX)));
                Self { ours, ..Self::on_other(id, raft, shape, network) }
            }

            fn on_other(id: u64, raft: Raft, shape: Commands, network: Network) -> Self {
                Self { id, raft, shape, network, batcher: Default::default(), ours: None }
            }

            fn start_batcher(&self, leader_url: &str) -> Batcher<Command> {
                let Self { id, shape, network, .. } = *self;
                let idle = tokio::sync::Mutex::new(Vec::<ToLeader>::new());
                let shared = Arc::new((self.raft.clone(), leader_url.to_owned(), idle));
                Batcher::start(shape.value_bytes, move |mut commands| {
                    let shared = shared.clone();
                    async move {
                        let (raft, url, idle) = &*shared;
                        if shape.are_packed && commands.len() > 1 {
                            commands = vec![pack(commands)];
                        }
                        if id == LEADER {
                            return Ok(raft.client_write(commands.remove(0)).await.map(drop)?);
                        }
                        let kept = idle.lock().await.pop();
                        let mut leader = match kept {
                            Some(leader) => leader,
                            None => Box::pin(ToLeader::connect(network, url)).await?,
                        };
                        leader.write(commands).await?;
                        idle.lock().await.push(leader);
                        Ok(())
                    }
                })
            }

            /// Returns a future that writes one value at a time until `end`. Its result is the number of writes.
            fn propose<F>(
                &self,
                command: F,
                pause: Option<Duration>,
                end: Instant,
            ) -> BoxFuture<'static, Outcome<u64>>
            where
                F: Fn(u64) -> Command + Send + 'static,
            {
                let (raft, batcher) = (self.raft.clone(), self.batcher.get().cloned());
                let forwarder = self.ours.as_ref().map(|it| it.1.clone());
                Box::pin(async move {
                    let (mut count, mut now) = (0, Instant::now());
                    while count == 0 || now < end {
                        if let Some(mean) = pause {
                            let (wake, woken) = tokio::sync::oneshot::channel();
                            after_pause(mean, || _ = wake.send(()));
                            woken.await?;
                            now = Instant::now();
                        }
                        let command = command(count);
                        match (&forwarder, &batcher) {
                            (Some(forwarder), _) => _ = forwarder.write(command).await?,
                            (_, Some(batcher)) => batcher.write(command).await?,
                            (None, None) => _ = raft.client_write(command).await?,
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
        async fn purge(raft: Raft, shape: Commands) -> Outcome<()> {
            let kept = shape.kept_entries();
            loop {
                let metrics = raft.wait(None).metrics(|_| true, "any metrics").await?;
                if let Some(last) = at_all_nodes(&metrics).filter(|last| *last > kept) {
                    raft.trigger().purge_log(last - kept).await?;
                }
                tokio::time::sleep(PURGE_PAUSE).await;
            }
        }

        /// Returns the index of the last entry that all nodes have.
        fn at_all_nodes(leader: &Metrics) -> Option<u64> {
            leader.replication.as_ref()?.values().map(|id| id.map(|id| id.index)).min()?
        }
    };
}

pub(super) use define_node;
