//! Two members exchange messages over TCP while their connections break at random.
//!
//! A message that was written when its connection broke may be lost without a report. So the test only checks
//! that messages are lost or late only if a connection breaks, and that everything works once connections no
//! longer break.

use bytes::Bytes;
use fastrand::Rng;
use raftwire::raftpb::{Entry, Message, MessageType};
use raftwire::transport::{
    BoxSocket, Dial, DialFuture, Direction, Driver, Event, MessageClass, MessageHandler, PeerUrl,
    SendError, Transport, TransportConfig,
};
use raftwire::{ClusterId, MemberId};
use raftwire_testkit::block_until;
use raftwire_testkit::tcp::{all_open, start};
use std::collections::{BTreeSet, HashMap};
use std::io;
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

// ---------------------------------------------------------------------------------------------
// Connections that break.

/// Connects over TCP. The connections break after a random number of bytes, and on demand.
struct Killer {
    random: Mutex<Rng>,
    is_on: Arc<AtomicBool>,
    live: Mutex<Vec<(std::net::TcpStream, Weak<()>)>>,
    /// Broken connections that are still in use.
    dying: Mutex<Vec<Weak<()>>>,
    connections: AtomicUsize,
}

impl Killer {
    fn new(seed: u64) -> Arc<Self> {
        let is_on = Arc::new(AtomicBool::new(true));
        let random = Mutex::new(Rng::with_seed(seed));
        let (live, dying) = (Mutex::default(), Mutex::default());
        Arc::new(Self { random, is_on, live, dying, connections: AtomicUsize::new(0) })
    }

    /// Breaks one of the connections at an arbitrary moment.
    fn kill_one(&self) {
        let mut live = self.live.lock().unwrap();
        if !live.is_empty() {
            let victim = self.random.lock().unwrap().usize(..live.len());
            let (socket, life) = live.swap_remove(victim);
            // The connection may have ended already.
            let _ = socket.shutdown(Shutdown::Both);
            self.dying.lock().unwrap().push(life);
        }
    }

    /// Breaks no more connections, and waits until the broken ones are closed.
    fn stop(&self) {
        self.is_on.store(false, Ordering::SeqCst);
        self.live.lock().unwrap().clear();
        let dying = self.dying.lock().unwrap();
        block_until("those that are cut are given up", || {
            dying.iter().all(|life| life.strong_count() == 0)
        });
    }

    fn socket(&self, socket: TcpStream) -> io::Result<BoxSocket> {
        self.connections.fetch_add(1, Ordering::SeqCst);
        let socket = socket.into_std()?;
        let life = Arc::new(());
        self.live.lock().unwrap().push((socket.try_clone()?, Arc::downgrade(&life)));
        let mut random = self.random.lock().unwrap();
        let bytes_max = [600, 10_000, 1 << 20, 8 << 20][random.usize(..4)];
        let left = random.usize(..bytes_max);
        let is_clean = random.bool();
        let is_on = self.is_on.clone();
        let socket = TcpStream::from_std(socket)?;
        Ok(Box::new(Mortal { socket, left, is_clean, is_on, _life: life }))
    }
}

/// The transport owns this part, and the test keeps the other one.
struct KillingDial(Arc<Killer>);

impl Dial for KillingDial {
    fn dial(&self, url: &PeerUrl) -> DialFuture {
        let (killer, address) = (self.0.clone(), url.authority().to_owned());
        Box::pin(async move { killer.socket(TcpStream::connect(address).await?) })
    }
}

/// A socket that ends after a number of bytes, either as if the peer had closed it or with an error.
struct Mortal {
    socket: TcpStream,
    left: usize,
    is_clean: bool,
    is_on: Arc<AtomicBool>,
    _life: Arc<()>,
}

impl AsyncRead for Mortal {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let is_on = this.is_on.load(Ordering::SeqCst);
        if is_on && this.left == 0 {
            let error = if this.is_clean { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) };
            return Poll::Ready(error);
        }
        let most = buf.remaining().min(if is_on { this.left } else { usize::MAX });
        let mut room = ReadBuf::new(buf.initialize_unfilled_to(most));
        ready!(Pin::new(&mut this.socket).poll_read(cx, &mut room))?;
        let count = room.filled().len();
        this.left = this.left.saturating_sub(count);
        buf.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Mortal {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(cx)
    }
}

// ---------------------------------------------------------------------------------------------
// Messages.

/// The types of messages that are sent. Each class has its own numbers.
const TYPES: [MessageType; 4] =
    [MessageType::APP, MessageType::APP_RESP, MessageType::HEARTBEAT, MessageType::PROP];

