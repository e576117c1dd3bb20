//! Once warmed up, sending and receiving messages does not allocate, on any thread of either member. With TLS, only
//! rustls allocates.
//!
//! The two members are processes with a counting allocator, so this test has a binary of its own. The leader
//! starts the same binary as the follower, sends it commands over a pipe, and exchanges messages with it over TCP.

#![allow(clippy::unwrap_used, reason = "a test may panic")]
#![allow(clippy::disallowed_methods, reason = "a test may start threads and ask the clock")]

mod appends;

use appends::{Appends, Shape, shape};
use raftwire::raftpb::{Message, MessageType};
use raftwire::tls::{Tls, TlsConfig};
use raftwire::transport::{Driver, MessageHandler, PeerUrl, Transport, TransportConfig};
use raftwire::{ClusterId, MemberId};
use raftwire_testkit::process::{self, Killed};
use raftwire_testkit::{CountingAllocator, block_until};
use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{ChildStdin, ChildStdout, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

impl Shape {
    /// The number of messages in flight: 1024, but at most 32 MiB.
    fn window(&self) -> u64 {
        (WINDOW_BYTES / (self.entries * self.entry_bytes)).min(1024) as u64
    }
}

const WINDOW_BYTES: usize = 32 << 20;

/// All sizes that are tested. Rounds with larger messages have fewer of them.
const SHAPES: [Shape; 10] = [
    shape(1, 64, 20_000, 1000),
    shape(1, 1 << 10, 20_000, 1000),
    shape(1, 64 << 10, 2_000, 128),
    shape(8, 64, 10_000, 1000),
    shape(8, 1 << 10, 10_000, 1000),
    shape(8, 64 << 10, 300, 16),
    shape(64, 64, 3_000, 1000),
    shape(64, 1 << 10, 2_000, 128),
    shape(64, 64 << 10, 40, 4),
    shape(1, 64, 1_000, 1000),
];

/// The shape that is sent over TLS, one message at a time. So each message is a record.
const SECURE: usize = SHAPES.len() - 1;

/// rustls allocates for each record that it writes, and for each that it reads.
const ALLOCATIONS_OF_RUSTLS: u64 = 2;

/// The folder of the certificate that both members use. It stays for the next run.
const CERTIFICATE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/stream_alloc");

/// Rounds are repeated until one does not allocate.
///
/// How long buffers grow depends on the timing of the two processes. An allocation per message would show in
/// every round.
const ROUNDS_MAX: usize = 100;

/// The test fails if anything takes longer than this.
const TIMEOUT: Duration = Duration::from_secs(60);

const LEADER: MemberId = MemberId(1);
const FOLLOWER: MemberId = MemberId(2);

/// A member with its own thread, and the port at which it listens.
struct Member<R> {
    raft: Arc<R>,
    transport: Transport<Message>,
    port: u16,
    scheme: &'static str,
    // Must be dropped last, because the transport's tasks run on it.
    _driver: Driver,
}

impl<R: MessageHandler<Message>> Member<R> {
    fn start(id: MemberId, raft: impl FnOnce(Transport<Message>) -> R, number: usize) -> Self {
        let driver = Driver::start().unwrap();
        let mut config = TransportConfig::new(id, ClusterId(7));
        if number == IDLE {
            config.timeouts.heartbeat = IDLE_HEARTBEAT;
        }
        let mut scheme = "http";
        if number == SECURE {
            let tls = TlsConfig::self_signed(Path::new(CERTIFICATE), &["127.0.0.1"], 1).unwrap();
            config.tls = Some(Tls::new(tls).unwrap());
            scheme = "https";
        }
        let transport = Transport::new(config).unwrap();
        let raft = Arc::new(raft(transport.clone()));
        transport.start(raft.clone(), driver.handle()).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        transport.serve(listener).unwrap();
        Self { raft, transport, port, scheme, _driver: driver }
    }

    fn add_peer(&self, peer: MemberId, port: u16) {
        let url: PeerUrl = format!("{}://127.0.0.1:{port}", self.scheme).parse().unwrap();
        self.transport.add_peer(peer, &[url]).unwrap();
    }
}

// ---------------------------------------------------------------------------------------------
// The leader.

/// Sends another message for each answer.
struct Leader {
    transport: Transport<Message>,
    log: Mutex<Log>,
    acknowledged: Condvar,
}

struct Log {
    appends: Appends,
    sent: u64,
    acknowledged: u64,
    /// How many messages are sent in total.
    goal: u64,
}

impl Leader {
    fn new(transport: Transport<Message>, shape: &Shape) -> Self {
        let appends = Appends::new(shape, LEADER, FOLLOWER);
        let log = Log { appends, sent: 0, acknowledged: 0, goal: 0 };
        Self { transport, log: Mutex::new(log), acknowledged: Condvar::new() }
    }

    fn send_next(&self, log: &mut Log) {
        if log.sent == log.goal {
            return;
        }
        log.sent += 1;
        self.transport.send(log.appends.next()).unwrap();
    }

    /// Sends `messages` more, with `window` of them in flight, and waits for all answers.
    fn run(&self, messages: u64, window: u64) {
        let mut log = self.log.lock().unwrap();
        log.goal += messages;
        for _ in 0..window {
            self.send_next(&mut log);
        }
        let unanswered = |log: &mut Log| log.acknowledged < log.goal;
        let (log, waited) = self.acknowledged.wait_timeout_while(log, TIMEOUT, unanswered).unwrap();
        assert!(!waited.timed_out(), "{} of {} answered", log.acknowledged, log.goal);
    }
}

impl MessageHandler<Message> for Leader {
    fn message(&self, _: MemberId, message: Message) {
        assert_eq!(message.message_type, MessageType::APP_RESP);
        let mut log = self.log.lock().unwrap();
        log.acknowledged += 1;
        self.send_next(&mut log);
        if log.acknowledged == log.goal {
            self.acknowledged.notify_all();
        }
    }
}

/// The process of the follower.
struct FollowerProcess {
    _process: Killed,
    commands: ChildStdin,
    answers: BufReader<ChildStdout>,
    line: String,
}

/// Marks an answer among the lines of the test harness.
const MARK: char = '@';

impl FollowerProcess {
    fn start() -> Self {
        let mut process = process::command(std::env::current_exe().unwrap())
            .args(["--exact", "exchanging_messages_does_not_allocate", "--nocapture"])
            .env(IS_FOLLOWER, "1")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let commands = process.stdin.take().unwrap();
        let answers = BufReader::new(process.stdout.take().unwrap());
        Self { _process: Killed(process), commands, answers, line: String::with_capacity(1 << 10) }
    }

    /// Sends a command and returns the answer.
    fn call(&mut self, command: &str, number: usize) -> u64 {
        writeln!(self.commands, "{command} {number}").unwrap();
        loop {
            self.line.clear();
            assert!(self.answers.read_line(&mut self.line).unwrap() > 0, "the follower is gone");
            if let Some((_, answer)) = self.line.split_once(MARK) {
                return answer.trim_end().parse().unwrap();
            }
        }
    }
}

/// Starts both members, and waits until all streams are open.
fn connect(number: usize, shape: &Shape, follower: &mut FollowerProcess) -> Member<Leader> {
    let leader = Member::start(LEADER, |transport| Leader::new(transport, shape), number);
    follower.call("shape", number);
    let port = follower.call("port", leader.port.into());
    leader.add_peer(FOLLOWER, u16::try_from(port).unwrap());
    block_until("all streams are open", || {
        let streams = leader.transport.peer(FOLLOWER).unwrap().streams;
        streams.iter().all(|stream| stream.is_outgoing_open && stream.is_incoming_open)
    });
    leader
}

/// Repeats `round` until each end makes exactly `expected` allocations in it. Returns the number of rounds.
fn repeat(what: &str, expected: u64, follower: &mut FollowerProcess, round: impl Fn()) -> u64 {
    let mut rounds = Vec::new();
    loop {
        follower.call("begin", 0);
        let before = ALLOCATOR.allocations();
        round();
        let ours = ALLOCATOR.allocations() - before;
        let theirs = follower.call("end", 0);
        if (ours, theirs) == (expected, expected) {
            println!("{what}: {expected} allocations at each end, after {rounds:?}");
            return rounds.len() as u64 + 1;
        }
        rounds.push((ours, theirs));
        assert!(rounds.len() < ROUNDS_MAX, "{what}: {rounds:?}");
    }
}

/// Repeats a round of messages until a round makes no allocations except those of rustls.
fn exchange_messages(number: usize, follower: &mut FollowerProcess) {
    let shape = &SHAPES[number];
    let (window, expected) = match number {
        SECURE => (1, ALLOCATIONS_OF_RUSTLS * shape.messages),
        _ => (shape.window(), 0),
    };
    let leader = connect(number, shape, follower);
    let what =
        format!("{} messages of {} x {} B", shape.messages, shape.entries, shape.entry_bytes);
    let rounds = repeat(&what, expected, follower, || leader.raft.run(shape.messages, window));
    let stats = leader.transport.peer(FOLLOWER).unwrap();
    assert_eq!(stats.lost_messages(), 0);
    assert_eq!(stats.streams[0].written_messages, rounds * shape.messages);
    assert_eq!(follower.call("stop", 0), rounds * shape.messages);
}

/// The number of an additional shape: streams with link heartbeats only.
const IDLE: usize = SHAPES.len();
const IDLE_HEARTBEAT: Duration = Duration::from_millis(2);

/// Repeats a round of link heartbeats until it does not allocate.
fn exchange_heartbeats(follower: &mut FollowerProcess) {
    let leader = connect(IDLE, &SHAPES[0], follower);
    let bytes = || {
        let streams = leader.transport.peer(FOLLOWER).unwrap().streams;
        streams.map(|stream| (stream.written_bytes, stream.read_bytes))
    };
    repeat("heartbeats", 0, follower, || {
        let start = bytes();
        // On `msgapp` a heartbeat has 6 bytes, including the framing of its chunk.
        block_until("50 heartbeats both ways", || {
            let passed = |(now, then): (&(u64, u64), &(u64, u64))| {
                now.0 - then.0 >= 50 * 6 && now.1 - then.1 >= 50 * 6
            };
            bytes().iter().zip(&start).all(passed)
        });
    });
    assert_eq!(follower.call("stop", 0), 0);
}

// ---------------------------------------------------------------------------------------------
// The follower.

/// This variable is set in the process of the follower.
const IS_FOLLOWER: &str = "RAFTWIRE_STREAM_ALLOC_FOLLOWER";

/// The queue to the follower's consumer. It allocates only when it is created.
struct Inbox {
    state: Mutex<InboxState>,
    changed: Condvar,
}

struct InboxState {
    messages: VecDeque<Message>,
    /// Wakes the stream that waits for room.
    waker: Option<Waker>,
    is_closed: bool,
}

/// The stream is not read while the queue has this many messages.
const INBOX_MESSAGES_MAX: usize = 64;

/// How many messages may arrive after the last check of the limit.
const LATE_MESSAGES_MAX: usize = 256;

impl Inbox {
    fn new() -> Self {
        let messages = VecDeque::with_capacity(INBOX_MESSAGES_MAX + 2 * LATE_MESSAGES_MAX);
        let state = InboxState { messages, waker: None, is_closed: false };
        Self { state: Mutex::new(state), changed: Condvar::new() }
    }

    fn receive(&self) -> Option<Message> {
        let is_waiting = |state: &mut InboxState| state.messages.is_empty() && !state.is_closed;
        let state = self.state.lock().unwrap();
        let mut state = self.changed.wait_while(state, is_waiting).unwrap();
        let message = state.messages.pop_front();
        let has_room = state.messages.len() < INBOX_MESSAGES_MAX;
        let waker = if has_room { state.waker.take() } else { None };
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        message
    }

    fn close(&self) {
        self.state.lock().unwrap().is_closed = true;
        self.changed.notify_all();
    }
}

/// Answers each message and passes it to the consumer.
struct Follower {
    transport: Transport<Message>,
    inbox: Inbox,
    processed: AtomicU64,
}

impl MessageHandler<Message> for Follower {
    fn message(&self, _: MemberId, message: Message) {
        self.processed.fetch_add(1, Ordering::Relaxed);
        let last = message.index + message.entries.len() as u64;
        let answer = Message {
            message_type: MessageType::APP_RESP,
            from: FOLLOWER,
            to: LEADER,
            term: message.term,
            index: last,
            ..Message::default()
        };
        self.transport.send(&answer).unwrap();
        self.inbox.state.lock().unwrap().messages.push_back(message);
        self.inbox.changed.notify_one();
    }

    fn poll_ready(&self, _: MemberId, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.inbox.state.lock().unwrap();
        if state.messages.len() < INBOX_MESSAGES_MAX {
            return Poll::Ready(());
        }
        state.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

/// Keeps the latest messages, and drops older ones on another thread.
fn consume(follower: &Follower, shape: &Shape) {
    let mut last = VecDeque::with_capacity(shape.held + 1);
    while let Some(message) = follower.inbox.receive() {
        let bytes: usize = message.entries.iter().map(|it| it.data.as_ref().unwrap().len()).sum();
        assert_eq!(bytes, shape.entries * shape.entry_bytes);
        last.push_back(message);
        if last.len() > shape.held {
            last.pop_front();
        }
    }
}

/// A follower and the thread of its consumer.
type Following = (Member<Follower>, thread::JoinHandle<()>);

fn follow() {
    let mut commands = std::io::stdin().lock();
    let mut line = String::with_capacity(1 << 10);
    let mut following: Option<Following> = None;
    let mut before = 0;
    while commands.read_line(&mut line).unwrap() > 0 {
        let now = ALLOCATOR.allocations();
        let (command, number) = line.trim_end().split_once(' ').unwrap();
        let number: usize = number.parse().unwrap();
        let answer = match command {
            "shape" => {
                let raft = |transport| {
                    let (inbox, processed) = (Inbox::new(), AtomicU64::new(0));
                    Follower { transport, inbox, processed }
                };
                let member = Member::start(FOLLOWER, raft, number);
                let raft = member.raft.clone();
                let shape = SHAPES.get(number).unwrap_or(&SHAPES[0]);
                let consumer = thread::spawn(move || consume(&raft, shape));
                following = Some((member, consumer));
                0
            }
            "port" => {
                let (member, _) = following.as_ref().unwrap();
                member.add_peer(LEADER, u16::try_from(number).unwrap());
                member.port.into()
            }
            "begin" => 0,
            "end" => now - before,
            "stop" => {
                let (member, consumer) = following.take().unwrap();
                member.raft.inbox.close();
                consumer.join().unwrap();
                member.raft.processed.load(Ordering::Relaxed)
            }
            other => panic!("{other}"),
        };
        line.clear();
        // The test harness may have written an incomplete line before this.
        println!("{MARK}{answer}");
        before = ALLOCATOR.allocations();
    }
}

#[test]
fn exchanging_messages_does_not_allocate() {
    if std::env::var_os(IS_FOLLOWER).is_some() {
        return follow();
    }
    let mut follower = FollowerProcess::start();
    for number in 0..SHAPES.len() {
        exchange_messages(number, &mut follower);
    }
    exchange_heartbeats(&mut follower);
}
