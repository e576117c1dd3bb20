//! A host with many groups of openraft. The first host leads all of them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{BoxFuture, try_join_all};
use raftwire::raftpb::Message;
use raftwire::transport::{PeerStats, Transport};
use raftwire_embedded::{LEADER, Load, Ticks};

use crate::node::{Node, Outcome, record_latency};

/// The heartbeat interval. At 100 ms, unary tonic would need more than two cores for the heartbeats of 1000 groups.
pub(super) const HEARTBEAT_MS: u64 = 500;

/// The election timeout. It is so long that no leader lease expires while the ticks are off.
pub(super) const ELECTION_MS: u64 = 3_600_000;

/// One raft of either release.
pub(super) trait Group: Send + Sync + 'static {
    type Command: Send;

    /// Returns a function that makes the command for a key.
    fn commands(load: Load) -> Outcome<impl Fn(u64) -> Self::Command + Send + 'static>;

    /// Founds the group on the hosts with these URLs, and returns when this node leads it.
    fn found(&self, urls: &[String]) -> impl Future<Output = Outcome<()>> + Send;

    fn write(&self, command: Self::Command) -> impl Future<Output = Outcome<()>> + Send;

    fn set_ticks(&self, are_on: bool);
}

pub(super) struct Groups<G> {
    pub(super) id: u64,
    pub(super) all: Arc<[G]>,
    /// This is `None` for the rival networks.
    pub(super) transport: Option<Transport<Message>>,
}

impl<G: Group> Node for Groups<G> {
    fn connect(&self, urls: Vec<String>) -> BoxFuture<'_, Outcome<()>> {
        Box::pin(async move {
            for group in self.all.iter().filter(|_| self.id == LEADER) {
                group.found(&urls).await?;
            }
            Ok(())
        })
    }

    /// Without writers, an operation is one heartbeat interval of one group.
    fn run(&self, load: Load) -> BoxFuture<'_, Outcome<u64>> {
        Box::pin(async move {
            if load.window == 0 {
                let intervals = u64::try_from(load.time.as_millis())?.div_ceil(HEARTBEAT_MS);
                // openraft 0.9 ticks twice in three intervals. Round up, so that a trial has a whole number of ticks in both releases.
                let intervals = intervals.next_multiple_of(3);
                tokio::time::sleep(Duration::from_millis(intervals * HEARTBEAT_MS)).await;
                return Ok(intervals * self.all.len() as u64);
            }
            let end = Instant::now() + load.time;
            let writers =
                (0..load.window).map(|_| tokio::spawn(write(self.all.clone(), load, end)));
            try_join_all(writers).await?.into_iter().sum()
        })
    }

    fn set_ticks(&self, ticks: Ticks) {
        self.all.iter().for_each(|group| group.set_ticks(ticks.are_on));
    }

    fn peers(&self) -> Vec<PeerStats> {
        self.transport.iter().flat_map(Transport::stats).collect()
    }
}

/// Writes one value at a time until `end`, each in a random group. Returns their number.
async fn write<G: Group>(groups: Arc<[G]>, load: Load, end: Instant) -> Outcome<u64> {
    let (command, mut count, mut now) = (G::commands(load)?, 0, Instant::now());
    while count == 0 || now < end {
        let at = fastrand::usize(..groups.len());
        groups[at].write(command(at as u64)).await?;
        let began = std::mem::replace(&mut now, Instant::now());
        record_latency(now - began, 1);
        count += 1;
    }
    Ok(count)
}

/// Defines `start_groups`. The module needs what `define_node` needs, and also `ours` and `answer_unary`.
macro_rules! define_groups {
    () => {
        use $crate::openraft_groups::{self, Group, Groups};

        /// A raft, and its forwarder on raftwire.
        pub(super) struct Replica(Raft, Option<Forwarder<Types>>);

        pub(super) async fn start_groups(
            id: u64,
            network: Network,
            count: u32,
            listener: TcpListener,
            url: &str,
            ledger: Shared<Ledger>,
        ) -> Outcome<Groups<Replica>> {
            raftwire_services::lock(&ledger).has_groups = true;
            let config = Arc::new(Config {
                heartbeat_interval: openraft_groups::HEARTBEAT_MS,
                election_timeout_min: openraft_groups::ELECTION_MS,
                election_timeout_max: openraft_groups::ELECTION_MS + 1,
                enable_tick: false,
                ..Config::default()
            });
            let store = || (Synced(MemoryLog::new(), None), Machine::new(ledger.clone(), ()));
            let mut all = Vec::new();
            if network == Network::Raftwire {
                let host = Host::start(host_settings(member_of(&id), url)?, listener)?;
                for group in 0..count {
                    let started = ours(id, network, &host, group, config.clone(), store());
                    let (raft, forwarder) = started.await?;
                    all.push(Replica(raft, Some(forwarder.with_timeout(ANSWER_TIME_MAX))));
                }
                return Ok(Groups {
                    id,
                    all: all.into(),
                    transport: Some(host.transport().clone()),
                });
            }
            for group in 0..count {
                all.push(Replica(
                    on_rival(id, network, Some(group), config.clone(), store()).await?,
                    None,
                ));
            }
            let rafts = all.iter().map(|it| it.0.clone()).collect::<Arc<[_]>>();
            $crate::unary::serve(network, listener, move |it| {
                answer_unary(rafts.clone(), network, it)
            })?;
            Ok(Groups { id, all: all.into(), transport: None })
        }

        impl Group for Replica {
            type Command = Command;

            fn commands(load: Load) -> Outcome<impl Fn(u64) -> Command + Send + 'static> {
                commands(load, false, Network::Raftwire)
            }

            async fn found(&self, urls: &[String]) -> Outcome<()> {
                let nodes = (1..).zip(urls.iter().map(BasicNode::new));
                self.0.initialize(nodes.collect::<BTreeMap<_, _>>()).await?;
                let wait = self.0.wait(Some(ANSWER_TIME_MAX));
                Ok(wait.applied_index_at_least(Some(1), "the election").await.map(drop)?)
            }

            async fn write(&self, command: Command) -> Outcome<()> {
                match &self.1 {
                    Some(forwarder) => Ok(forwarder.write(command).await.map(drop)?),
                    None => Ok(self.0.client_write(command).await.map(drop)?),
                }
            }

            fn set_ticks(&self, are_on: bool) {
                self.0.runtime_config().tick(are_on);
            }
        }
    };
}

pub(super) use define_groups;