/// A payload that is unique for this number.
fn payload(number: u64, bytes: usize) -> Bytes {
    let mut random = Rng::with_seed(number);
    let mut payload = Vec::with_capacity(bytes + 8);
    payload.extend_from_slice(&number.to_be_bytes());
    payload.extend_from_slice(&(bytes as u64).to_be_bytes());
    let pattern = random.u64(..).to_be_bytes();
    payload.extend(pattern.iter().cycle().take(bytes));
    payload.into()
}

fn assert_payload(number: u64, found: &Bytes) {
    let bytes = u64::from_be_bytes(found[8..16].try_into().unwrap());
    let expected = payload(number, usize::try_from(bytes).unwrap());
    assert!(*found == expected, "the payload of {number} is another");
}

fn message(kind: MessageType, from: u64, number: u64, bytes: usize) -> Message {
    let mut message = Message {
        message_type: kind,
        from: MemberId(from),
        to: MemberId(3 - from),
        term: 5,
        index: number,
        ..Message::default()
    };
    let entry =
        |index, term| Entry { index, term, data: Some(payload(number, bytes)), ..Entry::default() };
    match kind {
        MessageType::APP => {
            message.log_term = 5;
            message.commit = number;
            // One entry each, so that consecutive messages continue the log.
            message.entries = vec![entry(number + 1, 5)].into();
        }
        MessageType::PROP => message.entries = vec![entry(0, 0), entry(0, 0)].into(),
        MessageType::HEARTBEAT => message.context = Some(payload(number, bytes.min(1 << 10))),
        _ => {}
    }
    message
}

// ---------------------------------------------------------------------------------------------
// Members.

#[derive(Default)]
struct Log {
    /// The received numbers of each class.
    received: HashMap<MessageClass, Vec<u64>>,
    opened: usize,
    /// How many queued messages were lost.
    lost: HashMap<MessageClass, usize>,
}

/// Records and checks messages and events.
#[derive(Default)]
struct Recorder(Mutex<Log>);

impl MessageHandler<Message> for Recorder {
    fn message(&self, _: MemberId, message: Message) {
        let number = message.index;
        for entry in message.entries.iter() {
            assert_payload(number, entry.data.as_ref().unwrap());
        }
        if let Some(context) = &message.context {
            assert_payload(number, context);
        }
        if message.message_type == MessageType::APP {
            assert_eq!((message.commit, message.log_term), (number, 5));
            assert_eq!((message.entries.len(), message.entries[0].index), (1, number + 1));
        }
        assert_eq!((message.from, message.term), (MemberId(3 - message.to.0), 5));
        let class = MessageClass::of(message.message_type);
        self.0.lock().unwrap().received.entry(class).or_default().push(number);
    }

    fn event(&self, event: &Event<'_>) {
        let mut log = self.0.lock().unwrap();
        if let Event::Lost { class, messages, .. } = event {
            *log.lost.entry(*class).or_default() += messages;
        }
        if let Event::Opened { direction: Direction::Incoming, .. } = event {
            log.opened += 1;
        }
    }
}

struct Member {
    id: u64,
    raft: Arc<Recorder>,
    transport: Transport<Message>,
    killer: Arc<Killer>,
    url: PeerUrl,
    /// The number of the last message of each class.
    sent: HashMap<MessageClass, u64>,
    /// How many messages `send` refused.
    refused: u64,
    // Must be dropped last, because the transport's tasks run on it.
    driver: Driver,
}

impl Member {
    fn start(id: u64, seed: u64) -> Self {
        let mut config = TransportConfig::new(MemberId(id), ClusterId(7));
        config.redial.wait_min = Duration::from_millis(1);
        config.redial.wait_max = Duration::from_millis(4);
        // Keeps all messages on the streams.
        config.large_bytes = usize::MAX;
        let raft = Arc::new(Recorder::default());
        let driver = Driver::start().unwrap();
        let killer = Killer::new(seed);
        config.dial = Some(Arc::new(KillingDial(killer.clone())));
        let (transport, url) = start(config, raft.clone(), driver.handle());
        Self { id, raft, transport, killer, url, sent: HashMap::new(), refused: 0, driver }
    }

    fn peer(&self) -> MemberId {
        MemberId(3 - self.id)
    }

    fn send(&mut self, kind: MessageType, bytes: usize) {
        let number = self.sent.entry(MessageClass::of(kind)).or_default();
        *number += 1;
        match self.transport.send(&message(kind, self.id, *number, bytes)) {
            Ok(()) => {}
            Err(SendError::NoStream) => self.refused += 1,
            Err(error) => panic!("{error}"),
        }
    }

    fn has_all_streams(&self) -> bool {
        all_open(&self.transport.peer(self.peer()).unwrap())
    }

    /// Whether the queues are short enough to accept more messages.
    fn has_room(&self) -> bool {
        let streams = self.transport.peer(self.peer()).unwrap().streams;
        let short = |bytes, messages| bytes < 16 << 20 && messages < 1000;
        streams.iter().all(|stream| short(stream.queue.bytes, stream.queue.messages))
    }

