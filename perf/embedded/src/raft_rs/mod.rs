//! A node of raft-rs with its log in memory. All networks run the same loop.

#![allow(clippy::useless_conversion, reason = "each codec of raft-rs has other types")]

mod calls;

use std::collections::{BTreeMap, VecDeque};
use std::net::TcpListener;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use raft::eraftpb::{Entry, Message, MessageType};
use raft::storage::MemStorage;
use raft::{INVALID_ID, RawNode};
use raftwire::transport::PeerStats;
use raftwire::{ClusterId, MemberId};
use raftwire_embedded::tuned::tuned_endpoint;
use raftwire_embedded::{COMPACT_ENTRIES, LEADER, Load, Network};
use raftwire_raft_rs_any::{Drives, Input, config};
use raftwire_services::grpc::reply_with_stream;
use raftwire_services::{Shared, lock};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;

use super::bare::{self, Flat};
use super::grpc;
use super::ledger::Ledger;
use super::node::{HEARTBEAT_MS, Node, Outcome, outgoing, record_latency, streams_open, value};
use super::pauses::after_pause;
use super::production::{DISK, TLS, peer_url};
use super::raft_codec::{self, Build, Data};
use super::socket::Connector;

/// The nodes of this process.
static LOCAL: Mutex<BTreeMap<u64, UnboundedSender<Work>>> = Mutex::new(BTreeMap::new());

#[allow(clippy::large_enum_variant, reason = "a box would cost an allocation for each message")]
enum Work {
    Input(Input<Build>),
    /// A message from a rival network.
    Message(Message),
    /// The ways to the other nodes, unless the network is raftwire.
    Connect(Vec<Way>),
    Run(Load, oneshot::Sender<u64>),
    /// A writer has ended its pause.
    Writer,
    Heartbeat,
}

type Ours = raftwire_raft_rs_any::Network<Build>;
type Way = Box<dyn Fn(Message) + Send>;

/// Has the fields that a cluster needs which elects one leader and loses no message.
impl Flat for Message {
    type Payload = Data;

    fn put(&self, head: &mut Vec<u8>) {
        let Self { from, to, term, log_term, index, commit, reject, reject_hint, .. } = *self;
        bare::put([self.msg_type as u64, from, to, term, log_term, index, commit], head);
        bare::put([reject.into(), reject_hint, self.entries.len() as u64], head);
        for entry in &self.entries {
            bare::put([entry.term, entry.index, entry.data.len() as u64], head);
        }
    }

    fn payloads(&mut self) -> impl Iterator<Item = &mut Self::Payload> {
        self.entries.iter_mut().map(|entry| &mut entry.data)
    }

    fn get(head: &mut &[u8], mut payload: impl FnMut(u64) -> Outcome<Bytes>) -> Outcome<Self> {
        let [msg_type, from, to, term, log_term, index, commit] = bare::get(head)?;
        let [reject, reject_hint, count] = bare::get(head)?;
        let mut entries = Vec::with_capacity(head.len().min(usize::try_from(count)?));
        for _ in 0..count {
            let [term, index, bytes] = bare::get(head)?;
            entries.push(Entry { term, index, data: payload(bytes)?.into(), ..Entry::default() });
        }
        let msg_type =
            raft_codec::message_type(msg_type.try_into()?).ok_or("unknown message type")?;
        let (msg_type, reject, entries) = (msg_type.into(), reject == 1, entries.into());
        let head = Self { msg_type, from, to, term, log_term, index, commit, ..Self::default() };
        Ok(Self { reject, reject_hint, entries, ..head })
    }
}

pub(super) struct RaftRs {
    id: u64,
    network: Network,
    ours: Option<Ours>,
    work: UnboundedSender<Work>,
    /// What a follower sends back on the leader's socket.
    answers: UnboundedSender<Message>,
}

