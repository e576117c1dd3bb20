//! A host with many groups of raft-rs, from `docs/tutorial-groups.md`. All networks run the same loop.

mod batched;
mod writers;

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Mutex;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use raft::eraftpb::{Entry, Message, MessageType};
use raftwire::transport::PeerStats;
use raftwire::{ClusterId, GroupId, MemberId};
use raftwire_embedded::tuned::tuned_endpoint;
use raftwire_embedded::{COMPACT_ENTRIES, LEADER, Load, Network, Ticks};
use raftwire_many_groups::{Groups, Node as RawNode, Raft, TICK};
use raftwire_raft_rs_any::{Arrival, Drives, Host, config};
use raftwire_services::grpc::reply_with_stream;
use raftwire_services::{Shared, lock};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;
use tokio::time::{MissedTickBehavior, interval};

use super::grpc;
use super::ledger::Ledger;
use super::node::{Node, Outcome, outgoing, streams_open};
use super::socket::Connector;
use batched::{Batched, Messages};
use writers::Writers;

/// With many groups, each one compacts its log after this many entries.
const COMPACT_ENTRIES_MIN: u64 = 8;

/// The nodes of this process.
static LOCAL: Mutex<BTreeMap<u64, UnboundedSender<Work>>> = Mutex::new(BTreeMap::new());

enum Work {
    Arrival(Arrival<Raft>),
    /// A batch from a rival network.
    Messages(Messages),
    /// The send function for each host. raftwire needs none. The leader replies on the channel once it leads all groups.
    Connect(Vec<Way>, oneshot::Sender<()>),
    Run(Load, oneshot::Sender<u64>),
    Ticks(Ticks),
    Tick,
}

type Way = Box<dyn Fn(Messages) + Send>;

pub(super) struct ManyGroups {
    id: u64,
    network: Network,
    ours: Option<Mutex<Host<Raft>>>,
    work: UnboundedSender<Work>,
}

pub(super) fn start(
    id: u64,
    network: Network,
    count: u32,
    listener: TcpListener,
    ledger: Shared<Ledger>,
) -> Outcome<ManyGroups> {
    let (work, queued) = mpsc::unbounded_channel();
    let (sender, mut ours) = (work.clone(), None);
    match network {
        Network::Raftwire => {
            let deliver = move |arrival| drop(sender.send(Work::Arrival(arrival)));
            let host = Host::start(config(MemberId(id), ClusterId(1)), &Handle::current(), deliver);
            ours.insert(host?).transport().serve(listener)?;
        }
        Network::Tonic => {
            let answer = move |batches: stream::BoxStream<'static, _>| {
                let sender = sender.clone();
                tokio::spawn(batches.map(move |it| sender.send(Work::Messages(it))).count());
                stream::pending().boxed()
            };
            grpc::serve(listener, move |call| reply_with_stream::<Batched>(call, answer.clone()))?;
        }
        Network::None => drop(lock(&LOCAL).insert(id, sender)),
        _ => return Err("many groups do not run on this network".into()),
    }
    let (ways, elected, writers, has_ticks) = Default::default();
    let groups = Groups::new(id, count as usize)?;
    let host = Loop {
        id,
        count: count.into(),
        groups,
        ours: ours.clone(),
        ways,
        elected,
        writers,
        has_ticks,
        ledger,
    };
    tokio::spawn(async {
        if let Err(error) = host.run(queued).await {
            eprintln!("raft-rs: {error}");
        }
    });
    tokio::spawn(send_ticks(work.clone()));
    Ok(ManyGroups { id, network, ours: ours.map(Mutex::new), work })
}

async fn send_ticks(work: UnboundedSender<Work>) {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    while work.send(Work::Tick).is_ok() {
        ticks.tick().await;
    }
}

impl ManyGroups {
    async fn way_to(&self, id: u64, url: &str) -> Outcome<Way> {
        if self.network == Network::Tonic {
            let (sender, batches) = outgoing();
            let channel = tuned_endpoint(url)?.connect_with_connector(Connector).await?;
            tokio::spawn(grpc::open::<Batched>(channel, batches).await?.count());
            return Ok(Box::new(move |batch| drop(sender.send(batch))));
        }
        let sender = lock(&LOCAL).get(&id).cloned().ok_or("the node is not started")?;
        Ok(Box::new(move |batch| drop(sender.send(Work::Messages(batch)))))
    }
}

impl Node for ManyGroups {
    fn connect(&self, urls: Vec<String>) -> BoxFuture<'_, Outcome<()>> {
        Box::pin(async move {
            let mut ways = Vec::new();
            for (id, url) in (1..).zip(&urls) {
                match &self.ours {
                    Some(host) => lock(host).set_peer(id, url)?,
                    None => ways.push(self.way_to(id, url).await?),
                }
            }
            if self.id == LEADER {
                streams_open(self).await;
            }
            let (done, connected) = oneshot::channel();
            drop(self.work.send(Work::Connect(ways, done)));
            Ok(connected.await?)
        })
    }

    fn run(&self, load: Load) -> BoxFuture<'_, Outcome<u64>> {
        let (done, count) = oneshot::channel();
        drop(self.work.send(Work::Run(load, done)));
        Box::pin(async { Ok(count.await?) })
    }

    fn set_ticks(&self, ticks: Ticks) {
        drop(self.work.send(Work::Ticks(ticks)));
    }

    fn peers(&self) -> Vec<PeerStats> {
        self.ours.iter().flat_map(|host| lock(host).transport().stats()).collect()
    }
}