    fn received(&self, class: MessageClass) -> Vec<u64> {
        self.raft.0.lock().unwrap().received.get(&class).cloned().unwrap_or_default()
    }
}

/// Checks that `to` has received the messages of `from` in order.
fn check(from: &Member, to: &Member) {
    let log = to.raft.0.lock().unwrap();
    let lost = from.raft.0.lock().unwrap().lost.clone();
    let connections = [from, to].map(|member| member.killer.connections.load(Ordering::SeqCst));
    let connections = connections[0] + connections[1];
    for kind in TYPES {
        let class = MessageClass::of(kind);
        let (sent, received) = (from.sent[&class], &log.received[&class]);
        let context = format!("{class} from {}", from.id);
        let distinct: BTreeSet<_> = received.iter().collect();
        assert_eq!(distinct.len(), received.len(), "{context}: none is received twice");
        assert!(received.iter().all(|number| (1..=sent).contains(number)), "{context}");
        // A connection that breaks loses messages only at its end, which leaves one gap. The last request on it may
        // also arrive late, after messages on another connection.
        let gaps =
            distinct.iter().zip(distinct.iter().skip(1)).filter(|two| **two.0 + 1 != **two.1);
        let late = received.windows(2).filter(|two| two[0] > two[1]);
        let (gaps, late) = (gaps.count(), late.count());
        let context = format!("{context}: {gaps} gaps, {late} late, {connections} connections");
        assert!(gaps.max(late) <= connections, "{context}");
        println!("{context}");
    }
    // Each message was refused, written or lost. Some of the lost ones may have arrived, if their batch was written
    // partly.
    let stats = from.transport.peer(from.peer()).unwrap();
    let written: u64 = stats.streams.iter().map(|stream| stream.written_messages).sum();
    let written = written + stats.pipeline.written_messages;
    let all: u64 = from.sent.values().sum();
    assert_eq!(from.refused + written + stats.lost_messages(), all, "sent by {}", from.id);
    assert_eq!(lost.values().sum::<usize>() as u64, stats.lost_messages(), "each loss is told");
    let arrived: usize = log.received.values().map(Vec::len).sum();
    println!(
        "{} -> {}: {all} sent, {arrived} received, {} refused, {} lost, {} connections",
        from.id,
        to.id,
        from.refused,
        stats.lost_messages(),
        log.opened
    );
    assert!(log.opened > 10 && arrived as u64 > all / 4, "{} {arrived}", log.opened);
}

fn run(seed: u64) {
    println!("seed {seed}");
    let mut random = Rng::with_seed(seed);
    let mut members = [1, 2].map(|id| Member::start(id, seed ^ id));
    for at in 0..2 {
        let url = members[1 - at].url.clone();
        members[at].transport.add_peer(members[at].peer(), &[url]).unwrap();
    }
    for number in 0..4000 {
        if number % 40 == 0 {
            block_until("streams are opened between the kills", || {
                members.iter().all(Member::has_all_streams)
            });
        }
        let member = &mut members[random.usize(..2)];
        block_until("the queue is written, or the stream ends", || member.has_room());
        let bytes = match random.u32(..100) {
            0 => 1 << 20,
            1..10 => random.usize(..100 << 10),
            _ => random.usize(..200),
        };
        member.send(TYPES[random.usize(..4)], bytes);
        if random.u32(..60) == 0 {
            member.killer.kill_one();
        }
    }
    for member in &members {
        member.killer.stop();
    }
    // Connections no longer break, so soon all messages arrive.
    let before = members.each_ref().map(|member| member.sent.clone());
    block_until("something gets through again", || {
        for member in &mut members {
            TYPES.iter().for_each(|kind| member.send(*kind, 100));
        }
        let gets_through = |from: usize| {
            let last =
                |kind: &MessageType| members[1 - from].received(MessageClass::of(*kind)).pop();
            TYPES.iter().all(|kind| last(kind) > Some(before[from][&MessageClass::of(*kind)]))
        };
        (0..2).all(gets_through)
    });
    for _ in 0..100 {
        for member in &mut members {
            TYPES.iter().for_each(|kind| member.send(*kind, 100));
        }
    }
    for (from, to) in [(0, 1), (1, 0)] {
        let (from, to) = (&members[from], &members[to]);
        for kind in TYPES {
            let class = MessageClass::of(kind);
            let last = from.sent[&class];
            block_until("the last are received", || {
                let received = to.received(class);
                (last - 99..=last).all(|number| received.contains(&number))
            });
        }
    }
    for member in &members {
        member.driver.handle().block_on(member.transport.stop());
    }
    check(&members[0], &members[1]);
    check(&members[1], &members[0]);
}

#[test]
fn a_broken_connection_loses_only_its_last_messages() {
    for seed in 1..=4 {
        run(seed);
    }
}