/// Passes the messages of a connection to the node.
fn deliver(messages: BoxStream<'static, Message>, work: UnboundedSender<Work>) {
    tokio::spawn(messages.for_each(move |message| {
        drop(work.send(Work::Message(message)));
        std::future::ready(())
    }));
}

pub(super) fn start(
    id: u64,
    network: Network,
    listener: TcpListener,
    ledger: Shared<Ledger>,
) -> Outcome<RaftRs> {
    let (work, queued) = mpsc::unbounded_channel();
    let (sender, mut ours) = (work.clone(), None);
    let (answers, unsent) = outgoing();
    match network {
        Network::Raftwire | Network::Pipelined | Network::Postcard | Network::Encoded => {
            let mut config = config(MemberId(id), ClusterId(1));
            config.tls = TLS.get().cloned();
            let deliver = move |input| drop(sender.send(Work::Input(input)));
            ours.insert(Ours::start(config, &Handle::current(), deliver)?)
                .transport()
                .serve(listener)?;
        }
        Network::Tonic => {
            let answer = move |messages| {
                deliver(messages, sender.clone());
                stream::pending().boxed()
            };
            grpc::serve(listener, move |call| reply_with_stream::<Build>(call, answer.clone()))?;
        }
        Network::Json | Network::UnaryTonic => calls::serve(network, listener, sender)?,
        Network::PlainSocket | Network::BareSocket => {
            let (mut unsent, read) =
                (Some(unsent), bare::reader(network).ok_or("it is no socket")?);
            bare::serve(listener, read, move |messages| {
                deliver(messages, sender.clone());
                unsent.take().unwrap_or_else(|| stream::empty().boxed())
            })?;
        }
        Network::None => drop(lock(&LOCAL).insert(id, sender)),
    }
    let config = raft::Config {
        id,
        max_size_per_msg: 1 << 20,
        batch_append: true,
        ..raft::Config::default()
    };
    let log = MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
    let raft = RawNode::new(&config, log, &slog::Logger::root(slog::Discard, slog::o!()))?;
    let (ways, run) = (Vec::new(), None);
    let node =
        Loop { raft, ours: ours.clone(), ways, run, ledger, compacted: 0, work: work.clone() };
    tokio::spawn(async {
        if let Err(error) = node.run(queued).await {
            eprintln!("raft-rs: {error}");
        }
    });
    tokio::spawn(send_heartbeats(work.clone()));
    Ok(RaftRs { id, network, ours, work, answers })
}

/// Triggers heartbeats. After a send queue overflows, raft-rs may need a heartbeat response to resume replication.
async fn send_heartbeats(work: UnboundedSender<Work>) {
    while work.send(Work::Heartbeat).is_ok() {
        tokio::time::sleep(Duration::from_millis(HEARTBEAT_MS)).await;
    }
}

impl RaftRs {
    async fn way_to(&self, id: u64, url: &str) -> Outcome<Way> {
        if let Network::Tonic = self.network {
            let (sender, messages) = outgoing();
            let channel = tuned_endpoint(url)?.connect_with_connector(Connector).await?;
            tokio::spawn(grpc::open::<Build>(channel, messages).await?.count());
            return Ok(Box::new(move |message| drop(sender.send(message))));
        }
        if self.network.is_unary() {
            return calls::way_to(self.network, url);
        }
        if let Some(read) = bare::reader(self.network) {
            // A follower sends only to the leader.
            let sender = if self.id == LEADER && id != LEADER {
                let (sender, messages) = outgoing();
                deliver(bare::call(url, read, messages).await?, self.work.clone());
                sender
            } else {
                self.answers.clone()
            };
            return Ok(Box::new(move |message| drop(sender.send(message))));
        }
        let local = lock(&LOCAL).get(&id).cloned();
        let sender = local.ok_or("the node is not started")?;
        Ok(Box::new(move |message| drop(sender.send(Work::Message(message)))))
    }
}