struct Loop {
    id: u64,
    count: u64,
    groups: Groups,
    ours: Option<Host<Raft>>,
    /// For each host: its send function, and the messages of this pass.
    ways: Vec<(Way, Messages)>,
    /// How many groups have not committed their first entry yet, and the channel to notify when all have.
    elected: Option<(u64, oneshot::Sender<()>)>,
    writers: Option<Writers>,
    has_ticks: bool,
    ledger: Shared<Ledger>,
}

impl Loop {
    async fn run(mut self, mut queued: UnboundedReceiver<Work>) -> Outcome<()> {
        let mut all = Vec::new();
        while queued.recv_many(&mut all, 1024).await > 0 {
            all.drain(..).for_each(|work| self.take(work));
            self.turn()?;
            // The writers whose values are applied propose the next ones at once.
            if self.writers.as_mut().is_some_and(|it| it.propose(&mut self.groups, self.count)) {
                self.turn()?;
            }
            if let Some(writers) = self.writers.take_if(|it| it.are_done()) {
                writers.finish();
            }
            self.elected.take_if(|(missing, _)| *missing == 0).map(|(_, done)| done.send(()));
        }
        Ok(())
    }

    fn take(&mut self, work: Work) {
        match work {
            Work::Arrival(arrival) => self.groups.receive(arrival),
            Work::Messages(messages) => {
                for (group, message) in messages {
                    // The other networks call the same `step` function as raftwire, so that the benchmark compares only networks.
                    let _ = self.groups.node(group).map(|node| Raft::step(node, message));
                }
            }
            Work::Connect(ways, done) => {
                self.ways = ways.into_iter().map(|way| (way, Vec::new())).collect();
                self.elected = Some((if self.id == LEADER { self.count } else { 0 }, done));
                if self.id == LEADER {
                    self.groups.each(|node| _ = node.campaign());
                }
            }
            Work::Run(load, done) => self.writers = Some(Writers::new(load, done)),
            Work::Ticks(ticks) => self.has_ticks = ticks.are_on,
            Work::Tick if self.has_ticks => {
                self.groups.each(|node| _ = node.tick());
                self.writers.iter_mut().for_each(|it| it.count_tick(self.count));
            }
            Work::Tick => {}
        }
    }

    fn turn(&mut self) -> Outcome<()> {
        let Self { groups, ours, ways, elected, writers, .. } = self;
        let (mut ledger, period) =
            (lock(&self.ledger), (COMPACT_ENTRIES / self.count).max(COMPACT_ENTRIES_MIN));
        let apply = |group: GroupId, node: &RawNode, entries: &[Entry]| {
            for entry in entries {
                if entry.data.is_empty() {
                    elected.iter_mut().for_each(|(missing, _)| *missing -= 1);
                    continue;
                }
                ledger.record_in_group(group.0, entry.index, &entry.data);
                writers.iter_mut().for_each(|it| it.applied(group));
                if entry.index.is_multiple_of(period) {
                    compact(node);
                }
            }
        };
        if let Some(host) = ours {
            let mut outbox = host.outbox();
            return Ok(groups.turn(|group, messages| outbox.send(group, messages), apply)?);
        }
        let send = |group, messages: Vec<Message>| {
            for message in messages {
                let way = usize::try_from(message.to - 1).ok().and_then(|at| ways.get_mut(at));
                if let Some((_, batch)) = way {
                    batch.pop_if(|(it, last)| *it == group && replaces(&message, last));
                    batch.push((group, message));
                }
            }
        };
        groups.turn(send, apply)?;
        for (way, batch) in ways.iter_mut().filter(|(_, batch)| !batch.is_empty()) {
            // Reserve the same length for the next batch.
            way(std::mem::replace(batch, Vec::with_capacity(batch.len())));
        }
        Ok(())
    }
}

/// Whether a later answer makes an earlier one redundant. raftwire leaves such answers out, so the other networks do too.
fn replaces(later: &Message, earlier: &Message) -> bool {
    [later, earlier].iter().all(|it| it.msg_type == MessageType::MsgAppendResponse && !it.reject)
        && later.term == earlier.term
        && later.index >= earlier.index
}

/// Drops the entries that this node has applied, unless it leads and a follower lacks them.
fn compact(node: &RawNode) {
    let raft = &node.raft;
    let matched = raft.prs().iter().map(|(_, it)| it.matched).filter(|_| raft.id == LEADER);
    let _ = node.store().wl().compact(matched.fold(raft.raft_log.applied, u64::min));
}