impl Node for RaftRs {
    fn connect(&self, urls: Vec<String>) -> BoxFuture<'_, Outcome<()>> {
        Box::pin(async move {
            let mut ways = Vec::new();
            for (id, url) in (1..).zip(&urls) {
                match self.ours.as_ref().map(Ours::transport) {
                    Some(_) if id == self.id => {}
                    Some(transport) => {
                        transport.add_peer(MemberId(id), &[peer_url(url).parse()?])?
                    }
                    None => ways.push(self.way_to(id, url).await?),
                }
            }
            if self.id == LEADER {
                streams_open(self).await;
            }
            Ok(self.work.send(Work::Connect(ways)).map_err(|_| "the node has ended")?)
        })
    }

    fn run(&self, load: Load) -> BoxFuture<'_, Outcome<u64>> {
        let (done, count) = oneshot::channel();
        drop(self.work.send(Work::Run(load, done)));
        Box::pin(async { Ok(count.await?) })
    }

    fn announce_commit(&self) -> BoxFuture<'_, Outcome<()>> {
        Box::pin(async { Ok(self.work.send(Work::Heartbeat).map_err(|_| "the node has ended")?) })
    }

    fn peers(&self) -> Vec<PeerStats> {
        self.ours.iter().flat_map(|ours| ours.transport().stats()).collect()
    }
}

/// A node without ticks. The leader is elected once.
struct Loop {
    raft: RawNode<MemStorage>,
    ours: Option<Ours>,
    ways: Vec<Way>,
    run: Option<Run>,
    ledger: Shared<Ledger>,
    compacted: u64,
    work: UnboundedSender<Work>,
}

struct Run {
    load: Load,
    value: Data,
    end: Instant,
    proposed: u64,
    applied: u64,
    /// How many writers are in their pause.
    pausing: u64,
    /// How many writers have ended their pause, and have not proposed yet.
    woken: u64,
    /// How many values have a recorded latency.
    timed: u64,
    /// For each uncommitted batch: when it was proposed, and the number of its last value.
    proposals: VecDeque<(Instant, u64)>,
    done: oneshot::Sender<u64>,
}

impl Run {
    fn new(load: Load, done: oneshot::Sender<u64>) -> Self {
        let (value, end) = (value(load).into(), Instant::now() + load.time);
        let proposals = VecDeque::new();
        Self {
            load,
            value,
            end,
            proposed: 0,
            applied: 0,
            pausing: 0,
            woken: 0,
            timed: 0,
            proposals,
            done,
        }
    }

    const fn wake_writer(&mut self) {
        (self.pausing, self.woken) = (self.pausing - 1, self.woken + 1);
    }

    /// Returns how many of the `idle` writers propose now. The remaining ones start a pause.
    fn take_writers(&mut self, idle: u64, work: &UnboundedSender<Work>) -> u64 {
        let Some(mean) = self.load.pause else { return idle };
        while self.pausing + self.woken < idle {
            let work = work.clone();
            after_pause(mean, move || drop(work.send(Work::Writer)));
            self.pausing += 1;
        }
        std::mem::take(&mut self.woken)
    }

    /// Records the latency of the newly committed values. `open` is the number of uncommitted entries.
    fn record_commits(&mut self, open: u64, now: Instant) {
        // `open` may include the leader's empty first entry, which nobody has proposed.
        let committed = self.proposed.saturating_sub(open);
        while self.timed < committed {
            let (began, last) = self.proposals[0];
            let count = last.min(committed) - self.timed;
            record_latency(now - began, count);
            self.timed += count;
            if self.timed == last {
                self.proposals.pop_front();
            }
        }
    }
}

impl Loop {
    async fn run(mut self, mut queued: UnboundedReceiver<Work>) -> Outcome<()> {
        let mut batch = Vec::new();
        while queued.recv_many(&mut batch, 1024).await > 0 {
            for work in batch.drain(..) {
                match work {
                    Work::Input(input) => input.apply(&mut self.raft)?,
                    // The rivals also use the adapter's `step`, so that only the networks differ.
                    Work::Message(message) => Build::step(&mut self.raft, message)?,
                    Work::Writer => self.run.iter_mut().for_each(Run::wake_writer),
                    Work::Heartbeat => self.raft.ping(),
                    Work::Connect(ways) => {
                        self.ways = ways;
                        if self.raft.raft.id == LEADER {
                            self.raft.campaign()?;
                        }
                    }
                    Work::Run(load, done) => self.run = Some(Run::new(load, done)),
                }
            }
            self.propose()?;
            while self.raft.has_ready() {
                self.handle_ready().await?;
                self.propose()?;
            }
        }
        Ok(())
    }

    /// Fills the window with one proposal, or ends the run. The leader ends it once all nodes have all entries.
    fn propose(&mut self) -> Outcome<()> {
        let raft = &self.raft.raft;
        let Some(run) = self.run.as_mut().filter(|_| raft.leader_id != INVALID_ID) else {
            return Ok(());
        };
        let (from, last) = (raft.id, raft.raft_log.last_index());
        let open = match from {
            LEADER => last - raft.raft_log.committed,
            _ => run.proposed - run.applied,
        };
        let now = Instant::now();
        run.record_commits(open, now);
        if run.proposed > 0 && now >= run.end {
            let is_idle = run.applied == run.proposed && run.pausing == 0;
            if is_idle && (from != LEADER || raft.prs().iter().all(|it| it.1.matched == last)) {
                self.run.take().map(|run| run.done.send(run.proposed));
            }
            return Ok(());
        }
        let room = run.take_writers((run.load.window as u64).saturating_sub(open), &self.work);
        if room > 0 {
            run.proposed += room;
            run.proposals.push_back((now, run.proposed));
            let entry = |_| Entry { data: run.value.clone(), ..Entry::default() };
            let msg_type = MessageType::MsgPropose.into();
            let entries = (0..room).map(entry).collect();
            self.raft.raft.step(Message { msg_type, from, entries, ..Message::default() })?;
        }
        Ok(())
    }

    async fn handle_ready(&mut self) -> Outcome<()> {
        let (mut ready, log) = (self.raft.ready(), self.raft.store().clone());
        self.send(ready.take_messages());
        log.wl().append(ready.entries())?;
        if let Some(disk) = DISK.get().filter(|_| ready.must_sync()) {
            let values: Vec<&[u8]> = ready.entries().iter().map(|entry| &entry.data[..]).collect();
            disk.write(values.concat()).await?;
        }
        if let Some(state) = ready.hs() {
            log.wl().set_hardstate(state.clone());
        }
        self.send(ready.take_persisted_messages());
        self.apply(ready.committed_entries());
        let mut light = self.raft.advance(ready);
        self.send(light.take_messages());
        self.apply(light.committed_entries());
        self.raft.advance_apply();
        let raft = &self.raft.raft;
        let matched = raft.prs().iter().map(|(_, it)| it.matched).filter(|_| raft.id == LEADER);
        let needed = matched.fold(raft.raft_log.applied, u64::min);
        if needed >= self.compacted + COMPACT_ENTRIES {
            self.compacted = needed;
            log.wl().compact(needed)?;
        }
        Ok(())
    }

    fn apply(&mut self, entries: &[Entry]) {
        // The first entry of a leader has no value.
        for entry in entries.iter().filter(|entry| !entry.data.is_empty()) {
            lock(&self.ledger).record(entry.index, 0, &entry.data);
            self.run.iter_mut().for_each(|run| run.applied += 1);
        }
    }

    fn send(&self, messages: Vec<Message>) {
        if let Some(ours) = &self.ours {
            return ours.send_from(&self.raft, messages);
        }
        for message in messages {
            let way = usize::try_from(message.to - 1).ok().and_then(|at| self.ways.get(at));
            way.into_iter().zip([message]).for_each(|(way, message)| way(message));
        }
    }
}
